//! The launch file that opens a session. The browser gets its path, so the token never appears in a
//! process's arguments.

use std::{
    fs::{self, DirBuilder, File},
    io::Write as _,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context as _, Result, ensure};
use maud::{DOCTYPE, Html, html};
use tempfile::NamedTempFile;

pub(crate) struct LaunchFile {
    pub(crate) port: u16,
    pub(crate) file: PathBuf,
    /// Locked while the console runs. Holds the path of its profile.
    _lock: File,
}

fn path(directory: &Path, port: u16, ending: &str) -> PathBuf {
    directory.join(format!("console-{port}.{ending}"))
}

impl LaunchFile {
    /// Returns the launch file of a console that already runs on this port.
    pub(crate) fn running(
        directory: &Path,
        port: u16,
        profile: Option<&Path>,
    ) -> Result<Option<PathBuf>> {
        let lock = path(directory, port, "lock");
        if !File::open(&lock).is_ok_and(|file| file.try_lock_shared().is_err()) {
            return Ok(None);
        }
        let theirs = fs::read_to_string(lock)?;
        let is_same = profile
            .map(Path::canonicalize)
            .transpose()?
            .is_none_or(|ours| ours.to_string_lossy() == theirs);
        ensure!(
            is_same,
            "a console with the profile {theirs} runs on port {port}: stop it, or give another \
             --port"
        );
        Ok(Some(path(directory, port, "html")))
    }

    pub(crate) fn begin(directory: &Path, port: u16, profile: &Path) -> Result<Self> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .with_context(|| directory.display().to_string())?;
        let mut lock = File::create(path(directory, port, "lock"))
            .with_context(|| directory.display().to_string())?;
        lock.write_all(profile.canonicalize()?.to_string_lossy().as_bytes())?;
        lock.lock()?;
        Ok(Self {
            port,
            file: path(&directory.canonicalize()?, port, "html"),
            _lock: lock,
        })
    }

    /// Replaces the file with one of mode 600 that posts this token.
    pub(crate) fn offer(&self, token: &str) -> Result<()> {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="color-scheme" content="light dark";
                    title { "Proofline console" }
                }
                body {
                    form method="post" action={ "http://127.0.0.1:" (self.port) "/open" } {
                        input type="hidden" name="token" value=(token);
                        button autofocus { "Open the Proofline console" }
                    }
                    script { (Html::from_already_escaped_const("document.forms[0].submit()")) }
                }
            }
        };

        let mut new =
            NamedTempFile::new_in(self.file.parent().context("the file has no directory")?)?;
        new.write_all(page.into_string().as_bytes())?;
        new.persist(&self.file)?;
        Ok(())
    }
}

impl Drop for LaunchFile {
    fn drop(&mut self) {
        // A leftover file is harmless: no console accepts its token.
        drop(fs::remove_file(&self.file));
    }
}

/// Prints the console's address and opens the launch file in the browser.
pub(crate) fn show(file: &Path, port: u16, starts_browser: bool) {
    anstream::eprintln!(
        "the console listens on http://127.0.0.1:{port}\n\
         to open a session, open this file in a browser: {}",
        file.display()
    );
    let opener = if cfg!(target_os = "macos") {
        "open"
    } else {
        "xdg-open"
    };
    let mut browser = tokio::process::Command::new(opener);
    // In a group of its own, the browser outlives a Ctrl-C that stops the console.
    browser
        .arg(file)
        .env_remove("PROOFLINE_PASSPHRASE")
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    if starts_browser && let Err(error) = browser.spawn() {
        anstream::eprintln!("no browser was started: {opener}: {error}");
    }
}

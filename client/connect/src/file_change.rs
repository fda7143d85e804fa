//! A change of one file, which is shown before it is made.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use proofline_util::durable::{AtomicFile, IfExists, Readers};
use similar::TextDiff;

/// The text of a file before and after. `None` means that there is no file.
#[derive(Clone, Debug)]
pub struct FileChange {
    pub path: PathBuf,
    pub(crate) before: Option<String>,
    pub(crate) after: Option<String>,
}

/// Reads a file byte for byte; `None` if there is none.
pub(crate) fn read(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(error).context(format!("{}: save it as UTF-8", path.display()))
        }
        Err(error) => Err(error).context(format!("cannot read {}", path.display())),
    }
}

impl FileChange {
    /// # Errors
    /// The file exists, and cannot be read.
    pub fn new(path: PathBuf, after: Option<String>) -> Result<Self> {
        Ok(Self {
            before: read(&path)?,
            after,
            path,
        })
    }

    pub fn is_empty(&self) -> bool {
        self.before == self.after
    }

    /// Returns the changed lines without those around them, which may hold the user's secrets.
    pub fn diff(&self) -> String {
        let [before, after] = [&self.before, &self.after]
            .map(|text| text.as_deref().unwrap_or("").replace("\r\n", "\n"));
        TextDiff::from_lines(&before, &after)
            .unified_diff()
            .context_radius(0)
            .missing_newline_hint(false)
            .to_string()
    }

    /// Replaces the file atomically. It keeps its owner and mode, and a link to it stays a link.
    /// Only its owner can read a new file.
    ///
    /// # Errors
    /// The file cannot be written, or has changed since it was read.
    pub fn apply(&self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        ensure!(
            read(&self.path)? == self.before,
            "{} has changed in the meantime: run the command again",
            self.path.display()
        );
        self.write()
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    fn write(&self) -> io::Result<()> {
        let Some(text) = &self.after else {
            return fs::remove_file(&self.path);
        };
        let path = if self.before.is_some() {
            fs::canonicalize(&self.path)?
        } else {
            self.path.clone()
        };
        let directory = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
        fs::create_dir_all(directory)?;

        let file = AtomicFile::create(&path, Readers::Owner)?;
        if self.before.is_some() {
            copy_access(&fs::metadata(&path)?, file.as_file())?;
        }
        file.finish_with(text.as_bytes(), &path, IfExists::Replaced)
    }
}

/// On Windows the new file has the access list of its directory.
fn copy_access(old: &fs::Metadata, new: &fs::File) -> io::Result<()> {
    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt as _, fchown};
        fchown(new, Some(old.uid()), Some(old.gid()))?;
    }
    new.set_permissions(old.permissions())
}

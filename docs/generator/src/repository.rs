//! The files of the checkout.

use std::{collections::BTreeMap, fs, io, process::Command};

use anyhow::{Context as _, Result, ensure};

/// Every file that git tracks or would track, by its path from the root. Binary files have no text.
#[derive(Debug)]
pub(crate) struct Repository(BTreeMap<String, Option<String>>);

impl Repository {
    pub(crate) fn read() -> Result<Self> {
        let listing = Command::new("git")
            .args(["ls-files", "--cached", "--others", "--exclude-standard"])
            .output()
            .context("cannot run git")?;
        ensure!(
            listing.status.success(),
            "git ls-files failed: {}",
            String::from_utf8_lossy(&listing.stderr)
        );
        let mut files = BTreeMap::new();
        for path in String::from_utf8(listing.stdout)?.lines() {
            match fs::read(path) {
                Ok(bytes) => drop(files.insert(path.to_owned(), String::from_utf8(bytes).ok())),
                // Deleted, but not yet committed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => (),
                Err(error) => return Err(error).with_context(|| format!("cannot read {path}")),
            }
        }
        Ok(Self(files))
    }

    #[cfg(test)]
    pub(crate) fn with(files: &[(&str, &str)]) -> Self {
        Self(
            files
                .iter()
                .map(|(path, text)| ((*path).to_owned(), Some((*text).to_owned())))
                .collect(),
        )
    }

    pub(crate) fn text(&self, path: &str) -> Result<&String> {
        self.0
            .get(path)
            .and_then(Option::as_ref)
            .with_context(|| format!("there is no text file {path}"))
    }

    /// Returns each text file with its path.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .filter_map(|(path, text)| Some((path.as_str(), text.as_deref()?)))
    }

    pub(crate) fn has_file(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }
}

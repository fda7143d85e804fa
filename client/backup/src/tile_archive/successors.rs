//! An archive of several logs: the first one at the top, log N in `log/N`, and in `lost/N` what it
//! had of log N before a loss.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proofline_util::durable;
use proofline_verifier::{Checkpoint, EndedLog};

use super::{CHECKPOINT, TileArchive, TileArchiveError};

impl TileArchive {
    /// Returns the archive of one log within this one.
    pub fn for_log(&self, log: u32) -> Self {
        if log == 0 {
            self.clone()
        } else {
            Self {
                root: self.root.join(format!("log/{log}")),
            }
        }
    }

    /// Returns the number of the newest log that has a directory here.
    ///
    /// # Errors
    /// [`TileArchiveError::File`] when the logs cannot be listed.
    pub fn newest_log(&self) -> Result<u32, TileArchiveError> {
        let path = self.root.join("log");
        let entries = match fs::read_dir(&path).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            listed => listed.map_err(|source| TileArchiveError::File { path, source })?,
        };

        let numbers = entries
            .iter()
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        Ok(numbers.max().unwrap_or(0))
    }

    /// Moves the files of a log to `lost/N` if they go beyond what survived of it: they may be the
    /// only copy of the lost entries. Returns that directory, which is an archive itself. An
    /// interrupted move is finished by the next.
    pub fn set_aside_lost(&self, ended: &EndedLog) -> Result<Option<PathBuf>, TileArchiveError> {
        let (archive, last) = (self.for_log(ended.number()), ended.last());
        let _lock = archive.lock()?;
        let archived = archive
            .read(CHECKPOINT)?
            .and_then(|note| Checkpoint::parse_note(&note).ok());
        if !(ended.end().is_loss()
            && archived.is_some_and(|archived| {
                archived.origin == last.origin && archived.size > last.size
            }))
        {
            return Ok(None);
        }
        self.set_aside(ended.number()).map(Some)
    }

    /// Moves the files of a log to `lost/N`, and returns that directory.
    pub(crate) fn set_aside(&self, log: u32) -> Result<PathBuf, TileArchiveError> {
        let aside = self.root.join(format!("lost/{log}"));
        move_log(&self.for_log(log).root, &aside).map_err(|source| TileArchiveError::File {
            path: aside.clone(),
            source,
        })?;
        Ok(aside)
    }
}

fn move_log(from: &Path, to: &Path) -> io::Result<()> {
    if to.join(CHECKPOINT).try_exists()? {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    fs::create_dir_all(to)?;
    for name in ["tile", CHECKPOINT] {
        if !from.join(name).try_exists()? {
            continue;
        }
        fs::rename(from.join(name), to.join(name))?;
        to.ancestors()
            .take(3)
            .chain([from])
            .try_for_each(durable::sync_directory)?;
    }
    Ok(())
}

/// Returns whether a file of the archive belongs to a successor, or was set aside.
pub(super) fn is_of_another_log(file: &str) -> bool {
    let number = |folder| {
        file.strip_prefix(folder)?
            .split_once('/')?
            .0
            .parse::<u32>()
            .ok()
    };
    number("log/").is_some_and(|log| log > 0) || number("lost/").is_some()
}

//! The files of a backup, by their paths relative to its directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

pub(super) use proofline_backup::GENESIS;
use prost::Message;

use super::BackupError;
use crate::{TileArchive, TileArchiveError};
use proofline_client::{IfExists, write_file};

const ARCHIVE: &str = "archive/";
/// The Linux error number for a bad sector.
const EIO: i32 = 5;

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) root: PathBuf,
}

/// Returns the path of a file in the archive of one log.
pub(super) fn archive_path(log: u32, file: &str) -> String {
    if log == 0 {
        format!("{ARCHIVE}{file}")
    } else {
        format!("{ARCHIVE}log/{log}/{file}")
    }
}

/// Decodes a file, and rejects anything that this release would not have written: a flipped bit can
/// turn a field into an unknown one.
pub(super) fn decode_exactly<T: Message + Default>(content: &[u8]) -> Option<T> {
    T::decode(content)
        .ok()
        .filter(|message| message.encode_to_vec() == content)
}

impl Directory {
    pub(super) fn archive(&self) -> TileArchive {
        TileArchive::at(&self.root.join("archive"))
    }

    /// Returns `None` for a file that is missing or on a bad sector: rewriting it repairs both.
    pub(super) fn read(&self, path: &str) -> Result<Option<Vec<u8>>, BackupError> {
        self.found(path, fs::read(self.root.join(path)))
    }

    pub(super) fn size(&self, path: &str) -> Result<Option<u64>, BackupError> {
        self.found(
            path,
            fs::metadata(self.root.join(path)).map(|metadata| metadata.len()),
        )
    }

    /// Returns the names in a folder that are numbers.
    pub(super) fn numbered(&self, folder: &str) -> Result<Vec<u64>, BackupError> {
        let list = |path: &Path| {
            fs::read_dir(path)?
                .map(|entry| Ok(entry?.file_name()))
                .collect::<io::Result<Vec<_>>>()
        };
        let names = self.found(folder, list(&self.root.join(folder)))?;
        Ok(names
            .iter()
            .flatten()
            .filter_map(|name| name.to_str()?.parse().ok())
            .collect())
    }

    /// Returns the highest number of a log that has a folder here.
    pub(super) fn newest_log(&self) -> Result<u32, BackupError> {
        let numbers = [self.numbered("signatures")?, self.numbered("archive/log")?].concat();
        Ok(numbers
            .into_iter()
            .filter_map(|number| u32::try_from(number).ok())
            .max()
            .unwrap_or(0))
    }

    /// Writes a file atomically and durably.
    pub(super) fn write(&self, path: &str, content: &[u8]) -> Result<(), BackupError> {
        let path = self.root.join(path);
        let made = path.parent().map_or(Ok(()), fs::create_dir_all);
        made.and_then(|()| write_file(&path, content, IfExists::Replaced))
            .map_err(|source| BackupError::File { path, source })
    }

    fn found<T>(&self, path: &str, result: io::Result<T>) -> Result<Option<T>, BackupError> {
        match result {
            Ok(found) => Ok(Some(found)),
            Err(error)
                if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(EIO) =>
            {
                Ok(None)
            }
            Err(source) => Err(TileArchiveError::File {
                path: self.root.join(path),
                source,
            }
            .into()),
        }
    }
}

//! Backups: a tile archive, plus the signatures, facts and registrations.
//!
//! ```text
//! genesis.bin             the genesis file, for the configuration of a restored node
//! archive/                the entries of all logs, as tiles
//! signatures/N/X/Y        a `SignaturesPage` of log N, from its entry X * 1,000,000 + Y on
//! signatures/N/head       a `BackupHead`
//! signatures/N/inventory  size and hash of each file of log N, and which run checked it last
//! payloads/               sealed payloads and their inventory, if they are backed up
//! ```
//! Invariant: a head is written only after everything under its checkpoint is stored and verified.

mod directory;
mod entries;
mod head;
mod inventory;
mod offline;
mod pages;
mod payloads;
mod signatures;
mod update;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use proofline_proto::{logs, v1};
use prost::Message;
use thiserror::Error;

use self::directory::{Directory, GENESIS};
pub use self::{
    offline::BackupCheck,
    payloads::{PayloadBackupCheck, PayloadBackupError, PayloadBackupReport},
    update::{BackupReport, BackupUpdateError},
};
use crate::{CallError, TileArchive, TileArchiveError};

/// An error updating a backup. The backup is still intact up to its previous checkpoint.
#[derive(Debug, Error)]
pub enum BackupError {
    /// No node answered, or the ledger refused.
    #[error(transparent)]
    Call(#[from] CallError),
    /// The entries cannot be read.
    #[error(transparent)]
    Archive(#[from] TileArchiveError),
    /// A file cannot be written.
    #[error("cannot write {path}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The node's response does not match the entries.
    #[error("what the node sent for entry {index} is wrong: {problem}")]
    Wrong {
        /// The entry.
        index: u64,
        /// What is wrong.
        problem: String,
    },
}

/// The directory of a backup.
#[derive(Clone, Debug)]
pub struct Backup {
    directory: Directory,
    reread_bytes: u64,
}

impl Backup {
    /// Default number of bytes of old files that a run rereads. See [`Self::rereading`].
    pub const REREAD_BYTES: u64 = 256 << 20;

    /// Refers to a backup directory, without reading it.
    #[must_use]
    pub fn at(root: &Path) -> Self {
        Self {
            directory: Directory {
                root: root.to_owned(),
            },
            reread_bytes: Self::REREAD_BYTES,
        }
    }

    /// Sets how many bytes of old files [`Self::update`] rereads, least recently checked first.
    #[must_use]
    pub fn rereading(self, bytes: u64) -> Self {
        Self {
            reread_bytes: bytes,
            ..self
        }
    }

    /// Returns the backup's tile archive.
    #[must_use]
    pub fn archive(&self) -> TileArchive {
        self.directory.archive()
    }

    /// Returns the genesis of the first log, or `None` if the file is missing.
    ///
    /// # Errors
    /// [`BackupError`] when the file is unreadable or damaged.
    pub fn try_genesis(&self) -> Result<Option<v1::Genesis>, BackupError> {
        self.read(GENESIS)
    }

    /// Returns every node that any of its logs registered.
    ///
    /// # Errors
    /// [`BackupError`] when the head of a log is unreadable or damaged.
    pub fn try_nodes(&self) -> Result<Vec<v1::NodeKey>, BackupError> {
        let heads = (0..).map_while(|log| {
            self.read::<v1::BackupHead>(&logs::backup_head(log))
                .transpose()
        });
        Ok(heads
            .collect::<Result<Vec<_>, _>>()?
            .iter()
            .flat_map(v1::BackupHead::nodes)
            .collect())
    }

    /// Like [`Self::try_genesis`], but treats an unreadable or damaged file as missing.
    #[must_use]
    pub fn genesis(&self) -> Option<v1::Genesis> {
        self.try_genesis().ok().flatten()
    }

    /// Like [`Self::try_nodes`], but stops silently at the first log whose head is unreadable or
    /// damaged.
    pub fn nodes(&self) -> impl Iterator<Item = v1::NodeKey> {
        (0..)
            .map_while(|log| {
                self.read::<v1::BackupHead>(&logs::backup_head(log))
                    .ok()
                    .flatten()
            })
            .flat_map(|head| head.nodes())
    }

    fn read<T: Message + Default>(&self, name: &str) -> Result<Option<T>, BackupError> {
        let path = self.directory.root.join(name);
        let decode = |bytes: Vec<u8>| {
            T::decode(&bytes[..]).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
        };
        match fs::read(&path).and_then(decode) {
            Ok(message) => Ok(Some(message)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(TileArchiveError::File { path, source }.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_file_fails_but_missing_one_does_not() {
        let root = tempfile::tempdir().unwrap();
        let backup = Backup::at(root.path());
        assert!(backup.try_genesis().unwrap().is_none() && backup.try_nodes().unwrap().is_empty());

        backup.directory.write(GENESIS, &[0xff]).unwrap();
        backup.directory.write(&logs::backup_head(0), &[]).unwrap();
        backup
            .directory
            .write(&logs::backup_head(1), &[0xff])
            .unwrap();
        assert!(
            backup
                .try_genesis()
                .unwrap_err()
                .to_string()
                .contains(GENESIS)
        );
        assert!(
            backup
                .try_nodes()
                .unwrap_err()
                .to_string()
                .contains("signatures/1/head")
        );
    }
}

//! Backups of the entries, with their signatures, facts and registrations.
//!
//! A new backup consists of segments (`segmented`). One that a release up to 0.3.0 began is a
//! directory of tiles, which its next run converts. A copy that no run reaches is still read:
//!
//! ```text
//! genesis.bin             the genesis file, for the configuration of a restored node
//! archive/                the entries of all logs, as tiles
//! signatures/N/X/Y        a `SignaturesPage` of log N, from its entry X * 1,000,000 + Y on
//! signatures/N/head       a `BackupHead`
//! signatures/N/inventory  size and hash of each file of log N, and which run checked it last
//! payloads/               sealed payloads and their inventory, if they are backed up
//! ```

mod check_result;
mod directory;
mod head;
mod inventory;
mod offline;
mod pages;
mod payloads;
mod report;
mod segmented;
mod signatures;
mod unreadable;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_backup::{BackedUpLog, Objects, payloads::BackupFiles};
use proofline_proto::{logs, v1};
use proofline_verifier::{Policy, VerifiedCheckpoint};
use prost::Message;
use thiserror::Error;

use self::directory::{Directory, GENESIS};
pub use self::{
    check_result::BackupCheck,
    payloads::{PayloadBackupCheck, PayloadBackupError, PayloadBackupReport},
    report::{BackupReport, BackupUpdateError},
};
use crate::{TileArchive, TileArchiveError};
use proofline_client::{CallError, Client};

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

/// A backup in a directory or a bucket.
#[derive(Clone, Debug)]
pub struct Backup {
    /// For a bucket, its address.
    directory: Directory,
    objects: Arc<dyn Objects>,
    payloads: BackupFiles,
    reread_bytes: u64,
    destroys_lost_payloads: bool,
}

impl Backup {
    /// Default number of bytes of old files that a run rereads. See [`Self::rereading`].
    pub const REREAD_BYTES: u64 = 256 << 20;

    /// Refers to a backup, without reading it. `directory` is that of the objects, unless they are in a bucket.
    pub fn new(objects: Arc<dyn Objects>, directory: Option<&Path>) -> Self {
        Self {
            directory: Directory {
                root: directory.map_or_else(|| objects.to_string().into(), Path::to_owned),
            },
            payloads: directory.map_or_else(
                || BackupFiles::in_bucket(objects.clone()),
                BackupFiles::in_directory,
            ),
            objects,
            reread_bytes: Self::REREAD_BYTES,
            destroys_lost_payloads: false,
        }
    }

    /// Returns the storage of the segments; `None` while the backup is in tiles.
    fn segments(&self) -> Option<&Arc<dyn Objects>> {
        (!proofline_backup::is_in_tiles(&self.directory.root)).then_some(&self.objects)
    }

    /// Keeps the payloads in a bucket, which must be neither versioned nor locked.
    pub fn with_payloads_in(self, bucket: Arc<dyn Objects>) -> Self {
        Self {
            payloads: BackupFiles::in_bucket(bucket),
            ..self
        }
    }

    /// Keeps the payloads in another directory.
    pub fn with_payloads_at(self, directory: &Path) -> Self {
        Self {
            payloads: BackupFiles::in_directory(directory),
            ..self
        }
    }

    /// Returns where this run keeps the payloads, unless they are with the entries.
    fn payloads_address(&self) -> Option<String> {
        let place = &self.payloads.root;
        (*place != self.directory.root).then(|| place.display().to_string())
    }

    /// Returns where earlier runs kept the payloads, unless they are with the entries.
    pub fn payloads_elsewhere(&self) -> Result<Option<String>, BackupError> {
        let found =
            proofline_backup::Manifests::read(&*self.objects).map_err(BackupError::storage)?;
        Ok(Some(found.intact.payloads_address).filter(|address| !address.is_empty()))
    }

    /// Extends the backup to a verified checkpoint, whose signed note is `note`. The policy names
    /// the ends of the earlier logs.
    ///
    /// Checks the size of every file of every log, and [rereads](Self::rereading) the least
    /// recently checked ones. Repairs damaged and missing files. `progress` is called with the
    /// number of completed entries of a log, and its total.
    ///
    /// # Errors
    /// [`BackupUpdateError`]. If an ended log cannot be repaired, the later logs are still
    /// extended. So is a backup whose old objects cannot be read.
    pub async fn update(
        &self,
        client: &Client,
        policy: &Policy,
        to: &VerifiedCheckpoint,
        note: &[u8],
        peer_roots: &[Vec<u8>],
        progress: impl FnMut(u64, u64),
    ) -> Result<BackupReport, BackupUpdateError> {
        segmented::update(self, client, policy, to, note, peer_roots, progress).await
    }

    /// Reads every file, and verifies each entry, tile, signature and fact against the checkpoint
    /// of its log.
    ///
    /// Without a policy, only the log keys in the backup itself authenticate those checkpoints.
    /// `progress` is called with the number of verified entries of a log, and its total.
    ///
    /// # Errors
    /// [`BackupError`] when a file exists but cannot be read.
    pub fn check(
        &self,
        policy: Option<&Policy>,
        progress: impl FnMut(u64, u64),
    ) -> Result<BackupCheck, BackupError> {
        match self.segments() {
            Some(objects) => segmented::check(&**objects, policy, progress),
            None => offline::check(
                &self.directory,
                self.genesis().ok().flatten(),
                policy,
                progress,
            ),
        }
    }

    /// Writes the entries of a backup in segments as a [`TileArchive`], and returns their number;
    /// `None` if there is no such backup. Entries that the ledger lost go to `lost/N` in it.
    ///
    /// # Errors
    /// [`BackupError`] when an object is damaged or missing, or a file cannot be written.
    pub fn export_archive(&self, directory: &Path) -> Result<Option<u64>, BackupError> {
        let objects = &*self.objects;
        let export = |manifest| segmented::export(objects, &manifest, directory);
        segmented::newest(objects)?.map(export).transpose()
    }

    /// Returns the logs of a backup in segments.
    fn logs(&self) -> Result<Option<Vec<BackedUpLog>>, BackupError> {
        let Some(objects) = self.segments() else {
            return Ok(None);
        };
        Ok(Some(
            segmented::newest(&**objects)?.unwrap_or_default().logs,
        ))
    }

    /// Sets how many bytes of old files [`Self::update`] rereads, least recently checked first.
    pub fn rereading(self, bytes: u64) -> Self {
        Self {
            reread_bytes: bytes,
            ..self
        }
    }

    /// Makes [`Self::update_payloads`] destroy the payloads of entries that the ledger lost.
    pub fn destroying_lost_payloads(self) -> Self {
        Self {
            destroys_lost_payloads: true,
            ..self
        }
    }

    /// Returns the archive of a backup in tiles.
    fn archive(&self) -> TileArchive {
        self.directory.archive()
    }

    /// Returns the genesis of the first log, or `None` if the file is missing.
    ///
    /// # Errors
    /// [`BackupError`] when the file is unreadable or damaged.
    pub fn genesis(&self) -> Result<Option<v1::Genesis>, BackupError> {
        match self.logs()? {
            Some(logs) => Ok(logs.first().and_then(BackedUpLog::genesis)),
            None => self.read(GENESIS),
        }
    }

    /// Returns every node that any of its logs registered.
    ///
    /// # Errors
    /// [`BackupError`] when the head of a log is unreadable or damaged.
    pub fn nodes(&self) -> Result<Vec<v1::NodeKey>, BackupError> {
        if let Some(logs) = self.logs()? {
            return Ok(logs.iter().flat_map(|log| log.head.nodes()).collect());
        }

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
        fs::create_dir(root.path().join("signatures")).unwrap();
        let objects = proofline_backup::Address::parse(root.path())
            .unwrap()
            .open()
            .unwrap();
        let backup = Backup::new(objects, Some(root.path()));
        assert!(backup.genesis().unwrap().is_none() && backup.nodes().unwrap().is_empty());

        backup.directory.write(GENESIS, &[0xff]).unwrap();
        backup.directory.write(&logs::backup_head(0), &[]).unwrap();
        backup
            .directory
            .write(&logs::backup_head(1), &[0xff])
            .unwrap();
        assert!(backup.genesis().unwrap_err().to_string().contains(GENESIS));
        assert!(
            backup
                .nodes()
                .unwrap_err()
                .to_string()
                .contains("signatures/1/head")
        );
    }
}

//! What a backup run reports.

use std::path::PathBuf;

use proofline_verifier::TrustError;
use thiserror::Error;

use super::BackupError;
use crate::TileArchiveError;

/// Maximum number of files listed in an error.
const NAMED_MAX: usize = 10;

/// Statistics of a backup run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// Entries of all logs.
    pub entries: u64,
    /// Entries that were fetched.
    pub fetched_entries: u64,
    /// Bytes of signatures and facts that were fetched.
    pub fetched_signature_bytes: u64,
    /// Files of all logs. Each exists and has the right size.
    pub files: u64,
    /// Their size.
    pub bytes: u64,
    /// Size of the files that this run wrote.
    pub written_bytes: u64,
    /// Size of the other files that this run read and found intact.
    pub reread_bytes: u64,
    /// Files that were damaged or missing, relative to the backup.
    pub repaired: Vec<String>,
    /// Folders or segments with entries that the ledger has lost.
    pub set_aside: Vec<PathBuf>,
    /// Why the backup lacks the rows from which its newest log begins, if a node did not give them.
    pub without_state: Option<String>,
    /// The first new entry that a later release wrote. Its exact bytes are in the backup, but only
    /// the fields that this release knows were checked.
    pub first_later_entry: Option<u64>,
    /// The id in its manifest.
    pub backup_id: u64,
}

/// An error that kept a run from producing a verified backup.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupUpdateError {
    /// Nothing is known to be damaged, but the backup was not extended.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A node returned a checkpoint of an ended log that the policy does not trust.
    #[error("the node's checkpoint of log {log} is not trusted")]
    Untrusted {
        /// The log.
        log: u32,
        /// The verification error.
        source: TrustError,
    },
    /// The policy lacks the end of a log.
    #[error(
        "the policy does not name the end of log {0}: derive one with `proofline cluster \
         trust-policy`"
    )]
    UnknownEnd(u32),
    /// A node returned a checkpoint of an ended log that is older than its last.
    #[error("the node does not show log {0} up to its end")]
    ShortLog(u32),
    /// The backup is ahead of the ledger.
    #[error(
        "the backup has log {archived} already, but the ledger's checkpoint is of log {newest}: \
         use another directory"
    )]
    LaterLog {
        /// The newest log of the backup.
        archived: u32,
        /// The newest log of the ledger.
        newest: u32,
    },
    /// Files are damaged, and could not be repaired.
    #[error(
        "the backup is damaged, and could not be repaired: {}. Run it again when a node serves \
         log {log}",
        named(files)
    )]
    Unrepaired {
        /// The log that they belong to.
        log: u32,
        /// Relative to the backup.
        files: Vec<String>,
        /// Why the repair failed.
        source: Box<Self>,
    },
    /// The backup was extended, but the storage did not give some of its old files.
    #[error(
        "the new entries are saved, but a restore also needs these objects, which could not be \
         read: {}",
        named(files)
    )]
    #[non_exhaustive]
    Unreadable {
        /// Relative to the backup.
        files: Vec<String>,
        /// What the run did.
        report: Box<BackupReport>,
        /// Why the first of them could not be read.
        source: std::io::Error,
    },
}

impl From<TileArchiveError> for BackupUpdateError {
    fn from(error: TileArchiveError) -> Self {
        Self::Backup(error.into())
    }
}

fn named(files: &[String]) -> String {
    let more = (files.len() > NAMED_MAX).then(|| format!("and {} more", files.len() - NAMED_MAX));
    files
        .iter()
        .take(NAMED_MAX)
        .cloned()
        .chain(more)
        .collect::<Vec<_>>()
        .join(", ")
}

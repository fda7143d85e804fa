//! The payload store. Events commit to payloads, but the log does not contain them, so they can be
//! erased.
//!
//! ```text
//! payloads/db       sealed payloads, in a database of their own
//! payloads/keys     the keys of subjects, a file each
//! ```
//! Neither is part of Raft, snapshots or the state digest. Each node encrypts payloads under keys
//! that it generated itself, so a node can carry out an erasure on its own, and an old snapshot
//! restores nothing. `proofline-ledger` decides what is erased, expired or on hold; this module
//! applies those decisions to one disk.

mod approval_quota;
mod entries;
mod erasure;
mod keys;
mod links;
mod maintenance;
mod put;
mod repair;
mod reserve;
mod retention_clock;
mod rewrite;
mod rows;
mod scrub;
mod transfer;
mod vault;
mod writer;

use std::{
    io,
    path::{Path, PathBuf},
};

use proofline_ledger::StoreFault;
use thiserror::Error;

pub use self::{
    erasure::{ErasureStatus, SweepResult},
    maintenance::{MaintenanceStep, PayloadMaintenance},
    put::{PutOutcome, VerifiedPayload},
    repair::PayloadRepair,
    reserve::DiskReserve,
    retention_clock::{RetentionClock, RetentionPause},
    vault::{DecryptedPayload, PayloadTotals, Vault},
    writer::{PayloadWriter, Payloads},
};
pub(crate) use self::{
    keys::KeyCache,
    transfer::{encode_status, fetch_entry, fetch_from, store_on, with_peer_timeout},
};
use crate::failure::{Failure, FailureReporter};

/// An error storing, reading or destroying a payload.
#[derive(Debug, Error)]
pub enum VaultError {
    /// A file operation failed.
    #[error("{action} {path}: {source}")]
    File {
        /// The failed operation.
        action: &'static str,
        /// Which file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A database operation failed.
    #[error("{action} the payload store: {reason}")]
    Database {
        /// The failed operation.
        action: &'static str,
        /// The database's error message.
        reason: String,
    },
    /// The database detected a corrupt block.
    #[error("the payload store is damaged: {reason}")]
    Corrupt {
        /// The database's error message, which names the file.
        reason: String,
    },
    /// Stored data is not what this node wrote.
    #[error("the payload store is damaged: {what}")]
    Damaged {
        /// Which part.
        what: &'static str,
    },
    /// The system's random number generator failed.
    #[error("the system has no random numbers")]
    Randomness,
    /// The state could not be read.
    #[error(transparent)]
    State(#[from] StoreFault),
    /// The node shuts down.
    #[error("the payload store is closing")]
    Stopped,
}

impl VaultError {
    /// Returns the conversion of an I/O error of an action on `path`.
    pub(crate) fn file(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::File {
            action,
            path: path.to_owned(),
            source,
        }
    }

    /// Ends the node. [`Self::Stopped`] is only a consequence, and must not hide the cause that the
    /// store's thread is about to report.
    pub(crate) fn report(&self, failures: &FailureReporter) {
        if !matches!(self, Self::Stopped) {
            tracing::error!(error = %self, "the payload store stopped");
            failures.report(self.into());
        }
    }

    /// Returns whether the error affects only one payload (it cannot be decrypted or read), so the
    /// store can continue.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::Corrupt { .. })
    }

    fn database(action: &'static str, error: rocksdb::Error) -> Self {
        match error.kind() {
            rocksdb::ErrorKind::Corruption => Self::Corrupt {
                reason: error.into_string(),
            },
            _ => Self::Database {
                action,
                reason: error.into_string(),
            },
        }
    }
}

impl From<&VaultError> for Failure {
    fn from(error: &VaultError) -> Self {
        let reason = error.to_string();
        match error {
            VaultError::Damaged { .. } | VaultError::Corrupt { .. } => {
                Self::PayloadsDamaged { reason }
            }
            VaultError::State(StoreFault::Damaged { .. } | StoreFault::Corrupted { .. }) => {
                Self::StorageDamaged { reason }
            }
            VaultError::File { .. }
            | VaultError::Database { .. }
            | VaultError::Randomness
            | VaultError::State(StoreFault::Unreadable { .. })
            | VaultError::Stopped => Self::DiskFailed {
                action: "keeping payloads",
                reason,
            },
        }
    }
}

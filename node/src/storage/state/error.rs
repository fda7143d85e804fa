use std::{
    io,
    path::{Path, PathBuf},
};

use thiserror::Error;

use crate::failure::damage::{REPLACE, is_damage};

/// An error opening, reading or writing the state. `exit.rs` maps each to its consequence for the
/// process.
#[derive(Debug, Error)]
pub enum StoreError {
    /// The database detected corruption.
    #[error("the state is damaged ({reason}); {REPLACE}")]
    Corrupted {
        /// The database's error message.
        reason: String,
    },
    /// The row that says which Raft entry was applied last cannot be read.
    #[error("the state does not record how far it was applied ({what}); {REPLACE}")]
    PositionDamaged {
        /// Which part.
        what: &'static str,
    },
    /// The file that names the directories in use cannot be read.
    #[error("{path} is damaged ({reason}); {REPLACE}")]
    PointerDamaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A received snapshot holds another state than it was announced with.
    #[error("a snapshot announced as {announced} holds the state at {found}")]
    SnapshotUnlike {
        /// What the leader announced.
        announced: String,
        /// What is in it.
        found: String,
    },
    /// A later release wrote it.
    #[error(
        "the state was written under apply version {0}, which this release does not know: start a \
         newer release"
    )]
    LaterVersion(u32),
    /// A file operation failed.
    #[error("{action} {path} failed: {source}")]
    File {
        /// The failed operation.
        action: &'static str,
        /// On which file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A database operation failed.
    #[error("{action} the state failed: {source}")]
    Database {
        /// The failed operation.
        action: &'static str,
        /// The database's error.
        source: rocksdb::Error,
    },
}

impl StoreError {
    /// Returns the conversion of an I/O error of an action on `path`.
    pub(super) fn file(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::File {
            action,
            path: path.to_owned(),
            source,
        }
    }

    /// Classifies a database error as corruption or another failure.
    pub(super) fn database(action: &'static str, source: rocksdb::Error) -> Self {
        if is_damage(&source) {
            return Self::Corrupted {
                reason: source.into_string(),
            };
        }
        Self::Database { action, source }
    }
}

impl From<proofline_ledger::StoreFault> for StoreError {
    fn from(fault: proofline_ledger::StoreFault) -> Self {
        match fault {
            proofline_ledger::StoreFault::Unreadable { table, reason } => Self::File {
                action: "using the table",
                path: table.name().into(),
                source: io::Error::other(reason),
            },
            damage => Self::Corrupted {
                reason: damage.to_string(),
            },
        }
    }
}

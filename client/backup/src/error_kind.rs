//! Classifies the errors of backups and archives.

use proofline_client::{CallError, ErrorKind, OperationError, is_later_release};
use proofline_verifier::Refusal as _;

use crate::{BackupError, BackupUpdateError, TileArchiveError};

impl OperationError for BackupUpdateError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Backup(error) => error.kind(),
            Self::Untrusted { source, .. } => ErrorKind::from_outcome(source.outcome()),
            Self::Unrepaired { source, .. } if source.kind() == ErrorKind::ProvenWrong => {
                ErrorKind::ProvenWrong
            }
            Self::UnknownEnd(_)
            | Self::ShortLog(_)
            | Self::LaterLog { .. }
            | Self::Unreadable { .. }
            | Self::Unrepaired { .. } => ErrorKind::Failed,
        }
    }

    fn call(&self) -> Option<&CallError> {
        if let Self::Backup(error) = self {
            error.call()
        } else {
            None
        }
    }
}

impl OperationError for BackupError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::Archive(error) => error.kind(),
            Self::File { .. } => ErrorKind::Failed,
            Self::Wrong { .. } => ErrorKind::ProvenWrong,
        }
    }

    fn call(&self) -> Option<&CallError> {
        match self {
            Self::Call(call) => Some(call),
            _ => None,
        }
    }
}

impl OperationError for TileArchiveError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Call(call) => call.kind(),
            Self::Differs { .. } | Self::OtherRoot { .. } => ErrorKind::ProvenWrong,
            Self::Missing { .. } => ErrorKind::Undecided,
            Self::File { source, .. } if is_later_release(source) => ErrorKind::Undecided,
            Self::File { .. }
            | Self::InUse { .. }
            | Self::OtherLog { .. }
            | Self::Newer { .. }
            | Self::TooLong { .. } => ErrorKind::Failed,
        }
    }

    fn call(&self) -> Option<&CallError> {
        match self {
            Self::Call(call) => Some(call),
            _ => None,
        }
    }
}

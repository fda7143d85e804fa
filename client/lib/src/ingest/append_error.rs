//! Errors from appending events, by a collector or as a proposal.

use std::io;

use thiserror::Error;

use crate::{
    connection::retry::CallError,
    ingest::{
        journal::JournalError,
        lane::{EVENT_BYTES_MAX, Epoch, LaneError, Sequence},
    },
    privacy::{KeyError, PrivacyError},
};

/// An error appending events. Events already in the journal stay there, and are sent the next time
/// the collector is used.
#[derive(Debug, Error)]
pub enum AppendError {
    /// The journal failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The lane could not be opened, or a batch could not be signed.
    #[error(transparent)]
    Lane(#[from] LaneError),
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// An event is longer than an entry can hold. Nothing of this call was appended.
    #[error(
        "event {place} of the call has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}: move \
         content into payloads"
    )]
    EventTooLarge {
        /// Index of the event in the call, from 0.
        place: usize,
        /// Its length.
        bytes: usize,
    },
    /// Another process opened the lane, with the same collector, lane and key but a different
    /// journal.
    #[error("another process took over the lane: epoch {ours} was fenced or closed")]
    TakenOver {
        /// The epoch of this collector.
        ours: Epoch,
    },
    /// The lane was not opened yet.
    #[error("the lane is not open")]
    NotOpen,
    /// The ledger assigned an epoch that this journal has already used: it is a different ledger,
    /// or it lost its newest entries.
    #[error(
        "the ledger opened epoch {opened}, but this journal has epoch {known} already: the ledger \
         lost entries, or it is another ledger"
    )]
    EpochNotNew {
        /// The epoch that the ledger assigned.
        opened: Epoch,
        /// The newest epoch in the journal.
        known: Epoch,
    },
    /// The ledger issued receipts for batches that are not in the lane: a node acknowledged batches
    /// that it did not append. Reported once. Events after the named batch, up to the acknowledged
    /// one, are not in the log unless another process appended them.
    #[error(
        "LOST: batch {acknowledged_sequence} of epoch {acknowledged_epoch} was acknowledged, but \
         the lane ends with batch {sequence} of epoch {epoch}"
    )]
    AcknowledgedAndLost {
        /// The newest batch with a receipt.
        acknowledged_epoch: Epoch,
        /// The newest batch with a receipt.
        acknowledged_sequence: Sequence,
        /// The newest batch that the ledger has.
        epoch: Epoch,
        /// The newest batch that the ledger has.
        sequence: Sequence,
    },
    /// A receipt does not match the batch that was sent.
    #[error(
        "the ledger answered batch {expected_sequence} of epoch {expected_epoch} with a receipt \
         for {sequence} of {epoch}"
    )]
    WrongReceipt {
        /// Epoch of the batch that was sent.
        expected_epoch: u64,
        /// Sequence of the batch that was sent.
        expected_sequence: u64,
        /// Epoch in the receipt.
        epoch: u64,
        /// Sequence in the receipt.
        sequence: u64,
    },
}

/// A key file counts as one of the journal's files.
impl From<PrivacyError> for AppendError {
    fn from(error: PrivacyError) -> Self {
        let (path, source) = match error {
            PrivacyError::Call(error) => return Self::Call(error),
            PrivacyError::Key(KeyError::File { path, source }) => (path, source),
            other => ("the privacy filter's keys".into(), io::Error::other(other)),
        };
        Self::Journal(JournalError::File { path, source })
    }
}

impl From<KeyError> for AppendError {
    fn from(error: KeyError) -> Self {
        PrivacyError::Key(error).into()
    }
}

impl AppendError {
    /// Returns the error for another caller whose event was in the same batch.
    pub(crate) fn duplicate(&self) -> Self {
        match self {
            Self::Call(error) => Self::Call(error.clone()),
            Self::Lane(LaneError::Call(error)) => Self::Lane(LaneError::Call(error.clone())),
            Self::Journal(JournalError::File { path, source }) => {
                let source = source.raw_os_error().map_or_else(
                    || io::Error::new(source.kind(), source.to_string()),
                    io::Error::from_raw_os_error,
                );
                Self::Journal(JournalError::File {
                    path: path.clone(),
                    source,
                })
            }
            Self::Journal(_) => Self::Journal(JournalError::Failed),
            Self::TakenOver { ours } => Self::TakenOver { ours: *ours },
            _ => Self::NotOpen,
        }
    }

    /// Returns whether a retry of the same call may succeed without intervention.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Call(error) | Self::Lane(LaneError::Call(error)) => error.is_retryable(),
            Self::Journal(_)
            | Self::Lane(_)
            | Self::EventTooLarge { .. }
            | Self::TakenOver { .. }
            | Self::NotOpen => false,
            Self::EpochNotNew { .. }
            | Self::WrongReceipt { .. }
            | Self::AcknowledgedAndLost { .. } => false,
        }
    }
}

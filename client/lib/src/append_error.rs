//! Why events could not be appended, by a collector or as a proposal.

use thiserror::Error;

use crate::{
    call::CallError,
    journal::JournalError,
    lane::{EVENT_BYTES_MAX, Epoch, LaneError, Sequence},
};

/// Why events could not be appended. What is in the journal stays there, and is sent when the collector is used again.
#[derive(Debug, Error)]
pub enum AppendError {
    /// The journal failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The lane could not be opened, or a batch not be signed.
    #[error(transparent)]
    Lane(#[from] LaneError),
    /// The ledger refused, or could not be reached in time.
    #[error(transparent)]
    Call(#[from] CallError),
    /// An event is longer than an entry can hold. Nothing of this call was appended.
    #[error("event {place} of the call has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}: move content into payloads")]
    EventTooLarge {
        /// Which event, counted from 0.
        place: usize,
        /// Its length.
        bytes: usize,
    },
    /// Somebody else opened the lane: another process with the same collector, lane and key, but not with this journal.
    #[error("another process took over the lane: epoch {ours} was fenced or closed")]
    TakenOver {
        /// The epoch of this collector.
        ours: Epoch,
    },
    /// The lane was not opened yet.
    #[error("the lane is not open")]
    NotOpen,
    /// The ledger assigned an epoch that this journal has used: it is another ledger, or one that lost its newest entries.
    #[error(
        "the ledger opened epoch {opened}, but this journal has epoch {known} already: the ledger lost entries, or it is another ledger"
    )]
    EpochNotNew {
        /// What the ledger says.
        opened: Epoch,
        /// What the journal has.
        known: Epoch,
    },
    /// The ledger gave receipts for batches that its lane does not have: a node acknowledged what it did not append. Reported
    /// once; events behind the named batch up to the acknowledged one are not in the log, unless another process appended them.
    #[error(
        "LOST: batch {acknowledged_sequence} of epoch {acknowledged_epoch} was acknowledged, but the lane ends with batch {sequence} of epoch {epoch}"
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
    /// A receipt is not that of the batch that was sent.
    #[error("the ledger answered batch {expected_sequence} of epoch {expected_epoch} with a receipt for {sequence} of {epoch}")]
    WrongReceipt {
        /// What was sent.
        expected_epoch: u64,
        /// What was sent.
        expected_sequence: u64,
        /// What came.
        epoch: u64,
        /// What came.
        sequence: u64,
    },
}

impl AppendError {
    /// Tells whether the same call may succeed later without anybody changing anything.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Call(error) | Self::Lane(LaneError::Call(error)) => error.is_retryable(),
            Self::Journal(_) | Self::Lane(_) | Self::EventTooLarge { .. } | Self::TakenOver { .. } | Self::NotOpen => false,
            Self::EpochNotNew { .. } | Self::WrongReceipt { .. } | Self::AcknowledgedAndLost { .. } => false,
        }
    }
}

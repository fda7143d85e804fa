//! Errors in an answer: the fault, the check that reported it, and the page number.

use thiserror::Error;

use super::batch_parts::BatchPartError;
use super::key_range::{MapOrRangeError, RangeError};
use super::map::MapError;
use super::page_entries::{CommitmentError, PageEntryError};
use super::query::LineageQueryError;
use super::set_proof::SetProofError;
use super::traversal::TraversalError;
use super::window::WindowError;
use crate::check::{CheckName, Outcome, Refusal};
use crate::coordinate::EntryIndex;
use crate::entry::EntryError;

/// A rejected page.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("page {page}: {fault}")]
pub struct AnswerError {
    /// Zero-based page number.
    pub page: u64,
    /// The cause.
    #[source]
    pub fault: AnswerFault,
}

impl AnswerError {
    /// Returns the check that reported this error.
    pub fn check(&self) -> CheckName {
        self.fault.check()
    }
}

impl Refusal for AnswerError {
    fn outcome(&self) -> Outcome {
        self.fault.outcome()
    }
}

/// The reason that a page is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AnswerFault {
    /// An unexpected page number.
    #[error("it is numbered {0}")]
    Number(u64),
    /// A page after the last one.
    #[error("it follows the last page")]
    BehindLast,
    /// A page of another answer.
    #[error("its {0} is not that of the first page")]
    OtherAnswer(&'static str),
    /// The query is invalid, or not the expected one.
    #[error(transparent)]
    Question(#[from] LineageQueryError),
    /// The entries are not in the log.
    #[error(transparent)]
    NotIncluded(SetProofError),
    /// An entry that cannot be read, or names another index.
    #[error("entry {index}: {source}")]
    Entry {
        /// The entry's index.
        index: EntryIndex,
        /// The cause.
        source: EntryError,
    },
    #[error("entry {0} was committed at an earlier time than the one before it")]
    TimeFalls(EntryIndex),
    /// The commitment is invalid.
    #[error(transparent)]
    Commitment(#[from] CommitmentError),
    /// The window boundaries are invalid.
    #[error(transparent)]
    Window(#[from] WindowError),
    /// A key's map proof is invalid.
    #[error(transparent)]
    Map(#[from] MapError),
    /// The ranges of a list are invalid.
    #[error(transparent)]
    Range(#[from] RangeError),
    /// The page has missing or extraneous entries.
    #[error(transparent)]
    PageEntry(#[from] PageEntryError),
    /// The answer has missing or extraneous lists.
    #[error(transparent)]
    Traversal(#[from] TraversalError),
    /// The events do not match their signed batches.
    #[error(transparent)]
    Batch(#[from] BatchPartError),
    /// A log's answer is missing or out of order.
    #[error("the answer of log {0} is left out")]
    LogMissing(u32),
    #[error("the answer of log {0} stops before the end of that log")]
    LogCut(u32),
    /// The answer continues after a log whose end is not in the policy.
    #[error(
        "the policy does not say where log {0} ended; `proofline cluster trust-policy` writes one \
         that does"
    )]
    EndUnknown(u32),
}

impl From<MapOrRangeError> for AnswerFault {
    fn from(cause: MapOrRangeError) -> Self {
        match cause {
            MapOrRangeError::Map(error) => Self::Map(error),
            MapOrRangeError::Range(error) => Self::Range(error),
        }
    }
}

impl AnswerFault {
    /// Returns the check that reported this error.
    pub fn check(&self) -> CheckName {
        match self {
            Self::Number(_) | Self::BehindLast | Self::OtherAnswer(_) => CheckName::PageOrder,
            Self::Question(_) => CheckName::Question,
            Self::NotIncluded(_) => CheckName::EntriesInclusion,
            Self::Entry { .. } | Self::TimeFalls(_) => CheckName::Entries,
            Self::Commitment(_) => CheckName::Commitment,
            Self::Window(_) => CheckName::WindowBounds,
            Self::Map(_) => CheckName::KeysMap,
            Self::Range(_) => CheckName::KeyRanges,
            Self::PageEntry(_) => CheckName::PageEntries,
            Self::Traversal(TraversalError::NotCarried { .. }) => CheckName::KeysCarried,
            Self::Traversal(_) => CheckName::Walk,
            Self::Batch(error) => error.check(),
            Self::LogMissing(_) | Self::LogCut(_) | Self::EndUnknown(_) => CheckName::Logs,
        }
    }
}

impl Refusal for AnswerFault {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Question(error) => error.outcome(),
            Self::Entry { source, .. } => source.outcome(),
            Self::Number(_)
            | Self::BehindLast
            | Self::OtherAnswer(_)
            | Self::NotIncluded(_)
            | Self::TimeFalls(_)
            | Self::Commitment(_)
            | Self::Window(_)
            | Self::Map(_)
            | Self::Range(_)
            | Self::PageEntry(_)
            | Self::Traversal(_)
            | Self::LogMissing(_)
            | Self::LogCut(_) => Outcome::Failed,
            Self::Batch(error) => error.outcome(),
            Self::EndUnknown(_) => Outcome::NotChecked,
        }
    }
}

//! The entries that a page must contain, including the commitment.

use proofline_proto::v1;
use thiserror::Error;
use v1::entry_core::Body;

use super::map::{MapError, exactly};
use super::query::LineageQuery;
use crate::check::{Outcome, Refusal};
use crate::coordinate::{EntryIndex, TreeSize};
use crate::entry::LogEntry;
use crate::hash::LogHash;

/// A page has missing, repeated or extraneous entries.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PageEntryError {
    /// A list names an entry that no page holds.
    #[error("entry {0} is listed, and no page up to here holds it")]
    Missing(EntryIndex),
    #[error("entry {0} stood on an earlier page")]
    Repeated(EntryIndex),
    #[error("nothing lists entry {0}")]
    Unlisted(EntryIndex),
    /// The answer to a query over all entries has a gap.
    #[error("entry {expected} is missing in a window of every entry")]
    NotDense {
        /// The next expected index.
        expected: EntryIndex,
    },
}

impl Refusal for PageEntryError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// An answer's commitment is missing or does not cover its lists.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommitmentError {
    /// The page lacks the entry.
    #[error("entry {0}, the commitment, is not on the page")]
    Missing(EntryIndex),
    #[error("entry {0} is not a state commitment")]
    Another(EntryIndex),
    /// It covers itself.
    #[error("the commitment at entry {index} covers {size} entries")]
    Size {
        /// The commitment's index.
        index: EntryIndex,
        /// The size that it claims.
        size: u64,
    },
    /// Its root is malformed.
    #[error("the commitment's root: {0}")]
    Root(#[source] MapError),
    /// The window extends beyond the committed range.
    #[error("the window ends before entry {to}, but the proof covers only {limit} entries")]
    Window {
        /// The end of the window.
        to: EntryIndex,
        /// The maximum end.
        limit: u64,
    },
    #[error("the answer is about keys or has lists, but names no commitment")]
    NoneNamed,
}

impl Refusal for CommitmentError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// The fields of a state commitment that authenticate the lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Commitment {
    pub(super) index: EntryIndex,
    pub(super) size: TreeSize,
    pub(super) map_root: [u8; 32],
}

impl Commitment {
    /// Reads the commitment from its entry.
    pub(super) fn read(
        index: EntryIndex,
        entry: Option<&LogEntry>,
    ) -> Result<Self, CommitmentError> {
        let entry = entry.ok_or(CommitmentError::Missing(index))?;
        let Body::StateCommitment(commitment) = &entry.body else {
            return Err(CommitmentError::Another(index));
        };

        // A commitment can speak only for entries that came before it.
        if commitment.size > index.0 {
            return Err(CommitmentError::Size {
                index,
                size: commitment.size,
            });
        }

        let map_root = exactly("root", &commitment.map_root).map_err(CommitmentError::Root)?;
        Ok(Self {
            index,
            size: TreeSize(commitment.size),
            map_root,
        })
    }
}

/// Returns the maximum end index of a window.
pub(super) fn limit(
    commitment: Option<&Commitment>,
    question: &LineageQuery,
    checkpoint: TreeSize,
) -> u64 {
    match commitment {
        Some(commitment) if !question.starts.is_empty() => commitment.size.0,
        Some(_) | None => checkpoint.0,
    }
}

/// An entry that belongs to an answer.
#[derive(Clone, Debug, PartialEq)]
pub struct AnswerEntry {
    /// The parsed entry.
    pub entry: LogEntry,
    /// Its leaf in the log tree.
    pub leaf: LogHash,
}

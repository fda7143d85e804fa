//! What may be asked about lineage, whatever the log holds.

use std::collections::BTreeSet;

use proofline_proto::v1;
use thiserror::Error;
use v1::{Dimension, LineageDirection};

use crate::entry_keys::Key;
use crate::limits::{LINEAGE_DEPTH_MAX, LINEAGE_STARTS_MAX};

/// Why a question is none.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum QuestionProblem {
    /// Too many keys to begin with.
    #[error("the question has {0} keys to start from, and the limit is {LINEAGE_STARTS_MAX}")]
    TooManyStarts(usize),
    /// Too far to go.
    #[error("the depth is {0}, and the limit is {LINEAGE_DEPTH_MAX}")]
    TooDeep(u32),
    /// A key that no entry can carry.
    #[error("start {0} is not a key: it needs a known dimension other than PARENT_SESSION, a value, and a tenant unless it is a collector")]
    NoKey(usize),
    /// The same key twice.
    #[error("start {0} is repeated")]
    Repeated(usize),
    /// A direction or a kind that is not known.
    #[error("the direction or a kind is unknown")]
    UnknownWord,
    /// The window ends before it begins.
    #[error("the window ends at {to}, before it begins at {from}")]
    Backwards {
        /// First entry of the window.
        from: u64,
        /// First entry behind it.
        to: u64,
    },
    /// One edge of the window as an index and as a time.
    #[error("an end of the window is given as an index and as a time: give only one of them")]
    EdgeTwice,
    /// The window reaches beyond what is committed to.
    #[error("the window ends at {to}, but answers reach only up to {covered} now")]
    BeyondCommitment {
        /// First entry behind the window.
        to: u64,
        /// What the commitment covers.
        covered: u64,
    },
    /// The window reaches beyond what is published.
    #[error("the window ends at {to}, but the published checkpoint covers only {covered} entries")]
    BeyondCheckpoint {
        /// First entry behind the window.
        to: u64,
        /// What the checkpoint covers.
        covered: u64,
    },
}

/// Checks what a question says, whatever the log holds.
pub(crate) fn check_question(of: &v1::LineageQuestion) -> Result<(), QuestionProblem> {
    if of.starts.len() > LINEAGE_STARTS_MAX {
        return Err(QuestionProblem::TooManyStarts(of.starts.len()));
    }
    if of.depth > LINEAGE_DEPTH_MAX {
        return Err(QuestionProblem::TooDeep(of.depth));
    }
    let is_known = |kind: &i32| is_node(Dimension::try_from(*kind).unwrap_or_default());
    if LineageDirection::try_from(of.direction).is_err() || !of.kinds.iter().all(is_known) {
        return Err(QuestionProblem::UnknownWord);
    }
    let mut seen = BTreeSet::new();
    for (number, start) in of.starts.iter().enumerate() {
        let is_collector = start.dimension() == Dimension::Collector;
        if !is_node(start.dimension()) || start.value.is_empty() || start.tenant_id.is_empty() != is_collector || is_long(start) {
            return Err(QuestionProblem::NoKey(number));
        }
        if !seen.insert(Key::of(start)) {
            return Err(QuestionProblem::Repeated(number));
        }
    }
    Ok(())
}

/// Tells whether keys of a dimension are nodes of the graph.
fn is_node(dimension: Dimension) -> bool {
    !matches!(dimension, Dimension::Unspecified | Dimension::ParentSession)
}

fn is_long(start: &v1::Key) -> bool {
    start.value.len() > usize::from(u16::MAX) || start.tenant_id.len() > usize::from(u16::MAX)
}

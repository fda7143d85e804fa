//! Stateless validation of lineage queries, and of queries for a tenant's record.

use std::collections::BTreeSet;

use proofline_proto::v1;
use thiserror::Error;
use v1::{Dimension, LineageDirection};

use crate::index::entry_keys::Key;
use crate::index::entry_kinds::ALL_TENANTS;
use crate::limits::{LINEAGE_DEPTH_MAX, LINEAGE_STARTS_MAX};
use crate::model::event::is_identifier;

/// Why a lineage query is invalid.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum QuestionProblem {
    /// Too many start keys.
    #[error("the query has {0} start keys, and the limit is {LINEAGE_STARTS_MAX}")]
    TooManyStarts(usize),
    /// The depth exceeds the limit.
    #[error("the depth is {0}, and the limit is {LINEAGE_DEPTH_MAX}")]
    TooDeep(u32),
    /// A key that no entry can carry.
    #[error(
        "start {0} is not a key: it needs a known dimension other than PARENT_SESSION, KIND and \
         ACTIVITY, a value, and a tenant unless it is a collector"
    )]
    NoKey(usize),
    /// The same key twice.
    #[error("start {0} is repeated")]
    Repeated(usize),
    #[error("the direction or a kind is unknown")]
    UnknownWord,
    #[error("the window ends at {to}, before it begins at {from}")]
    Backwards {
        /// First entry of the window.
        from: u64,
        /// First entry after the window.
        to: u64,
    },
    #[error("an end of the window is given as an index and as a time: give only one of them")]
    EdgeTwice,
    /// The window extends beyond the state commitment.
    #[error("the window ends at {to}, but only {covered} entries can be queried now")]
    BeyondCommitment {
        /// First entry after the window.
        to: u64,
        /// What the commitment covers.
        covered: u64,
    },
    /// The window extends beyond the published checkpoint.
    #[error("the window ends at {to}, but the published checkpoint covers only {covered} entries")]
    BeyondCheckpoint {
        /// First entry after the window.
        to: u64,
        /// What the checkpoint covers.
        covered: u64,
    },
}

/// Validates a query without reading the log.
pub(crate) fn check_question(query: &v1::LineageQuestion) -> Result<(), QuestionProblem> {
    if query.starts.len() > LINEAGE_STARTS_MAX {
        return Err(QuestionProblem::TooManyStarts(query.starts.len()));
    }
    if query.depth > LINEAGE_DEPTH_MAX {
        return Err(QuestionProblem::TooDeep(query.depth));
    }

    let is_known = |kind: &i32| is_node(Dimension::try_from(*kind).unwrap_or_default());
    if LineageDirection::try_from(query.direction).is_err() || !query.kinds.iter().all(is_known) {
        return Err(QuestionProblem::UnknownWord);
    }

    let mut seen = BTreeSet::new();
    for (number, start) in query.starts.iter().enumerate() {
        let is_collector = start.dimension() == Dimension::Collector;
        if !(is_node(start.dimension()) || start.dimension() == Dimension::Link)
            || start.value.is_empty()
            || start.tenant_id.is_empty() != is_collector
            || is_long(start)
        {
            return Err(QuestionProblem::NoKey(number));
        }
        if !seen.insert(Key::from_message(start)) {
            return Err(QuestionProblem::Repeated(number));
        }
    }
    Ok(())
}

/// Says what is wrong with a query for a tenant's record; `None` if it is valid.
pub fn tenant_query_problem(query: &v1::TenantQuery) -> Option<&'static str> {
    // Queries are recorded, and a node of an earlier release would refuse a later kind.
    let is_kind = |kind: &i32| {
        let asked = i32::from(v1::EntryKind::Unspecified) + 1..=i32::from(v1::EntryKind::Read);
        asked.contains(kind)
    };
    let is_backwards = |from: u64, to: u64| to != 0 && to < from;

    if !is_identifier(&query.tenant_id) || query.tenant_id == ALL_TENANTS {
        Some("the query must name one tenant")
    } else if !query.kinds.iter().all(is_kind) || !query.kinds.is_sorted_by(|one, next| one < next)
    {
        Some("the kinds must be known, ascending and distinct")
    } else if is_backwards(query.from_unix_ns, query.to_unix_ns)
        || is_backwards(query.from_index, query.to_index)
    {
        Some("the period ends before it begins")
    } else {
        None
    }
}

/// Returns whether keys of a dimension are nodes of the graph.
fn is_node(dimension: Dimension) -> bool {
    !matches!(
        dimension,
        Dimension::Unspecified
            | Dimension::ParentSession
            | Dimension::Kind
            | Dimension::Activity
            | Dimension::Link
    )
}

fn is_long(start: &v1::Key) -> bool {
    start.value.len() > usize::from(u16::MAX) || start.tenant_id.len() > usize::from(u16::MAX)
}

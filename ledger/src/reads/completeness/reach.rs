//! How much of the log a query can cover, and the resolution of its times to indexes.

use proofline_proto::v1;

use super::index::indexed_commitment;
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::index::postings::carries_keys;
use crate::index::query::{QuestionProblem, check_question};
use crate::storage::store::{Store, StoreFault};

/// How much of the log a key query can cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryCoverage {
    /// The whole requested window.
    Whole,
    /// Only this many entries, and a later entry carries a key.
    Short(TreeSize),
    /// There is no commitment to serve the query from.
    Nothing,
}

/// Returns whether a key query would miss part of its window in a log of `size` entries. An invalid
/// query, or one that ends beyond the log, counts as fully covered; it is refused when it starts.
///
/// # Errors
/// [`StoreFault`] when the store fails, holds damaged rows, or has fewer entries.
pub fn reach(
    store: &impl Store,
    query: &v1::LineageQuestion,
    size: TreeSize,
) -> Result<QueryCoverage, StoreFault> {
    let has_edge_twice = query.from_unix_ns != 0 && query.from_index != 0;
    if query.to_index > size.0 || has_edge_twice || check_question(query).is_err() {
        return Ok(QueryCoverage::Whole);
    }

    let Some(commitment) = indexed_commitment(store)? else {
        return Ok(QueryCoverage::Nothing);
    };
    let covered = commitment.size;

    // A window that ends at a time is covered if a covered entry is at least that late.
    let ends_before = (1..=covered.0).contains(&query.to_index)
        || (query.to_unix_ns != 0 && first_at(store, query.to_unix_ns, covered)? < covered.0);
    Ok(if ends_before || !carries_keys(store, covered, size)? {
        QueryCoverage::Whole
    } else {
        QueryCoverage::Short(covered)
    })
}

/// Resolves a query's times to indexes, within the `covered` entries that can be queried.
pub(super) fn resolve(
    store: &impl Store,
    mut query: v1::LineageQuestion,
    covered: TreeSize,
) -> Result<Result<v1::LineageQuestion, QuestionProblem>, StoreFault> {
    if (query.from_unix_ns != 0 && query.from_index != 0)
        || (query.to_unix_ns != 0 && query.to_index != 0)
    {
        return Ok(Err(QuestionProblem::EdgeTwice));
    }

    if query.from_unix_ns != 0 {
        query.from_index = first_at(store, query.from_unix_ns, covered)?;
    }
    query.from_index = query.from_index.max(covered.start().0);

    if query.to_unix_ns != 0 {
        query.to_index = first_at(store, query.to_unix_ns, covered)?;
    } else if query.to_index == 0 {
        query.to_index = covered.0;
    }

    let to = query.to_index;
    let covered = covered.0;
    Ok(if to > covered && query.starts.is_empty() {
        Err(QuestionProblem::BeyondCheckpoint { to, covered })
    } else if to > covered {
        Err(QuestionProblem::BeyondCommitment { to, covered })
    } else if query.from_index > query.to_index {
        Err(QuestionProblem::Backwards {
            from: query.from_index,
            to: query.to_index,
        })
    } else {
        Ok(query)
    })
}

/// Returns the first of `covered` entries committed at or after a time; `covered` if there is none.
pub fn first_at(store: &impl Store, unix_ns: u64, covered: TreeSize) -> Result<u64, StoreFault> {
    let mut low = covered.start().0;
    let mut high = covered.0;
    while low < high {
        let middle = low + (high - low) / 2;
        if committed(store, middle)? < unix_ns {
            low = middle + 1
        } else {
            high = middle
        }
    }
    Ok(low)
}

pub(super) fn committed(store: &impl Store, index: u64) -> Result<u64, StoreFault> {
    let found = entry::entry(store, EntryIndex(index))?;
    let core = found
        .as_deref()
        .and_then(entry::parse)
        .map(|(_, core)| core);
    core.map(|core| core.committed_unix_ns)
        .ok_or_else(|| damaged(EntryIndex(index)))
}

//! Verifies the window of a query with time bounds: its boundary entries prove that the indexes
//! match the times. Commit times never decrease within a log, so the two entries around an edge
//! decide for all others.

use std::collections::BTreeMap;

use proofline_proto::logs;
use thiserror::Error;

use super::page_entries::AnswerEntry;
use super::query::LineageQuery;
use crate::check::{Outcome, Refusal};
use crate::coordinate::EntryIndex;
use crate::trust::VerifiedCheckpoint;

/// A window does not match its time bounds.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WindowError {
    #[error("entry {0}, at an end of the window, is not on the first page")]
    NoBound(EntryIndex),
    /// The window begins too late or too early.
    #[error("the window begins at entry {from}, but entry {index} was committed {side}")]
    From {
        /// The start of the window.
        from: EntryIndex,
        /// The entry that contradicts it.
        index: EntryIndex,
        /// On which side of the time.
        side: &'static str,
    },
    /// The window ends too early or too late.
    #[error("the window ends before entry {to}, but entry {index} was committed {side}")]
    To {
        /// The end of the window.
        to: EntryIndex,
        /// The entry that contradicts it.
        index: EntryIndex,
        /// On which side of the time.
        side: &'static str,
    },
}

impl Refusal for WindowError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// Returns the boundary entries that exist: those just before and at the window's start, and just
/// before and at its end.
pub(super) fn bounds(query: &LineageQuery, size: u64) -> Vec<EntryIndex> {
    if !query.has_time() {
        return Vec::new();
    }
    let around = [
        query.from.0.checked_sub(1),
        Some(query.from.0),
        query.to.0.checked_sub(1),
        Some(query.to.0),
    ];
    around
        .into_iter()
        .flatten()
        .filter(|index| (logs::start(size)..size).contains(index))
        .map(EntryIndex)
        .collect()
}

/// Returns whether the window's end time was reached: an entry at or after it proves that no
/// earlier one can follow.
pub(super) fn shows_end(
    query: &LineageQuery,
    limit: u64,
    entries: &BTreeMap<u64, AnswerEntry>,
) -> bool {
    let is_after_end = |next: &AnswerEntry| next.entry.committed_unix_ns >= query.to_unix_ns;
    query.to_unix_ns == 0
        || query.to.0 < limit
        || entries.get(&query.to.0).is_some_and(is_after_end)
}

/// Returns whether an edge of the window rests on a commit time that is known to be wrong.
pub(super) fn omits_misdated(
    query: &LineageQuery,
    checkpoint: &VerifiedCheckpoint,
    entries: &BTreeMap<u64, AnswerEntry>,
) -> bool {
    let times = (query.from_unix_ns, query.to_unix_ns);
    let is_too_narrow = checkpoint
        .misdated()
        .is_some_and(|stretch| stretch.widen(times.0, times.1) != times);
    let next = entries.get(&query.to.0).filter(|_| query.to_unix_ns != 0);
    is_too_narrow || next.is_some_and(|next| checkpoint.predates(next.entry.committed_unix_ns))
}

/// Checks the ends of a window against the entries of the first page. No window reaches beyond
/// `limit`.
pub(super) fn verify(
    query: &LineageQuery,
    size: u64,
    limit: u64,
    entries: &BTreeMap<u64, AnswerEntry>,
) -> Result<(), WindowError> {
    if let Some(missing) = bounds(query, size)
        .into_iter()
        .find(|index| !entries.contains_key(&index.0))
    {
        return Err(WindowError::NoBound(missing));
    }

    let time = |index: Option<u64>| {
        index
            .and_then(|index| entries.get(&index))
            .map(|included| (included.entry.index, included.entry.committed_unix_ns))
    };
    let from = query.from;
    let to = query.to;
    if query.from_unix_ns != 0 {
        // If the entry before the window is in the time range, the window starts too late and hides
        // it.
        if let Some((index, _)) =
            time(from.0.checked_sub(1)).filter(|(_, time)| *time >= query.from_unix_ns)
        {
            return Err(WindowError::From {
                from,
                index,
                side: "at or after its time",
            });
        }

        // If the first entry is before the time range, the window starts too early. A window at the
        // limit is empty, and cannot start later.
        if let Some((index, _)) =
            time(Some(from.0)).filter(|(_, time)| *time < query.from_unix_ns && from.0 < limit)
        {
            return Err(WindowError::From {
                from,
                index,
                side: "before its time",
            });
        }
    }

    if query.to_unix_ns != 0 {
        // If the last entry is after the time range, the window ends too late.
        if let Some((index, _)) =
            time(to.0.checked_sub(1)).filter(|(_, time)| *time >= query.to_unix_ns && to > from)
        {
            return Err(WindowError::To {
                to,
                index,
                side: "at or after its time",
            });
        }

        // If the entry after the window is in the time range, the window ends too early and hides
        // it. At the limit it cannot go further, and `shows_end` reports that.
        if let Some((index, _)) =
            time(Some(to.0)).filter(|(_, time)| *time < query.to_unix_ns && to.0 < limit)
        {
            return Err(WindowError::To {
                to,
                index,
                side: "before its time",
            });
        }
    }

    Ok(())
}

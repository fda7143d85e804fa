//! How far a question reaches, and what its times mean as indexes.

use proofline_proto::v1;

use super::index::indexed_commitment;
use crate::carried::carries_keys;
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::question::{QuestionProblem, check_question};
use crate::store::{Store, StoreFault};

/// How far a question by key is answered, of the log that it is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// As far as it asks.
    Whole,
    /// Over so many entries, and one behind them carries a key.
    Short(TreeSize),
    /// There is nothing to answer from.
    Nothing,
}

/// Tells whether a question by key that names no last entry would miss some of a log of `size` entries. What is no question
/// reaches as far as it asks: it is refused by whoever begins to answer.
///
/// # Errors
/// [`StoreFault`] when the store fails, holds damaged rows, or has fewer entries.
pub fn reach(store: &impl Store, of: &v1::LineageQuestion, size: TreeSize) -> Result<Reach, StoreFault> {
    let has_edge_twice = of.from_unix_ns != 0 && of.from_index != 0;
    if of.to_index != 0 || has_edge_twice || check_question(of).is_err() {
        return Ok(Reach::Whole);
    }
    let Some(commitment) = indexed_commitment(store)? else { return Ok(Reach::Nothing) };
    let covered = commitment.size;
    // What ends at a time ends within what is covered when an entry there is as late.
    let ends_before = of.to_unix_ns != 0 && first_at(store, of.to_unix_ns, covered)? < covered.0;
    Ok(if ends_before || !carries_keys(store, covered, size)? { Reach::Whole } else { Reach::Short(covered) })
}

/// Fills in what the times of a question mean in a log of which `covered` entries can be asked about.
pub(super) fn resolve(
    store: &impl Store,
    mut of: v1::LineageQuestion,
    covered: TreeSize,
) -> Result<Result<v1::LineageQuestion, QuestionProblem>, StoreFault> {
    if (of.from_unix_ns != 0 && of.from_index != 0) || (of.to_unix_ns != 0 && of.to_index != 0) {
        return Ok(Err(QuestionProblem::EdgeTwice));
    }
    if of.from_unix_ns != 0 {
        of.from_index = first_at(store, of.from_unix_ns, covered)?;
    }
    of.from_index = of.from_index.max(covered.start().0);
    if of.to_unix_ns != 0 {
        of.to_index = first_at(store, of.to_unix_ns, covered)?;
    } else if of.to_index == 0 {
        of.to_index = covered.0;
    }
    let (to, covered) = (of.to_index, covered.0);
    Ok(if to > covered && of.starts.is_empty() {
        Err(QuestionProblem::BeyondCheckpoint { to, covered })
    } else if to > covered {
        Err(QuestionProblem::BeyondCommitment { to, covered })
    } else if of.from_index > of.to_index {
        Err(QuestionProblem::Backwards { from: of.from_index, to: of.to_index })
    } else {
        Ok(of)
    })
}

/// Returns the first of `covered` entries that was committed at a time or later; their number when none was.
pub(super) fn first_at(store: &impl Store, unix_ns: u64, covered: TreeSize) -> Result<u64, StoreFault> {
    let (mut low, mut high) = (covered.start().0, covered.0);
    while low < high {
        let middle = low + (high - low) / 2;
        if committed(store, middle)? < unix_ns { low = middle + 1 } else { high = middle }
    }
    Ok(low)
}

pub(super) fn committed(store: &impl Store, index: u64) -> Result<u64, StoreFault> {
    let found = entry::entry(store, EntryIndex(index))?;
    let core = found.as_deref().and_then(entry::parse).map(|(_, core)| core);
    core.map(|core| core.committed_unix_ns).ok_or_else(|| damaged(EntryIndex(index)))
}

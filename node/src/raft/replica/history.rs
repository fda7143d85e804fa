//! The states that this node had after its most recent Raft entries, so that another node's state
//! can be compared with this one's at the same point, although a busy cluster never has two nodes
//! there at the same time.
//!
//! Always true: the history has no gap. It has two states at the index at which a log ends: its
//! last, and the successor's first.

use std::collections::VecDeque;

use proofline_ledger::TreeSize;

use super::{LogIndex, StateAt};

/// Several seconds under full load, in less than a mebibyte.
const STATES_MAX: usize = 16_384;

/// Recent states, oldest first.
#[derive(Debug, Default)]
pub struct StateHistory(VecDeque<(LogIndex, StateAt)>);

/// How another node's state relates to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateComparison {
    Same,
    Different,
    /// This node has not applied that much yet.
    Ahead,
    /// This node no longer knows its state at that point, or skipped it with a snapshot.
    Unknown,
}

impl StateHistory {
    pub(crate) fn push(&mut self, index: LogIndex, state: StateAt) {
        if self
            .0
            .back()
            .is_some_and(|(last, _)| index != *last && index.0 != last.0.saturating_add(1))
        {
            self.0.clear();
        }
        if self.0.len() == STATES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((index, state));
    }

    /// Returns the last Raft entry after which the log had `size` entries.
    pub(crate) fn index_of(&self, size: TreeSize) -> Option<LogIndex> {
        let through = self.0.partition_point(|(_, own)| own.size <= size);
        self.0
            .get(through.checked_sub(1)?)
            .filter(|(_, own)| own.size == size)
            .map(|(index, _)| *index)
    }

    /// Compares the state that another node had after the Raft entry `index`.
    pub(crate) fn compare_at(&self, index: LogIndex, other: StateAt) -> StateComparison {
        let from = self.0.partition_point(|(at, _)| *at < index);
        let mut own = self
            .0
            .range(from..)
            .take_while(|(at, _)| *at == index)
            .map(|(_, own)| own);
        match own.find(|own| own.size.log() == other.size.log()) {
            Some(own) if *own == other => StateComparison::Same,
            Some(_) => StateComparison::Different,
            // At either end of the history, one of the two states of a change of logs may be
            // missing.
            None if self.0.back().is_none_or(|(last, _)| *last <= index) => StateComparison::Ahead,
            None if from == 0 => StateComparison::Unknown,
            None => StateComparison::Different,
        }
    }

    /// Compares a state whose Raft index is not known exactly. Raft entries are applied whole, so
    /// nodes that agree pass through the same sizes.
    pub(crate) fn compare_by_size(&self, other: StateAt) -> StateComparison {
        let from = self.0.partition_point(|(_, own)| own.size < other.size);
        match self.0.get(from) {
            None => StateComparison::Ahead,
            Some((_, own)) if *own == other => StateComparison::Same,
            Some((_, own)) if from == 0 && own.size > other.size => StateComparison::Unknown,
            Some(_) => StateComparison::Different,
        }
    }
}

#[cfg(test)]
mod tests {
    use proofline_ledger::Hash;
    use proofline_proto::logs;

    use super::{StateComparison::*, *};

    fn state(size: u64, digest: u8) -> StateAt {
        StateAt {
            size: TreeSize(size),
            digest: Hash([digest; 32]),
        }
    }

    fn history(states: &[(u64, StateAt)]) -> StateHistory {
        let mut history = StateHistory::default();
        states
            .iter()
            .for_each(|(index, state)| history.push(LogIndex(*index), *state));
        history
    }

    #[test]
    fn states_are_compared_at_the_same_index() {
        let history = history(&[(10, state(5, 1)), (11, state(5, 1)), (12, state(8, 2))]);
        let cases = [
            (11, state(5, 1)),
            (11, state(5, 9)),
            (11, state(8, 2)),
            (13, state(8, 2)),
            (9, state(4, 0)),
        ];
        assert_eq!(
            cases.map(|(index, other)| history.compare_at(LogIndex(index), other)),
            [Same, Different, Different, Ahead, Unknown]
        );
        assert_eq!(
            [4, 5, 6, 8].map(|size| history.index_of(TreeSize(size))),
            [None, Some(LogIndex(11)), None, Some(LogIndex(12))]
        );
    }

    #[test]
    fn unknown_size_without_index_is_a_divergence() {
        let history = history(&[(10, state(5, 1)), (11, state(8, 2))]);
        let cases = [
            state(5, 1),
            state(5, 9),
            state(6, 1),
            state(9, 3),
            state(4, 0),
        ];
        assert_eq!(
            cases.map(|other| history.compare_by_size(other)),
            [Same, Different, Different, Ahead, Unknown]
        );
    }

    #[test]
    fn states_skipped_by_a_snapshot_are_unknown() {
        let history = history(&[(10, state(5, 1)), (20, state(30, 2))]);
        assert_eq!(
            (
                history.compare_at(LogIndex(15), state(9, 3)),
                history.compare_by_size(state(9, 3))
            ),
            (Unknown, Unknown)
        );
    }

    #[test]
    fn both_states_match_only_at_the_log_change() {
        let (old, new) = (state(5, 1), state(logs::first(1) + 1, 2));
        let whole = history(&[(10, old), (11, old), (11, new), (12, new), (13, new)]);
        assert_eq!(
            [(11, old), (11, new), (12, old)]
                .map(|(index, other)| whole.compare_at(LogIndex(index), other)),
            [Same, Same, Different]
        );
        assert_eq!(
            history(&[(10, old), (11, old)]).compare_at(LogIndex(11), new),
            Ahead
        );
        assert_eq!(
            history(&[(11, new), (12, new)]).compare_at(LogIndex(11), old),
            Unknown
        );
    }

    #[test]
    fn oldest_states_are_dropped() {
        let history = history(
            &(0..=STATES_MAX as u64)
                .map(|index| (index, state(index, 0)))
                .collect::<Vec<_>>(),
        );
        assert_eq!(
            [0, 1].map(|index| history.compare_at(LogIndex(index), state(index, 0))),
            [Unknown, Same]
        );
    }
}

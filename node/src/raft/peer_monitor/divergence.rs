//! Finds members whose state differs from this node's at the same point of the Raft log.
//!
//! It only reports: two nodes cannot tell which of them is wrong. Checkpoints and state commitments
//! decide that by majority.

use std::collections::BTreeMap;

use proofline_ledger::{Hash, TreeSize};
use proofline_proto::v1::{Divergence, NodeStatus};

use crate::raft::replica::{LogIndex, StateAt, StateComparison, StateHistory};

/// What is known of each member's state.
#[derive(Debug, Default)]
pub(super) struct DivergenceDetector {
    /// The oldest state of each member that this node has not reached yet. Newer ones would stay
    /// ahead of a node that lags.
    pending: BTreeMap<u64, StateSample>,
    /// Where each member first differed. It stays until the member agrees again or is removed, even
    /// while it is unreachable.
    diverged: BTreeMap<u64, LogIndex>,
}

#[derive(Clone, Copy, Debug)]
struct StateSample {
    index: LogIndex,
    is_index_exact: bool,
    state: StateAt,
}

impl DivergenceDetector {
    /// Compares what the member `node` reports, or keeps it until this node has applied as much.
    pub(super) fn observe(&mut self, node: u64, status: &NodeStatus, history: &StateHistory) {
        // A node without entries has no state to compare.
        let digest = Hash::from_slice(&status.state_digest).filter(|_| status.tree_size > 0);
        let newest = digest.map(|digest| StateSample {
            index: LogIndex(status.applied_log_index),
            is_index_exact: status.applied_log_index_exact,
            state: StateAt {
                size: TreeSize(status.tree_size),
                digest,
            },
        });
        for sample in self.pending.remove(&node).into_iter().chain(newest) {
            let StateSample {
                index,
                is_index_exact,
                state,
            } = sample;
            match if is_index_exact {
                history.compare_at(index, state)
            } else {
                history.compare_by_size(state)
            } {
                StateComparison::Same => drop(self.diverged.remove(&node)),
                StateComparison::Different => drop(self.diverged.entry(node).or_insert(index)),
                StateComparison::Ahead => drop(self.pending.entry(node).or_insert(sample)),
                StateComparison::Unknown => {}
            }
        }
    }

    /// Forgets nodes that are no longer members.
    pub(super) fn retain(&mut self, is_member: impl Fn(u64) -> bool) {
        self.pending.retain(|node, _| is_member(*node));
        self.diverged.retain(|node, _| is_member(*node));
    }

    pub(super) fn diverged(&self) -> Vec<Divergence> {
        self.diverged
            .iter()
            .map(|(node, index)| Divergence {
                node_id: *node,
                applied_log_index: index.0,
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each Raft entry adds one entry; `branch` tells histories apart.
    fn status(index: u64, branch: u8) -> NodeStatus {
        let state_digest = vec![branch; 32];
        NodeStatus {
            applied_log_index: index,
            applied_log_index_exact: true,
            tree_size: index,
            state_digest,
            ..Default::default()
        }
    }

    fn history(through: u64) -> StateHistory {
        let mut history = StateHistory::default();
        (1..=through).for_each(|index| {
            history.push(
                LogIndex(index),
                StateAt {
                    size: TreeSize(index),
                    digest: Hash([0; 32]),
                },
            )
        });
        history
    }

    #[test]
    fn member_ahead_is_compared_on_catch_up() {
        for applied_log_index_exact in [true, false] {
            let mut detector = DivergenceDetector::default();
            for own in [10, 20, 30] {
                assert_eq!(detector.diverged(), []);
                detector.observe(
                    2,
                    &NodeStatus {
                        applied_log_index_exact,
                        ..status(own + 15, 1)
                    },
                    &history(own),
                );
                detector.observe(
                    3,
                    &NodeStatus {
                        applied_log_index_exact,
                        ..status(own + 15, 0)
                    },
                    &history(own),
                );
            }
            assert_eq!(
                detector.diverged(),
                [Divergence {
                    node_id: 2,
                    applied_log_index: 25
                }]
            );
        }
    }

    #[test]
    fn older_release_index_is_not_a_divergence() {
        let mut detector = DivergenceDetector::default();
        detector.observe(
            2,
            &NodeStatus {
                applied_log_index: 4,
                applied_log_index_exact: false,
                ..status(5, 0)
            },
            &history(10),
        );
        assert_eq!(detector.diverged(), []);
    }

    #[test]
    fn divergence_stays_until_agreement_or_removal() {
        let mut detector = DivergenceDetector::default();
        for node in [2, 3, 4] {
            detector.observe(node, &status(5, 1), &history(10));
            detector.observe(node, &status(11, 0), &history(10));
        }
        assert_eq!(detector.diverged().len(), 3);
        detector.observe(2, &status(12, 0), &history(12));
        detector.retain(|node| node != 3);
        assert_eq!(
            detector.diverged(),
            [Divergence {
                node_id: 4,
                applied_log_index: 5
            }]
        );
    }
}

//! Which nodes hold different states at the same point of the Raft log.
//!
//! Nodes compare each other's state with their own history, which also works under load, and report
//! the result. Their answers are compared here as well: that needs no report, and covers releases
//! up to 0.2.0, which make none.

use std::{collections::BTreeMap, fmt};

use proofline_proto::v1::NodeStatus;
use schemars::JsonSchema;
use serde::Serialize;

use crate::json::Decimal;

/// The pairs of nodes that differ, each with a Raft index at which they do. Of each pair, at least
/// one is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence(BTreeMap<(String, String), u64>);

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(super) struct DivergentPair {
    /// The names of the two nodes.
    nodes: [String; 2],
    /// A Raft index at which they differ.
    applied_log_index: Decimal,
}

impl Divergence {
    /// `earlier` is the previous status, if it was fetched twice.
    pub fn find(nodes: &[NodeStatus], earlier: &[NodeStatus]) -> Option<Self> {
        // Older releases read the index a moment apart from the state, so theirs counts only if
        // neither has moved.
        let is_exact = |node: &NodeStatus| {
            let position =
                |status: &NodeStatus| (status.node_id, status.applied_log_index, status.tree_size);
            node.applied_log_index_exact
                || earlier
                    .iter()
                    .any(|before| position(before) == position(node))
        };

        let compared = differing(nodes)
            .filter(|(one, other)| {
                one.tree_size == other.tree_size
                    || (at_same_index(one, other) && is_exact(one) && is_exact(other))
            })
            .map(|(one, other)| {
                let index = one.applied_log_index.max(other.applied_log_index);
                (one, other, index)
            });

        let reported = nodes.iter().flat_map(|node| {
            let member = |id: u64| nodes.iter().find(|other| other.node_id == id);
            node.diverged
                .iter()
                .filter_map(move |peer| Some((node, member(peer.node_id)?, peer.applied_log_index)))
        });

        let mut pairs = BTreeMap::new();
        for (one, other, index) in compared.chain(reported) {
            let names = (
                (&one.name).min(&other.name).clone(),
                (&one.name).max(&other.name).clone(),
            );
            pairs
                .entry(names)
                .and_modify(|first: &mut u64| *first = index.min(*first))
                .or_insert(index);
        }

        (!pairs.is_empty()).then_some(Self(pairs))
    }

    /// Returns whether nodes seem to differ, and only a second status can confirm it.
    pub fn needs_recheck(nodes: &[NodeStatus]) -> bool {
        Self::find(nodes, &[]).is_none()
            && differing(nodes).any(|(one, other)| at_same_index(one, other))
    }

    pub(super) fn pairs(&self) -> Vec<DivergentPair> {
        self.0
            .iter()
            .map(|((one, other), index)| DivergentPair {
                nodes: [one.clone(), other.clone()],
                applied_log_index: Decimal(*index),
            })
            .collect()
    }
}

/// Names first the node that differs from the most others.
impl fmt::Display for Divergence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut left: Vec<(&str, &str)> = self
            .0
            .keys()
            .map(|(one, other)| (one.as_str(), other.as_str()))
            .collect();
        let mut parts = Vec::new();
        loop {
            let partners = |node: &str| -> Vec<&str> {
                left.iter()
                    .filter_map(|&(one, other)| {
                        (one == node)
                            .then_some(other)
                            .or((other == node).then_some(one))
                    })
                    .collect()
            };
            let nodes = left.iter().flat_map(|&(one, other)| [one, other]);
            let Some(node) = nodes.max_by_key(|node| partners(node).len()) else {
                break;
            };

            parts.push(format!("{node} differs from {}", partners(node).join(", ")));
            left.retain(|&(one, other)| one != node && other != node);
        }

        let index = self.0.values().min().ok_or(fmt::Error)?;
        write!(
            out,
            "{} (seen at Raft index {index}). See \"Nodes differ\" in the runbook",
            parts.join("; ")
        )
    }
}

/// Returns the pairs of answering nodes with different states, wherever in the log each is.
fn differing(nodes: &[NodeStatus]) -> impl Iterator<Item = (&NodeStatus, &NodeStatus)> {
    let answering = || {
        nodes
            .iter()
            .filter(|node| node.error.is_empty() && !node.log_root.is_empty())
    };
    let pairs = answering()
        .enumerate()
        .flat_map(move |(position, one)| answering().take(position).map(move |other| (one, other)));
    pairs.filter(|(one, other)| {
        (&one.log_root, &one.state_digest) != (&other.log_root, &other.state_digest)
    })
}

/// The Raft entry that ends a log also begins the next, so states of two logs are not comparable.
fn at_same_index(one: &NodeStatus, other: &NodeStatus) -> bool {
    let position = |node: &NodeStatus| {
        (
            node.applied_log_index,
            proofline_proto::logs::log_of(node.tree_size),
        )
    };
    position(one) == position(other)
}

#[cfg(test)]
mod tests {
    use proofline_proto::{logs, v1};
    use serde_json::json;

    use super::*;

    fn node(node_id: u64, applied_log_index: u64, tree_size: u64) -> NodeStatus {
        let (name, log_root) = (format!("node-{node_id}"), tree_size.to_be_bytes().to_vec());
        NodeStatus {
            node_id,
            name,
            applied_log_index,
            applied_log_index_exact: true,
            tree_size,
            log_root,
            ..Default::default()
        }
    }

    #[test]
    fn node_with_an_extra_entry_is_named() {
        let found = Divergence::find(
            &[
                node(1, 40, 26),
                node(2, 40, 27),
                node(3, 40, 26),
                node(4, 39, 25),
            ],
            &[],
        )
        .unwrap();
        assert!(
            found
                .to_string()
                .starts_with("node-2 differs from node-1, node-3 (seen at Raft index 40)"),
            "{found}"
        );
        assert_eq!(
            serde_json::to_value(found.pairs()).unwrap()[0],
            json!({ "nodes": ["node-1", "node-2"], "applied_log_index": "40" })
        );
    }

    #[test]
    fn report_counts_despite_lag_or_down_node() {
        let reporter = NodeStatus {
            diverged: vec![v1::Divergence {
                node_id: 2,
                applied_log_index: 31,
            }],
            ..node(1, 40, 26)
        };
        for other in [
            node(2, 44, 30),
            NodeStatus {
                error: "no answer".to_owned(),
                ..node(2, 0, 0)
            },
        ] {
            assert_eq!(
                Divergence::find(&[node(1, 40, 26), other.clone()], &[]),
                None
            );
            assert!(Divergence::find(&[reporter.clone(), other], &[]).is_some());
        }
    }

    #[test]
    fn older_release_index_counts_only_if_stable() {
        let old = |index| {
            [
                node(1, 40, 26),
                NodeStatus {
                    applied_log_index_exact: false,
                    ..node(2, index, 27)
                },
            ]
        };
        assert!(Divergence::needs_recheck(&old(40)) && !Divergence::needs_recheck(&old(41)));
        assert_eq!(Divergence::find(&old(40), &old(39)), None);
        assert!(Divergence::find(&old(40), &old(40)).is_some());
    }

    #[test]
    fn change_of_logs_is_no_divergence() {
        assert_eq!(
            Divergence::find(&[node(1, 40, 26), node(2, 40, logs::first(1) + 1)], &[]),
            None
        );
    }
}

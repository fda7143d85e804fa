//! Collects what the node's health is decided from.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use proofline_ledger::{TreeSize, cosigners};
use proofline_proto::v1::{self, HealthEffect, HealthProblem, NodeRole};

use super::NodeContext;
use crate::{
    health::{
        self, APPLY_TIMEOUT, CHECKPOINT_TIMEOUT, COSIGN_TIMEOUT, ProblemKind, ProgressSample,
        Vitals,
    },
    schedule::Cadence,
    time,
};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// Every start and every election has these for a moment, and Raft's own lines say more.
const UNLOGGED: [ProblemKind; 3] = [
    ProblemKind::ClockSkew,
    ProblemKind::NoLeader,
    ProblemKind::NoGenesis,
];

impl NodeContext {
    /// Returns what is wrong with this node now.
    pub(crate) fn problems(&self) -> Vec<HealthProblem> {
        health::assess(&self.vitals())
    }

    /// Returns why this node is not ready, if so.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        health::obstacle(&self.problems()).map_or(Ok(()), |problem| Err(problem.message.clone()))
    }

    /// Returns how many more of these nodes may fail. None may while the registered nodes are
    /// unknown.
    pub(crate) fn failure_tolerance(&self, nodes: &[v1::NodeStatus]) -> u32 {
        let Ok(registered) = cosigners(&*self.state.view()) else {
            return 0;
        };
        let voters = self.peers.voters().into_iter().collect();
        let registered = registered.iter().map(|node| node.node_id).collect();
        health::failure_tolerance(nodes, &voters, &registered)
    }

    /// Samples the progress, and logs each problem when it begins and when it ends. Never returns.
    pub(crate) async fn monitor_health(self, publishing: Cadence) {
        let mut previous = BTreeSet::new();
        let mut logged = BTreeSet::new();
        loop {
            let size = self.progress.borrow().tree_size;
            let size_to_publish = if publishing == Cadence::Periodic {
                size
            } else {
                TreeSize(0)
            };
            self.progress_history.push(
                Instant::now(),
                ProgressSample {
                    cluster_applied: self.cluster_applied(),
                    size,
                    size_to_publish,
                },
            );

            let mut problems = self.problems();
            problems.retain(|problem| UNLOGGED.iter().all(|kind| kind.name() != problem.kind));
            let kinds: BTreeSet<String> = problems
                .iter()
                .map(|problem| problem.kind.clone())
                .collect();

            for problem in problems.iter().filter(|problem| {
                previous.contains(&problem.kind) && logged.insert(problem.kind.clone())
            }) {
                match problem.effect() {
                    HealthEffect::Degraded => {
                        tracing::error!(problem = problem.kind, "{}", problem.message)
                    }
                    _ => tracing::warn!(problem = problem.kind, "{}", problem.message),
                }
            }
            for kind in logged.extract_if(.., |kind| !kinds.contains(kind)) {
                tracing::info!(problem = kind, "a problem has ended");
            }

            previous = kinds;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn vitals(&self) -> Vitals {
        let now = Instant::now();
        let progress = *self.progress.borrow();
        let members = self.peers.members();
        let earlier = |age| self.progress_history.before(now, age);
        let applied = progress.applied.map_or(0, |index| index.0);

        // A node that has just started must first verify what it has.
        let size_to_cosign = earlier(COSIGN_TIMEOUT)
            .or_else(|| self.progress_history.oldest())
            .map_or(progress.tree_size, |sample| sample.size);
        let vault = self.payloads.vault();
        let leadership = *self.leadership.borrow();
        let clock = self.clock.borrow().now();
        let clients_at_risk = self.clients_at_risk.borrow().len();

        Vitals {
            has_begun: self.has_begun(),
            is_removed: !members.is_empty() && !members.contains_key(&self.peers.node_id()),
            leadership,
            is_leader_confirmed: self.is_leader_confirmed(),
            clock,
            invalid_certificate: self.certificates.invalid(),
            disk: self.disk.state(),
            overdue_entries: earlier(APPLY_TIMEOUT)
                .map_or(0, |sample| sample.cluster_applied.saturating_sub(applied)),
            cosign_obstacle: self
                .cosigner
                .check_ready(size_to_cosign)
                .err()
                .map(|error| error.to_string()),
            published: self.published_size(),
            due_size: earlier(CHECKPOINT_TIMEOUT)
                .map_or(TreeSize(0), |sample| sample.size_to_publish),
            held_step_ns: time::held_step_ns(),
            committed_ahead_ns: i128::from(progress.last_committed.0) - i128::from(time::unix_ns()),
            damaged_payloads: self.payloads.damaged(),
            has_payload_room: vault.available_bytes().is_ok_and(|bytes| bytes > 0),
            clients_at_risk,
            sharing_problem: self.sharing_problem(),
            overlong_log: Some(progress.tree_size.leaves()).filter(|it| *it >= self.log_end_due),
            retention_pause: vault.retention_clock().pause(),
        }
    }

    /// Returns the Raft index that the leader or a majority of the voters has applied. One
    /// follower's claim does not count.
    fn cluster_applied(&self) -> u64 {
        let voters = self.peers.voters();
        let mut others = self.probed_members();
        others.retain(|node| voters.contains(&node.node_id));
        others.sort_by_key(|node| std::cmp::Reverse(node.applied_log_index));

        let majority = others.get(voters.len() / 2);
        let leader = others.iter().find(|node| node.role() == NodeRole::Leader);
        majority
            .into_iter()
            .chain(leader)
            .map(|node| node.applied_log_index)
            .max()
            .unwrap_or(0)
    }
}

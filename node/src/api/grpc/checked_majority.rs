//! Keeps a change of members from leaving no majority that has checked the whole log. New nodes
//! trust a quorum for old entries, so it must contain an honest checker.

use std::{collections::BTreeSet, time::Duration};

use proofline_proto::{Reason, v1::NodeStatus};
use tokio::time::Instant;
use tonic::Status;

use super::{NodeContext, status::refused};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The voters after a change, and the deadline of the change.
pub(super) struct PlannedVoters {
    pub(super) ids: BTreeSet<u64>,
    pub(super) until: Instant,
}

impl NodeContext {
    /// Waits for voters that say they are still checking, if the majority depends on them. This can
    /// take an hour, so it comes before the comparison of payloads, which would go stale.
    ///
    /// # Errors
    /// `HISTORY_NOT_CHECKED` on timeout.
    pub(super) async fn wait_while_checking(&self, planned: &PlannedVoters) -> Result<(), Status> {
        self.wait_without(planned, checking_obstacle).await
    }

    /// Waits until a majority of the voters says that it has checked the whole log.
    ///
    /// # Errors
    /// `HISTORY_NOT_CHECKED` on timeout.
    pub(super) async fn wait_checked(&self, planned: &PlannedVoters) -> Result<(), Status> {
        self.wait_without(planned, obstacle).await
    }

    async fn wait_without(
        &self,
        PlannedVoters { ids, until }: &PlannedVoters,
        obstacle: fn(&[NodeStatus]) -> Option<String>,
    ) -> Result<(), Status> {
        if *ids == self.peers.voters().into_iter().collect() {
            return Ok(());
        }

        loop {
            let members = self.peers.members();
            let voters = members.iter().filter(|(id, _)| ids.contains(id));
            let calls = voters.map(|(id, member)| self.member_status(*id, member));
            let voters = futures::future::join_all(calls).await;

            let Some(obstacle) = obstacle(&voters) else {
                return Ok(());
            };
            if Instant::now() >= *until {
                let message = format!(
                    "no majority of the voters would have checked the whole log: {obstacle}"
                );
                return Err(refused(Reason::HistoryNotChecked, message));
            }
            tokio::time::sleep_until((*until).min(Instant::now() + POLL_INTERVAL)).await;
        }
    }
}

/// Returns the [`obstacle`] if any voter is still checking.
fn checking_obstacle(voters: &[NodeStatus]) -> Option<String> {
    obstacle(voters).filter(|_| voters.iter().any(|node| node.unchecked_entries > 0))
}

/// Names the voters that keep the others from being a checked majority. A silent one is unchecked.
fn obstacle(voters: &[NodeStatus]) -> Option<String> {
    let lacks = |node: &NodeStatus| match node.unchecked_entries {
        _ if !node.error.is_empty() => Some(format!("{} does not answer", node.name)),
        0 => None,
        left => Some(format!("{} has {left} entries to check", node.name)),
    };
    let lacking: Vec<String> = voters.iter().filter_map(lacks).collect();

    // Raft itself refuses to remove all voters.
    (!voters.is_empty() && lacking.len() * 2 >= voters.len()).then(|| lacking.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `None` is a node that does not answer.
    fn obstacle_of(unchecked: &[Option<u64>]) -> Option<String> {
        let node = |(id, unchecked): (u64, &Option<u64>)| NodeStatus {
            name: format!("node-{id}"),
            unchecked_entries: unchecked.unwrap_or(0),
            error: unchecked.map_or("no answer", |_| "").to_owned(),
            ..Default::default()
        };
        obstacle(&(1..).zip(unchecked).map(node).collect::<Vec<_>>())
    }

    #[test]
    fn majority_must_have_checked() {
        assert_eq!(obstacle_of(&[Some(0), Some(0), Some(9)]), None);
        assert_eq!(obstacle_of(&[Some(0), Some(0), None]), None);
        assert_eq!(obstacle_of(&[]), None);
        assert_eq!(
            obstacle_of(&[Some(0), None]).unwrap(),
            "node-2 does not answer"
        );
        assert_eq!(
            obstacle_of(&[Some(0), Some(9)]).unwrap(),
            "node-2 has 9 entries to check"
        );
        assert_eq!(
            obstacle_of(&[Some(0), None, Some(9)]).unwrap(),
            "node-2 does not answer, node-3 has 9 entries to check"
        );
    }
}

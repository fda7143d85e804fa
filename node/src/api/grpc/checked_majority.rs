//! Keeps a change of members from leaving no majority that has checked the whole log. New nodes
//! trust a quorum for old entries, so it must contain an honest checker.

use std::{collections::BTreeSet, time::Duration};

use proofline_proto::{Reason, v1::NodeStatus};
use tokio::time::Instant;
use tonic::Status;

use super::{NodeContext, status::refused};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl NodeContext {
    /// Waits until a majority of the voters after a change has checked the whole log.
    ///
    /// # Errors
    /// `HISTORY_NOT_CHECKED` on timeout.
    pub(super) async fn wait_checked(
        &self,
        added: &BTreeSet<u64>,
        removed: &BTreeSet<u64>,
        until: Instant,
    ) -> Result<(), Status> {
        let before: BTreeSet<u64> = self.peers.voters().into_iter().collect();
        let after = &(&before | added) - removed;
        if after == before {
            return Ok(());
        }

        loop {
            let members = self.peers.members();
            let voters = members.iter().filter(|(id, _)| after.contains(id));
            let calls = voters.map(|(id, member)| self.member_status(*id, member));
            let voters = futures::future::join_all(calls).await;

            let Some(obstacle) = obstacle(&voters) else {
                return Ok(());
            };
            if Instant::now() >= until {
                let message = format!(
                    "no majority of the voters would have checked the whole log: {obstacle}. The \
                     voters have not changed"
                );
                return Err(refused(Reason::HistoryNotChecked, message));
            }
            tokio::time::sleep_until(until.min(Instant::now() + POLL_INTERVAL)).await;
        }
    }
}

/// Names the voters that keep the others from being a checked majority, if any is still checking.
/// Where only silent nodes are missing, the change itself finds out whether it can commit.
fn obstacle(voters: &[NodeStatus]) -> Option<String> {
    let lacks = |node: &NodeStatus| match node.unchecked_entries {
        _ if !node.error.is_empty() => Some(format!("{} does not answer", node.name)),
        0 => None,
        left => Some(format!("{} has {left} entries to check", node.name)),
    };
    let lacking: Vec<String> = voters.iter().filter_map(lacks).collect();

    let is_checking = voters.iter().any(|node| node.unchecked_entries > 0);
    (is_checking && lacking.len() * 2 >= voters.len()).then(|| lacking.join(", "))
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

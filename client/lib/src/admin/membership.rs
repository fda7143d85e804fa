//! Membership changes. They are sent to the leader, and never retried once it may have begun one.

use std::time::Duration;

use proofline_proto::v1;
use thiserror::Error;

use crate::connection::{
    client::{Client, Link, with_timeout},
    fault::Fault,
    refusal::Reason,
    retry::CallError,
};

/// How often a change follows the leader that a refusal names.
const REDIRECTS_MAX: u32 = 8;
/// While an election settles, two nodes may name each other. Each redirect waits this much longer.
const REDIRECT_BACKOFF: Duration = Duration::from_millis(100);

/// An error changing the membership. The change may or may not have happened.
#[derive(Debug, Error)]
pub enum MembershipError {
    /// No node returned the cluster status.
    #[error(transparent)]
    Call(#[from] CallError),
    /// There is no leader.
    #[error("the cluster has no leader")]
    NoLeader,
    /// The leader is not in the profile.
    #[error("the leader is {name}, but the profile has no endpoint with its address {address}")]
    LeaderNotInProfile {
        /// Its name in the membership.
        name: String,
        /// Its client address in the membership.
        address: String,
    },
    /// The leader refused or aborted the change. Nothing changed, unless its message says
    /// otherwise.
    #[error("{endpoint}: {fault}")]
    Refused {
        /// The leader's endpoint.
        endpoint: String,
        /// The response.
        fault: Fault,
    },
    /// The connection broke or timed out. The change may be in progress, and repeating it is safe.
    #[error("{endpoint}: {fault}; the change may still take effect")]
    FateUnknown {
        /// The leader's endpoint.
        endpoint: String,
        /// The error.
        fault: Fault,
    },
}

impl Client {
    /// Adds and removes voters, through the leader. On return, new voters have caught up and vote,
    /// and removed ones do not.
    ///
    /// # Errors
    /// [`MembershipError`]. Only a node's refusal because it is not the leader is retried.
    pub async fn change_membership(
        &self,
        change: v1::ChangeMembershipRequest,
        within: Duration,
    ) -> Result<Vec<u64>, MembershipError> {
        let mut link = self.leader().await?;
        let mut redirects = 0;

        let fault = loop {
            let mut api = link.control_api();
            let refusal = match with_timeout(within, api.change_membership(change.clone())).await {
                Ok(answer) => return Ok(answer.into_inner().voters),
                Err(Fault::Refused(refusal))
                    if refusal.reason == Reason::NotTheLeader && redirects < REDIRECTS_MAX =>
                {
                    refusal
                }
                Err(fault) => break fault,
            };

            tokio::time::sleep(REDIRECT_BACKOFF * redirects).await;
            redirects += 1;

            // Nodes of earlier releases name the leader only in words.
            let named = refusal.values.get("leader_address");
            link = match named.and_then(|address| self.link_to(address)) {
                Some(leader) => leader,
                None => self.leader().await?,
            };
        };

        let endpoint = link.endpoint().to_owned();
        Err(if is_settled(&fault) {
            MembershipError::Refused { endpoint, fault }
        } else {
            MembershipError::FateUnknown { endpoint, fault }
        })
    }

    /// Finds the endpoint with a member's client address.
    fn link_to(&self, address: &str) -> Option<Link> {
        let has_address = |link: &&Link| {
            let parts = link.endpoint().split_once("://");
            parts.is_some_and(|(_, own)| own == address)
        };
        self.current_links().iter().find(has_address).cloned()
    }

    /// Tries each node until one names a leader: a joining or partitioned node may know none while
    /// others do.
    async fn leader(&self) -> Result<Link, MembershipError> {
        let first = self.send(&v1::ClusterStatusRequest {}).await?;

        let mut named = leader_of(first);
        for link in self
            .current_links()
            .iter()
            .filter(|_| self.current_links().len() > 1)
        {
            if named.is_some() {
                break;
            }
            let status = with_timeout(
                self.retry().within,
                link.control_api()
                    .cluster_status(v1::ClusterStatusRequest {}),
            )
            .await;
            named = status
                .ok()
                .and_then(|answer| leader_of(answer.into_inner()));
        }

        let leader = named.ok_or(MembershipError::NoLeader)?;
        let link = self.link_to(&leader.client_address);
        link.ok_or(MembershipError::LeaderNotInProfile {
            name: leader.name,
            address: leader.client_address,
        })
    }
}

/// Returns whether the change is no longer in progress: the leader reported its result.
fn is_settled(fault: &Fault) -> bool {
    match fault {
        Fault::Refused(refusal) => {
            !refusal.is_node_specific()
                || matches!(
                    refusal.reason,
                    Reason::MemberUnreachable | Reason::DidNotCatchUp
                )
        }
        Fault::Connection(_) | Fault::TimedOut(_) => false,
    }
}

fn leader_of(status: v1::ClusterStatusResponse) -> Option<v1::NodeStatus> {
    status
        .nodes
        .into_iter()
        .find(|node| node.node_id == status.leader_id)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::Refusal;

    #[test]
    fn abandoned_change_is_not_in_progress() {
        let refused = |code, reason| {
            Fault::Refused(Refusal {
                code,
                reason,
                message: String::new(),
                values: Default::default(),
                retry_after: None,
            })
        };
        for settled in [
            refused(Code::Unavailable, Reason::MemberUnreachable),
            refused(Code::DeadlineExceeded, Reason::DidNotCatchUp),
            refused(Code::FailedPrecondition, Reason::PayloadsNotRepaired),
        ] {
            assert!(is_settled(&settled), "{settled}");
        }
        for open in [
            refused(Code::Unavailable, Reason::NoLeader),
            refused(Code::DeadlineExceeded, Reason::FateUnknown),
            Fault::Connection("reset".to_owned()),
            Fault::TimedOut(Duration::from_secs(1)),
        ] {
            assert!(!is_settled(&open), "{open}");
        }
    }
}

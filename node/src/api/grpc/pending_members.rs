//! After a recovery, adds the nodes that its order registered, as soon as each of them runs.

use std::{collections::BTreeMap, error::Error, time::Duration};

use itertools::Itertools as _;
use proofline_ledger::cosigners;
use proofline_proto::v1;

use super::NodeContext;
use crate::{
    api::access::Caller, member::Member, raft::leadership::Leadership, storage::pending_members,
};

const RETRY_DELAY: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT_S: u32 = 86_400;

impl NodeContext {
    /// Returns once nobody is pending.
    pub(crate) async fn add_pending_members(self) {
        let mut last_problem = String::new();
        loop {
            let problem = match self.add_running_members().await {
                Ok(pending) if pending.is_empty() => return,
                Ok(pending) => format!("waiting for {}", pending.values().join(" and ")),
                Err(error) => error.to_string(),
            };

            if problem != last_problem {
                tracing::warn!(
                    problem,
                    "the new nodes of the recovery are not all members yet"
                );
            }
            last_problem = problem;
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the nodes that are still pending. One that was retired meanwhile is given up.
    async fn add_running_members(
        &self,
    ) -> Result<BTreeMap<u64, Member>, Box<dyn Error + Send + Sync>> {
        let mut pending = pending_members::read(&self.data_dir)?;
        for (node_id, member) in pending.clone() {
            let is_registered = cosigners(&*self.state.view())?
                .iter()
                .any(|node| node.node_id == node_id);
            if is_registered && !self.peers.voters().contains(&node_id) {
                let leads = *self.leadership.borrow() == Leadership::Here;
                if !leads
                    || !matches!(
                        tokio::time::timeout(PROBE_TIMEOUT, self.peers.probe(&member)).await,
                        Ok(Ok(_))
                    )
                {
                    continue;
                }

                let Member {
                    name,
                    peer_address,
                    client_address,
                } = member;
                let add = vec![v1::Member {
                    node_id,
                    peer_address,
                    client_address,
                    name,
                }];
                let request = v1::ChangeMembershipRequest {
                    add,
                    catch_up_within_s: CATCH_UP_TIMEOUT_S,
                    ..Default::default()
                };
                self.change_members(&Caller::Certified("recovery order".into()), request)
                    .await?;
            }

            pending.remove(&node_id);
            pending_members::write(&self.data_dir, &pending)?;
        }
        Ok(pending)
    }
}

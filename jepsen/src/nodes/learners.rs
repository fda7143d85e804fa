//! Members that stay learners for a whole run.
//!
//! The product has no such role on purpose: a learner is what an unfinished change of members
//! leaves. So the harness interrupts one.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use proofline_client::{Fault, MembershipError, Reason};
use proofline_proto::v1::{self, command::Action};

use super::{ClusterObserver, Fleet, Place, StartMode};
use crate::network::{ConnectionPolicy, LinkConditions, Partition, SwitchControl};

/// How long the leader tries to make the new member a voter.
const PROMOTION_TIMEOUT_S: u32 = 5;
const ANSWER_WITHIN: Duration = Duration::from_secs(60);

impl Fleet {
    /// Returns the slots of the voters. Those of learners come after them.
    pub fn voters(&self) -> Vec<Place> {
        (0..self.voters).map(Place).collect()
    }

    /// Starts the nodes that were no founders, and makes them learners.
    ///
    /// # Errors
    /// When a node does not come up, or the cluster does not take it as a learner.
    pub async fn add_learners(
        &mut self,
        observer: &ClusterObserver,
        control: &SwitchControl,
    ) -> Result<()> {
        let ports: Vec<_> = self.places().into_iter().map(Place::port).collect();
        for (place, key) in (self.voters..)
            .map(Place)
            .zip(std::mem::take(&mut self.learner_keys))
        {
            // A node that cannot call the others cannot fetch their payloads, and is not made a
            // voter without them.
            control.set(
                &Partition::Mute(place.port()).links(&ports),
                LinkConditions {
                    calls: ConnectionPolicy::Cut,
                    ..LinkConditions::default()
                },
            )?;
            self.initialise(place, StartMode::Joiner)?;
            self.start(place).await?;
            self.govern(
                observer,
                "register a node",
                Action::RegisterNode(v1::RegisterNode { node: Some(key) }),
                &[],
            )
            .await?;
            let add = vec![self.at(place)?.member()];
            let change = v1::ChangeMembershipRequest {
                add,
                catch_up_within_s: PROMOTION_TIMEOUT_S,
                ..Default::default()
            };
            match observer
                .client()
                .change_membership(change, ANSWER_WITHIN)
                .await
            {
                Err(MembershipError::Refused {
                    fault: Fault::Refused(refusal),
                    ..
                }) if refusal.reason == Reason::PayloadsNotRepaired => {}
                other => bail!(
                    "the node at place {} was to stay a learner, and the answer is {other:?}",
                    place.0
                ),
            }
            control.clear()?;
            self.ready(place).await?;
        }
        self.check_learners(observer).await
    }

    /// Checks that each node that is to be a learner says that it is one.
    ///
    /// # Errors
    /// When one does not: then the run tested another cluster than was asked for.
    pub async fn check_learners(&self, observer: &ClusterObserver) -> Result<()> {
        for node in self.nodes().into_iter().skip(self.voters) {
            let role = observer.view().await.context("no leader")?.role(node);
            if role != Some(v1::NodeRole::Learner) {
                bail!(
                    "node {} is to be a learner, and its role is {role:?}",
                    node.0
                );
            }
        }
        Ok(())
    }
}

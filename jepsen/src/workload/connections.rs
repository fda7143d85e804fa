//! One identity's connections to the nodes: one per node, without automatic retries.

use std::sync::Arc;

use proofline_client::{Client, Link, Profile, RetryPolicy};

use super::WorkloadError;
use crate::{history::NodeId, random::Random};

/// A node and the connection to it.
#[derive(Clone, Debug)]
pub(super) struct NodeConnection {
    pub(super) node: NodeId,
    pub(super) link: Link,
}

/// Every node, in the order of the profile.
#[derive(Clone, Debug)]
pub(super) struct NodeConnections(Arc<[NodeConnection]>);

impl NodeConnections {
    pub(super) fn new(profile: &Profile, nodes: &[NodeId]) -> Result<Self, WorkloadError> {
        if profile.endpoints.len() != nodes.len() {
            return Err(WorkloadError::OtherNodes {
                nodes: nodes.len(),
                endpoints: profile.endpoints.len(),
            });
        }
        let client = Client::connect(profile, RetryPolicy::default())?;
        let seats = nodes
            .iter()
            .zip(client.links())
            .map(|(node, link)| NodeConnection {
                node: *node,
                link: link.clone(),
            });
        Ok(Self(seats.collect()))
    }

    pub(super) fn seats(&self) -> &[NodeConnection] {
        &self.0
    }

    /// Returns a random node. There is always one: a profile without endpoints is refused.
    #[expect(
        clippy::indexing_slicing,
        reason = "a place by lot among the seats, of which there is at least one"
    )]
    pub(super) fn any(&self, lot: &mut Random) -> NodeConnection {
        self.0[lot.index_below(self.0.len())].clone()
    }

    /// Returns `count` different random nodes.
    pub(super) fn several(&self, count: usize, lot: &mut Random) -> Vec<NodeConnection> {
        let mut seats = self.0.to_vec();
        lot.shuffle(&mut seats);
        seats.truncate(count.max(1));
        seats
    }
}

//! Queries the cluster's status, as an operator would.

use std::{net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, Result};
use proofline_client::{Client, Profile, RetryPolicy};
use proofline_proto::v1;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::Place;
use crate::{history::NodeId, network::Port};

/// How long one node may take to say how the cluster is.
const ASKED: Duration = Duration::from_secs(2);
/// Pause between two looks.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// How much shorter the leader's catch-up timeout is than the caller's: it probes for 5 s before,
/// and changes the membership for 30 s after.
const LEADER_GIVES_UP_BEFORE: Duration = Duration::from_secs(40);
/// The retry policy for operators' commands.
const GOVERN: RetryPolicy = RetryPolicy {
    within: Duration::from_secs(60),
    attempt: Duration::from_secs(5),
};

/// Queries the nodes for the cluster's status. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClusterObserver {
    client: Client,
    places: usize,
}

/// One node's view of the cluster.
#[derive(Clone, Debug)]
pub struct ClusterView {
    status: v1::ClusterStatusResponse,
}

impl ClusterView {
    /// Returns the Raft term.
    pub fn term(&self) -> u64 {
        self.status.term
    }

    /// Returns the apply version in force.
    pub fn apply_version(&self) -> u32 {
        self.status.apply_version
    }

    /// Returns who leads, and where.
    pub fn leader(&self) -> Option<(NodeId, Place)> {
        let node = self
            .status
            .nodes
            .iter()
            .find(|node| node.node_id == self.status.leader_id)?;
        Some((NodeId(node.node_id), place_of(&node.client_address)?))
    }

    /// Returns the node in a slot.
    pub fn node_at(&self, slot: Place) -> Option<NodeId> {
        let node = self
            .status
            .nodes
            .iter()
            .rev()
            .find(|node| place_of(&node.client_address) == Some(slot))?;
        Some(NodeId(node.node_id))
    }

    /// Returns which role a member says it has.
    pub fn role(&self, node: NodeId) -> Option<v1::NodeRole> {
        self.status
            .nodes
            .iter()
            .find(|it| it.node_id == node.0)
            .map(v1::NodeStatus::role)
    }

    /// Returns the last Raft entry that anybody applied who answered.
    pub fn applied(&self) -> u64 {
        self.status
            .nodes
            .iter()
            .map(|node| node.applied_log_index)
            .max()
            .unwrap_or(0)
    }

    /// Returns by how many milliseconds the wall clocks of the nodes that answered differ at most.
    pub fn clocks_apart_ms(&self) -> u64 {
        let answered = || {
            self.status
                .nodes
                .iter()
                .filter(|node| node.error.is_empty())
                .map(|node| node.clock_offset_ms)
        };
        let (least, most) = (answered().min().unwrap_or(0), answered().max().unwrap_or(0));
        most.abs_diff(least)
    }

    /// Returns how many more nodes may fail.
    pub fn failure_tolerance(&self) -> u32 {
        self.status.failure_tolerance
    }

    /// Returns the nodes that report a kind of problem.
    pub fn reporting(&self, kind: &str) -> impl Iterator<Item = NodeId> {
        let nodes = self
            .status
            .nodes
            .iter()
            .filter(move |node| node.problems.iter().any(|problem| problem.kind == kind));
        nodes.map(|node| NodeId(node.node_id))
    }

    /// Returns the members' ids.
    pub fn members(&self) -> Vec<u64> {
        self.status.nodes.iter().map(|node| node.node_id).collect()
    }

    /// Returns the size that every one of `nodes` has applied, when all answer, are members alone,
    /// and have the same log and state.
    pub fn agreed(&self, nodes: &[NodeId]) -> Option<u64> {
        let mut members = self.members();
        let mut wanted: Vec<u64> = nodes.iter().map(|node| node.0).collect();
        members.sort_unstable();
        wanted.sort_unstable();
        let first = self.status.nodes.first()?;
        let is_same = |node: &v1::NodeStatus| {
            node.error.is_empty()
                && node.diverged.is_empty()
                && (node.tree_size, &node.log_root, &node.state_digest)
                    == (first.tree_size, &first.log_root, &first.state_digest)
        };
        (members == wanted && self.status.nodes.iter().all(is_same)).then_some(first.tree_size)
    }

    /// Returns how much each of `nodes` has applied, when all answer.
    fn sizes(&self, nodes: &[NodeId]) -> Option<Vec<u64>> {
        let of = |node: &NodeId| {
            self.status
                .nodes
                .iter()
                .find(|it| it.node_id == node.0 && it.error.is_empty())
        };
        nodes.iter().map(|node| Some(of(node)?.tree_size)).collect()
    }

    /// Tells whether `node` has the same log and state as some other member.
    pub fn is_shared_by(&self, node: NodeId) -> bool {
        let said = |one: &v1::NodeStatus| {
            (
                one.tree_size,
                one.log_root.clone(),
                one.state_digest.clone(),
            )
        };
        let (this, others): (Vec<_>, Vec<_>) = self
            .status
            .nodes
            .iter()
            .filter(|it| it.error.is_empty())
            .partition(|it| it.node_id == node.0);
        this.iter()
            .any(|this| others.iter().any(|other| said(this) == said(other)))
    }
}

impl ClusterObserver {
    /// Prepares connections to every slot, as the operator `admin` of the plan whose profile this
    /// is.
    ///
    /// # Errors
    /// When the profile cannot be used.
    pub fn new(profile: &Path, places: usize) -> Result<Self> {
        Ok(Self {
            client: Client::connect(&Profile::load(profile)?, GOVERN)?,
            places,
        })
    }

    /// Returns the connection to all nodes.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Asks every node, and returns what the one with the newest term says that knows a leader.
    pub async fn view(&self) -> Option<ClusterView> {
        let mut asking = JoinSet::new();
        for link in self.client.links().iter().take(self.places) {
            let mut control = link.control_api();
            asking.spawn(async move {
                timeout(ASKED, control.cluster_status(v1::ClusterStatusRequest {})).await
            });
        }
        let mut newest: Option<ClusterView> = None;
        while let Some(answer) = asking.join_next().await {
            let Ok(Ok(Ok(answer))) = answer else { continue };
            let view = ClusterView {
                status: answer.into_inner(),
            };
            let is_newer = newest
                .as_ref()
                .is_none_or(|known| known.term() < view.term());
            if view.leader().is_some() && is_newer {
                newest = Some(view);
            }
        }
        newest
    }

    /// Waits for a leader in a term after `term`.
    pub async fn leader_beyond(&self, term: u64, within: Duration) -> Option<ClusterView> {
        let found = async {
            loop {
                match self.view().await {
                    Some(view) if view.term() > term => return view,
                    _ => tokio::time::sleep(LOOK_AGAIN).await,
                }
            }
        };
        timeout(within, found).await.ok()
    }

    /// Waits until exactly `nodes` are members with the same log and state, and returns their size.
    pub async fn agreed(&self, nodes: &[NodeId], within: Duration) -> Option<u64> {
        let found = async {
            loop {
                match self.view().await.and_then(|view| view.agreed(nodes)) {
                    Some(size) => return size,
                    None => tokio::time::sleep(LOOK_AGAIN).await,
                }
            }
        };
        timeout(within, found).await.ok()
    }

    /// Waits until every one of `nodes` has applied what any of them had at the first look, and
    /// returns that size. Under work no two are asked at the same entry.
    pub async fn caught_up(&self, nodes: &[NodeId], within: Duration) -> Option<u64> {
        let found = async {
            let mut wanted = None;
            loop {
                if let Some(sizes) = self.view().await.and_then(|view| view.sizes(nodes)) {
                    let wanted =
                        *wanted.get_or_insert(sizes.iter().copied().max().unwrap_or_default());
                    if sizes.iter().all(|size| *size >= wanted) {
                        return wanted;
                    }
                }
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        };
        timeout(within, found).await.ok()
    }

    /// Waits until `node` has the same log and state as some other member, and returns whether that
    /// came in time.
    pub async fn is_shared_by(&self, node: NodeId, within: Duration) -> bool {
        let found = async {
            while !self
                .view()
                .await
                .is_some_and(|view| view.is_shared_by(node))
            {
                tokio::time::sleep(LOOK_AGAIN).await;
            }
        };
        timeout(within, found).await.is_ok()
    }

    /// Changes the members, again and again until it is done: a change may be repeated.
    ///
    /// # Errors
    /// When it is not done in time.
    pub async fn change_members(
        &self,
        change: v1::ChangeMembershipRequest,
        within: Duration,
    ) -> Result<()> {
        let until = Instant::now() + within;
        let trying = async {
            loop {
                // The leader must time out first, or its unfinished change would block the retry.
                let left = until
                    .saturating_duration_since(Instant::now())
                    .saturating_sub(LEADER_GIVES_UP_BEFORE);
                let change = v1::ChangeMembershipRequest {
                    catch_up_within_s: u32::try_from(left.as_secs().max(1)).unwrap_or(u32::MAX),
                    ..change.clone()
                };
                // Sent to the leader only: a node that is not yet a member responds too, and knows
                // no leader.
                let leads = self
                    .view()
                    .await
                    .and_then(|view| self.client.pinned(view.leader()?.1.0));
                let error = match leads {
                    None => "no leader".to_owned(),
                    Some(leader) => match leader.change_membership(change, within).await {
                        Ok(_) => return,
                        Err(error) => error.to_string(),
                    },
                };
                eprintln!("  the membership is not changed yet: {error}");
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        timeout(within, trying)
            .await
            .context("the membership was not changed in time")
    }
}

/// Returns the slot that an address belongs to.
fn place_of(address: &str) -> Option<Place> {
    let address: SocketAddr = address.parse().ok()?;
    (0..usize::from(u8::MAX))
        .find(|slot| std::net::IpAddr::V4(Port(*slot).address()) == address.ip())
        .map(Place)
}

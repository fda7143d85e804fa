//! A node's final state, as far as it is checked: read from the disk of a real node, or taken from
//! a simulated one.

use prost::bytes::Bytes;

use crate::history::{CheckpointSeen, Digest, NodeId};

/// A node's final state.
#[derive(Clone, Debug)]
pub struct NodeState {
    /// The node's identity, from its directory.
    pub node: NodeId,
    /// The log: exact bytes of each entry, from index 0 without a gap.
    pub log: Vec<Bytes>,
    /// Digest of the replicated state, as the node kept it.
    pub state_digest: Digest,
    /// How far the Raft log was applied; none before the first entry.
    pub applied: Option<RaftPosition>,
    /// The newest published checkpoint, when there is one.
    pub checkpoint: Option<CheckpointSeen>,
    /// The largest tree that the node ever signed.
    pub signed: Option<(u64, Digest)>,
    /// The Raft log; none when only the state was read.
    pub journal: Option<RaftLogSummary>,
}

/// A position in the Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftPosition {
    /// Raft term.
    pub term: u64,
    /// The leader.
    pub leader: u64,
    /// Index in the Raft log: not one of an entry.
    pub index: u64,
}

/// What the Raft log must at least hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighWater {
    /// Term of the last vote; none before the first.
    pub voted_term: Option<u64>,
    /// The last record; none before the first.
    pub last: Option<RaftPosition>,
    /// Hash of it.
    pub chain: [u8; 32],
}

/// The Raft log of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftLogSummary {
    /// The last record; none when there is none.
    pub last: Option<RaftPosition>,
    /// Records that are there.
    pub records: u64,
    /// What the high-water file says.
    pub high_water: HighWater,
}

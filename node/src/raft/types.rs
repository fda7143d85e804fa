//! The types with which Raft is instantiated: what the Raft log stores, peers send and the state
//! machine applies.

mod group;
mod outcomes;

pub use self::{group::Group, outcomes::Outcomes};
use crate::{member::Member, storage::state::SnapshotFiles};

openraft::declare_raft_types!(
    /// The types with which Raft is instantiated.
    pub TypeConfig:
        D = Group,
        R = Outcomes,
        NodeId = u64,
        Node = Member,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotFiles,
        AsyncRuntime = openraft::TokioRuntime,
);

/// A running Raft node.
pub type Raft = openraft::Raft<TypeConfig>;

//! The types with which Raft is instantiated: what the Raft log stores, peers send and the state
//! machine applies.

mod group;
mod outcomes;

use std::collections::BTreeMap;

pub use self::{group::Group, outcomes::Outcomes};
use crate::member::Member;

openraft::declare_raft_types!(
    /// The types with which Raft is instantiated.
    pub TypeConfig:
        D = Group,
        R = Outcomes,
        NodeId = u64,
        Node = Member,
);

/// A term and a node. One term may have several leaders, ranked by their ids.
pub type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
/// The leader that wrote an entry, and its index.
pub type LogId = openraft::LogId<LeaderId>;
/// A vote for a candidate, or the recognition of a leader.
pub type Vote = openraft::Vote<LeaderId>;
/// The voters and learners.
pub type Membership = openraft::Membership<u64, Member>;
/// A membership, and the entry that has it.
pub type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
/// What a snapshot covers.
pub type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
/// What an entry carries.
pub type EntryPayload = openraft::EntryPayload<Group, Membership>;
/// An entry of the Raft log.
pub type Entry = openraft::Entry<LeaderId, EntryPayload>;

/// Names the node `node_id` as a leader of `term`.
pub const fn leader_id(term: u64, node_id: u64) -> LeaderId {
    LeaderId { term, node_id }
}

/// Returns the first entry of a cluster's log. It is the same on every founder, of any release,
/// whereas the library's `initialize` would name the node that calls it.
pub fn founding_entry(members: BTreeMap<u64, Member>) -> Entry {
    Entry {
        log_id: LogId::new(leader_id(0, 0), 0),
        payload: EntryPayload::Membership(members.into()),
    }
}

//! The replicated state machine as Raft sees it: application of committed entries, snapshots.
//!
//! openraft's types stay in this module, in `raft_types`, in [`journal`](crate::raft::log) (the
//! Raft log) and in [`peer`](crate::raft::transport). `proofline-ledger` interprets groups; nothing
//! here looks into one, except to check its signatures early.

mod applier;
mod compaction;
mod config;
mod history;
mod position;
mod prepare;
mod progress;
mod recent_facts;
mod recovery;
mod state_machine;

pub(crate) use self::history::StateComparison;
pub(crate) use self::prepare::start_preparing;
pub use self::{
    applier::{ApplyError, TallyHandle},
    compaction::compact_log,
    config::{ElectionSlice, RaftTimeouts, SnapshotEntries, raft_config},
    history::StateHistory,
    position::{LogIndex, StateAt},
    progress::{ApplyFeed, Progress},
    recent_facts::RecentFacts,
    recovery::{RecoveryError, recover},
    state_machine::{SnapshotBuilder, StateMachine},
};
pub use crate::{
    member::Member,
    raft::types::{Group, Outcomes, Raft, TypeConfig},
};

/// Resolves when Raft's task has ended. Unlike the other metrics, these change only with the leader
/// or the members.
pub fn stopped(raft: &Raft) -> impl Future<Output = ()> + use<> {
    let mut seen = raft.server_metrics();
    async move { while seen.changed().await.is_ok() {} }
}

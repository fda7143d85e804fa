//! A leader sends its newest entry to the followers while it syncs it (Ongaro's thesis, section
//! 10.2.1).
//!
//! Raft counts that entry as written, so it may call it committed too early. A commit leaves Raft
//! in two ways, and both wait here: `save_committed`, which comes before each apply, and the
//! appends to other nodes. A leader that loses the entry in a crash cannot write another under its
//! id, because it needs a new term (`read_vote`).

use openraft::{Entry, EntryPayload, LogId, LogIdOptionExt as _, Vote};
use tokio::sync::watch;

use super::RaftLogError;
use crate::raft::types::TypeConfig;

/// The index of the entry that readers see and the disk may lack. After a failed write it stays.
#[derive(Clone, Debug)]
pub struct UnsyncedIndex(pub watch::Receiver<Option<u64>>);

impl UnsyncedIndex {
    /// Returns whether an append may be sent before it is synced: one group that this node proposed
    /// as the leader.
    pub fn is_allowed(
        entries: &[Entry<TypeConfig>],
        vote: Option<Vote<u64>>,
        node_id: u64,
    ) -> bool {
        let (
            [
                Entry {
                    log_id,
                    payload: EntryPayload::Normal(_),
                },
            ],
            Some(vote),
        ) = (entries, vote)
        else {
            return false;
        };
        vote.committed && vote.leader_id.node_id == node_id && vote.leader_id == log_id.leader_id
    }

    /// Waits until this node's disk has all that Raft calls committed.
    ///
    /// # Errors
    /// [`RaftLogError::Stopped`] if it never will.
    pub async fn wait_for(&mut self, committed: Option<LogId<u64>>) -> Result<(), RaftLogError> {
        let synced = self
            .0
            .wait_for(|unsynced| unsynced.is_none_or(|index| index >= committed.next_index()));
        synced.await.map(drop).map_err(|_| RaftLogError::Stopped)
    }
}

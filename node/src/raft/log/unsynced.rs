//! The entries that Raft has appended, and the disk may still lack. A leader replicates them while
//! it syncs them (Ongaro's thesis, section 10.2.1).

use std::collections::VecDeque;

use tokio::sync::watch;

use super::RaftLogError;
use crate::raft_types::Entry;

/// Consecutive entries. They leave only once the database has them, so after a failed write they
/// stay.
#[derive(Clone, Debug)]
pub(super) struct UnsyncedEntries(pub(super) watch::Receiver<VecDeque<Entry>>);

impl UnsyncedEntries {
    pub(super) fn entry(&self, index: u64) -> Option<Entry> {
        let entries = self.0.borrow();
        let offset = index.checked_sub(entries.front()?.log_id.index)?;
        entries.get(usize::try_from(offset).ok()?).cloned()
    }

    /// Returns the index after the last one.
    pub(super) fn end(&self) -> Option<u64> {
        let entries = self.0.borrow();
        entries.back().map(|last| last.log_id.index + 1)
    }

    /// Waits until the disk has every entry before the index `end`.
    pub(super) async fn synced_before(&mut self, end: u64) -> Result<(), RaftLogError> {
        let is_synced = |entries: &VecDeque<Entry>| {
            entries
                .front()
                .is_none_or(|first| first.log_id.index >= end)
        };
        let synced = self.0.wait_for(is_synced).await;
        synced.map(drop).map_err(|_| RaftLogError::Stopped)
    }
}

//! Leases on snapshots in transfer to other nodes. A receiver needs the log after its snapshot
//! next.

use std::sync::atomic::{AtomicU64, Ordering};
use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

/// The number of leased snapshots, by their last Raft index.
type LeaseCounts = Arc<Mutex<BTreeMap<u64, usize>>>;

/// Tracks the snapshots in transfer, and the index through which the Raft log is purged.
#[derive(Debug, Default)]
pub(super) struct SnapshotLeases(LeaseCounts, Arc<AtomicU64>);

/// A snapshot counts as in transfer until this is dropped.
#[derive(Debug)]
pub(super) struct SnapshotLease {
    ends: LeaseCounts,
    end: u64,
    purged: Arc<AtomicU64>,
}

impl SnapshotLeases {
    pub(super) fn lend(&self, end: u64) -> SnapshotLease {
        *self.0.lock().entry(end).or_default() += 1;
        SnapshotLease {
            ends: Arc::clone(&self.0),
            end,
            purged: Arc::clone(&self.1),
        }
    }

    pub(super) fn recall_before(&self, purged: u64) {
        self.1.fetch_max(purged, Ordering::Relaxed);
    }

    /// Returns where the oldest one ends.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.0.lock().keys().next().copied()
    }
}

impl SnapshotLease {
    pub(super) fn is_recalled(&self) -> bool {
        self.end < self.purged.load(Ordering::Relaxed)
    }
}

impl Drop for SnapshotLease {
    fn drop(&mut self) {
        let mut ends = self.ends.lock();
        if let Some(count) = ends.get_mut(&self.end) {
            *count -= 1;
            if *count == 0 {
                ends.remove(&self.end);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_lease_counts_until_all_are_dropped() {
        let lending = SnapshotLeases::default();
        assert_eq!(lending.oldest(), None);
        let (newer, one, other) = (lending.lend(9), lending.lend(5), lending.lend(5));
        assert_eq!(lending.oldest(), Some(5));
        drop(one);
        assert_eq!(lending.oldest(), Some(5));
        drop(other);
        assert_eq!(lending.oldest(), Some(9));
        drop(newer);
        assert_eq!(lending.oldest(), None);
    }
}

use proofline_ledger::{Ledger, RecentKeys, TreeSize, UnixNanos};
use tokio::sync::{broadcast, watch};

use super::{LogIndex, RecentFacts, StateAt, StateHistory};

/// How far this node has applied. Published after the state is written, so that subscribers can
/// read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The last applied Raft entry, `None` before the first.
    pub applied: Option<LogIndex>,
    /// Number of entries in the ledger's log.
    pub tree_size: TreeSize,
    /// The apply version for the next entry, 0 before the first.
    pub apply_version: u32,
    /// Committed time of the newest of them.
    pub last_committed: UnixNanos,
    /// How many of them this process did not apply itself: what the state held when it was opened,
    /// or what came in a snapshot. The greatest number while one is being installed.
    pub restored_size: TreeSize,
    /// Rises with every snapshot that this process installed: two of them may hold as many entries.
    pub installed: u64,
    /// Entries that the newest state commitment in the log covers.
    pub committed: TreeSize,
    /// Incremented on every containment change, in this process.
    pub containment_generation: u64,
    /// Incremented on every change of an outlet or its queue, in this process.
    pub outlet_generation: u64,
    /// Incremented on every decision on an approval request, in this process.
    pub approval_generation: u64,
    /// Incremented on every published checkpoint, in this process.
    pub checkpoint_generation: u64,
    /// Erasures so far.
    pub erasures: u64,
    /// Whether the log waits for its last state commitment.
    pub is_ending: bool,
}

/// The results of applies, for the indexer.
#[derive(Debug)]
pub struct ApplyFeed {
    /// The state after each group. A slow subscriber loses the oldest.
    pub states: broadcast::Receiver<StateAt>,
    /// The keys of recent entries, in a bounded buffer.
    pub keys: RecentKeys,
    /// The facts of recent events.
    pub facts: RecentFacts,
    /// The states after the most recent Raft entries.
    pub history: watch::Receiver<StateHistory>,
}

impl Progress {
    /// Describes a ledger opened over an existing state, from another node or from before a
    /// restart.
    pub(super) fn opened(ledger: &Ledger, applied: Option<u64>) -> Self {
        let tree_size = ledger.tree_size();
        let last_committed = ledger.last_committed();
        Self {
            applied: applied.map(LogIndex),
            tree_size,
            apply_version: ledger.apply_version(),
            last_committed,
            restored_size: tree_size,
            installed: 0,
            committed: ledger.committed(),
            containment_generation: 0,
            outlet_generation: 0,
            approval_generation: 0,
            checkpoint_generation: 0,
            erasures: ledger.erasures(),
            is_ending: ledger.is_ending(),
        }
    }

    /// Describes the ledger after one more Raft entry.
    pub(super) fn after(self, ledger: &Ledger, applied: u64) -> Self {
        let tree_size = ledger.tree_size();
        let last_committed = ledger.last_committed();
        let containment_generation = self
            .containment_generation
            .max(ledger.containment_generation());
        let outlet_generation = self.outlet_generation.max(ledger.outlet_generation());
        let approval_generation = self.approval_generation.max(ledger.approval_generation());
        Self {
            applied: Some(LogIndex(applied)),
            tree_size,
            apply_version: ledger.apply_version(),
            last_committed,
            committed: ledger.committed(),
            containment_generation,
            outlet_generation,
            approval_generation,
            erasures: ledger.erasures(),
            is_ending: ledger.is_ending(),
            ..self
        }
    }
}

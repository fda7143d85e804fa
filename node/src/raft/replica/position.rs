//! Positions in the Raft log and in the ledger.

use proofline_ledger::{Hash, TreeSize};

/// The index of an entry in the Raft log. Never a ledger entry index: one Raft entry carries many
/// entries, or none.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
pub struct LogIndex(pub u64);

/// The state after an applied group, as state commitments name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateAt {
    /// Entries in the log.
    pub size: TreeSize,
    /// Digest of the state after them.
    pub digest: Hash,
}

//! What the indexer tells the cosigner.

use proofline_ledger::{EntryIndex, TreeSize};

/// How far this node has verified the state commitments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfirmedCommitment {
    /// [`crate::raft::replica::Progress::restored_size`] of the verified state: this value is stale once another snapshot is
    /// installed.
    pub restored_size: Option<TreeSize>,
    /// The newest verified commitment; all before it are verified too.
    pub through: Option<EntryIndex>,
    /// Entries that it covers.
    pub size: TreeSize,
}

impl ConfirmedCommitment {
    /// Nothing is verified.
    pub const NOTHING: Self = Self {
        restored_size: None,
        through: None,
        size: TreeSize(0),
    };

    /// Returns whether commitment `index` was verified in the state that `restored_size` identifies.
    pub fn covers(&self, restored_size: TreeSize, index: EntryIndex) -> bool {
        self.restored_size == Some(restored_size) && self.through >= Some(index)
    }
}

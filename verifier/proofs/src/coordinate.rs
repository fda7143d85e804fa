//! Newtypes for coordinates: an entry's index in the log, a leaf's index in a tree, a position in a
//! session.

use std::fmt;

use proofline_proto::logs;

macro_rules! coordinate {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(out)
            }
        }
    };
}

coordinate! {
    /// Identifies an entry and its log, as [`logs`] describes; the first genesis entry has index 0.
    EntryIndex
}
coordinate! {
    /// The zero-based index of a leaf in a tree.
    LeafIndex
}
coordinate! {
    /// Counts the leaves of a tree. As the size of a log it is the index after the last entry, and
    /// so names the log.
    TreeSize
}
coordinate! {
    /// The position of an entry within its session; contiguous from 0.
    SessionPosition
}

impl TreeSize {
    /// Returns the number of entries in a log of this size.
    pub const fn within_log(self) -> Self {
        Self(logs::within(self.0))
    }

    /// Returns the leaf of an entry in the log of this size. An entry of another log gets a leaf
    /// that the tree does not have.
    pub const fn leaf_of(self, index: u64) -> LeafIndex {
        LeafIndex(index.wrapping_sub(logs::start(self.0)))
    }
}

impl From<EntryIndex> for LeafIndex {
    fn from(index: EntryIndex) -> Self {
        Self(index.0)
    }
}

impl From<SessionPosition> for LeafIndex {
    fn from(position: SessionPosition) -> Self {
        Self(position.0)
    }
}

//! Newtypes for coordinates, so that entry indexes, session positions and sizes cannot be mixed up.

use proofline_proto::units::DAY_NS;

macro_rules! coordinate {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub $inner);

        impl std::fmt::Display for $name {
            fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                self.0.fmt(out)
            }
        }
    };
}

coordinate!(
    /// The index of an entry, from 0 in the first log. It identifies its log: see
    /// [`proofline_proto::logs`]. Not a Raft log index.
    EntryIndex(u64)
);
coordinate!(
    /// The index after the last entry of a log tree. In the first log, that is the number of its
    /// leaves.
    TreeSize(u64)
);
coordinate!(
    /// The position of an entry in its session, dense from 0.
    Position(u64)
);
coordinate!(
    /// The ledger's compact id for a session: the order in which sessions were first seen.
    SessionOrdinal(u64)
);
coordinate!(
    /// One of a collector's parallel chains, 0 to 63.
    Lane(u32)
);
coordinate!(
    /// Opening of a lane, from 1; assigned by the ledger.
    Epoch(u64)
);
coordinate!(
    /// The sequence number of a batch in its epoch, from 1.
    Sequence(u64)
);
coordinate!(
    /// Nanoseconds since 1970-01-01T00:00:00Z.
    UnixNanos(u64)
);

impl TreeSize {
    /// Returns the number of the log.
    pub fn log(self) -> u32 {
        proofline_proto::logs::log_of(self.0)
    }

    /// Returns the size of the same log before its genesis.
    pub const fn start(self) -> Self {
        Self(proofline_proto::logs::start(self.0))
    }

    /// Returns the number of leaves.
    pub const fn leaves(self) -> u64 {
        proofline_proto::logs::within(self.0)
    }

    /// Returns whether the tree of this size has an entry.
    pub const fn contains(self, index: EntryIndex) -> bool {
        self.start().0 <= index.0 && index.0 < self.0
    }
}

impl UnixNanos {
    /// Returns the number of whole days since 1970.
    pub(crate) fn day(self) -> u32 {
        u32::try_from(self.0 / DAY_NS).unwrap_or(u32::MAX)
    }
}

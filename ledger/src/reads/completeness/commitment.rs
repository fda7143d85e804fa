//! Lookup of the state commitments in the log.

use proofline_proto::v1;

use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

/// A state commitment and its entry index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitmentAt {
    /// The entry.
    pub index: EntryIndex,
    /// Entries that it covers.
    pub size: TreeSize,
    /// Root of the map over them.
    pub map_root: Hash,
    /// The state digest after them.
    pub state_digest: Hash,
}

impl CommitmentAt {
    pub(crate) fn read(store: &impl Store, index: EntryIndex) -> Result<Option<Self>, StoreFault> {
        let at = key::entry(index).to_vec();
        store
            .get(Table::StateCommitments, &at)?
            .map(|value| Self::from_found(&Row { key: at, value }))
            .transpose()
    }

    fn from_found(found: &Row) -> Result<Self, StoreFault> {
        let damaged = || Table::StateCommitments.damaged(&found.key);

        let index = found
            .key
            .as_slice()
            .try_into()
            .map(u64::from_be_bytes)
            .map_err(|_| damaged())?;
        let commitment: v1::StateCommitment =
            row::decode(Table::StateCommitments, &found.key, &found.value)?;

        let hash = |bytes: &[u8]| Hash::from_slice(bytes).ok_or_else(damaged);
        Ok(Self {
            index: EntryIndex(index),
            size: TreeSize(commitment.size),
            map_root: hash(&commitment.map_root)?,
            state_digest: hash(&commitment.state_digest)?,
        })
    }
}

/// Returns the newest state commitment among the first `size` entries.
pub fn newest_commitment(
    store: &impl Store,
    size: TreeSize,
) -> Result<Option<CommitmentAt>, StoreFault> {
    within(
        store,
        EntryIndex(0),
        EntryIndex(size.0),
        Direction::Descending,
    )
}

/// Returns the first state commitment at or after an index.
pub fn next_commitment(
    store: &impl Store,
    from: EntryIndex,
) -> Result<Option<CommitmentAt>, StoreFault> {
    within(store, from, EntryIndex(u64::MAX), Direction::Ascending)
}

fn within(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
    direction: Direction,
) -> Result<Option<CommitmentAt>, StoreFault> {
    let range = KeyRange {
        from: &key::entry(from),
        to: &key::entry(to),
    };
    store
        .scan(Table::StateCommitments, range, direction, 1)?
        .first()
        .map(CommitmentAt::from_found)
        .transpose()
}

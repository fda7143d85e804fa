//! Advances the key lists and the map from one log size to another.
//!
//! Invariant: a [`KeyIndex`] is a function of the entries below its size alone, regardless of the
//! steps taken. It holds its changes in memory, where a snapshot serves them until they are written.

use prost::Message;

use super::commitment::CommitmentAt;
use super::indexes::IndexEncoding;
use super::list::Leaves;
use super::trie::{Trie, Update};
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::postings::{RecentKeys, collect_postings};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Change, Changes, Store, StoreFault, Table};

/// A trie that has grown beyond this is evicted at its next snapshot.
const KEPT_BYTES_MAX: usize = 96 << 20;
/// The approximate memory use of a completed row.
const COMPLETED_ROW_BYTES: usize = 256;

/// The one row of [`Table::KeyIndex`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyIndexRow {
    #[prost(uint64, tag = "1")]
    pub(super) size: u64,
    #[prost(uint64, tag = "2")]
    pub(super) keys: u64,
    /// The latest verified commitment. The rows are its map if both cover the same number of
    /// entries.
    #[prost(uint64, optional, tag = "3")]
    pub(super) confirmed: Option<u64>,
    /// The rows came from another node, and are not checked yet. See [`super::received`].
    #[prost(bool, tag = "4")]
    pub(super) is_received: bool,
}

impl KeyIndexRow {
    pub(super) fn change(&self) -> Change {
        Change {
            table: Table::KeyIndex,
            key: key::SINGLE.to_vec(),
            value: Some(self.encode_to_vec()),
        }
    }
}

/// The lists of all keys and the map over them, at one size of the log.
#[derive(Clone, Debug)]
pub struct KeyIndex {
    size: TreeSize,
    stored: TreeSize,
    keys: u64,
    trie: Trie,
    /// See [`IndexSnapshot`].
    base: TreeSize,
    encoding: IndexEncoding,
    /// The blocks and roots of lists that were completed since the last snapshot.
    completed: Vec<Change>,
    /// The approximate memory use of the trie: now, and after the last snapshot.
    bytes: usize,
    stored_bytes: usize,
}

/// One version of the heads and the map, over a store that has an earlier version or the same.
#[derive(Clone, Debug)]
pub struct IndexSnapshot {
    trie: Trie,
    row: KeyIndexRow,
    /// The store must have reached this size, for the parts of the trie that are not in memory.
    base: TreeSize,
    encoding: IndexEncoding,
}

impl IndexSnapshot {
    /// Reads a row as if its changes were written to the store.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows.
    pub fn get(
        &self,
        store: &impl Store,
        table: Table,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreFault> {
        match (table, Hash::from_slice(key)) {
            (Table::KeyIndex, _) if key == key::SINGLE => Ok(Some(self.row.encode_to_vec())),
            (Table::KeyHeads, Some(key)) => self.trie.head_row(store, &key, self.encoding),
            (Table::KeyMap, _) => self.trie.page_row(store, key),
            _ => store.get(table, key),
        }
    }

    /// Returns whether the store has what the snapshot lacks. If not, the changes of the previous
    /// snapshot must be written first.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows.
    pub fn fits(&self, store: &impl Store) -> Result<bool, StoreFault> {
        Ok(stored(store)?.size >= self.base.0)
    }

    /// Returns the rows that bring the store to this version, to be committed atomically.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows.
    pub fn changes(&self, store: &impl Store) -> Result<Changes, StoreFault> {
        let before = stored(store)?;
        let mut rows = self
            .trie
            .changes(store, TreeSize(before.size), self.encoding)?;
        rows.extend((before != self.row).then(|| self.row.change()));
        Ok(Changes { rows })
    }
}

impl KeyIndex {
    /// Opens the index in a store; initially empty.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows, or a received index that is not
    /// checked yet.
    pub fn open(store: &impl Store) -> Result<Self, StoreFault> {
        let row = stored(store)?;
        if row.is_received {
            return Err(damaged());
        }

        let size = TreeSize(row.size).max(crate::reads::listing::head(store)?.size.start());
        Ok(Self {
            size,
            stored: size,
            keys: row.keys,
            trie: Trie::open(store)?,
            base: TreeSize(row.size),
            encoding: IndexEncoding::Plain,
            completed: Vec::new(),
            bytes: 0,
            stored_bytes: 0,
        })
    }

    /// Returns how many entries it covers.
    pub fn size(&self) -> TreeSize {
        self.size
    }

    /// Returns how many entries its last snapshot covers.
    pub fn stored(&self) -> TreeSize {
        self.stored
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the root of the map.
    pub fn root(&self) -> Hash {
        self.trie.root()
    }

    /// Returns by about how many bytes it has grown since its last snapshot.
    pub fn held_bytes(&self) -> usize {
        self.bytes.saturating_sub(self.stored_bytes) + self.completed.len() * COMPLETED_ROW_BYTES
    }

    /// Advances one step towards `to`, bounded by the memory that the entries' keys need. The index
    /// never moves backwards. Step boundaries do not affect the map.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails, or lacks entries below `to`.
    pub fn advance(&mut self, store: &impl Store, to: TreeSize) -> Result<(), StoreFault> {
        self.advance_with(store, &RecentKeys::default(), to)
    }

    /// Like [`Self::advance`], but uses the postings queued by apply where available instead of
    /// reading those entries.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails, or lacks entries that have to be read.
    pub fn advance_with(
        &mut self,
        store: &impl Store,
        recent: &RecentKeys,
        to: TreeSize,
    ) -> Result<(), StoreFault> {
        if to <= self.size {
            return Ok(());
        }

        let (mut lists, to) = collect_postings(store, recent, self.size, to)?;
        lists.sort_unstable_by_key(|list| list.key);
        self.encoding =
            IndexEncoding::from_apply_version(crate::reads::listing::apply_version(store)?);

        let update = Update {
            store,
            size: to,
            // An entry has one leaf, however many lists it is in.
            hashes: Leaves::between(self.size, to),
            encoding: self.encoding,
            completed: &mut self.completed,
            keys: &mut self.keys,
            bytes: &mut self.bytes,
        };
        update.apply(&mut self.trie, &lists)?;
        self.size = to;
        Ok(())
    }

    /// Returns the rows that are complete, and a snapshot of the others with the latest verified
    /// commitment. Queries are served while both cover the same number of entries. From now on, the
    /// index must be given a store that shows all of these rows.
    pub fn snapshot(&mut self, confirmed: Option<EntryIndex>) -> (Changes, IndexSnapshot) {
        let snapshot = IndexSnapshot {
            trie: self.trie.clone(),
            row: KeyIndexRow {
                size: self.size.0,
                keys: self.keys,
                confirmed: confirmed.map(|index| index.0),
                is_received: false,
            },
            base: self.base,
            encoding: self.encoding,
        };

        if self.bytes > KEPT_BYTES_MAX {
            self.trie.evict();
            (self.base, self.bytes) = (self.size, 0);
        }
        (self.stored, self.stored_bytes) = (self.size, self.bytes);
        let rows = std::mem::take(&mut self.completed);
        (Changes { rows }, snapshot)
    }

    /// Takes a [snapshot](Self::snapshot) as rows, to be committed atomically.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or holds damaged rows.
    pub fn take_changes(
        &mut self,
        store: &impl Store,
        confirmed: Option<EntryIndex>,
    ) -> Result<Changes, StoreFault> {
        let (mut changes, snapshot) = self.snapshot(confirmed);
        changes.rows.extend(snapshot.changes(store)?.rows);
        Ok(changes)
    }
}

/// Returns the latest commitment that was verified when the rows were written.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn confirmed_commitment(store: &impl Store) -> Result<Option<CommitmentAt>, StoreFault> {
    let row = stored(store)?;
    let Some(index) = row.confirmed.filter(|_| !row.is_received) else {
        return Ok(None);
    };
    CommitmentAt::read(store, EntryIndex(index))?
        .ok_or_else(damaged)
        .map(Some)
}

/// Returns the state commitment whose map the stored rows represent; `None` while they are between
/// commitments.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn indexed_commitment(store: &impl Store) -> Result<Option<CommitmentAt>, StoreFault> {
    let size = stored(store)?.size;
    Ok(confirmed_commitment(store)?.filter(|confirmed| confirmed.size.0 == size))
}

fn damaged() -> StoreFault {
    Table::KeyIndex.damaged(&[])
}

pub(super) fn stored(store: &impl Store) -> Result<KeyIndexRow, StoreFault> {
    Ok(row::read(store, Table::KeyIndex, key::SINGLE)?.unwrap_or_default())
}

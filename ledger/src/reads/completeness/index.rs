//! Advances the key lists and the map from one log size to another.
//!
//! Invariant: a [`KeyIndex`] is a function of the entries below its size alone, regardless of the
//! steps taken. It buffers changes until they are written.

use prost::Message;

use super::commitment::CommitmentAt;
use super::indexes::IndexEncoding;
use super::list::{Leaves, ListHead};
use super::map::{self, Leaf};
use super::pending::PendingRows;
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::postings::{PostingList, RecentKeys, collect_postings};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Change, Changes, Store, StoreFault, Table};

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
    root: Hash,
    pending: PendingRows,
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

        let pending = PendingRows::default();
        let size = TreeSize(row.size).max(crate::reads::listing::head(store)?.size.start());
        let root = map::root(&pending, store)?;

        Ok(Self {
            size,
            stored: size,
            keys: row.keys,
            root,
            pending,
        })
    }

    /// Returns how many entries it covers.
    pub fn size(&self) -> TreeSize {
        self.size
    }

    /// Returns how many entries the written rows cover.
    pub fn stored(&self) -> TreeSize {
        self.stored
    }

    /// Returns the number of keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the root of the map.
    pub fn root(&self) -> Hash {
        self.root
    }

    /// Returns the approximate size of the unwritten changes, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.pending.bytes()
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

        let mut leaves = Vec::new();
        let (found, to) = collect_postings(store, recent, self.size, to)?;
        // An entry has one leaf, however many lists it is in.
        let hashes = Leaves::between(self.size, to);
        let encoding =
            IndexEncoding::from_apply_version(crate::reads::listing::apply_version(store)?);
        for PostingList {
            key,
            indexes,
            outcomes_from,
        } in found
        {
            // Most keys of outcomes are new in this step, and are never written again.
            let mut list = match outcomes_from {
                Some(first) if first >= self.size.0 => ListHead::default(),
                _ => ListHead::read(&self.pending, store, &key)?,
            };
            self.keys += u64::from(list.count() == 0);

            let head = list.append(&mut self.pending, &key, &indexes, &hashes, encoding);
            match outcomes_from {
                Some(_) => self.pending.put_uncached_head(&key.0, &head),
                None => self.pending.put(Table::KeyHeads, &key.0, &head),
            }
            leaves.push(Leaf {
                key,
                count: list.count(),
                root: list.root(),
            });
        }

        leaves.sort_unstable_by_key(|leaf| leaf.key);
        if !leaves.is_empty() {
            self.root = map::update(&mut self.pending, store, &leaves)?;
        }

        self.size = to;
        Ok(())
    }

    /// Takes all unwritten changes, to be committed atomically, with the latest verified
    /// commitment. Queries are served from the rows while both cover the same number of entries.
    pub fn take_changes(&mut self, confirmed: Option<EntryIndex>) -> Changes {
        let row = KeyIndexRow {
            size: self.size.0,
            keys: self.keys,
            confirmed: confirmed.map(|index| index.0),
            is_received: false,
        };
        let mut rows = self.pending.take();
        rows.push(row.change());

        self.stored = self.size;
        Changes { rows }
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

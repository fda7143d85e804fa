//! Reads the log tree from its tiles: roots, paths and tiles at any past size.
//!
//! A full level-0 tile is one row, the hashes of higher levels are a row each, and the tile that is
//! not full yet is hashed from its entries: so a proof reads a handful of rows, and an append adds a
//! 256th of a row.

use std::collections::{HashMap, hash_map::Entry};

use crate::crypto::hash::{Hash, LogHash, TreeHash};
use crate::ids::{EntryIndex, TreeSize};
use crate::reads::listing;
use crate::reads::set_proof::{Subtree, set_proof};
use crate::state::log::{INNER_HEIGHT, TILE_HASHES, leaf_hashes};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// The log tree as it was at one size, not greater than the store's.
#[derive(Debug)]
pub struct LogTree<'a, S> {
    store: &'a S,
    /// Index of the first leaf.
    first: u64,
    /// Leaves.
    size: u64,
    tiles: HashMap<(u8, u64), Vec<Hash>>,
    /// The inner roots of level-0 tiles. Those that an earlier release wrote have none.
    inner: HashMap<u64, Vec<Hash>>,
}

/// A run of leaves, `begin` included and `end` not.
#[derive(Clone, Copy)]
struct LeafRange {
    begin: u64,
    end: u64,
}

impl LeafRange {
    fn count(self) -> u64 {
        self.end - self.begin
    }

    /// Splits at the largest power of two below the count: RFC 6962 section 2.1. Only for two
    /// leaves and more.
    fn split(self) -> (Self, Self) {
        let middle = self.begin + (1 << (self.count() - 1).ilog2());
        (
            Self {
                end: middle,
                ..self
            },
            Self {
                begin: middle,
                ..self
            },
        )
    }
}

impl<'a, S: Store> LogTree<'a, S> {
    /// Opens the tree over the first `size` entries of `store`. The caller must ensure that they
    /// exist.
    pub fn new(store: &'a S, size: TreeSize) -> Self {
        Self {
            store,
            first: size.start().0,
            size: size.leaves(),
            tiles: HashMap::new(),
            inner: HashMap::new(),
        }
    }

    /// Returns an entry's leaf position; `None` beyond the size, or for an entry of another log.
    fn leaf_position(&self, index: EntryIndex) -> Option<u64> {
        index
            .0
            .checked_sub(self.first)
            .filter(|position| *position < self.size)
    }

    /// Returns the root: RFC 6962 section 2.1.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails or lacks rows below this size.
    pub fn root(&mut self) -> Result<Hash, StoreFault> {
        if self.size == 0 {
            Ok(LogHash::empty())
        } else {
            self.subtree(LeafRange {
                begin: 0,
                end: self.size,
            })
        }
    }

    /// Returns the hash of one leaf, or `None` beyond the size.
    pub fn leaf(&mut self, index: EntryIndex) -> Result<Option<Hash>, StoreFault> {
        self.leaf_position(index)
            .map(|position| self.full_subtree(0, position))
            .transpose()
    }

    /// Returns the inclusion path of an entry, leaf side first (RFC 6962 section 2.1.1), or `None`
    /// beyond the size.
    pub fn inclusion_path(&mut self, index: EntryIndex) -> Result<Option<Vec<Hash>>, StoreFault> {
        let Some(position) = self.leaf_position(index) else {
            return Ok(None);
        };

        let mut path = Vec::new();
        let mut leaves = LeafRange {
            begin: 0,
            end: self.size,
        };
        while leaves.count() > 1 {
            let (left, right) = leaves.split();
            let (next, sibling) = if position < left.end {
                (left, right)
            } else {
                (right, left)
            };
            path.push(self.subtree(sibling)?);
            leaves = next;
        }

        path.reverse();
        Ok(Some(path))
    }

    /// Returns the set proof for the listed leaves; empty if none is listed. `indexes` must be
    /// strictly ascending and below the size.
    pub fn set_path(&mut self, indexes: &[EntryIndex]) -> Result<Vec<Hash>, StoreFault> {
        let listed: Vec<u64> = indexes
            .iter()
            .filter_map(|index| self.leaf_position(*index))
            .collect();
        set_proof(self.size, &listed, &mut |span: Subtree| {
            self.subtree(LeafRange {
                begin: span.first,
                end: span.first + span.count,
            })
        })
    }

    /// Returns the proof that the tree of `first` leaves is a prefix of this one (RFC 6962 section
    /// 2.1.2), or `None` when `first` is 0 or greater than the size.
    pub fn consistency_path(&mut self, first: TreeSize) -> Result<Option<Vec<Hash>>, StoreFault> {
        let first = first.0.saturating_sub(self.first);
        if first == 0 || first > self.size {
            return Ok(None);
        }

        let mut path = Vec::new();
        let mut leaves = LeafRange {
            begin: 0,
            end: self.size,
        };
        while leaves.end != first {
            let (left, right) = leaves.split();
            let (next, sibling) = if first <= left.end {
                (left, right)
            } else {
                (right, left)
            };
            path.push(self.subtree(sibling)?);
            leaves = next;
        }

        // The old tree's own root is known to the verifier only when it is the whole left side.
        if leaves.begin != 0 {
            path.push(self.subtree(leaves)?);
        }

        path.reverse();
        Ok(Some(path))
    }

    /// Returns the hashes of a tile as far as they are complete at this size: at most 256, none
    /// beyond the edge.
    pub fn tile(&mut self, level: u8, number: u64) -> Result<&[Hash], StoreFault> {
        if !self.tiles.contains_key(&(level, number)) {
            let tile = self.load(level, number)?;
            self.tiles.insert((level, number), tile);
        }
        Ok(self.tiles.get(&(level, number)).map_or(&[], Vec::as_slice))
    }

    fn load(&self, level: u8, number: u64) -> Result<Vec<Hash>, StoreFault> {
        let complete = self.size.checked_shr(u32::from(level) * 8).unwrap_or(0);
        let Some(from) = number
            .checked_mul(TILE_HASHES)
            .filter(|from| *from < complete)
        else {
            return Ok(Vec::new());
        };

        let to = complete.min(from + TILE_HASHES);
        let tile = match level {
            0 => self.load_leaves(number, from, to)?,
            _ => self.load_nodes(level, from, to)?,
        };

        let damaged = || Table::LogTiles.damaged(&key::log_hash(level, number));
        if tile.len() as u64 == to - from {
            Ok(tile)
        } else {
            Err(damaged())
        }
    }

    fn load_leaves(&self, number: u64, from: u64, to: u64) -> Result<Vec<Hash>, StoreFault> {
        let count = to - from;
        if count == TILE_HASHES || self.has_filled_since(from)? {
            let tile = self
                .store
                .get(Table::LogTiles, &number.to_be_bytes())?
                .unwrap_or_default();

            let mut leaves = row::split(&tile).unwrap_or_default();
            leaves.truncate(usize::try_from(count).unwrap_or(usize::MAX));
            return Ok(leaves);
        }

        leaf_hashes(
            self.store,
            EntryIndex(self.first + from),
            EntryIndex(self.first + to),
        )
    }

    /// Returns whether the store has the whole tile that begins at a leaf.
    fn has_filled_since(&self, from: u64) -> Result<bool, StoreFault> {
        let stored = listing::size(self.store)?;
        Ok(stored.start().0 == self.first && stored.leaves() >= from + TILE_HASHES)
    }

    fn load_nodes(&self, level: u8, from: u64, to: u64) -> Result<Vec<Hash>, StoreFault> {
        let range = KeyRange {
            from: &key::log_hash(level, from),
            to: &key::log_hash(level, to),
        };
        let limit = usize::try_from(to - from).unwrap_or(usize::MAX);
        let rows = self
            .store
            .scan(Table::LogHashes, range, Direction::Ascending, limit)?;
        Ok(rows
            .iter()
            .filter_map(|row| Hash::from_slice(&row.value))
            .collect())
    }

    fn subtree(&mut self, leaves: LeafRange) -> Result<Hash, StoreFault> {
        if leaves.count().is_power_of_two() {
            return self.full_subtree(leaves.count().ilog2(), leaves.begin / leaves.count());
        }

        let (left, right) = leaves.split();
        let left = self.full_subtree(left.count().ilog2(), left.begin / left.count())?;
        Ok(LogHash::node(&left, &self.subtree(right)?))
    }

    /// Like [`Self::full_subtree`], from the inner roots of a level-0 tile if it has them.
    fn inner_subtree(&mut self, height: u32, number: u64) -> Result<Option<Hash>, StoreFault> {
        let first = number << height;
        let tile = first / TILE_HASHES;
        if tile >= self.size / TILE_HASHES {
            return Ok(None);
        }

        let roots = match self.inner.entry(tile) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let stored = self.store.get(Table::LogHashes, &key::log_hash(0, tile))?;
                unknown.insert(
                    stored
                        .and_then(|bytes| row::split(&bytes))
                        .unwrap_or_default(),
                )
            }
        };

        let from = usize::try_from((first % TILE_HASHES) >> INNER_HEIGHT).unwrap_or(usize::MAX);
        Ok(roots
            .get(from..from + (1 << (height - INNER_HEIGHT)))
            .and_then(fold))
    }

    /// Returns the root of the `number`th full subtree of 2^`height` leaves.
    fn full_subtree(&mut self, height: u32, number: u64) -> Result<Hash, StoreFault> {
        if (INNER_HEIGHT..8).contains(&height)
            && let Some(root) = self.inner_subtree(height, number)?
        {
            return Ok(root);
        }

        let level = u8::try_from(height / 8).unwrap_or(u8::MAX);
        let within = height % 8;
        let first = number << within;

        let tile = self.tile(level, first / TILE_HASHES)?;
        let from = usize::try_from(first % TILE_HASHES).unwrap_or(usize::MAX);
        let hashes = tile.get(from..from + (1 << within)).unwrap_or_default();
        fold(hashes)
            .ok_or_else(|| Table::LogTiles.damaged(&key::log_hash(level, first / TILE_HASHES)))
    }
}

/// Hashes a power-of-two number of nodes up to one.
fn fold(hashes: &[Hash]) -> Option<Hash> {
    match hashes {
        [] => None,
        [one] => Some(*one),
        _ => {
            let (left, right) = hashes.split_at(hashes.len() / 2);
            Some(LogHash::node(&fold(left)?, &fold(right)?))
        }
    }
}

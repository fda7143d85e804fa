//! The list of one key: the indexes of the entries that carry it, as an append-only tree.
//!
//! The head row has the count, the frontier and the indexes of the block that is not full; 64
//! indexes that are complete are one row, and so is every root of 64^level leaves. An interval
//! writes the head once, and what it completed.

use std::collections::HashMap;

use super::indexes::{self, IndexEncoding};
use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{ContentHash, Hash, key_entry};
use crate::ids::TreeSize;
use crate::reads::set_proof::{Subtree, root_over, set_proof};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Change, Direction, KeyRange, Row, Store, StoreFault, Table};

/// Indexes of a full block: 2^6.
const BLOCK: u64 = BLOCK_INDEXES as u64;
const BLOCK_INDEXES: usize = 64;
const BLOCK_HEIGHT: u32 = 6;

/// The end of a key's list, to which indexes are added.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListHead {
    tree: Frontier<ContentHash>,
    /// Indexes of the block that is not full.
    tail: Vec<u64>,
}

impl ListHead {
    /// Reads the head of a list; empty for a key that no entry carries.
    pub(crate) fn read(store: &impl Store, hashed_key: &Hash) -> Result<Self, StoreFault> {
        match store.get(Table::KeyHeads, &hashed_key.0)? {
            None => Ok(Self::default()),
            Some(row) => Self::decode(&row).ok_or_else(|| Table::KeyHeads.damaged(&hashed_key.0)),
        }
    }

    pub(super) fn decode(row: &[u8]) -> Option<Self> {
        let (count, rest) = row.split_first_chunk::<8>()?;
        let count = u64::from_be_bytes(*count);
        let (peaks, tail) =
            rest.split_at_checked(usize::try_from(count.count_ones()).ok()? * 32)?;
        let tail = indexes::decode(tail)?;
        let tree = Frontier::restore(count, row::split(peaks)?)?;
        (tail.len() as u64 == count % BLOCK).then_some(Self { tree, tail })
    }

    pub(super) fn encode(&self, encoding: IndexEncoding) -> Vec<u8> {
        let mut row = self.tree.size().to_be_bytes().to_vec();
        row.extend(row::join(self.tree.peaks()));
        encoding.append(&mut row, &self.tail);
        row
    }

    /// Returns whether the lowest peaks are those of the indexes that the head holds.
    pub(super) fn matches_its_tail(&self) -> bool {
        let mut tree = Frontier::<ContentHash>::default();
        tree.extend(leaves_of(&self.tail), |_, _, _| ());
        self.tree.peaks().ends_with(tree.peaks())
    }

    pub(crate) fn count(&self) -> u64 {
        self.tree.size()
    }

    pub(crate) fn root(&self) -> Hash {
        self.tree.root()
    }

    /// Returns the memory that it holds beside its own size.
    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(self.tree.peaks()) + size_of_val(self.tail.as_slice())
    }

    /// Appends ascending indexes to the list. `completed` gets the rows that will not change again.
    pub(super) fn append(
        &mut self,
        completed: &mut Vec<Change>,
        hashed_key: &Hash,
        indexes: &[u64],
        hashes: &Leaves,
        encoding: IndexEncoding,
    ) {
        let first_block = self.tree.size() / BLOCK;
        self.tree
            .extend(hashes.at(indexes), |height, number, root| {
                completed.extend(stored_level(height).map(|level| Change {
                    table: Table::KeyHashes,
                    key: key::key_hash(hashed_key, level, number),
                    value: Some(root.0.to_vec()),
                }));
            });

        let all = [&self.tail, indexes].concat();
        let (full, rest) = all.as_chunks::<BLOCK_INDEXES>();
        for (number, block) in (first_block..).zip(full) {
            let mut row = Vec::new();
            encoding.append(&mut row, block);
            completed.push(Change {
                table: Table::KeyBlocks,
                key: key::key_block(hashed_key, number),
                value: Some(row),
            });
        }
        self.tail = if full.is_empty() { all } else { rest.to_vec() };
    }
}

/// The leaves of the entries of an interval.
pub(crate) struct Leaves {
    first: u64,
    hashes: Vec<Hash>,
}

impl Leaves {
    /// Hashes the indexes from `from` on, below `to`.
    pub(crate) fn between(from: TreeSize, to: TreeSize) -> Self {
        Self {
            first: from.0,
            hashes: (from.0..to.0).map(key_entry).collect(),
        }
    }

    fn at(&self, indexes: &[u64]) -> Vec<Hash> {
        let at = |index: &u64| {
            usize::try_from(index.checked_sub(self.first)?)
                .ok()
                .and_then(|at| self.hashes.get(at))
                .copied()
        };
        indexes
            .iter()
            .map(|index| at(index).unwrap_or_else(|| key_entry(*index)))
            .collect()
    }
}

fn leaves_of(indexes: &[u64]) -> Vec<Hash> {
    indexes.iter().copied().map(key_entry).collect()
}

/// Returns the level under which the root of a subtree of this height is stored, if it is.
fn stored_level(height: u32) -> Option<u8> {
    let level = u8::try_from(height / BLOCK_HEIGHT).ok();
    level.filter(|level| *level > 0 && height.is_multiple_of(BLOCK_HEIGHT))
}

/// A key's list, with random access and range proofs.
pub(crate) struct KeyList<'a, S> {
    store: &'a S,
    key_hash: Hash,
    head: ListHead,
    blocks: HashMap<u64, Vec<u64>>,
}

/// Blocks cached per list while it is read.
const BLOCKS_CACHED: usize = 256;

impl<'a, S: Store> KeyList<'a, S> {
    pub(crate) fn open(store: &'a S, hashed_key: Hash) -> Result<Self, StoreFault> {
        let head = ListHead::read(store, &hashed_key)?;
        Ok(Self {
            store,
            key_hash: hashed_key,
            head,
            blocks: HashMap::new(),
        })
    }

    /// Opens the list of a row of [`Table::KeyHeads`].
    pub(super) fn from_head(store: &'a S, row: &Row) -> Result<Self, StoreFault> {
        let parsed = Hash::from_slice(&row.key).zip(ListHead::decode(&row.value));
        let (key_hash, head) = parsed.ok_or_else(|| Table::KeyHeads.damaged(&row.key))?;
        Ok(Self {
            store,
            key_hash,
            head,
            blocks: HashMap::new(),
        })
    }

    /// Checks that the full blocks lead to the stored roots, and to the peaks of the head.
    pub(super) fn check(&mut self) -> Result<(), StoreFault> {
        let blocks = self.count() / BLOCK;
        let mut tree = Frontier::<ContentHash>::default();
        for number in 0..blocks {
            let mut roots = Vec::new();
            tree.extend(leaves_of(self.block(number)?), |height, number, root| {
                roots.extend(stored_level(height).map(|level| (level, number, root.0)));
            });

            for (level, number, root) in roots {
                let at = key::key_hash(&self.key_hash, level, number);
                if self.store.get(Table::KeyHashes, &at)?.as_deref() != Some(&root) {
                    return Err(Table::KeyHashes.damaged(&at));
                }
            }
            if tree.size() != (number + 1) * BLOCK {
                return Err(Table::KeyBlocks.damaged(&self.key_hash.0));
            }
        }

        if self.head.tree.peaks().starts_with(tree.peaks()) {
            Ok(())
        } else {
            Err(Table::KeyBlocks.damaged(&self.key_hash.0))
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.head.count()
    }

    pub(crate) fn root(&self) -> Hash {
        self.head.root()
    }

    /// Returns the index at a position below the count.
    pub(crate) fn index(&mut self, position: u64) -> Result<u64, StoreFault> {
        let number = position / BLOCK;
        let key_hash = self.key_hash;
        let within = usize::try_from(position % BLOCK).unwrap_or(usize::MAX);
        let found = self.block(number)?.get(within).copied();
        found.ok_or_else(|| Table::KeyBlocks.damaged(&key::key_block(&key_hash, number)))
    }

    /// Returns the first position whose index is not below `index`; the count when there is none.
    pub(crate) fn position_of(&mut self, index: u64) -> Result<u64, StoreFault> {
        let mut low = 0;
        let mut high = self.count();
        while low < high {
            let middle = low + (high - low) / 2;
            if self.index(middle)? < index {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Returns the set proof of the positions `from..from + count`, at least one.
    pub(crate) fn range_path(&mut self, from: u64, count: u64) -> Result<Vec<Hash>, StoreFault> {
        let listed: Vec<u64> = (from..from + count).collect();
        set_proof(self.count(), &listed, &mut |span| self.subtree(span))
    }

    fn block(&mut self, number: u64) -> Result<&[u64], StoreFault> {
        if number == self.count() / BLOCK {
            return Ok(&self.head.tail);
        }

        if self.blocks.len() >= BLOCKS_CACHED {
            self.blocks.clear();
        }
        if !self.blocks.contains_key(&number) {
            let at = key::key_block(&self.key_hash, number);
            let row = self.store.get(Table::KeyBlocks, &at)?;
            let block = row
                .as_deref()
                .and_then(indexes::decode)
                .ok_or_else(|| Table::KeyBlocks.damaged(&at))?;
            self.blocks.insert(number, block);
        }

        Ok(self.blocks.get(&number).map_or(&[], Vec::as_slice))
    }

    fn subtree(&mut self, span: Subtree) -> Result<Hash, StoreFault> {
        if !span.count.is_power_of_two() {
            let (left, right) = span.split();
            let left = self.subtree(left)?;
            let right = self.subtree(right)?;
            return Ok(<ContentHash as crate::crypto::hash::TreeHash>::node(
                &left, &right,
            ));
        }

        let height = span.count.ilog2();
        let level = u8::try_from(height / BLOCK_HEIGHT).unwrap_or(u8::MAX);
        let hashes = match level {
            0 => self.leaves(span)?,
            _ => self.roots(
                level,
                span.first >> (u32::from(level) * BLOCK_HEIGHT),
                1 << (height % BLOCK_HEIGHT),
            )?,
        };

        root_over(&hashes).ok_or_else(|| Table::KeyHashes.damaged(&self.key_hash.0))
    }

    /// Hashes at most one block of indexes.
    fn leaves(&mut self, span: Subtree) -> Result<Vec<Hash>, StoreFault> {
        (span.first..span.first + span.count)
            .map(|position| Ok(key_entry(self.index(position)?)))
            .collect()
    }

    fn roots(&self, level: u8, first: u64, count: u64) -> Result<Vec<Hash>, StoreFault> {
        let from = key::key_hash(&self.key_hash, level, first);
        let to = key::key_hash(&self.key_hash, level, first + count);
        let range = KeyRange {
            from: &from,
            to: &to,
        };
        let rows = self
            .store
            .scan(Table::KeyHashes, range, Direction::Ascending, usize::MAX)?;

        let roots: Vec<Hash> = rows
            .iter()
            .filter_map(|row| Hash::from_slice(&row.value))
            .collect();
        if roots.len() as u64 == count {
            Ok(roots)
        } else {
            Err(Table::KeyHashes.damaged(&from))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]
    use proofline_testing::assert_error;
    use proptest::prelude::*;

    use super::*;
    use crate::crypto::hash::TreeHash as _;
    use crate::storage::store::{Changes, MapStore};

    /// The definition of section 3.
    fn naive(leaves: &[Hash]) -> Hash {
        match leaves {
            [one] => *one,
            _ => {
                let (left, right) = leaves.split_at(leaves.len().next_power_of_two() / 2);
                ContentHash::node(&naive(left), &naive(right))
            }
        }
    }

    /// The definition of section 17.2.
    fn set_root(
        lo: u64,
        n: u64,
        listed: &[(u64, Hash)],
        path: &mut impl Iterator<Item = Hash>,
    ) -> Option<Hash> {
        let within: Vec<_> = listed
            .iter()
            .copied()
            .filter(|(at, _)| (lo..lo + n).contains(at))
            .collect();
        if within.is_empty() {
            return path.next();
        }
        if n == 1 {
            return Some(within[0].1);
        }
        let k = n.next_power_of_two() / 2;
        let left = set_root(lo, k, &within, path)?;
        Some(ContentHash::node(
            &left,
            &set_root(lo + k, n - k, &within, path)?,
        ))
    }

    fn stored(groups: &[Vec<u64>], hashed_key: &Hash) -> MapStore {
        let mut store = MapStore::default();
        let encodings = [IndexEncoding::Plain, IndexEncoding::Deltas];
        for (group, encoding) in groups.iter().zip(encodings.into_iter().cycle()) {
            let mut rows = Vec::new();
            let mut head = ListHead::read(&store, hashed_key).unwrap();
            let (from, to) = (group.first().unwrap(), group.last().unwrap() + 1);
            let leaves = Leaves::between(TreeSize(*from), TreeSize(to));
            head.append(&mut rows, hashed_key, group, &leaves, encoding);
            rows.push(Change {
                table: Table::KeyHeads,
                key: hashed_key.0.to_vec(),
                value: Some(head.encode(encoding)),
            });
            store.commit(Changes { rows });
        }
        store
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn list_root_is_independent_of_batching(steps in prop::collection::vec((1..4_u64, 1..700_usize), 1..14), from in any::<prop::sample::Index>(), length in 1..300_usize, sought in 0..9_000_u64) {
            let of = Hash([7; 32]);
            let (mut next, mut groups) = (0, Vec::new());
            for (gap, count) in steps {
                let group: Vec<u64> = (0..count as u64).map(|number| next + gap * number).collect();
                next = group.last().unwrap() + 1;
                groups.push(group);
            }
            let all: Vec<u64> = groups.concat();
            let store = stored(&groups, &of);
            let mut list = KeyList::open(&store, of).unwrap();
            let leaves: Vec<Hash> = all.iter().map(|index| key_entry(*index)).collect();
            prop_assert_eq!((list.count(), list.root()), (all.len() as u64, naive(&leaves)));
            prop_assert!(list.check().is_ok() && list.head.matches_its_tail());
            prop_assert_eq!(list.position_of(sought).unwrap(), all.partition_point(|index| *index < sought) as u64);
            let from = from.index(all.len());
            let to = (from + length).min(all.len());
            let listed: Vec<(u64, Hash)> = (from..to).map(|at| (at as u64, leaves[at])).collect();
            for (at, _) in &listed {
                prop_assert_eq!(list.index(*at).unwrap(), all[usize::try_from(*at).unwrap()]);
            }
            let mut path = list.range_path(from as u64, (to - from) as u64).unwrap().into_iter();
            prop_assert_eq!(set_root(0, all.len() as u64, &listed, &mut path), Some(list.root()));
            prop_assert_eq!(path.next(), None, "no hash is left over");
        }
    }

    #[test]
    fn long_list_reads_from_every_level() {
        let of = Hash([9; 32]);
        let all: Vec<u64> = (0..300_000).collect();
        let store = stored(std::slice::from_ref(&all), &of);
        let mut list = KeyList::open(&store, of).unwrap();
        for at in [0, 63, 64, 4_095, 4_096, 262_143, 262_144, 299_999] {
            let mut path = list.range_path(at, 1).unwrap().into_iter();
            assert_eq!(
                set_root(0, 300_000, &[(at, key_entry(at))], &mut path),
                Some(list.root()),
                "position {at}"
            );
        }
    }

    #[test]
    fn list_that_lacks_a_row_is_damaged() {
        let of = Hash([9; 32]);
        let store = stored(&[(0..100).collect()], &of);
        let row = store.get(Table::KeyHeads, &of.0).unwrap().unwrap();
        assert!(
            ListHead::decode(&row[..row.len() - 8]).is_none()
                && ListHead::decode(&row[..7]).is_none()
        );
        let mut without = MapStore::default();
        without.commit(Changes {
            rows: vec![Change {
                table: Table::KeyHeads,
                key: of.0.to_vec(),
                value: Some(row),
            }],
        });
        assert_error(KeyList::open(&without, of).unwrap().index(3), "Damaged");
    }
}

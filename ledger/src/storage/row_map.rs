//! An arena of one table's rows: adding a row needs no allocation of its own, and all rows are
//! freed at once.
//!
//! A lookup costs what it misses in the processor's caches. So a row's header, key and value are
//! adjacent, and the index has each key's hash, so that it grows without reading a row.

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::storage::store::KeyRange;

/// A cleared map retains the capacity that it has used, or this many rows and bytes.
const RETAINED_ROWS: usize = 1 << 14;
const RETAINED_BYTES: usize = 2 << 20;
const HEADER_BYTES: usize = 16;
/// The length of an absent row's value.
const ABSENT: u32 = u32::MAX;

/// Values by key, in insertion order. A value of `None` marks an absent row.
#[derive(Clone, Debug, Default)]
pub struct RowMap {
    arena: Arena,
    rows: Vec<RowId>,
    index: HashTable<(KeyHash, RowId)>,
    hasher: RandomState,
    /// Some row has a smaller key than the one before it.
    is_unsorted: bool,
}

/// Identifies a row until the map is cleared. It is the offset of its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RowId(u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyHash(u32);

/// Each header, followed by its key and its value. A value that outgrows its capacity moves to the end.
#[derive(Clone, Debug, Default)]
struct Arena(Vec<u8>);

/// The words of a header.
#[derive(Clone, Copy)]
enum Field {
    KeyLength,
    ValueOffset,
    ValueLength,
    ValueCapacity,
}

impl KeyHash {
    /// The table takes a position from the low bits, and a tag from the high ones.
    #[inline]
    fn spread(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

fn word(number: usize) -> u32 {
    u32::try_from(number).expect("caches and buffers are emptied long before 4 GiB")
}

#[allow(
    clippy::indexing_slicing,
    reason = "headers are made only here, of bytes that are there"
)]
impl Arena {
    fn append(&mut self, key: &[u8], value: Option<&[u8]>) -> RowId {
        let row_id = RowId(word(self.0.len()));
        let bytes = value.unwrap_or_default();
        let header = [
            word(key.len()),
            word(self.0.len() + HEADER_BYTES + key.len()),
            value.map_or(ABSENT, |value| word(value.len())),
            word(bytes.len()),
        ];

        self.0
            .extend_from_slice(header.map(u32::to_ne_bytes).as_flattened());
        self.0.extend_from_slice(key);
        self.0.extend_from_slice(bytes);
        row_id
    }

    #[inline]
    fn field(&self, row_id: RowId, field: Field) -> usize {
        let (words, _) = self.0[row_id.0 as usize..][..HEADER_BYTES].as_chunks();
        u32::from_ne_bytes(words[field as usize]) as usize
    }

    fn set_field(&mut self, row_id: RowId, field: Field, number: u32) {
        let (words, _) = self.0[row_id.0 as usize..][..HEADER_BYTES].as_chunks_mut();
        words[field as usize] = number.to_ne_bytes();
    }

    #[inline]
    fn key(&self, row_id: RowId) -> &[u8] {
        &self.0[row_id.0 as usize + HEADER_BYTES..][..self.field(row_id, Field::KeyLength)]
    }

    #[inline]
    fn value(&self, row_id: RowId) -> Option<&[u8]> {
        let length = self.field(row_id, Field::ValueLength);
        (length != ABSENT as usize)
            .then(|| &self.0[self.field(row_id, Field::ValueOffset)..][..length])
    }

    fn set(&mut self, row_id: RowId, value: Option<&[u8]>) {
        let new = value.unwrap_or_default();
        if new.len() > self.field(row_id, Field::ValueCapacity) {
            // A row that grew is likely to grow again, so reserve extra capacity.
            let capacity = new.len() + new.len() / 2;
            self.set_field(row_id, Field::ValueOffset, word(self.0.len()));
            self.set_field(row_id, Field::ValueCapacity, word(capacity));
            self.0.resize(self.0.len() + capacity, 0);
        }

        let offset = self.field(row_id, Field::ValueOffset);
        self.0[offset..][..new.len()].copy_from_slice(new);
        let length = value.map_or(ABSENT, |value| word(value.len()));
        self.set_field(row_id, Field::ValueLength, length);
    }
}

impl RowMap {
    /// Returns the value under `key`, if the map has the key.
    pub fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.find(key).map(|row_id| self.value(row_id))
    }

    /// Sets the value under `key`.
    pub fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.put(key, value);
    }

    /// Returns keys and values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.rows.iter().map(|it| (self.key(*it), self.value(*it)))
    }

    /// Returns the rows in a range, in insertion order.
    pub fn range<'a>(
        &'a self,
        range: KeyRange<'_>,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let position = |key| self.rows.partition_point(|it| self.key(*it) < key);
        let positions = if self.is_unsorted {
            0..self.rows.len()
        } else {
            position(range.from)..position(range.to.max(range.from))
        };
        let rows = self.rows.get(positions).into_iter().flatten();
        rows.filter(move |it| (range.from..range.to).contains(&self.key(**it)))
            .map(|it| (self.key(*it), self.value(*it)))
    }

    /// Returns the rows in the order of their keys.
    pub fn sorted(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        let mut rows = Vec::from_iter(self.iter());
        if self.is_unsorted {
            rows.sort_unstable_by_key(|(key, _)| *key);
        }
        rows
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the approximate memory use of the rows.
    pub fn bytes(&self) -> usize {
        self.arena.0.len()
            + self.rows.len() * (size_of::<RowId>() + 2 * size_of::<(KeyHash, RowId)>())
    }

    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Option<RowId> {
        if self.index.is_empty() {
            return None;
        }

        let hash = self.hash(key);
        let is_its = |(own, row_id): &(KeyHash, RowId)| *own == hash && self.key(*row_id) == key;
        self.index
            .find(hash.spread(), is_its)
            .map(|(_, row_id)| *row_id)
    }

    #[inline]
    pub(crate) fn key(&self, row_id: RowId) -> &[u8] {
        self.arena.key(row_id)
    }

    #[inline]
    pub(crate) fn value(&self, row_id: RowId) -> Option<&[u8]> {
        self.arena.value(row_id)
    }

    pub(crate) fn set(&mut self, row_id: RowId, value: Option<&[u8]>) {
        self.arena.set(row_id, value);
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> RowId {
        let (hash, arena) = (self.hash(key), &self.arena);
        let is_its = |(own, row_id): &(KeyHash, RowId)| *own == hash && arena.key(*row_id) == key;
        match self
            .index
            .entry(hash.spread(), is_its, |(hash, _)| hash.spread())
        {
            Entry::Occupied(found) => {
                let (_, row_id) = *found.get();
                self.set(row_id, value);
                row_id
            }
            Entry::Vacant(vacant) => {
                vacant.insert((hash, RowId(word(arena.0.len()))));
                self.push(key, value)
            }
        }
    }

    /// Adds a row without indexing its key.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> RowId {
        self.is_unsorted =
            self.is_unsorted || self.rows.last().is_some_and(|last| key < self.key(*last));
        let row_id = self.arena.append(key, value);
        self.rows.push(row_id);
        row_id
    }

    /// Removes all rows. Keeps the capacity that they needed, because released pages must be faulted
    /// in again.
    pub fn clear(&mut self) {
        let rows = RETAINED_ROWS.max(2 * self.rows.len());
        let bytes = RETAINED_BYTES.max(2 * self.arena.0.len());
        self.arena.0.clear();
        self.rows.clear();
        self.index.clear();
        self.is_unsorted = false;

        self.arena.0.shrink_to(bytes);
        self.rows.shrink_to(rows);
        self.index.shrink_to(rows, |(hash, _)| hash.spread());
    }

    #[inline]
    fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash((self.hasher.hash_one(key) >> 32) as u32)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn row_map_matches_btree_map(
            steps in prop::collection::vec((prop::collection::vec(0..3_u8, 0..3), any::<Option<Vec<u8>>>(), 0..60), 0..200),
        ) {
            let (mut map, mut model) = (RowMap::default(), BTreeMap::new());
            for (key, value, lot) in &steps {
                if *lot == 0 {
                    map.clear();
                    model.clear();
                }
                prop_assert_eq!(map.get(key), model.get(key.as_slice()).copied());
                map.insert(key, value.as_deref());
                model.insert(key.as_slice(), value.as_deref());
                prop_assert_eq!(map.iter().count(), model.len());
                prop_assert_eq!(&map.iter().collect::<BTreeMap<_, _>>(), &model);
                prop_assert_eq!(map.sorted(), Vec::from_iter(model.clone()));

                let range = KeyRange { from: key, to: &[2, 1] };
                let within = model.iter().filter(|(key, _)| (range.from..range.to).contains(*key));
                prop_assert_eq!(BTreeMap::from_iter(map.range(range)), within.map(|(key, value)| (*key, *value)).collect());
            }
        }
    }

    #[test]
    fn growing_row_wastes_little_memory() {
        let mut map = RowMap::default();
        (0..4_000).for_each(|length| map.insert(b"key", Some(&vec![7; length])));
        assert!(map.bytes() < 5 * 4_000, "{}", map.bytes());
    }
}

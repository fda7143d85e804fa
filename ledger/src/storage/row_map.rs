//! An arena of one table's rows: adding a row needs no allocation of its own, and all rows are
//! freed at once.

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::storage::store::KeyRange;

/// The capacity that a cleared map retains, in bytes.
const RETAINED_BYTES_MAX: usize = 4 << 20;

/// Values by key, in insertion order. A value of `None` marks an absent row.
#[derive(Clone, Debug, Default)]
pub struct RowMap {
    /// Each key, followed by its value. A row that outgrows its capacity moves to the end.
    bytes: Vec<u8>,
    rows: Vec<Extent>,
    index: HashTable<RowId>,
    hasher: RandomState,
    /// Some row has a smaller key than the one before it.
    is_unsorted: bool,
}

/// Identifies a row until the map is cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RowId(usize);

/// The offsets of a row in the arena.
#[derive(Clone, Copy, Debug)]
struct Extent {
    key: usize,
    value: usize,
    /// `None` for an absent row.
    end: Option<usize>,
    capacity_end: usize,
}

#[allow(
    clippy::indexing_slicing,
    reason = "extents are made only here, of bytes that are there"
)]
impl Extent {
    fn append(bytes: &mut Vec<u8>, key: &[u8], value: Option<&[u8]>) -> Self {
        let begin = bytes.len();
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value.unwrap_or_default());
        Self {
            key: begin,
            value: begin + key.len(),
            end: value.map(|_| bytes.len()),
            capacity_end: bytes.len(),
        }
    }

    #[inline]
    fn key(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.key..self.value]
    }

    #[inline]
    fn value(self, bytes: &[u8]) -> Option<&[u8]> {
        self.end.map(|end| &bytes[self.value..end])
    }

    fn set(&mut self, bytes: &mut Vec<u8>, value: Option<&[u8]>) {
        let new = value.unwrap_or_default();
        if self.value + new.len() > self.capacity_end {
            let key = bytes.len();
            bytes.extend_from_within(self.key..self.value);
            self.key = key;
            self.value = bytes.len();
            // A row that grew is likely to grow again, so reserve extra capacity.
            self.capacity_end = self.value + new.len() + new.len() / 2;
            bytes.resize(self.capacity_end, 0);
        }

        bytes[self.value..self.value + new.len()].copy_from_slice(new);
        self.end = value.map(|value| self.value + value.len());
    }
}

#[allow(
    clippy::indexing_slicing,
    reason = "places are made only here, of rows that are there"
)]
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
        self.rows
            .iter()
            .map(|row| (row.key(&self.bytes), row.value(&self.bytes)))
    }

    /// Returns the rows in a range, in insertion order.
    pub fn range<'a>(
        &'a self,
        range: KeyRange<'_>,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let position = |key| self.rows.partition_point(|row| row.key(&self.bytes) < key);
        let rows = if self.is_unsorted {
            &self.rows[..]
        } else {
            &self.rows[position(range.from)..position(range.to.max(range.from))]
        };
        rows.iter()
            .map(|row| (row.key(&self.bytes), row.value(&self.bytes)))
            .filter(move |(key, _)| (range.from..range.to).contains(key))
    }

    /// Returns the rows in the order of their keys.
    pub fn sorted(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        let mut rows = Vec::from_iter(self.iter());
        if self.is_unsorted {
            // This sort exploits the run that each group's rows form.
            rows.sort_by_key(|(key, _)| *key);
        }
        rows
    }

    /// Returns whether the map is empty.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns the approximate memory use of the rows.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.rows.len() * (size_of::<Extent>() + 2 * size_of::<RowId>())
    }

    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Option<RowId> {
        self.index
            .find(self.hasher.hash_one(key), |row_id| self.key(*row_id) == key)
            .copied()
    }

    #[inline]
    pub(crate) fn key(&self, row_id: RowId) -> &[u8] {
        self.rows[row_id.0].key(&self.bytes)
    }

    #[inline]
    pub(crate) fn value(&self, row_id: RowId) -> Option<&[u8]> {
        self.rows[row_id.0].value(&self.bytes)
    }

    pub(crate) fn set(&mut self, row_id: RowId, value: Option<&[u8]>) {
        self.rows[row_id.0].set(&mut self.bytes, value);
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> RowId {
        let Self {
            bytes,
            rows,
            index,
            hasher,
            ..
        } = self;
        let key_at = |row_id: &RowId| rows[row_id.0].key(bytes);
        match index.entry(
            hasher.hash_one(key),
            |row_id| key_at(row_id) == key,
            |row_id| hasher.hash_one(key_at(row_id)),
        ) {
            Entry::Occupied(found) => {
                let row_id = *found.get();
                self.set(row_id, value);
                row_id
            }
            Entry::Vacant(vacant) => {
                vacant.insert(RowId(rows.len()));
                self.push(key, value)
            }
        }
    }

    /// Adds a row without indexing its key.
    pub(crate) fn push(&mut self, key: &[u8], value: Option<&[u8]>) -> RowId {
        self.is_unsorted = self.is_unsorted
            || self
                .rows
                .last()
                .is_some_and(|last| key < last.key(&self.bytes));
        self.rows.push(Extent::append(&mut self.bytes, key, value));
        RowId(self.rows.len() - 1)
    }

    /// Removes all rows. Keeps the capacity unless it is unusually large, because released pages
    /// must be faulted in again.
    pub fn clear(&mut self) {
        if self.bytes() > RETAINED_BYTES_MAX {
            *self = Self::default();
        }
        self.bytes.clear();
        self.rows.clear();
        self.index.clear();
        self.is_unsorted = false;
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

//! A Bloom filter over the keys of the store, so that apply does not look for rows that were never
//! written.
//!
//! Invariant: it has every key before its cursor, and answers only for those. Apply adds each key
//! that it writes, and reads the stored keys a page at a time. So a new ledger, as after a start or a
//! snapshot, asks the store until the cursor has passed.

use std::hash::BuildHasher as _;

use foldhash::quality::RandomState;

use crate::storage::store::{Lookups, Store, StoreFault, Table};
use crate::storage::{key, prefixes, scan};

/// It begins with 64 KiB, and begins again with more when it is full, up to 32 MiB.
const WORDS_MIN: usize = 1 << 13;
const WORDS_MAX: usize = 1 << 22;
const GROWTH: usize = 8;
/// With so many, about 1 % of the absent keys pass.
const KEYS_PER_WORD: usize = 5;
const BITS_PER_KEY: u32 = 5;
/// Each lookup that it could not answer pays for so many stored keys, so an idle ledger reads none.
const ROWS_PER_LOOKUP: usize = 16;
const PAGE_ROWS_MIN: usize = 512;
const PAGE_ROWS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct KeyFilter {
    /// Empty until the first page is read.
    words: Vec<u64>,
    hasher: RandomState,
    keys: usize,
    cursor: Cursor,
    /// The lookups since the last page that it could not answer.
    lookups: usize,
}

#[derive(Debug, Default)]
enum Cursor {
    #[default]
    Start,
    /// The first key that it has not read.
    At(Table, Vec<u8>),
    End,
}

impl KeyFilter {
    /// Returns whether the store certainly has no such row.
    #[inline]
    pub(super) fn lacks(&mut self, table: Table, key: &[u8]) -> bool {
        if !covers(table, key) {
            return false;
        }
        let has_passed = match &self.cursor {
            Cursor::Start => false,
            Cursor::At(next_table, next_key) => (table, key) < (*next_table, next_key),
            Cursor::End => true,
        };
        self.lookups += usize::from(!has_passed);
        has_passed
            && self
                .word(table, key)
                .is_some_and(|(word, bits)| *word & bits != bits)
    }

    #[inline]
    pub(super) fn insert(&mut self, table: Table, key: &[u8]) {
        if covers(table, key)
            && let Some((word, bits)) = self.word(table, key)
            && *word & bits != bits
        {
            *word |= bits;
            self.keys += 1;
        }
    }

    /// Reads the next page of keys if that is due. The store must have every earlier write.
    pub(super) fn advance(&mut self, store: &impl Store) -> Result<(), StoreFault> {
        if self.keys > self.words.len() * KEYS_PER_WORD && self.words.len() < WORDS_MAX {
            *self = Self {
                words: vec![0; self.words.len() * GROWTH],
                ..Self::default()
            };
        }
        let mut left = PAGE_ROWS_MAX.min(self.lookups * ROWS_PER_LOOKUP);
        if left < PAGE_ROWS_MIN {
            return Ok(());
        }
        self.lookups = 0;

        if self.words.is_empty() {
            self.words = vec![0; WORDS_MIN];
        }
        while left > 0 {
            let (table, from) = match &self.cursor {
                Cursor::Start => {
                    self.cursor = Cursor::after(None);
                    continue;
                }
                Cursor::At(table, from) => (*table, from),
                Cursor::End => break,
            };

            let rows = scan::page(store, table, &[], from, left)?;
            left -= rows.len();
            self.cursor = match rows.last().filter(|_| left == 0) {
                Some(last) => Cursor::At(table, next_covered(table, &last.key)),
                None => Cursor::after(Some(table)),
            };
            rows.iter().for_each(|row| self.insert(table, &row.key));
        }
        Ok(())
    }

    /// Returns the word of a key, and its bits in that.
    #[inline]
    fn word(&mut self, table: Table, key: &[u8]) -> Option<(&mut u64, u64)> {
        let hash = self.hasher.hash_one((table, key));
        let bits =
            (0..BITS_PER_KEY).fold(0, |bits, number| bits | 1 << (hash >> (6 * number) & 63));
        let position = (hash >> 32) as usize & self.words.len().checked_sub(1)?;
        Some((self.words.get_mut(position)?, bits))
    }
}

impl Cursor {
    /// Returns the start of the next table that the filter covers.
    fn after(table: Option<Table>) -> Self {
        let mut tables = Table::ALL.into_iter();
        let next = tables.find(|it| Some(*it) > table && covers_table(*it));
        next.map_or(Self::End, |table| Self::At(table, Vec::new()))
    }
}

fn covers_table(table: Table) -> bool {
    table.is_digested() && table.lookups() == Lookups::Absent
}

/// The cache knows when the rows of a session are absent, and they would be most of the keys.
#[inline]
fn covers(table: Table, key: &[u8]) -> bool {
    covers_table(table) && prefixes::split_ordered(table, key).is_none()
}

/// Returns the least key after this one that the filter may cover.
fn next_covered(table: Table, key: &[u8]) -> Vec<u8> {
    match prefixes::split_ordered(table, key) {
        Some((prefix, _)) => key::prefix_end(prefix).into_vec(),
        None => [key, &[0]].concat(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::ids::EntryIndex;
    use crate::storage::prefixes::Set;
    use crate::storage::store::{Change, Changes, MapStore};

    /// Scattered rows of three tables, between those of sessions.
    fn row(number: u64) -> (Table, Vec<u8>) {
        let name = number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        let scope = prefixes::ordered_scope(EntryIndex(number), 0);
        let of_set = |set: Set, rest: &[u8]| (Table::Members, [&[set as u8], rest].concat());
        match number % 6 {
            0 => (Table::Sessions, name.to_vec()),
            1 => (Table::Retention, name.to_vec()),
            2 => of_set(Set::SessionReads, &scope),
            3 => of_set(Set::SessionReads, &name[..7]),
            4 => of_set(Set::AgentResources, &name),
            _ => (Table::Intents, scope),
        }
    }

    #[test]
    fn filter_hides_no_row_while_it_is_read_and_grows() {
        const STORED: u64 = 9_000;
        const WRITTEN: u64 = 90_000;
        let (mut store, mut filter) = (MapStore::default(), KeyFilter::default());
        let mut write = |store: &mut MapStore, number, is_seen| {
            let (table, key) = row(number);
            if is_seen {
                filter.advance(store).unwrap();
                filter.insert(table, &key);
                for (table, key) in [number, number / 2, number % STORED].map(row) {
                    assert!(!filter.lacks(table, &key), "{number}");
                }
            }
            let value = Some(Vec::new());
            store.commit(Changes {
                rows: vec![Change { table, key, value }],
            });
        };
        (0..WRITTEN).for_each(|number| write(&mut store, number, number >= STORED));

        // The last keys are read only once enough lookups have paid for them.
        for _ in (0..WRITTEN).step_by(PAGE_ROWS_MAX) {
            filter.lookups = PAGE_ROWS_MAX;
            filter.advance(&store).unwrap();
        }
        assert!(filter.words.len() > WORDS_MIN && matches!(filter.cursor, Cursor::End));
        let mut lacked = |numbers: std::ops::Range<u64>| {
            numbers
                .map(row)
                .filter(|(table, key)| filter.lacks(*table, key))
                .count()
        };
        assert_eq!(lacked(0..WRITTEN), 0);
        assert!(lacked(WRITTEN..WRITTEN + 6_000) > 3_900);
    }
}

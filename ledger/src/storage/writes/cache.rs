//! The cache that persists between applies: the last apply's writes, frequently read rows, a filter
//! of the stored keys, and name digests.

use std::any::Any;
use std::sync::Arc;

use foldhash::HashMap;

use super::filter::KeyFilter;
use crate::crypto::hash::Member;
use crate::ids::EntryIndex;
use crate::storage::prefixes;
use crate::storage::row_map::{RowId, RowMap};
use crate::storage::store::{ChangeRef, Table};

/// Bytes of rows cached between applies; past this they are evicted.
const CACHE_BYTES_MAX: usize = 48 << 20;
/// Approximate memory use of a decoded row: a fixed overhead, and a factor per encoded byte.
const DECODED_BYTES: (usize, usize) = (384, 4);

/// Maximum cached name digests; past this the cache is cleared.
const NAMES_MAX: usize = 8_192;
/// Longer names are not cached.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct RowCache {
    /// By the number of the table; none before the first apply.
    tables: Vec<Rows>,
    pub(super) names: NameDigestCache,
    pub(super) filter: KeyFilter,
    /// An apply started and did not finish, so the cache may differ from the store.
    is_open: bool,
    /// It has every row that this entry or a later one wrote to a cached table.
    complete_from: Option<EntryIndex>,
    /// Asks the store even for rows that must be absent, so that a test can compare.
    pub(crate) always_asks: bool,
}

/// The cached rows of one table, including uncommitted writes.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) map: RowMap,
    /// The rows that this apply wrote; may have duplicates until it finishes.
    written: Vec<RowId>,
    decoded: HashMap<RowId, Arc<dyn Any + Send + Sync>>,
    decoded_bytes: usize,
}

#[allow(
    clippy::indexing_slicing,
    reason = "an apply begins with one place for each table"
)]
impl RowCache {
    #[inline]
    pub(super) fn rows(&self, table: Table) -> &Rows {
        &self.tables[table as usize]
    }

    #[inline]
    pub(super) fn rows_mut(&mut self, table: Table) -> &mut Rows {
        &mut self.tables[table as usize]
    }

    /// Clears the last apply's write list, and bounds the cache.
    pub(super) fn begin(&mut self) {
        let held = Table::ALL
            .into_iter()
            .zip(&self.tables)
            .filter(|(table, _)| table.is_cached());

        if self.is_open
            || held
                .map(|(_, rows)| rows.map.bytes() + rows.decoded_bytes)
                .sum::<usize>()
                > CACHE_BYTES_MAX
        {
            self.tables.iter_mut().for_each(Rows::clear);
            self.complete_from = None;
        }

        self.tables.resize_with(Table::ALL.len(), Rows::default);
        for (table, rows) in Table::ALL
            .into_iter()
            .zip(&mut self.tables)
            .filter(|(_, rows)| !rows.map.is_empty())
        {
            rows.written.clear();
            if !table.is_cached() {
                rows.map.clear();
            }
        }

        self.is_open = true;
    }

    /// Notes the first entry of the apply that has begun.
    pub(super) fn set_next(&mut self, next: EntryIndex) {
        if !self.always_asks {
            self.complete_from.get_or_insert(next);
        }
    }

    /// Returns whether the cache has seen every write to the session of this row, so that the row
    /// is absent unless it is cached.
    #[inline]
    pub(super) fn has_all_like(&self, table: Table, key: &[u8]) -> bool {
        let began = prefixes::began_at(table, key);
        began
            .zip(self.complete_from)
            .is_some_and(|(began, from)| began >= from)
    }

    pub(super) fn finish(&mut self) {
        for Rows { written, .. } in &mut self.tables {
            written.sort_unstable();
            written.dedup();
        }

        for (table, rows) in Table::ALL.into_iter().zip(&self.tables) {
            rows.written()
                .for_each(|(key, _)| self.filter.insert(table, key));
        }
        self.is_open = false;
    }

    /// Returns what the last apply wrote.
    pub(crate) fn written(&self) -> impl Iterator<Item = ChangeRef<'_>> + Clone {
        let tables = Table::ALL.into_iter().zip(&self.tables);
        tables.flat_map(|(table, rows)| rows.written().map(move |(key, value)| (table, key, value)))
    }
}

impl Rows {
    fn clear(&mut self) {
        self.map.clear();
        self.written.clear();
        self.decoded.clear();
        self.decoded_bytes = 0;
    }

    pub(super) fn written(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.written
            .iter()
            .map(|row_id| (self.map.key(*row_id), self.map.value(*row_id)))
    }

    /// Returns the keys of this apply's writes, without the first `count`.
    pub(super) fn keys_written_after(&self, count: usize) -> impl Iterator<Item = &[u8]> {
        self.written
            .iter()
            .skip(count)
            .map(|row_id| self.map.key(*row_id))
    }

    #[inline]
    pub(super) fn mark_written(&mut self, row_id: RowId) {
        if self.written.last() != Some(&row_id) {
            self.written.push(row_id);
        }
        if !self.decoded.is_empty() {
            self.decoded.remove(&row_id);
        }
    }

    #[inline]
    pub(super) fn decoded<T: Any + Send + Sync>(&self, row_id: RowId) -> Option<Arc<T>> {
        Arc::clone(self.decoded.get(&row_id)?).downcast().ok()
    }

    pub(super) fn keep_decoded<T: Any + Send + Sync>(&mut self, row_id: RowId, row: Arc<T>) {
        self.decoded_bytes +=
            DECODED_BYTES.0 + DECODED_BYTES.1 * self.map.value(row_id).map_or(0, <[u8]>::len);
        self.decoded.insert(row_id, row);
    }
}

/// Caches the digests of recent names. The same few tools, resources and servers recur, and a
/// lookup costs a tenth of a digest.
#[derive(Debug, Default)]
pub(super) struct NameDigestCache(HashMap<Box<str>, Member>);

impl NameDigestCache {
    pub(super) fn member(&mut self, name: &str) -> Member {
        if let Some(known) = self.0.get(name) {
            return *known;
        }

        let member = Member::from_name(name);
        if name.len() <= NAME_BYTES_MAX {
            if self.0.len() >= NAMES_MAX {
                self.0.clear();
            }
            self.0.insert(name.into(), member);
        }
        member
    }
}

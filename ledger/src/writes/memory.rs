//! What lasts from one apply to the next: the rows that it wrote, the rows that are read again, and digests of names.

use std::any::Any;
use std::sync::Arc;

use foldhash::HashMap;

use crate::hash::Member;
use crate::row_map::{Place, RowMap};
use crate::store::{ChangeRef, Table};

/// Bytes of rows that are held between applies; past this they are read again.
const HELD_BYTES_MAX: usize = 48 << 20;
/// What a decoded row takes, about: beside its bytes, and for each of them.
const DECODED_BYTES: (usize, usize) = (384, 4);

/// Names whose digests are remembered; past this the memory of them begins again.
const NAMES_MAX: usize = 8_192;
/// Longer ones are digested each time.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// By the number of the table; none before the first apply.
    tables: Vec<Rows>,
    pub(super) names: Names,
    /// An apply began and did not finish, so rows may say what the store does not.
    is_open: bool,
}

/// Rows of one table, as the writes so far leave them.
#[derive(Debug, Default)]
pub(super) struct Rows {
    pub(super) map: RowMap,
    /// Those that this apply wrote; until it finishes, one may occur again.
    written: Vec<Place>,
    decoded: HashMap<Place, Arc<dyn Any + Send + Sync>>,
    decoded_bytes: usize,
}

#[allow(clippy::indexing_slicing, reason = "an apply begins with one place for each table")]
impl Memory {
    #[inline]
    pub(super) fn of(&self, table: Table) -> &Rows {
        &self.tables[table as usize]
    }

    #[inline]
    pub(super) fn of_mut(&mut self, table: Table) -> &mut Rows {
        &mut self.tables[table as usize]
    }

    /// Forgets what the last apply wrote, and bounds what is held.
    pub(super) fn begin(&mut self) {
        let held = Table::ALL.into_iter().zip(&self.tables).filter(|(table, _)| table.is_held());
        if self.is_open || held.map(|(_, rows)| rows.map.bytes() + rows.decoded_bytes).sum::<usize>() > HELD_BYTES_MAX {
            self.tables.clear();
        }
        self.tables.resize_with(Table::ALL.len(), Rows::default);
        for (table, rows) in Table::ALL.into_iter().zip(&mut self.tables).filter(|(_, rows)| !rows.map.is_empty()) {
            rows.written.clear();
            if !table.is_held() {
                rows.map.clear();
            }
        }
        self.is_open = true;
    }

    pub(super) fn finish(&mut self) {
        for Rows { map, written, .. } in self.tables.iter_mut().filter(|rows| rows.written.len() > 1) {
            written.sort_unstable();
            written.dedup();
            // In the order of keys a store's sorted memory finds the place of each row beside the last one's. This sort gains
            // from the runs in which most keys come.
            written.sort_by_key(|place| map.key(*place));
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
    pub(super) fn written(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> + Clone {
        self.written.iter().map(|place| (self.map.key(*place), self.map.value(*place)))
    }

    #[inline]
    pub(super) fn note_written(&mut self, place: Place) {
        if self.written.last() != Some(&place) {
            self.written.push(place);
        }
        if !self.decoded.is_empty() {
            self.decoded.remove(&place);
        }
    }

    #[inline]
    pub(super) fn decoded<T: Any + Send + Sync>(&self, place: Place) -> Option<Arc<T>> {
        Arc::clone(self.decoded.get(&place)?).downcast().ok()
    }

    pub(super) fn keep_decoded<T: Any + Send + Sync>(&mut self, place: Place, row: Arc<T>) {
        self.decoded_bytes += DECODED_BYTES.0 + DECODED_BYTES.1 * self.map.value(place).map_or(0, <[u8]>::len);
        self.decoded.insert(place, row);
    }
}

/// Digests of names that came lately: the same few tools, resources and servers come again and again, and a look costs a tenth of a
/// digest.
#[derive(Debug, Default)]
pub(super) struct Names(HashMap<Box<str>, Member>);

impl Names {
    pub(super) fn member(&mut self, name: &str) -> Member {
        if let Some(known) = self.0.get(name) {
            return *known;
        }
        let member = Member::of(name);
        if name.len() <= NAME_BYTES_MAX {
            if self.0.len() >= NAMES_MAX {
                self.0.clear();
            }
            self.0.insert(name.into(), member);
        }
        member
    }
}

//! Rows of small groups, on their way into the database together.
//!
//! A single event changes ten rows, most of them at scattered places, and each costs RocksDB a search through cold memory. Gathered,
//! a row that changes again is written once, and the others go in the order of their keys. Nothing is at risk: the state is never
//! durable before a flush, and each flush or other write has them [written](StateDb::settled) first.
//!
//! Always true: a reader never waits for a write, which RocksDB may stall for long. It lays the gathered rows over the database's.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use foldhash::HashMap;
use openraft::LogId;
use proofline_ledger::{Change, Changes, Direction, KeyRange, Row, StoreFault, Table};
use rocksdb::DB;

use super::{APPLIED, POSITION, ROW_FRAME_BYTES, StateDb, StoreError, encode_applied};

/// Bytes that were gathered, and layers, at which they are written.
const BYTES_MAX: usize = 2 << 20;
const LAYERS_MAX: usize = 8;
/// A group with as many rows gains nothing from waiting.
const GROUP_ROWS_MAX: usize = 1_024;

/// What was applied and may not be in the database yet.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// Held only while memory is looked at.
    layers: Mutex<Layers>,
    /// Held while layers are written, so that they go in order.
    writing: Mutex<()>,
}

/// Oldest first. A clone never changes: once somebody shares the newest layer, apply begins another.
#[derive(Clone, Debug, Default)]
pub(super) struct Layers(Vec<Arc<Layer>>);

/// The rows of consecutive Raft entries. `None` is a row that was removed.
#[derive(Debug)]
struct Layer {
    tables: [HashMap<Vec<u8>, Option<Vec<u8>>>; Table::ALL.len()],
    applied: LogId<u64>,
    bytes: usize,
}

#[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
impl Layer {
    fn of(&self, table: Table) -> &HashMap<Vec<u8>, Option<Vec<u8>>> {
        &self.tables[table as usize]
    }

    fn add(&mut self, changes: &mut Changes, applied: LogId<u64>) {
        for Change { table, key, value } in changes.rows.drain(..) {
            self.bytes += key.len() + value.as_ref().map_or(0, Vec::len) + ROW_FRAME_BYTES;
            self.tables[table as usize].insert(key, value);
        }
        self.applied = applied;
    }

    fn sorted(&self) -> impl Iterator<Item = (Table, &[u8], Option<&[u8]>)> {
        Table::ALL.into_iter().flat_map(|table| {
            let mut rows: Vec<_> = self.of(table).iter().map(|(key, value)| (table, key.as_slice(), value.as_deref())).collect();
            rows.sort_unstable_by_key(|(_, key, _)| *key);
            rows
        })
    }
}

impl Layers {
    /// Returns the newest form of a row, if any layer has one.
    pub(super) fn row(&self, table: Table, key: &[u8]) -> Option<Option<Vec<u8>>> {
        self.0.iter().rev().find_map(|layer| layer.of(table).get(key)).cloned()
    }

    pub(super) fn have_rows_of(&self, table: Table) -> bool {
        self.0.iter().any(|layer| !layer.of(table).is_empty())
    }

    /// Scans the layers over a database, of which `below` scans so many rows.
    pub(super) fn scan(
        &self,
        (table, range, direction, limit): (Table, KeyRange<'_>, Direction, usize),
        below: impl FnOnce(usize) -> Result<Vec<Row>, StoreFault>,
    ) -> Result<Vec<Row>, StoreFault> {
        let rows = self.0.iter().flat_map(|layer| layer.of(table));
        let above: Vec<_> = rows.filter(|(key, _)| (range.from..range.to).contains(&key.as_slice())).collect();
        // Each removal may hide one of the database's rows.
        let below = below(limit.saturating_add(above.iter().filter(|(_, value)| value.is_none()).count()))?;
        if above.is_empty() {
            return Ok(below);
        }
        let mut merged: BTreeMap<&[u8], Option<&[u8]>> = below.iter().map(|row| (&row.key[..], Some(&row.value[..]))).collect();
        merged.extend(above.into_iter().map(|(key, value)| (key.as_slice(), value.as_deref())));
        let row = |(key, value): (&[u8], Option<&[u8]>)| Some(Row { value: value?.to_vec(), key: key.to_vec() });
        Ok(match direction {
            Direction::Ascending => merged.into_iter().filter_map(row).take(limit).collect(),
            Direction::Descending => merged.into_iter().rev().filter_map(row).take(limit).collect(),
        })
    }

    /// Returns the last Raft entry among them.
    pub(super) fn applied(&self) -> Option<LogId<u64>> {
        self.0.last().map(|layer| layer.applied)
    }

    fn add(&mut self, changes: &mut Changes, applied: LogId<u64>) {
        if let Some(newest) = self.0.last_mut().and_then(Arc::get_mut) {
            return newest.add(changes, applied);
        }
        let mut layer = Layer { tables: std::array::from_fn(|_| HashMap::default()), applied, bytes: 0 };
        layer.add(changes, applied);
        self.0.push(Arc::new(layer));
    }

    fn are_due(&self) -> bool {
        self.0.len() >= LAYERS_MAX || self.0.iter().map(|layer| layer.bytes).sum::<usize>() >= BYTES_MAX
    }
}

impl Gathered {
    pub(super) fn takes(changes: &Changes) -> bool {
        changes.rows.len() < GROUP_ROWS_MAX
    }

    pub(super) fn layers(&self) -> MutexGuard<'_, Layers> {
        self.layers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateDb {
    /// Takes the rows out of `changes`. On return: readers see them.
    pub(super) fn gather(&self, changes: &mut Changes, applied: &LogId<u64>) -> Result<(), StoreError> {
        let mut layers = self.gathered.layers();
        layers.add(changes, *applied);
        let are_due = layers.are_due();
        drop(layers);
        if are_due { self.settled().map(drop) } else { Ok(()) }
    }

    /// Returns the database, with everything in it that was applied so far. A layer stays until it is written, also after a failure.
    pub(super) fn settled(&self) -> Result<&DB, StoreError> {
        let _turn = self.gathered.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let Layers(due) = self.gathered.layers().clone();
        for layer in due {
            let mut batch = self.batch(layer.sorted(), layer.bytes)?;
            batch.put_cf(self.family(POSITION)?, APPLIED, encode_applied(&layer.applied));
            self.db.write_opt(batch, &self.unlogged).map_err(|error| StoreError::database("writing", error))?;
            self.gathered.layers().0.retain(|other| !Arc::ptr_eq(other, &layer));
        }
        Ok(&self.db)
    }
}

impl Drop for StateDb {
    /// RocksDB flushes when it closes, which spares the next start from applying the Raft log again.
    fn drop(&mut self) {
        drop(self.settled());
    }
}

//! A write buffer that batches the rows of small groups before they go into the database.
//!
//! A single event changes ten rows, mostly at scattered keys, and each costs RocksDB a search
//! through cold memory. Buffered, repeated changes to a row are written once, and rows are written
//! in key order. Nothing is at risk: the state is never durable before a flush, and every flush or
//! other write [drains](StateDb::drain_buffer) the buffer first.
//!
//! The key index has a second, larger buffer: each commitment rewrites the same heads and pages.
//! What a crash loses of it is rebuilt from the entries.
//!
//! Invariant: a reader never waits for a write, which RocksDB may stall for long. It overlays the
//! buffered rows on the database's.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use proofline_ledger::{ChangeRef, Direction, KeyRange, Row, RowMap, StoreFault, Table};
use rocksdb::DB;

use super::{APPLIED, POSITION, StateDb, StoreError, encode_applied};
use crate::raft_types::LogId;

/// The buffer is drained at this many bytes or layers.
const BYTES_MAX: usize = 2 << 20;
const INDEX_BYTES_MAX: usize = 48 << 20;
const LAYERS_MAX: usize = 8;
/// A group with this many rows gains nothing from buffering.
const GROUP_ROWS_MAX: usize = 1_024;

/// What was applied and may not be in the database yet.
#[derive(Debug, Default)]
pub(super) struct WriteBuffer {
    /// Held only for in-memory access.
    layers: Mutex<Layers>,
    /// Held while layers are written, so that they go in order.
    writing: Mutex<()>,
    /// The cleared maps of a written layer, reused for the next one: new ones would grow page by
    /// page.
    spare: Mutex<Option<Box<Tables>>>,
}

/// Oldest first. A clone never changes: once the newest layer is shared, apply starts another.
#[derive(Clone, Debug, Default)]
pub(super) struct Layers(Vec<Arc<Layer>>);

type Tables = [RowMap; Table::ALL.len()];

/// The rows of consecutive Raft entries. `None` is a row that was removed.
#[derive(Debug)]
struct Layer {
    tables: Box<Tables>,
    /// `None` in the buffer of the key index.
    applied: Option<LogId>,
}

#[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
impl Layer {
    fn table(&self, table: Table) -> &RowMap {
        &self.tables[table as usize]
    }

    fn add<'a>(&mut self, rows: impl Iterator<Item = ChangeRef<'a>>, applied: Option<LogId>) {
        for (table, key, value) in rows {
            self.tables[table as usize].insert(key, value);
        }
        self.applied = applied;
    }

    fn bytes(&self) -> usize {
        self.tables.iter().map(RowMap::bytes).sum()
    }

    fn sorted(&self) -> impl Iterator<Item = ChangeRef<'_>> {
        Table::ALL.into_iter().flat_map(|table| {
            let mut rows: Vec<_> = self
                .table(table)
                .iter()
                .map(|(key, value)| (table, key, value))
                .collect();
            // This sort exploits the run that each group's rows form.
            rows.sort_by_key(|(_, key, _)| *key);
            rows
        })
    }
}

impl Layers {
    /// Returns the newest form of a row, if any layer has one.
    pub(super) fn row(&self, table: Table, key: &[u8]) -> Option<Option<Vec<u8>>> {
        self.0
            .iter()
            .rev()
            .find_map(|layer| layer.table(table).get(key))
            .map(|value| value.map(<[u8]>::to_vec))
    }

    pub(super) fn have_rows_of(&self, table: Table) -> bool {
        self.0.iter().any(|layer| !layer.table(table).is_empty())
    }

    /// Scans the layers overlaid on a database. `below` scans the given number of rows from the
    /// database.
    pub(super) fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
        below: impl FnOnce(usize) -> Result<Vec<Row>, StoreFault>,
    ) -> Result<Vec<Row>, StoreFault> {
        let rows = self.0.iter().flat_map(|layer| layer.table(table).iter());
        let above: Vec<_> = rows
            .filter(|(key, _)| (range.from..range.to).contains(key))
            .collect();

        // Each removal may hide one of the database's rows.
        let removals = above.iter().filter(|(_, value)| value.is_none()).count();
        let below = below(limit.saturating_add(removals))?;
        if above.is_empty() {
            return Ok(below);
        }

        let mut merged: BTreeMap<&[u8], Option<&[u8]>> = below
            .iter()
            .map(|row| (&row.key[..], Some(&row.value[..])))
            .collect();
        merged.extend(above);

        let row = |(key, value): (&[u8], Option<&[u8]>)| {
            Some(Row {
                value: value?.to_vec(),
                key: key.to_vec(),
            })
        };
        Ok(match direction {
            Direction::Ascending => merged.into_iter().filter_map(row).take(limit).collect(),
            Direction::Descending => merged
                .into_iter()
                .rev()
                .filter_map(row)
                .take(limit)
                .collect(),
        })
    }

    /// Returns the last Raft entry among them.
    pub(super) fn applied(&self) -> Option<LogId> {
        self.0.last()?.applied
    }

    fn add<'a>(
        &mut self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
        applied: Option<LogId>,
        new_tables: impl FnOnce() -> Box<Tables>,
    ) {
        if let Some(newest) = self.0.last_mut().and_then(Arc::get_mut) {
            return newest.add(rows, applied);
        }
        let mut layer = Layer {
            tables: new_tables(),
            applied,
        };
        layer.add(rows, applied);
        self.0.push(Arc::new(layer));
    }

    fn are_due(&self, bytes_max: usize) -> bool {
        self.0.len() >= LAYERS_MAX
            || self.0.iter().map(|layer| layer.bytes()).sum::<usize>() >= bytes_max
    }
}

impl WriteBuffer {
    pub(super) fn accepts<'a>(rows: impl Iterator<Item = ChangeRef<'a>>) -> bool {
        rows.count() < GROUP_ROWS_MAX
    }

    pub(super) fn layers(&self) -> MutexGuard<'_, Layers> {
        self.layers.lock()
    }

    /// Returns whether the buffer must now be drained.
    fn add<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
        applied: Option<LogId>,
        bytes_max: usize,
    ) -> bool {
        let mut layers = self.layers();
        layers.add(rows, applied, || self.spare_tables());
        layers.are_due(bytes_max)
    }

    fn spare_tables(&self) -> Box<Tables> {
        let spare = self.spare.lock().take();
        spare.unwrap_or_else(|| Box::new(std::array::from_fn(|_| RowMap::default())))
    }

    /// Removes a written layer, and keeps its allocation unless a reader still holds it.
    fn retire(&self, layer: Arc<Layer>) {
        self.layers().0.retain(|other| !Arc::ptr_eq(other, &layer));
        if let Some(Layer { mut tables, .. }) = Arc::into_inner(layer) {
            tables.iter_mut().for_each(RowMap::clear);
            *self.spare.lock() = Some(tables);
        }
    }
}

impl StateDb {
    /// On return: readers see the rows.
    pub(super) fn buffer_rows<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
        applied: &LogId,
    ) -> Result<(), StoreError> {
        if self.write_buffer.add(rows, Some(*applied), BYTES_MAX) {
            self.drain_buffer()?;
        }
        Ok(())
    }

    /// On return: readers see the rows.
    pub(super) fn buffer_index_rows<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
    ) -> Result<(), StoreError> {
        if self.index_buffer.add(rows, None, INDEX_BYTES_MAX) {
            self.drain_all()?;
        }
        Ok(())
    }

    pub(super) fn buffer_of(&self, table: Table) -> &WriteBuffer {
        if Table::OF_ONE_NODE.contains(&table) {
            &self.index_buffer
        } else {
            &self.write_buffer
        }
    }

    /// Drains the buffer of applied rows, and returns the database with everything applied so far.
    pub(super) fn drain_buffer(&self) -> Result<&DB, StoreError> {
        self.drain(&self.write_buffer, || Ok(()))
    }

    /// Drains the buffer of the key index too. Its rows follow the entries that they refer to.
    pub(crate) fn drain_all(&self) -> Result<&DB, StoreError> {
        self.drain(&self.index_buffer, || self.drain_buffer().map(drop))
    }

    /// Writes what a buffer holds now, after `first`. A layer stays until it is written, even after
    /// a failure.
    fn drain(
        &self,
        buffer: &WriteBuffer,
        first: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<&DB, StoreError> {
        let _turn = buffer.writing.lock();
        let Layers(due) = buffer.layers().clone();
        first()?;

        for layer in due {
            let mut batch = self.batch(layer.sorted(), layer.bytes())?;
            if let Some(applied) = &layer.applied {
                batch.put_cf(self.family(POSITION)?, APPLIED, encode_applied(applied));
            }
            self.db
                .write_opt(batch, &self.unlogged)
                .map_err(|error| StoreError::database("writing", error))?;
            buffer.retire(layer);
        }
        Ok(&self.db)
    }
}

impl Drop for StateDb {
    /// RocksDB flushes when it closes, which spares the next start from applying the Raft log
    /// again.
    fn drop(&mut self) {
        drop(self.drain_all());
    }
}

//! The applied rows that are not in the database yet.
//!
//! Nothing is at risk: the state is never durable before a flush, and every flush or other write
//! [drains](StateDb::drain_buffer) the buffer first. Usually [a thread](crate::storage::state::drainer)
//! does that, so that apply does not wait.
//!
//! Invariant: a reader never waits for a write, which RocksDB may stall for long. It overlays the
//! buffered rows on the database's.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use parking_lot::{Mutex, MutexGuard};
use proofline_ledger::{ChangeRef, Direction, KeyRange, Row, RowBuffer, StoreFault, Table};
use rocksdb::DB;

use super::{APPLIED, POSITION, StateDb, StoreError, encode_applied};
use crate::raft_types::LogId;

/// The buffer is due at this many layers, or at [`RowBuffer::BYTES_MAX`].
const LAYERS_MAX: usize = 8;
/// At so many times as much, whoever adds rows drains it.
const BACKLOG_FACTOR: usize = 3;

/// What was applied and may not be in the database yet.
#[derive(Debug, Default)]
pub(super) struct WriteBuffer {
    /// Held only for in-memory access.
    layers: Mutex<Layers>,
    /// Held while layers are written, so that they go in order.
    writing: Mutex<()>,
    /// The cleared rows of a written layer, reused for the next one: new ones would grow page by page.
    spare: Mutex<Option<RowBuffer>>,
    /// The last drain failed, so the next apply must find out why.
    has_failed: AtomicBool,
}

/// Oldest first. A clone never changes: once the newest layer is shared, apply starts another.
#[derive(Clone, Debug, Default)]
pub(super) struct Layers(Vec<Arc<Layer>>);

/// The rows of consecutive Raft entries, and of the node's own tables.
#[derive(Debug)]
struct Layer {
    rows: RowBuffer,
    applied: Option<LogId>,
}

impl Layers {
    /// Returns the newest form of a row, if any layer has one.
    pub(super) fn row(&self, table: Table, key: &[u8]) -> Option<Option<Vec<u8>>> {
        self.0
            .iter()
            .rev()
            .find_map(|layer| layer.rows.table(table).get(key))
            .map(|value| value.map(<[u8]>::to_vec))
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
        let buffers = self.0.iter().map(|layer| &layer.rows);
        RowBuffer::scan(buffers, table, range, direction, limit, below)
    }

    /// Returns the last Raft entry among them.
    pub(super) fn applied(&self) -> Option<LogId> {
        self.0.iter().rev().find_map(|layer| layer.applied)
    }

    fn exceed(&self, factor: usize) -> bool {
        let bytes: usize = self.0.iter().map(|layer| layer.rows.bytes()).sum();
        self.0.len() >= factor * LAYERS_MAX || bytes >= factor * RowBuffer::BYTES_MAX
    }
}

impl WriteBuffer {
    pub(super) fn layers(&self) -> MutexGuard<'_, Layers> {
        self.layers.lock()
    }

    /// Returns whether the buffer must be drained at once.
    fn add<'a>(&self, rows: impl Iterator<Item = ChangeRef<'a>>, applied: Option<LogId>) -> bool {
        let mut layers = self.layers();
        if let Some(newest) = layers.0.last_mut().and_then(Arc::get_mut) {
            newest.rows.add(rows);
            newest.applied = applied.or(newest.applied);
        } else {
            let mut buffer = self.spare.lock().take().unwrap_or_default();
            buffer.add(rows);
            layers.0.push(Arc::new(Layer {
                rows: buffer,
                applied,
            }));
        }
        layers.exceed(BACKLOG_FACTOR) || self.has_failed.load(Ordering::Relaxed)
    }

    /// Removes a written layer, and keeps its allocation unless a reader still holds it.
    fn retire(&self, layer: Arc<Layer>) {
        self.layers().0.retain(|other| !Arc::ptr_eq(other, &layer));
        if let Some(Layer { mut rows, .. }) = Arc::into_inner(layer) {
            rows.clear();
            *self.spare.lock() = Some(rows);
        }
    }
}

impl StateDb {
    /// On return: readers see the rows.
    pub(super) fn buffer_rows<'a>(
        &self,
        rows: impl Iterator<Item = ChangeRef<'a>>,
        applied: Option<LogId>,
    ) -> Result<(), StoreError> {
        if self.write_buffer.add(rows, applied) {
            self.drain_buffer()?;
        }
        Ok(())
    }

    pub(super) fn has_buffered(&self, table: Table) -> bool {
        let Layers(layers) = &*self.write_buffer.layers();
        layers
            .iter()
            .any(|layer| !layer.rows.table(table).is_empty())
    }

    /// Returns whether enough rows are buffered for one write.
    pub(in crate::storage::state) fn is_buffer_due(&self) -> bool {
        self.write_buffer.layers().exceed(1)
    }

    /// Writes what the buffer holds now, and returns the database with everything applied so far. A
    /// layer stays until it is written, even after a failure.
    pub(in crate::storage::state) fn drain_buffer(&self) -> Result<&DB, StoreError> {
        let buffer = &self.write_buffer;
        let _turn = buffer.writing.lock();
        let Layers(due) = buffer.layers().clone();

        let drained = due.into_iter().try_for_each(|layer| {
            let mut batch = self.batch(layer.rows.sorted(), layer.rows.bytes())?;
            if let Some(applied) = &layer.applied {
                batch.put_cf(self.family(POSITION)?, APPLIED, encode_applied(applied));
            }
            self.db
                .write_opt(batch, &self.unlogged)
                .map_err(|error| StoreError::database("writing", error))?;
            buffer.retire(layer);
            Ok(())
        });
        buffer.has_failed.store(drained.is_err(), Ordering::Relaxed);
        drained.map(|()| &self.db)
    }
}

impl Drop for StateDb {
    /// RocksDB flushes when it closes, which spares the next start from applying the Raft log
    /// again.
    fn drop(&mut self) {
        drop(self.drain_all());
    }
}

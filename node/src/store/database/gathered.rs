//! Rows of small groups, on their way into the database together.
//!
//! A single event changes ten rows, most of them at scattered places, and each costs RocksDB a search through cold memory. Gathered,
//! a row that changes again is written once, and the others go in the order of their keys. Nothing is at risk: the state is never
//! durable before a flush, and whatever reads more than one row, or flushes, [settles](StateDb::settled) first.

use std::sync::{MutexGuard, PoisonError};

use foldhash::HashMap;
use openraft::LogId;
use proofline_ledger::{Change, Changes, Table};
use rocksdb::DB;

use super::{APPLIED, POSITION, StateDb, StoreError, encode_applied};

/// Rows and bytes at which they are written. A reader may wait for that, a few milliseconds.
const ROWS_MAX: usize = 8_192;
const BYTES_MAX: usize = 2 << 20;
/// A group with as many rows gains nothing from waiting.
const GROUP_ROWS_MAX: usize = 1_024;

/// What was applied and is not in the database yet. `None` is a row that was removed.
#[derive(Debug)]
pub(super) struct Gathered {
    tables: [HashMap<Vec<u8>, Option<Vec<u8>>>; Table::ALL.len()],
    /// The last Raft entry among it.
    applied: Option<LogId<u64>>,
    rows: usize,
    bytes: usize,
}

impl Default for Gathered {
    fn default() -> Self {
        Self { tables: std::array::from_fn(|_| HashMap::default()), applied: None, rows: 0, bytes: 0 }
    }
}

#[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
impl Gathered {
    pub(super) fn takes(changes: &Changes) -> bool {
        changes.rows.len() < GROUP_ROWS_MAX
    }

    pub(super) fn row(&self, table: Table, key: &[u8]) -> Option<&Option<Vec<u8>>> {
        self.tables[table as usize].get(key)
    }

    pub(super) fn has_rows_of(&self, table: Table) -> bool {
        !self.tables[table as usize].is_empty()
    }

    fn add(&mut self, Change { table, key, value }: Change) {
        self.bytes += key.len() + value.as_ref().map_or(0, Vec::len);
        self.rows += usize::from(self.tables[table as usize].insert(key, value).is_none());
    }

    fn sorted(&self) -> impl Iterator<Item = (Table, &[u8], Option<&[u8]>)> {
        Table::ALL.into_iter().zip(&self.tables).flat_map(|(table, rows)| {
            let mut rows: Vec<_> = rows.iter().map(|(key, value)| (table, key.as_slice(), value.as_deref())).collect();
            rows.sort_unstable_by_key(|(_, key, _)| *key);
            rows
        })
    }

    fn clear(&mut self) {
        self.tables.iter_mut().for_each(HashMap::clear);
        (self.applied, self.rows, self.bytes) = (None, 0, 0);
    }
}

impl StateDb {
    pub(super) fn gathered(&self) -> MutexGuard<'_, Gathered> {
        self.gathered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the rows out of `changes`. On return: readers see them.
    pub(super) fn gather(&self, changes: &mut Changes, applied: &LogId<u64>) -> Result<(), StoreError> {
        let mut gathered = self.gathered();
        changes.rows.drain(..).for_each(|change| gathered.add(change));
        gathered.applied = Some(*applied);
        if gathered.rows < ROWS_MAX && gathered.bytes < BYTES_MAX { Ok(()) } else { self.settle(&mut gathered) }
    }

    /// Returns the database, with everything in it that was applied so far.
    pub(super) fn settled(&self) -> Result<&DB, StoreError> {
        self.settle(&mut self.gathered()).map(|()| &self.db)
    }

    /// The lock is held meanwhile, so that a row is always in one of the two places. After a failure all rows stay.
    fn settle(&self, gathered: &mut Gathered) -> Result<(), StoreError> {
        let Some(applied) = gathered.applied else { return Ok(()) };
        let mut batch = self.batch(gathered.sorted(), gathered.bytes + gathered.rows * super::ROW_FRAME_BYTES)?;
        batch.put_cf(self.family(POSITION)?, APPLIED, encode_applied(&applied));
        self.db.write_opt(batch, &self.unlogged).map_err(|error| StoreError::database("writing", error))?;
        gathered.clear();
        Ok(())
    }
}

impl Drop for StateDb {
    /// RocksDB flushes when it closes, which spares the next start from applying the Raft log again.
    fn drop(&mut self) {
        drop(self.settled());
    }
}

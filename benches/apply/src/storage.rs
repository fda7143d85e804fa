//! RocksDB with the node's options, and counts of what reaches it.

// Included as source: a dependency on the node would be compiled after each change to the ledger.
#[path = "../../../node/src/storage/state/database/options.rs"]
mod options;
#[path = "../../../node/src/storage/sst.rs"]
mod sst;

use std::{
    cell::{Cell, RefCell},
    path::Path,
};

use anyhow::Result;
use proofline_ledger::{
    ChangeRef, Direction, IndexSnapshot, KeyRange, Row, RowBuffer, Store, StoreFault, Table,
};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, IteratorMode, ReadOptions,
    WaitForCompactOptions, WriteBatch,
};

/// The database with its buffer, and the published index over them, as a node has them.
pub(crate) struct State {
    pub(crate) rows: Rows,
    index: RefCell<Option<IndexSnapshot>>,
}

pub(crate) struct Rows {
    db: DB,
    buffer: RefCell<RowBuffer>,
    /// A scan counts once, and once more for each row.
    pub(crate) lookups: Cell<u64>,
    pub(crate) rows_written: Cell<u64>,
}

impl State {
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let cache = Cache::new_lru_cache(options::CACHE_BYTES);
        let families = Table::ALL.map(|table| {
            ColumnFamilyDescriptor::new(table.name(), options::table_options(&cache, table))
        });

        let rows = Rows {
            db: DB::open_cf_descriptors(&options::database_options(), path, families)?,
            buffer: RefCell::default(),
            lookups: Cell::default(),
            rows_written: Cell::default(),
        };
        Ok(Self {
            rows,
            index: RefCell::default(),
        })
    }

    pub(crate) fn publish_index(&self, snapshot: IndexSnapshot) -> Result<()> {
        if !snapshot.fits(&self.rows)? {
            self.drain_index()?;
        }
        self.index.replace(Some(snapshot));
        Ok(())
    }

    pub(crate) fn drain_index(&self) -> Result<()> {
        match &*self.index.borrow() {
            Some(snapshot) => self.rows.write(snapshot.changes(&self.rows)?.iter()),
            None => Ok(()),
        }
    }
}

impl Store for State {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        match &*self.index.borrow() {
            Some(snapshot) => snapshot.get(&self.rows, table, key),
            None => self.rows.get(table, key),
        }
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        self.rows.scan(table, range, direction, limit)
    }
}

impl Rows {
    pub(crate) fn add<'a>(&self, rows: impl Iterator<Item = ChangeRef<'a>>) -> Result<()> {
        self.buffer.borrow_mut().add(rows);
        if self.buffer.borrow().bytes() >= RowBuffer::BYTES_MAX {
            self.drain()?;
        }
        Ok(())
    }

    pub(crate) fn drain(&self) -> Result<()> {
        let mut buffer = self.buffer.borrow_mut();
        self.write(buffer.sorted())?;
        buffer.clear();
        Ok(())
    }

    fn write<'a>(&self, rows: impl Iterator<Item = ChangeRef<'a>>) -> Result<()> {
        let mut batch = WriteBatch::default();
        let mut current = (Table::Head, self.family(Table::Head)?);
        for (table, key, value) in rows {
            if current.0 != table {
                current = (table, self.family(table)?);
            }
            match value {
                Some(value) => batch.put_cf(current.1, key, value),
                None => batch.delete_cf(current.1, key),
            }
        }

        self.rows_written.update(|count| count + batch.len() as u64);
        Ok(self.db.write_without_wal(batch)?)
    }

    /// Flushes, and waits for the compactions that are due.
    pub(crate) fn settle(&self) -> Result<()> {
        let mut options = WaitForCompactOptions::default();
        options.set_flush(true);
        Ok(self.db.wait_for_compact(&options)?)
    }

    /// Returns the size of all table files.
    pub(crate) fn stored_bytes(&self) -> Result<u64> {
        Ok(self.db.live_files()?.iter().map(|it| it.size as u64).sum())
    }

    fn family(&self, table: Table) -> Result<&ColumnFamily, StoreFault> {
        self.db
            .cf_handle(table.name())
            .ok_or_else(|| unreadable(table, "no such column family"))
    }
}

impl Store for Rows {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        if let Some(value) = self.buffer.borrow().table(table).get(key) {
            return Ok(value.map(<[u8]>::to_vec));
        }

        self.lookups.update(|count| count + 1);
        self.db
            .get_cf(self.family(table)?, key)
            .map_err(|error| unreadable(table, error))
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let below = |limit| self.scan_database(table, range, direction, limit);
        RowBuffer::scan(
            [&*self.buffer.borrow()],
            table,
            range,
            direction,
            limit,
            below,
        )
    }
}

impl Rows {
    fn scan_database(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let mut bounds = ReadOptions::default();
        bounds.set_iterate_range(range.from..range.to.max(range.from));
        let start = match direction {
            Direction::Ascending => IteratorMode::Start,
            Direction::Descending => IteratorMode::End,
        };

        let mut rows = Vec::new();
        for row in self
            .db
            .iterator_cf_opt(self.family(table)?, bounds, start)
            .take(limit)
        {
            let (key, value) = row.map_err(|error| unreadable(table, error))?;
            rows.push(Row {
                key: key.into(),
                value: value.into(),
            });
        }
        self.lookups.update(|count| count + 1 + rows.len() as u64);
        Ok(rows)
    }
}

fn unreadable(table: Table, reason: impl ToString) -> StoreFault {
    StoreFault::Unreadable {
        table,
        reason: reason.to_string(),
    }
}

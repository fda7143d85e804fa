//! The state of a replay, in a temporary SQLite database. Only a cache of it is in memory.
//!
//! SQLite makes the file in `$SQLITE_TMPDIR`, `$TMPDIR` or `/var/tmp`, and unlinks it at once, so
//! not even a killed process leaves it behind.

use proofline_ledger::{
    Change, Changes, Direction, KeyRange, Row, Store, StoreFault, Table, WritableStore,
};
use rusqlite::{Connection, OptionalExtension as _, params};

/// Nothing is ever rolled back or read again, so one transaction without a journal suffices.
const SCHEMA: &str = "
    PRAGMA page_size = 8192;
    PRAGMA cache_size = -131072;
    PRAGMA journal_mode = OFF;
    PRAGMA synchronous = OFF;
    CREATE TABLE rows (tbl INTEGER, key BLOB, value BLOB, PRIMARY KEY (tbl, key)) WITHOUT ROWID;
    BEGIN;";

/// A store that is gone when it is dropped.
#[derive(Debug)]
pub struct TemporaryStore(Connection);

impl TemporaryStore {
    /// Creates an empty store.
    pub fn new() -> Result<Self, StoreFault> {
        let open = || {
            let connection = Connection::open("")?;
            connection.execute_batch(SCHEMA)?;
            Ok(Self(connection))
        };
        open().map_err(fault(Table::Head))
    }

    fn apply(&self, Change { table, key, value }: &Change) -> rusqlite::Result<usize> {
        match value {
            Some(value) => self
                .0
                .prepare_cached("INSERT OR REPLACE INTO rows VALUES (?, ?, ?)")?
                .execute(params![*table as u8, key, value]),
            None => self
                .0
                .prepare_cached("DELETE FROM rows WHERE tbl = ? AND key = ?")?
                .execute(params![*table as u8, key]),
        }
    }
}

fn fault(table: Table) -> impl FnOnce(rusqlite::Error) -> StoreFault {
    move |error| StoreFault::Unreadable {
        table,
        reason: format!("{error}, in the replay's temporary file. Set TMPDIR to a disk with room"),
    }
}

impl Store for TemporaryStore {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        let get = || {
            self.0
                .prepare_cached("SELECT value FROM rows WHERE tbl = ? AND key = ?")?
                .query_row(params![table as u8, key], |row| row.get(0))
                .optional()
        };
        get().map_err(fault(table))
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let order = match direction {
            Direction::Ascending => "ASC",
            Direction::Descending => "DESC",
        };
        let query = format!(
            "SELECT key, value FROM rows WHERE tbl = ? AND key >= ? AND key < ? ORDER BY key {order}"
        );

        let scan = || {
            let mut statement = self.0.prepare_cached(&query)?;
            let rows = statement.query_map(params![table as u8, range.from, range.to], |row| {
                Ok(Row {
                    key: row.get(0)?,
                    value: row.get(1)?,
                })
            })?;
            rows.take(limit).collect::<rusqlite::Result<_>>()
        };
        scan().map_err(fault(table))
    }
}

impl WritableStore for TemporaryStore {
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault> {
        for change in &changes.rows {
            self.apply(change).map_err(fault(change.table))?;
        }
        Ok(())
    }

    fn leave_log(&mut self) -> Result<(), StoreFault> {
        for table in Table::ALL.into_iter().filter(|table| table.is_left()) {
            self.0
                .execute("DELETE FROM rows WHERE tbl = ?", [table as u8])
                .map_err(fault(table))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proofline_ledger::MapStore;

    use super::*;

    #[test]
    fn reads_what_a_map_reads() -> Result<(), StoreFault> {
        let mut random = blake3::Hasher::new().update(b"seed").finalize_xof();
        let (mut store, mut model) = (TemporaryStore::new()?, MapStore::default());
        let key = |drawn: u8| [[0, 1, 0xff][usize::from(drawn % 3)]].repeat(usize::from(drawn % 4));

        for _ in 0..2_000 {
            let mut drawn = [0; 5];
            random.fill(&mut drawn);
            let [table, written, value, from, to] = drawn;
            let table = [Table::Members, Table::KeyMap][usize::from(table % 2)];

            let rows = vec![Change {
                table,
                key: key(written),
                value: (value > 60).then(|| key(value)),
            }];
            store.write(Changes { rows: rows.clone() })?;
            model.write(Changes { rows })?;
            if value == 0 {
                store.leave_log()?;
                model.leave_log()?;
            }

            let (from, to, limit) = (&key(from), &key(to), usize::from(value % 8));
            assert_eq!(store.get(table, from)?, model.get(table, from)?);
            for direction in [Direction::Ascending, Direction::Descending] {
                assert_eq!(
                    store.scan(table, KeyRange { from, to }, direction, limit)?,
                    model.scan(table, KeyRange { from, to }, direction, limit)?
                );
            }
        }
        Ok(())
    }
}

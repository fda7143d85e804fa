//! Reads of the state: the published index over the buffered rows, and those over the database.

use std::sync::Arc;

use proofline_ledger::{Direction, IndexSnapshot, KeyRange, Row, Store, StoreFault, Table};
use rocksdb::{IteratorMode, ReadOptions, Snapshot};

use super::{StateDb, write_buffer::Layers};

/// A point-in-time view of the state: later writes are not visible.
pub struct FrozenState<'a> {
    state: &'a StateDb,
    rows: FrozenRows<'a>,
    index: Option<Arc<IndexSnapshot>>,
}

struct FrozenRows<'a> {
    snapshot: Snapshot<'a>,
    layers: Layers,
}

/// The buffered rows and the database's, without the published index.
pub(super) struct StoredRows<'a> {
    state: &'a StateDb,
    frozen: Option<&'a FrozenRows<'a>>,
}

impl StateDb {
    /// Returns a point-in-time view of the state.
    pub fn frozen(&self) -> FrozenState<'_> {
        // Under the locks, so that the database is not ahead of what is in memory.
        let index = self.index.read();
        let layers = self.write_buffer.layers();
        FrozenState {
            state: self,
            rows: FrozenRows {
                snapshot: self.db.snapshot(),
                layers: layers.clone(),
            },
            index: index.clone(),
        }
    }
}

impl<'a> StoredRows<'a> {
    pub(super) fn live(state: &'a StateDb) -> Self {
        Self {
            state,
            frozen: None,
        }
    }

    fn get_under(
        &self,
        index: Option<&IndexSnapshot>,
        table: Table,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>, StoreFault> {
        match index {
            Some(index) => index.get(self, table, key),
            None => self.get(table, key),
        }
    }

    fn scan_database(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(range.from..range.to);
        if let Some(frozen) = self.frozen {
            options.set_snapshot(&frozen.snapshot);
        }
        let mode = match direction {
            Direction::Ascending => IteratorMode::Start,
            Direction::Descending => IteratorMode::End,
        };

        let rows = self
            .state
            .db
            .iterator_cf_opt(self.state.table(table)?, options, mode);
        let rows = rows.take(limit).map(|row| {
            let (key, value) = row.map_err(|error| self.state.unreadable(table, error))?;
            Ok(Row {
                key: key.into_vec(),
                value: value.into_vec(),
            })
        });
        rows.collect()
    }
}

impl Store for StoredRows<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        let buffered = match self.frozen {
            Some(frozen) => frozen.layers.row(table, key),
            None => self.state.write_buffer.layers().row(table, key),
        };
        if let Some(row) = buffered {
            return Ok(row);
        }

        self.state.counters.lookups.count(table);
        let family = self.state.table(table)?;
        let stored = match self.frozen {
            Some(frozen) => frozen.snapshot.get_cf(family, key),
            None => self.state.db.get_cf(family, key),
        };
        stored.map_err(|error| self.state.unreadable(table, error))
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let below = |limit| self.scan_database(table, range, direction, limit);
        match self.frozen {
            _ if range.from >= range.to => Ok(Vec::new()),
            Some(frozen) => frozen.layers.scan(table, range, direction, limit, below),
            None if self.state.has_buffered(table) => {
                self.state.frozen().scan(table, range, direction, limit)
            }
            None => below(limit),
        }
    }
}

impl FrozenState<'_> {
    fn stored(&self) -> StoredRows<'_> {
        StoredRows {
            state: self.state,
            frozen: Some(&self.rows),
        }
    }
}

/// A scan of the heads or the map gives their stored version.
impl Store for FrozenState<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.stored().get_under(self.index.as_deref(), table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        self.stored().scan(table, range, direction, limit)
    }
}

impl Store for StateDb {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        let index = Table::OF_ONE_NODE
            .contains(&table)
            .then(|| self.index.read());
        let index = index.as_ref().and_then(|it| it.as_deref());
        StoredRows::live(self).get_under(index, table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        StoredRows::live(self).scan(table, range, direction, limit)
    }
}

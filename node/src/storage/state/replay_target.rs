//! The database of a replay, which two threads write.

use std::sync::Arc;

use proofline_ledger::{
    Changes, Direction, KeyRange, Row, Store, StoreFault, Table, WritableStore,
};

use super::database::StateDb;

/// A store that a replay fills, and in which another thread builds the key index meanwhile.
pub(crate) trait ReplayTarget: WritableStore {
    fn shared(&self) -> SharedState;
}

/// A database without readers, for writers of different tables. Nothing is durable before a flush.
#[derive(Clone)]
pub(crate) struct SharedState(pub(super) Arc<StateDb>);

impl Store for SharedState {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.0.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        self.0.scan(table, range, direction, limit)
    }
}

impl WritableStore for SharedState {
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault> {
        self.0.write_changes(&changes)
    }

    fn leave_log(&mut self) -> Result<(), StoreFault> {
        self.0.empty_left_tables()
    }
}

impl ReplayTarget for SharedState {
    fn shared(&self) -> SharedState {
        self.clone()
    }
}

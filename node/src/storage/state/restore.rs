//! Makes the state of an empty data directory, and its ended logs, by a replay.

use std::{fs, path::PathBuf, sync::Arc};

use proofline_ledger::{
    Changes, Direction, KeyRange, Row, Store, StoreFault, Table, WritableStore, listing,
};
use proofline_util::durable;

use super::{
    EndedLogs, ReplayTarget, SharedState, StateDb, StoreError, database::Caches,
    directory::Directory, pointer::StatePointer,
};
use crate::storage::data_dir::DataDir;

impl ReplayTarget for RestoreTarget {
    fn shared(&self) -> SharedState {
        self.state.clone()
    }
}

/// A state that is being filled. It becomes the directory's with [`Self::finish`]; a crash before
/// leaves the directory without a state.
pub(crate) struct RestoreTarget {
    state: SharedState,
    ended: EndedLogs,
    /// Of a log before this one, the state has only what the successor needs.
    first_replayed: u32,
    scratch: Directory,
    target: PathBuf,
}

impl RestoreTarget {
    pub(crate) fn begin(dir: &DataDir, first_replayed: u32) -> Result<Self, StoreError> {
        let scratch = Directory::temporary(dir.root().join("restoring"));
        let caches = Caches::new();
        let target = StatePointer::read(&dir.state())?.database_path(&dir.state());
        for left_over in [scratch.path(), &target] {
            drop(fs::remove_dir_all(left_over));
        }
        scratch.create()?;
        let state = StateDb::open(
            Arc::new(Directory::persistent(scratch.path().join("db"))),
            &caches,
        )?;
        Ok(Self {
            state: SharedState(Arc::new(state)),
            ended: EndedLogs::new(dir.logs(), caches),
            first_replayed,
            scratch,
            target,
        })
    }

    pub(crate) fn finish(self) -> Result<(), StoreError> {
        self.state.0.flush_durably()?;
        drop(self.state);
        let renamed = durable::rename(&self.scratch.path().join("db"), &self.target);
        renamed.map_err(StoreError::file("restoring", &self.target))
    }
}

impl Store for RestoreTarget {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.state.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        self.state.scan(table, range, direction, limit)
    }
}

impl WritableStore for RestoreTarget {
    fn write(&mut self, changes: Changes) -> Result<(), StoreFault> {
        self.state.write(changes)
    }

    fn leave_log(&mut self) -> Result<(), StoreFault> {
        let log = listing::head(&self.state)?.size.log();
        if log < self.first_replayed {
            return self.state.leave_log();
        }

        let copy = self.scratch.path().join("ended");
        let kept = self
            .state
            .0
            .checkpoint(&copy)
            .and_then(|()| self.ended.take(log, &copy));
        kept.map_err(|error| StoreFault::Unreadable {
            table: Table::Entries,
            reason: error.to_string(),
        })?;
        self.state.leave_log()
    }
}

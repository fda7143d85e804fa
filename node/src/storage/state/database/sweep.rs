//! Drops the entries of ended logs from the state, by a compaction that leaves them out.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use proofline_ledger::{Sweep, Table};
use rocksdb::{CompactOptions, CompactionDecision, Options};

use super::{POSITION, StateDb, StoreError};

/// Stored next to the position: the number of the log in which the state was last swept.
const SWEPT: &[u8] = b"swept";

pub(super) fn swept(
    table: Table,
    sweep: &Arc<ArcSwapOption<Sweep>>,
    mut options: Options,
) -> Options {
    if Sweep::TABLES.contains(&table) {
        let sweep = Arc::clone(sweep);
        options.set_compaction_filter("sweep", move |_, key: &[u8], value: &[u8]| {
            let goes = sweep
                .load()
                .as_ref()
                .is_some_and(|sweep| sweep.drops(table, key, value));
            if goes {
                CompactionDecision::Remove
            } else {
                CompactionDecision::Keep
            }
        });
    }
    options
}

impl StateDb {
    /// Drops unneeded rows of earlier logs, in one full pass while applies continue. Returns
    /// whether this call did so.
    pub(crate) fn sweep(&self) -> Result<bool, StoreError> {
        let position = self.family(POSITION)?;
        let log = self.log().to_be_bytes();
        let failed = |error| StoreError::database("sweeping", error);
        if self.log() == 0
            || self
                .db
                .get_cf(position, SWEPT)
                .map_err(failed)?
                .is_some_and(|swept| swept == log)
        {
            return Ok(false);
        }

        let sweep = Arc::new(Sweep::load(&self.frozen())?);
        // After a crash the Raft log is applied again, and must not find an intent open whose entry
        // is gone.
        self.flush_durably()?;
        self.sweep.store(Some(Arc::clone(&sweep)));

        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        for table in Sweep::TABLES {
            let (from, to) = sweep.range(table);
            self.db.compact_range_cf_opt(
                self.family(table.name())?,
                Some(from),
                Some(to),
                &options,
            );
        }

        if self.sweep.swap(None).is_none() {
            return Ok(false);
        }
        self.db
            .put_cf_opt(position, SWEPT, log, &self.unlogged)
            .map(|()| true)
            .map_err(failed)
    }

    /// Cancels a running sweep, along with all other background work. Only for shutdown.
    pub(crate) fn stop_sweeping(&self) {
        if self.sweep.swap(None).is_some() {
            self.db.cancel_all_background_work(false);
        }
    }
}

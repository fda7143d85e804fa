//! Counts the work of the state's database, over snapshots and logs.

use std::sync::atomic::{AtomicU64, Ordering};

use proofline_ledger::Table;
use rocksdb::{
    Options,
    statistics::{StatsLevel, Ticker},
};

use super::options;

/// One counter for each table.
#[derive(Debug)]
pub(crate) struct TableCounters([AtomicU64; Table::ALL.len()]);

impl TableCounters {
    fn new() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }

    pub(super) fn count(&self, table: Table) {
        if let Some(counter) = self.0.get(table as usize) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Table, u64)> {
        let counts = self.0.iter().map(|count| count.load(Ordering::Relaxed));
        Table::ALL.into_iter().zip(counts)
    }
}

/// What reached RocksDB. Rows that a cache or a buffer serves or overwrites do not count.
pub(crate) struct StateCounters {
    pub(crate) lookups: TableCounters,
    pub(crate) rows_written: TableCounters,
    /// Every database that is opened with these adds to their statistics.
    pub(super) options: Options,
}

impl StateCounters {
    pub(super) fn new() -> Self {
        let mut options = options::database_options();
        options.enable_statistics();
        options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);

        Self {
            lookups: TableCounters::new(),
            rows_written: TableCounters::new(),
            options,
        }
    }

    pub(crate) fn flushed_bytes(&self) -> u64 {
        self.options.get_ticker_count(Ticker::FlushWriteBytes)
    }

    pub(crate) fn compacted_bytes(&self) -> u64 {
        self.options.get_ticker_count(Ticker::CompactWriteBytes)
    }
}

//! Processor time and database operations, by stage.

use std::{collections::BTreeMap, time::Duration};

use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};

use crate::storage::State;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Hashing events and checking signatures.
    Prepare,
    /// The serial thread's work.
    Apply,
    /// Buffering applied rows, and inserting them into memtables.
    Write,
    Index,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    time: Duration,
    pub(crate) lookups: u64,
    pub(crate) rows: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Costs(pub(crate) BTreeMap<Stage, Cost>);

impl Costs {
    /// Runs `work`, and adds what it costs to a stage.
    pub(crate) fn charge<T>(
        &mut self,
        stage: Stage,
        state: &State,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let began = time(ClockId::ThreadCPUTime)?;
        let (lookups, rows) = (state.rows.lookups.get(), state.rows.rows_written.get());

        let result = work()?;

        let cost = self.0.entry(stage).or_default();
        cost.time += time(ClockId::ThreadCPUTime)? - began;
        cost.lookups += state.rows.lookups.get() - lookups;
        cost.rows += state.rows.rows_written.get() - rows;
        Ok(result)
    }

    pub(crate) fn print(&self, events: u64) -> Result<()> {
        let print = |name: &str, cost: Cost| {
            let [time, lookups, rows] = [
                cost.time.as_secs_f64() * 1e6,
                cost.lookups as f64,
                cost.rows as f64,
            ]
            .map(|sum| sum / events as f64);
            println!("{name:<22}{time:>8.1}{lookups:>9.2}{rows:>7.2}");
        };

        // All other threads are RocksDB's.
        let own = time(ClockId::ThreadCPUTime)?;
        let background = Cost {
            time: time(ClockId::ProcessCPUTime)?.saturating_sub(own),
            ..Cost::default()
        };

        println!("for each event          CPU µs  lookups   rows");
        let mut total = background;
        for (stage, cost) in &self.0 {
            print(&format!("{stage:?}"), *cost);
            total.time += cost.time;
            total.lookups += cost.lookups;
            total.rows += cost.rows;
        }
        print("Flush and compaction", background);
        print("Total", total);
        Ok(())
    }
}

fn time(clock: ClockId) -> Result<Duration> {
    Ok(clock_gettime(clock).try_into()?)
}

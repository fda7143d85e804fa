//! Idempotency records that wait in memory for the next commit.
//!
//! A commit rewrites several pages however little it holds, and one without a sync is lost in a
//! crash anyway. Invariant: writes reach the writer thread in the order in which they were made.

use std::{collections::BTreeMap, ops::Bound};

use parking_lot::Mutex;

use super::WriteOp;

/// So many writes are worth a commit of their own.
const WRITES_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct DeferredWrites(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    writes: Vec<WriteOp>,
    /// What readers see until its commit, with the number of the request that takes it along.
    records: BTreeMap<String, (u64, Vec<u8>)>,
    next_request: u64,
}

impl DeferredWrites {
    /// Takes writes, and returns whether they may wait.
    pub(super) fn push(&self, writes: Vec<WriteOp>) -> bool {
        let state = &mut *self.0.lock();
        let mut may_wait = !writes.is_empty();

        for write in writes {
            match &write {
                WriteOp::PutIdempotencyRecord { key, record, .. } => {
                    let visible = (state.next_request, record.clone());
                    state.records.insert(key.clone(), visible);
                }
                _ => may_wait = false,
            }
            state.writes.push(write);
        }
        may_wait && state.writes.len() < WRITES_MAX
    }

    /// Passes the waiting writes to `send`, with the number of their request.
    pub(super) fn hand_over<T>(&self, send: impl FnOnce(u64, Vec<WriteOp>) -> T) -> T {
        let mut state = self.0.lock();
        let number = state.next_request;
        state.next_request += 1;

        send(number, std::mem::take(&mut state.writes))
    }

    /// Forgets the records of the requests that the writer has finished.
    pub(super) fn forget_through(&self, request: u64) {
        self.0
            .lock()
            .records
            .retain(|_, (number, _)| *number > request);
    }

    pub(super) fn record(&self, key: &str) -> Option<Vec<u8>> {
        self.0
            .lock()
            .records
            .get(key)
            .map(|(_, record)| record.clone())
    }

    /// Returns the rest of each key that has a prefix.
    pub(super) fn keys(&self, prefix: &str) -> Vec<String> {
        self.0
            .lock()
            .records
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .map_while(|(key, _)| key.strip_prefix(prefix).map(str::to_owned))
            .collect()
    }
}

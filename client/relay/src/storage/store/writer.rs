//! The thread that writes the database, opens it again after a failure, and compacts it when the
//! disk is nearly full.

use std::{
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

use redb::{Durability, WriteTransaction};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    RESERVE_BYTES, WriteOp,
    database::{Backlog, Database},
    deferred::DeferredWrites,
    salvage::GapPolicy,
    table::{AGES, DOCUMENTS, EVENTS, IDEMPOTENCY_RECORDS, MARKS, WATCHES, WriteTable, age_key},
};
use crate::storage::fault::Fault;

/// The most write requests in one commit.
const GROUP_COMMIT_MAX: usize = 1_024;
/// The most records expired in one step, so that other writes do not wait long.
const EXPIRY_BATCH_MAX: usize = 10_000;
/// Opening after a failure reads the whole file.
const REOPEN_INTERVAL: Duration = Duration::from_millis(250);
/// A compaction that fails makes the database unusable until it is opened again.
const COMPACTION_RETRY_DELAY: Duration = Duration::from_secs(30);

pub(super) struct WriteRequest {
    /// Requests are numbered in order.
    pub(super) number: u64,
    pub(super) writes: Vec<WriteOp>,
    /// Receives the result once the write is durable. Without it, the commit need not sync.
    pub(super) done: Option<oneshot::Sender<Result<(), Fault>>>,
}

pub(super) struct StoreWriter {
    database: Arc<Database>,
    deferred: Arc<DeferredWrites>,
    newest: watch::Sender<u64>,
    gaps: GapPolicy,
    /// The greatest [`WriteOp::Settled`] so far. Every commit applies it, since a failure rolls
    /// back the ones that were not durable.
    settled: u64,
    reopened: Option<Instant>,
    /// From when on to compact on a full disk. `None`: no event has waited since the last
    /// compaction, so the file has no pages to free.
    compact_from: Option<Instant>,
}

impl StoreWriter {
    pub(super) fn new(
        database: Arc<Database>,
        deferred: Arc<DeferredWrites>,
        newest: watch::Sender<u64>,
        gaps: GapPolicy,
    ) -> Self {
        Self {
            database,
            deferred,
            newest,
            gaps,
            settled: 0,
            reopened: None,
            compact_from: Some(Instant::now()),
        }
    }

    pub(super) fn run(mut self, mut queue: mpsc::Receiver<WriteRequest>) {
        let mut requests = Vec::new();
        while queue.blocking_recv_many(&mut requests, GROUP_COMMIT_MAX) > 0 {
            self.serve(std::mem::take(&mut requests));
        }

        let last = self.deferred.hand_over(|number, writes| WriteRequest {
            number,
            writes,
            done: None,
        });
        if !last.writes.is_empty() {
            self.serve(vec![last]);
        }
    }

    fn serve(&mut self, requests: Vec<WriteRequest>) {
        for write in requests.iter().flat_map(|request| &request.writes) {
            if let WriteOp::Settled(position) = write {
                self.settled = self.settled.max(*position);
            }
        }

        let written = self.recover().and_then(|()| self.commit(&requests));
        if let Some(last) = requests.last() {
            self.deferred.forget_through(last.number);
        }

        for done in requests.into_iter().filter_map(|request| request.done) {
            // The caller may have stopped waiting.
            let _ = done.send(written.clone());
        }
        if written.is_ok() {
            self.shrink_if_needed();
        }
    }

    fn recover(&mut self) -> Result<(), Fault> {
        let Some(failure) = self.database.failure() else {
            return Ok(());
        };
        if self
            .reopened
            .is_some_and(|at| at.elapsed() < REOPEN_INTERVAL)
        {
            return Err(failure);
        }

        self.gaps.read_to = self.gaps.read_to.max(self.settled);
        let reopened = self.database.reopen(&self.gaps);
        self.reopened = Some(Instant::now());

        // A commit that failed at its very end may be there after all.
        self.announce(reopened?);
        tracing::info!(%failure, "the queue's file is open again after a failure");
        Ok(())
    }

    fn commit(&self, requests: &[WriteRequest]) -> Result<(), Fault> {
        let mut newest = *self.newest.borrow();
        let committed = self.database.write(|transaction, backlog| {
            if requests.iter().all(|request| request.done.is_none()) {
                transaction.set_durability(Durability::None)?;
            }

            let writes = requests.iter().flat_map(|request| &request.writes);
            apply(
                transaction,
                writes.chain([&WriteOp::Settled(self.settled)]),
                &mut newest,
                backlog,
            )
        });

        committed.inspect_err(|fault| tracing::error!(%fault, "a write failed"))?;
        self.announce(newest);
        Ok(())
    }

    fn announce(&self, position: u64) {
        self.newest
            .send_if_modified(|newest| std::mem::replace(newest, position.max(*newest)) < position);
    }

    /// If the queue itself filled the disk, the file keeps that space after delivery, and nobody
    /// else would free it.
    fn shrink_if_needed(&mut self) {
        if self.database.backlog().events > 0 {
            self.compact_from.get_or_insert_with(Instant::now);
        } else if self.compact_from.is_some_and(|from| from <= Instant::now())
            && matches!(self.database.free_bytes(), Ok(Some(free)) if free < 4 * RESERVE_BYTES)
        {
            self.compact_from = self.database.compact().err().map(|fault| {
                tracing::warn!(%fault, "the queue's file cannot be compacted");
                Instant::now() + COMPACTION_RETRY_DELAY
            });
        }
    }
}

fn apply<'a>(
    transaction: &WriteTransaction,
    writes: impl Iterator<Item = &'a WriteOp>,
    newest: &mut u64,
    backlog: &mut Backlog,
) -> Result<(), redb::Error> {
    let open = |definition| WriteTable::open(transaction, definition);
    let mut events = open(EVENTS)?;
    let mut records = open(IDEMPOTENCY_RECORDS)?;
    let mut ages = open(AGES)?;
    let mut documents = open(DOCUMENTS)?;
    let mut marks = open(MARKS)?;
    let mut watches = open(WATCHES)?;

    for write in writes {
        match write {
            WriteOp::EventOnce { key, .. } if records.get(key.as_bytes())?.is_some() => {}
            WriteOp::Event(event) | WriteOp::EventOnce { event, .. } => {
                *newest += 1;
                backlog.events += 1;
                backlog.bytes += event.len() as u64;
                events.insert(&newest.to_be_bytes(), event)?;
                if let WriteOp::EventOnce {
                    key,
                    fingerprint,
                    at_s,
                    ..
                } = write
                {
                    records.insert(key.as_bytes(), fingerprint)?;
                    ages.insert(&age_key(*at_s, key), &[])?;
                }
            }
            WriteOp::PutIdempotencyRecord { key, record, at_s } => {
                records.insert(key.as_bytes(), record)?;
                ages.insert(&age_key(*at_s, key), &[])?;
            }
            WriteOp::Settled(last) | WriteOp::Delivered(last) => {
                let first = if matches!(write, WriteOp::Delivered(_)) {
                    *last
                } else {
                    0
                };
                let (count, bytes) =
                    events.remove_range(&first.to_be_bytes(), &last.to_be_bytes())?;
                *backlog = Backlog {
                    events: backlog.events.saturating_sub(count),
                    bytes: backlog.bytes.saturating_sub(bytes),
                };
            }
            WriteOp::Document(number, document) => {
                backlog.bytes += document.len() as u64;
                documents.insert(&number.to_be_bytes(), document)?;
            }
            WriteOp::RemoveDocument(number) => {
                backlog.bytes = backlog
                    .bytes
                    .saturating_sub(documents.remove(&number.to_be_bytes())?)
            }
            WriteOp::Mark(key, value) => marks.insert(key, value)?,
            WriteOp::Watch(key, Some(value)) => watches.insert(key, value)?,
            WriteOp::Watch(key, None) => drop(watches.remove(key)?),
            WriteOp::Unmark(from, to) => drop(marks.remove_range(from, to)?),
            WriteOp::ExpireBefore(before_s) => {
                let end = before_s.to_be_bytes();
                let old: Vec<_> = ages
                    .rows((Bound::Unbounded, Bound::Excluded(&end)))?
                    .take(EXPIRY_BATCH_MAX)
                    .collect::<Result<_, _>>()?;
                for (key, _) in old {
                    ages.remove(&key)?;
                    records.remove(key.get(end.len()..).unwrap_or_default())?;
                }
            }
        }
    }
    Ok(())
}

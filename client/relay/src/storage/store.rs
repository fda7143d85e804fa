//! The relay's on-disk store: the queue of events for the ledger, and idempotency records for
//! retried requests.
//!
//! One thread writes, with group commit. Invariants: a confirmed write survives a crash, a failed
//! write does not keep later ones from working, and a damaged record is never returned.

mod database;
mod deferred;
mod legacy;
mod salvage;
mod table;
mod writer;

use std::{collections::BTreeSet, ops::Bound, path::Path, sync::Arc, thread::JoinHandle};

use anyhow::Result;
use prost::Message as _;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot, watch};

use self::{
    database::Database,
    deferred::DeferredWrites,
    table::{DOCUMENTS, EVENTS, IDEMPOTENCY_RECORDS, MARKS, ReadTable, Row, WATCHES, number},
    writer::{StoreWriter, WriteRequest},
};
pub(crate) use self::{
    legacy::{StoreRow, copy_legacy_store},
    salvage::GapPolicy,
};
use crate::storage::{
    fault::{Fault, FaultCause},
    queued_event::QueuedEvent,
};

/// The capacity of the writer thread's queue.
const QUEUE_CAPACITY: usize = 4_096;
/// Free space that new work must leave, so that the outcomes of running calls can be stored and the
/// queue can be delivered.
const RESERVE_BYTES: u64 = 1 << 20;

/// The time of an idempotency record that never expires: the year 2500.
pub(crate) const NEVER_EXPIRES_S: u64 = 16_725_225_600;

/// One operation of a write transaction.
#[derive(Clone, Debug)]
pub(crate) enum WriteOp {
    /// Appends an encoded [`QueuedEvent`] to the queue.
    Event(Vec<u8>),
    /// The same, but idempotent: skipped if `key` has an idempotency record, which it otherwise
    /// gets with `fingerprint`.
    EventOnce {
        event: Vec<u8>,
        key: String,
        fingerprint: Vec<u8>,
        at_s: u64,
    },
    PutIdempotencyRecord {
        key: String,
        record: Vec<u8>,
        at_s: u64,
    },
    /// The ledger has every event up to this position.
    Settled(u64),
    /// The ledger has the event at this position.
    Delivered(u64),
    /// Expires idempotency records older than this time.
    ExpireBefore(u64),
    Document(u64, Vec<u8>),
    Mark(Vec<u8>, Vec<u8>),
    /// Removes a document whose events are all queued.
    RemoveDocument(u64),
    /// The marks from one key to another are not needed any more.
    Unmark(Vec<u8>, Vec<u8>),
    /// Without a value it is over.
    Watch(Vec<u8>, Option<Vec<u8>>),
}

impl WriteOp {
    pub(crate) fn event(event: &QueuedEvent) -> Self {
        Self::Event(event.encode_to_vec())
    }
}

/// The telemetry state that is stored on disk.
pub(crate) struct StoredTelemetry {
    pub(crate) documents: Vec<(u64, Vec<u8>)>,
    /// Markers of the spans whose events were emitted.
    pub(crate) marks: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) watches: Vec<(Vec<u8>, Vec<u8>)>,
}

/// How much of the queue to read. The first event is always read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLimit {
    pub(crate) events: usize,
    pub(crate) event_bytes: usize,
}

/// One tenant's store.
#[derive(Debug)]
pub(crate) struct RelayStore {
    database: Arc<Database>,
    deferred: Arc<DeferredWrites>,
    requests: mpsc::Sender<WriteRequest>,
    /// The position of the newest event.
    newest: watch::Receiver<u64>,
    waiting_max: u64,
    /// Dropped after the sender: the thread ends when its channel closes.
    _thread: JoinOnDrop,
}

/// Joins the writer thread on drop, so that all queued writes have finished.
#[derive(Debug)]
struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            // One that panicked has said so.
            drop(thread.join());
        }
    }
}

impl RelayStore {
    /// Opens the file, or makes it. New events come after `gaps.read_to`.
    pub(crate) fn open(path: &Path, waiting_max: u64, gaps: GapPolicy) -> Result<Self> {
        let database = Arc::new(Database::new(path));
        let (newest, newest_seen) = watch::channel(gaps.read_to.max(database.reopen(&gaps)?));

        let (requests, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let deferred = Arc::default();
        let writer = StoreWriter::new(Arc::clone(&database), Arc::clone(&deferred), newest, gaps);
        let thread = std::thread::Builder::new()
            .name("records".to_owned())
            .spawn(move || writer.run(receiver))?;

        Ok(Self {
            database,
            deferred,
            requests,
            newest: newest_seen,
            waiting_max,
            _thread: JoinOnDrop(Some(thread)),
        })
    }

    /// Returns a receiver for the position of the newest event.
    pub(crate) fn newest(&self) -> watch::Receiver<u64> {
        self.newest.clone()
    }

    pub(crate) fn waiting_events(&self) -> u64 {
        self.database.backlog().events
    }

    /// Counts the bytes of events and telemetry that wait.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.database.backlog().bytes
    }

    /// Returns how many damaged records were dropped since the store was opened, or on opening it.
    pub(crate) fn damaged_records(&self) -> u64 {
        self.database.damaged_records()
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.waiting_bytes() >= self.waiting_max / 2
    }

    /// Returns `None` for a file system without a size.
    pub(crate) fn free_bytes(&self) -> Result<Option<u64>, Fault> {
        self.database.free_bytes()
    }

    /// Checks that the disk works, and has room for `bytes` beside the reserve.
    pub(crate) fn check_disk(&self, bytes: usize) -> Result<(), Fault> {
        if self.requests.is_closed() {
            return Err(writer_ended());
        }

        // The database rounds a large value up to a power of two.
        let needed = RESERVE_BYTES + 2 * bytes as u64;
        match self.free_bytes()? {
            Some(free) if free < needed => {
                let free = free >> 10;
                let needed = needed >> 10;
                Err(Fault::new(
                    FaultCause::DiskFull,
                    format!(
                        "the disk of the relay's `data_dir` has {free} KiB free, and needs \
                         {needed} KiB"
                    ),
                ))
            }
            _ => self.database.failure().map_or(Ok(()), Err),
        }
    }

    /// Checks that the queue may grow by `bytes`.
    pub(crate) fn check_queue(&self, bytes: usize) -> Result<(), Fault> {
        if self.waiting_bytes() + bytes as u64 <= self.waiting_max {
            return Ok(());
        }

        let message = format!(
            "{} KiB wait for the ledger, which is all that `journal_max_mib` allows",
            self.waiting_bytes() >> 10
        );
        Err(Fault::new(FaultCause::QueueFull, message))
    }

    /// Applies the operations atomically. On return they are on disk.
    pub(crate) async fn write(&self, writes: Vec<WriteOp>) -> Result<(), Fault> {
        let (done, is_done) = oneshot::channel();
        self.submit(writes, Some(done)).await?;
        is_done.await.map_err(|_| writer_ended())?
    }

    /// Queues writes that may be lost in a crash or on a full disk. Idempotency records can be read
    /// at once, and wait for the next commit. An empty list causes one, and lets the writer recover
    /// from a failure.
    pub(crate) async fn write_best_effort(&self, writes: Vec<WriteOp>) {
        let count = writes.len();
        if self.deferred.push(writes) {
            return;
        }

        // Callers can do nothing about a writer that has ended. `check_disk` fails from then on, so
        // no further call is allowed.
        if self.submit(Vec::new(), None).await.is_err() && count > 0 {
            tracing::error!(count, "writes were lost: {}", writer_ended());
        }
    }

    /// Sends writes to the writer thread, after the deferred ones.
    async fn submit(
        &self,
        more: Vec<WriteOp>,
        done: Option<oneshot::Sender<Result<(), Fault>>>,
    ) -> Result<(), Fault> {
        let slot = self.requests.reserve().await.map_err(|_| writer_ended())?;

        self.deferred.hand_over(|number, mut writes| {
            writes.extend(more);
            slot.send(WriteRequest {
                number,
                writes,
                done,
            });
        });
        Ok(())
    }

    /// Stores an idempotency record. On return it is on disk.
    pub(crate) async fn put_idempotency_record(
        &self,
        key: String,
        record: Vec<u8>,
        at_s: u64,
    ) -> Result<(), Fault> {
        self.write(vec![WriteOp::PutIdempotencyRecord { key, record, at_s }])
            .await
    }

    /// Returns the idempotency record under a key.
    pub(crate) fn idempotency_record(&self, key: &str) -> Result<Option<Vec<u8>>, Fault> {
        if let Some(record) = self.deferred.record(key) {
            return Ok(Some(record));
        }

        self.database
            .read(|read| ReadTable::open(read, IDEMPOTENCY_RECORDS)?.get(key.as_bytes()))
    }

    /// Returns the JSON record under a key. A damaged one is an error, never an absent one.
    pub(crate) fn json_record<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Fault> {
        let damaged = |error| {
            Fault::new(
                FaultCause::DiskError,
                format!("the stored {key:?} is damaged: {error}"),
            )
        };
        self.idempotency_record(key)?
            .map(|record| serde_json::from_slice(&record).map_err(damaged))
            .transpose()
    }

    /// Returns the rest of each key of an idempotency record that has a prefix.
    pub(crate) fn idempotency_keys(&self, prefix: &str) -> Result<Vec<String>, Fault> {
        let mut keys = BTreeSet::from_iter(self.deferred.keys(prefix));

        self.database.read(|read| {
            for row in ReadTable::open(read, IDEMPOTENCY_RECORDS)?
                .rows((Bound::Included(prefix.as_bytes()), Bound::Unbounded))?
            {
                let key = row?.0;
                let Some(rest) = key.strip_prefix(prefix.as_bytes()) else {
                    break;
                };
                keys.insert(String::from_utf8_lossy(rest).into_owned());
            }
            Ok(keys.into_iter().collect())
        })
    }

    /// Returns the telemetry whose events are not all queued yet.
    pub(crate) fn telemetry(&self) -> Result<StoredTelemetry, Fault> {
        self.database.read(|read| {
            let all = |table| {
                ReadTable::open(read, table)?
                    .rows(table::ALL)?
                    .collect::<Result<Vec<_>, _>>()
            };
            let documents = all(DOCUMENTS)?
                .into_iter()
                .map(|(key, document)| Ok((number(&key)?, document)));
            Ok(StoredTelemetry {
                documents: documents.collect::<Result<_, redb::Error>>()?,
                marks: all(MARKS)?,
                watches: all(WATCHES)?,
            })
        })
    }

    /// Reads the events after a position, in their order.
    pub(crate) fn after(
        &self,
        position: u64,
        limit: BatchLimit,
    ) -> Result<Vec<(u64, QueuedEvent)>, Fault> {
        self.database.read(|read| {
            let mut found = Vec::new();
            let mut event_bytes = 0;
            for row in ReadTable::open(read, EVENTS)?
                .rows((Bound::Excluded(&position.to_be_bytes()), Bound::Unbounded))?
                .take(limit.events)
            {
                let (position, event) = decode(row?)?;
                event_bytes += event.event.len();
                if event_bytes > limit.event_bytes && !found.is_empty() {
                    break;
                }
                found.push((position, event));
            }
            Ok(found)
        })
    }

    /// Reads the last `count` events up to a position, in their order.
    pub(crate) fn last_until(
        &self,
        position: u64,
        count: usize,
    ) -> Result<Vec<(u64, QueuedEvent)>, Fault> {
        self.database.read(|read| {
            let mut found = Vec::new();
            for row in ReadTable::open(read, EVENTS)?
                .rows((Bound::Unbounded, Bound::Included(&position.to_be_bytes())))?
                .rev()
                .take(count)
            {
                found.push(decode(row?)?);
            }
            found.reverse();
            Ok(found)
        })
    }
}

fn writer_ended() -> Fault {
    Fault::new(
        FaultCause::DiskError,
        "the thread that writes to the relay's disk has ended: restart the relay",
    )
}

fn decode((key, row): Row) -> Result<(u64, QueuedEvent), redb::Error> {
    let position = number(&key)?;
    let event = QueuedEvent::decode(row.as_slice()).map_err(|error| {
        redb::Error::Corrupted(format!("event {position} of the queue: {error}"))
    })?;
    Ok((position, event))
}

#[cfg(test)]
mod tests;

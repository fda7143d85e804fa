//! The bounded queue in which content waits for its event to reach the log, and then for its
//! upload.
//!
//! Content is matched to its entry by the digest of its commitment: the collector passes every
//! receipt to [`ContentQueue::claim`], also the receipts that it recovers after a crash. No I/O
//! happens under the queue's lock.

mod batch_size;
mod state;
mod uploader;

use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use proofline_filter::truncate_event;
use proofline_proto::{
    content::{DropReason, DroppedPayload},
    v1,
};
use prost::Message;
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
};

use self::state::{Priority, QueueState, QueuedPayload};
use super::{
    policy::{Content, PAYLOAD_BYTES_MAX, name_owners},
    sealed_store::{RecordId, SealedStore},
};
use crate::connection::client::Client;

/// Content that the disk has not taken yet may use this much memory.
const UNWRITTEN_BYTES_MAX: u64 = 48 << 20;

/// The bounds of a [`ContentQueue`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ContentLimits {
    /// The size of the queue. The arguments of calls that need approval have an eighth more.
    /// Default: 256 MiB.
    pub bytes: u64,
    /// How many callers share the queue and the collector's payload quota. Half of each is
    /// guaranteed to them in equal parts. Default: 1.
    pub callers: usize,
    /// Content is destroyed if no event that commits to it has reached the log after this time, or
    /// up to twice as long. With `None`, [`ContentQueue::discard_unclaimed`] decides. Default: a
    /// day.
    pub unclaimed_timeout: Option<Duration>,
}

impl Default for ContentLimits {
    fn default() -> Self {
        Self {
            bytes: 256 << 20,
            callers: 1,
            unclaimed_timeout: Some(Duration::from_hours(24)),
        }
    }
}

/// What a queue holds, and what it has done since it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContentStats {
    /// Payloads in the queue.
    pub waiting: u64,
    /// The room that they take.
    pub waiting_bytes: u64,
    /// Payloads that the ledger has stored.
    pub delivered: u64,
    /// Payloads that were dropped, by reason.
    pub dropped: std::collections::BTreeMap<DropReason, u64>,
    /// Of those, the ones that the disk damaged.
    pub damaged: u64,
    /// Payloads that the ledger refused for good, as it does after an erasure.
    pub refused: u64,
    /// Why the last upload failed, if it did.
    pub error: Option<String>,
}

/// A point in the order in which content was pushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueMark(RecordId);

/// Stores content on disk, and uploads it in the background once its event is in the log. Cheap to
/// clone.
///
/// Give it to the [`Collector`](crate::Collector) or [`Proposer`](crate::Proposer) that sends the
/// events. Delivered content is destroyed at once. The uploads stop when the last clone is dropped,
/// and continue when the directory is opened again.
#[derive(Clone, Debug)]
pub struct ContentQueue {
    shared: Arc<SharedQueue>,
    _owner: Arc<Owner>,
}

/// Closes the store when the last clone of the queue is dropped. The tasks share it too, and an
/// aborted task lives until the runtime gets to it, so they would keep the directory locked.
#[derive(Debug)]
struct Owner {
    shared: Arc<SharedQueue>,
    tasks: JoinSet<()>,
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.tasks.abort_all();
        self.shared.store.close();
    }
}

#[derive(Debug)]
struct SharedQueue {
    client: Client,
    collector_id: String,
    store: SealedStore,
    state: Mutex<QueueState>,
    /// Wakes the uploader of each priority.
    ready: [Notify; 2],
    /// Ends the uploader's wait for a fuller batch.
    flush: Notify,
    /// Changes whenever payloads leave the queue.
    removals: watch::Sender<()>,
}

/// A record of the sealed store. Its tag is the index of its entry.
#[derive(Clone, PartialEq, Message)]
struct ContentRecord {
    #[prost(string, tag = "1")]
    caller: String,
    #[prost(bytes = "vec", tag = "2")]
    digest: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    content: Vec<u8>,
}

/// Decodes only the commitments of an event.
#[derive(Clone, PartialEq, Message)]
struct EventCommitments {
    #[prost(message, repeated, tag = "8")]
    payloads: Vec<v1::Commitment>,
}

impl ContentQueue {
    /// Opens or creates a collector's queue in `directory`, and continues to upload what it holds.
    ///
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Any I/O error; [`io::ErrorKind::WouldBlock`] if another process has the directory.
    pub fn open(
        client: &Client,
        collector_id: &str,
        directory: &Path,
        limits: ContentLimits,
    ) -> io::Result<Self> {
        let mut state = QueueState::new(limits);
        let mut unreadable = Vec::new();
        let store =
            SealedStore::open(directory, |id, index, record| {
                match ContentRecord::decode(record.as_slice()) {
                    Ok(record) => {
                        let payload = QueuedPayload::new(
                            record.caller,
                            record.digest,
                            record.content.len(),
                            index,
                        );
                        state.restore(id, payload)
                    }
                    Err(_) => unreadable.push(id),
                }
            })?;

        for _ in 0..store.damaged_records() {
            state.count_dropped(DropReason::DiskError);
        }
        for id in unreadable {
            state.count_dropped(DropReason::DiskError);
            store.remove(id);
        }

        let shared = Arc::new(SharedQueue {
            client: client.clone(),
            collector_id: collector_id.to_owned(),
            store,
            state: Mutex::new(state),
            ready: [Notify::new(), Notify::new()],
            flush: Notify::new(),
            removals: watch::Sender::new(()),
        });

        let mut tasks = JoinSet::new();
        tasks.spawn(uploader::upload(Arc::clone(&shared), Priority::Approval));
        tasks.spawn(uploader::upload(Arc::clone(&shared), Priority::Normal));
        tasks.spawn(uploader::follow_quota(Arc::clone(&shared)));
        if let Some(timeout) = limits.unclaimed_timeout {
            tasks.spawn(uploader::expire_unclaimed(Arc::clone(&shared), timeout));
        }

        Ok(Self {
            shared: Arc::clone(&shared),
            _owner: Arc::new(Owner { shared, tasks }),
        })
    }

    /// Queues a caller's content without waiting, and returns the commitment for its event. If
    /// there is no room, the content is dropped and counted, and the commitment says so.
    #[must_use = "the content is uploaded only if an event commits to it"]
    pub fn push(&self, caller: &str, content: Content) -> v1::Commitment {
        let mut commitment = content.commitment.clone();
        if let Err(reason) = self.enqueue(caller, content, None) {
            DroppedPayload::mark(&mut commitment, reason);
        }
        commitment
    }

    /// Like [`Self::push`], and puts the commitment into the event, unless the event has it
    /// already.
    pub fn attach(&self, caller: &str, event: &mut v1::Event, content: Content) {
        let Some(known) = event
            .payloads
            .iter_mut()
            .find(|known| known.digest == content.commitment.digest)
        else {
            return event.payloads.push(self.push(caller, content));
        };
        let queued = match DroppedPayload::from_commitment(known) {
            Some(dropped) => Err(self.shared.state().count_dropped(dropped.reason)),
            None => self.enqueue(caller, content, None),
        };
        if let Err(reason) = queued {
            DroppedPayload::mark(known, reason);
        }
    }

    /// Queues content that was accepted earlier, whether or not there is room. Its event has the
    /// commitment already.
    pub fn restore(&self, caller: &str, content: Content) {
        let payload = QueuedPayload::new(
            caller.to_owned(),
            content.commitment.digest.clone(),
            content.bytes.len(),
            None,
        );
        let mut state = self.shared.state();
        state.restore(
            self.shared.store.put(None, encode(caller, content)),
            payload,
        );
    }

    /// Makes everything that was pushed durable. Without this call, content is durable about two
    /// seconds after it was pushed.
    ///
    /// # Errors
    /// Any I/O error.
    pub async fn sync(&self) -> io::Result<()> {
        self.shared.store.sync(Vec::new()).await
    }

    /// Waits until the queue holds none of these payloads: each was uploaded, refused or dropped.
    pub async fn delivered(&self, commitments: &[v1::Commitment]) {
        self.wait_until(|state| {
            commitments
                .iter()
                .all(|commitment| !state.holds(&commitment.digest))
        })
        .await;
    }

    /// Waits until all content whose event is in the log has left the queue.
    pub async fn flush(&self) {
        self.wait_until(QueueState::is_flushed).await;
    }

    /// Returns what the queue holds, and its counters.
    pub fn stats(&self) -> ContentStats {
        ContentStats {
            damaged: self.shared.store.damaged_records(),
            ..self.shared.state().stats()
        }
    }

    /// Returns the current end of the queue.
    pub fn mark(&self) -> QueueMark {
        self.shared.mark()
    }

    /// Destroys the content from before a mark whose event has not reached the log. Call it when no
    /// such event can still be sent.
    pub fn discard_unclaimed(&self, before: QueueMark) {
        self.shared.discard_unclaimed(before);
    }

    /// Takes the collector's payload quota and its use from a node's response. The queue also asks
    /// by itself, while content arrives.
    pub fn set_quota(&self, head: &v1::GetCollectorHeadResponse) {
        self.shared.state().set_quota(head);
    }

    /// Schedules the uploads of events that are in the log, given their receipt.
    pub fn claim(&self, events: &[Bytes], receipt: &v1::AppendResponse) {
        if !self.shared.state().has_unclaimed() {
            return;
        }

        for ((event, result), index) in events
            .iter()
            .zip(&receipt.events)
            .zip(receipt.first_index..)
        {
            // The ledger rejects what cannot be decoded, and nothing can be uploaded for it.
            let Ok(EventCommitments { payloads }) = EventCommitments::decode(event.clone()) else {
                continue;
            };
            let priority = if result.verdict() == v1::Verdict::RequireApproval {
                Priority::Approval
            } else {
                Priority::Normal
            };

            let mut state = self.shared.state();
            for commitment in payloads {
                let Some(id) = state.take_unclaimed(&commitment.digest) else {
                    continue;
                };
                if result.rejection != 0 || DroppedPayload::from_commitment(&commitment).is_some() {
                    self.shared.remove(&mut state, id);
                } else {
                    self.shared.store.tag(id, index);
                    state.schedule(id, index, priority);
                    self.shared.ready(priority).notify_one();
                }
            }
        }
    }

    /// Queues content for the approver of entry `index` in the reserved room, unless it is queued
    /// already.
    pub fn push_for_approval(&self, caller: &str, content: &Content, index: u64) {
        if self
            .shared
            .state()
            .is_scheduled(&content.commitment.digest, index)
        {
            return;
        }
        match self.enqueue(caller, content.clone(), Some(index)) {
            Ok(()) => self.shared.ready(Priority::Approval).notify_one(),
            Err(reason) => tracing::warn!(
                index,
                caller,
                reason = reason.name(),
                "content for an approver is dropped"
            ),
        }
    }

    /// Prepares an event for signing: names the owners of its content, and charges its payloads to
    /// the hourly quota. The ledger would refuse the whole batch over the quota, so payloads that
    /// exceed it are marked as dropped. `caller` applies to those not queued.
    pub(crate) fn admit(&self, encoded: &mut Bytes, caller: &str) {
        if EventCommitments::decode(encoded.clone()).is_ok_and(|event| event.payloads.is_empty()) {
            return;
        }
        let Ok(mut event) = v1::Event::decode(encoded.clone()) else {
            return;
        };

        let before = event.payloads.clone();
        name_owners(&mut event, BTreeSet::new());

        let mut state = self.shared.state();
        for (commitment, before) in event.payloads.iter_mut().zip(&before) {
            // The quota does not count content that is too large for the ledger to store.
            if commitment.size_bytes <= PAYLOAD_BYTES_MAX as u64
                && !state.try_charge(commitment, caller)
            {
                DroppedPayload::mark(commitment, DropReason::QuotaExceeded);
            }
            if let (None, Some(dropped)) = (
                DroppedPayload::from_commitment(before),
                DroppedPayload::from_commitment(commitment),
            ) {
                state.count_dropped(dropped.reason);
            }
        }
        drop(state);

        if event.payloads != before {
            *encoded = truncate_event(event).encode_to_vec().into();
        }
    }

    /// Commits to no more content in this hour: the ledger has refused a batch for its payloads.
    pub(crate) fn mark_quota_exceeded(&self) {
        self.shared.state().exhaust_quota();
    }

    /// With an index, the content goes into the room for approvals.
    fn enqueue(
        &self,
        caller: &str,
        content: Content,
        approval_index: Option<u64>,
    ) -> Result<(), DropReason> {
        let store = &self.shared.store;
        let payload = QueuedPayload::new(
            caller.to_owned(),
            content.commitment.digest.clone(),
            content.bytes.len(),
            approval_index,
        );
        let bytes = content.bytes.len() as u64;
        let record = encode(caller, content);
        let mut state = self.shared.state();
        if approval_index.is_none() && store.free_bytes() < bytes {
            return Err(state.count_dropped(DropReason::DiskError));
        }
        if approval_index.is_none() && store.unwritten_bytes() + bytes > UNWRITTEN_BYTES_MAX {
            return Err(state.count_dropped(DropReason::QueueFull));
        }
        state.try_insert(payload, || store.put(approval_index, record))
    }

    async fn wait_until(&self, is_done: impl Fn(&QueueState) -> bool) {
        let mut removals = self.shared.removals.subscribe();
        while !is_done(&self.shared.state()) {
            self.shared.flush.notify_one();
            // The sender lives as long as the queue.
            drop(removals.changed().await);
        }
    }
}

impl SharedQueue {
    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ready(&self, priority: Priority) -> &Notify {
        let [approval, normal] = &self.ready;
        match priority {
            Priority::Approval => approval,
            Priority::Normal => normal,
        }
    }

    /// Takes a payload out of the queue, and destroys it.
    fn remove(&self, state: &mut QueueState, id: RecordId) {
        state.remove(id);
        self.store.remove(id);
        self.removals.send_replace(());
    }

    fn mark(&self) -> QueueMark {
        QueueMark(self.store.next_id())
    }

    fn discard_unclaimed(&self, before: QueueMark) {
        let mut state = self.state();
        for id in state.unclaimed_before(before.0) {
            self.remove(&mut state, id);
        }
    }
}

fn encode(
    caller: &str,
    Content {
        commitment,
        salt,
        bytes,
    }: Content,
) -> Vec<u8> {
    ContentRecord {
        caller: caller.to_owned(),
        digest: commitment.digest,
        salt: salt.to_vec(),
        content: bytes,
    }
    .encode_to_vec()
}

#[cfg(test)]
mod tests;

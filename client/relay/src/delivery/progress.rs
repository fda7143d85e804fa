//! One tenant's delivery progress, and what blocks it. The forwarder writes it; request handlers
//! and the health check read it.

use std::{
    collections::{HashMap, VecDeque},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proofline_proto::v1;
use prost::Message as _;
use tokio::sync::{Notify, watch};

use crate::{
    protocol::response::ApiError,
    storage::{fault::Fault, queued_event::QueuedEvent},
};

/// How many rejections are remembered. A waiting caller looks up its own at once.
const REJECTED_MAX: usize = 1_000;
const OTHER_KEYS_WARNING: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub(crate) struct DeliveryProgress {
    /// The queue position of the newest event that the log has. Closed when delivery has ended.
    settled: watch::Receiver<u64>,
    state: Mutex<ProgressState>,
    /// The log has at least this many entries.
    log_size: AtomicU64,
    pub(crate) counters: DeliveryCounters,
    /// Notified when another process has used an authorization lane. The forwarder then uses lane 0
    /// to decide which one continues.
    pub(crate) lane_conflict: Notify,
}

/// Counters since the process started.
#[derive(Debug, Default)]
pub(crate) struct DeliveryCounters {
    /// Events that were truncated to fit the ledger's limits.
    pub(crate) cut: AtomicU64,
    /// Events of the queue that the ledger recorded as rejections.
    pub(crate) rejected: AtomicU64,
    /// How often another process has used one of the relay's lanes.
    pub(crate) lane_conflicts: AtomicU64,
}

#[derive(Debug, Default)]
struct ProgressState {
    /// The queue position of the newest undelivered event of each session.
    sessions: HashMap<String, u64>,
    /// What the ledger did not take lately, by the request that brought it.
    rejected: VecDeque<(String, ApiError)>,
    unreachable_since: Option<Instant>,
    fault: Option<Fault>,
    /// When the ledger last said that another collector of the tenant has other keys.
    other_keys_at: Option<Instant>,
}

impl DeliveryProgress {
    pub(crate) fn new(settled: watch::Receiver<u64>) -> Self {
        Self {
            settled,
            state: Mutex::default(),
            log_size: AtomicU64::new(0),
            counters: DeliveryCounters::default(),
            lane_conflict: Notify::new(),
        }
    }

    /// Notes events that are on disk, so that authorization requests of their sessions are ordered
    /// after them.
    pub(crate) fn mark_queued<'a>(
        &self,
        events: impl IntoIterator<Item = &'a v1::Event>,
        newest: u64,
    ) {
        let sessions = events
            .into_iter()
            .filter_map(|event| event.session.as_ref());
        self.state
            .lock()
            .sessions
            .extend(sessions.map(|session| (session.session_id.clone(), newest)));
    }

    /// Forgets the sessions whose events are all delivered.
    pub(crate) fn mark_settled(&self, position: u64) {
        self.state
            .lock()
            .sessions
            .retain(|_, newest| *newest > position);
    }

    /// Waits until the log has every event of a session that was taken before. Returns false if
    /// delivery ends first.
    pub(crate) async fn wait_for_session(&self, session: &str) -> bool {
        let position = self.state.lock().sessions.get(session).copied();
        self.wait_for_position(position.unwrap_or(0)).await
    }

    /// Returns the queue position of the newest event that the log has.
    pub(crate) fn settled(&self) -> u64 {
        *self.settled.borrow()
    }

    /// Waits until the log has the queue up to a position. Returns false if delivery ends first.
    pub(crate) async fn wait_for_position(&self, position: u64) -> bool {
        self.settled
            .clone()
            .wait_for(|settled| *settled >= position)
            .await
            .is_ok()
    }

    /// Takes note of an entry that the ledger has.
    pub(crate) fn record_entry(&self, index: u64) {
        self.log_size.fetch_max(index + 1, Ordering::Relaxed);
    }

    pub(crate) fn log_size(&self) -> u64 {
        self.log_size.load(Ordering::Relaxed)
    }

    /// Returns why the ledger rejected what a request brought, if it did lately.
    pub(crate) fn rejected(&self, request_id: &str) -> Option<ApiError> {
        self.state
            .lock()
            .rejected
            .iter()
            .find(|(id, _)| id == request_id)
            .map(|(_, problem)| problem.clone())
    }

    /// Takes note of what the ledger rejected of a batch.
    pub(crate) fn record_rejected(
        &self,
        events: &[(u64, QueuedEvent)],
        receipt: &v1::AppendResponse,
    ) {
        for (((_, prepared), event), index) in events
            .iter()
            .zip(&receipt.events)
            .zip(receipt.first_index..)
        {
            // Another relay has delivered a duplicate already.
            if event.rejection == 0 || event.rejection() == v1::RejectionReason::Duplicate {
                continue;
            }

            let problem = ApiError::rejected(index, event);
            tracing::warn!(
                index,
                session = prepared.session,
                "an event has no effect: {}",
                problem.message
            );
            self.counters.rejected.fetch_add(1, Ordering::Relaxed);

            let correlation = v1::Event::decode(prepared.event.clone())
                .ok()
                .and_then(|event| event.correlation);
            let request_id =
                correlation.map_or_else(String::new, |correlation| correlation.request_id);
            let rejected = &mut self.state.lock().rejected;
            rejected.push_back((request_id, problem));
            if rejected.len() > REJECTED_MAX {
                rejected.pop_front();
            }
        }
    }

    /// Returns for how long the ledger has not answered, if it has not.
    pub(crate) fn unreachable_for(&self) -> Option<Duration> {
        self.state
            .lock()
            .unreachable_since
            .map(|since| since.elapsed())
    }

    pub(crate) fn mark_reachable(&self) {
        self.state.lock().unreachable_since = None;
    }

    pub(crate) fn mark_unreachable(&self) {
        self.state
            .lock()
            .unreachable_since
            .get_or_insert_with(Instant::now);
    }

    pub(crate) fn mark_other_keys(&self) {
        self.state.lock().other_keys_at = Some(Instant::now());
    }

    /// Returns whether another collector of the tenant has lately used other keys.
    pub(crate) fn has_seen_other_keys(&self) -> bool {
        self.state
            .lock()
            .other_keys_at
            .is_some_and(|at| at.elapsed() < OTHER_KEYS_WARNING)
    }

    /// Returns why the last attempt to deliver failed, if it did.
    pub(crate) fn fault(&self) -> Option<Fault> {
        self.state.lock().fault.clone()
    }

    pub(crate) fn set_fault(&self, fault: Option<Fault>) {
        self.state.lock().fault = fault;
    }
}

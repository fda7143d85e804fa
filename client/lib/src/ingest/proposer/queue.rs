//! The proposals and outcomes that wait for a batch, and which lane takes them.
//!
//! Few lanes take proposals, so that batches fill. A lane that stalls or has a backlog is passed
//! over, and the next one takes its place. Invariant: a lane has at most one task that takes its
//! batches, and it has one while any of its outcomes is queued.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use crate::ingest::{
    append_error::AppendError,
    collector::PendingOutcome,
    lane::{BATCH_BYTES_MAX, EVENT_BYTES_MAX},
    proposal::{Proposal, ProposeError},
};

/// While one batch is at the ledger, the next is signed and sent.
const ACTIVE_LANES: usize = 2;
/// A lane is passed over once its batch has taken this many usual round trips, within these bounds.
/// If all batches are slow, more lanes would only make more of them.
const STALLED_ROUND_TRIPS: u32 = 3;
pub(super) const STALLED_AFTER: Duration = Duration::from_millis(100);
const STALLED_AFTER_MAX: Duration = Duration::from_secs(1);
/// A batch is resent until its last deadline. So only proposals with close deadlines share one, or
/// an abandoned intent would be resent.
const DEADLINE_SPREAD_MAX: Duration = Duration::from_millis(250);
/// Events of the largest size fit, with room for what signing adds to them.
const OUTCOMES_MAX: usize = BATCH_BYTES_MAX / EVENT_BYTES_MAX * 3 / 4;
const INTENT_BYTES_MAX: usize = BATCH_BYTES_MAX / 8;
const INTENTS_MAX: usize = 256;

/// Receives the result of the first attempt to deliver an outcome.
pub(super) type FirstAttemptSender = oneshot::Sender<Result<(), AppendError>>;

/// An outcome, and the caller that waits for it, if any.
pub(super) type Report = (PendingOutcome, Option<FirstAttemptSender>);

/// An outcome that a proposal must follow.
#[derive(Clone, Debug)]
pub(super) struct Predecessor {
    /// `None` if it is another proposer's.
    pub(super) lane: Option<usize>,
    /// Closed after the first attempt to deliver it.
    pub(super) attempt: watch::Receiver<()>,
}

impl Predecessor {
    pub(super) fn is_over(&self) -> bool {
        self.attempt.has_changed().is_err()
    }

    pub(super) async fn over(&mut self) {
        while self.attempt.changed().await.is_ok() {}
    }
}

/// A proposal, and the caller that waits for its verdict `V`.
#[derive(Debug)]
pub(super) struct VerdictRequest<V> {
    pub(super) proposal: Arc<Proposal>,
    pub(super) until: Instant,
    pub(super) verdict: oneshot::Sender<Result<V, ProposeError>>,
    /// Whether it may have been sent.
    pub(super) is_taken: Arc<AtomicBool>,
    /// Whether it needs a batch of its own.
    pub(super) is_alone: bool,
    pub(super) after: Vec<Predecessor>,
}

impl<V> VerdictRequest<V> {
    pub(super) fn new(
        proposal: Arc<Proposal>,
        until: Instant,
        verdict: oneshot::Sender<Result<V, ProposeError>>,
    ) -> Self {
        // It may be refused for its size, which must fail no other.
        let is_alone = proposal.event_bytes() > EVENT_BYTES_MAX / 2;
        Self {
            proposal,
            until,
            verdict,
            is_taken: Arc::default(),
            is_alone,
            after: Vec::new(),
        }
    }

    /// Returns whether a batch may take it, which has all outcomes of the lane `carrying` before it.
    fn is_ready(&self, carrying: Option<usize>) -> bool {
        let carrying = carrying.filter(|_| !self.is_alone);
        let mut outcomes = self.after.iter();
        outcomes
            .all(|outcome| outcome.is_over() || (carrying.is_some() && outcome.lane == carrying))
    }

    fn is_abandoned(&self, now: Instant) -> bool {
        self.verdict.is_closed() || self.until <= now
    }
}

/// The content of one batch.
pub(super) struct BatchWork<V> {
    pub(super) reports: Vec<Report>,
    pub(super) requests: Vec<VerdictRequest<V>>,
}

#[derive(Debug, Default)]
struct LaneState {
    reports: VecDeque<Report>,
    /// When its task began the present batch. `None` without a task.
    busy_since: Option<Instant>,
    /// The tasks that retry its backlog.
    retries: usize,
}

/// Lanes are named by their position.
#[derive(Debug)]
pub(super) struct WorkQueue<V> {
    requests: VecDeque<VerdictRequest<V>>,
    lanes: Vec<LaneState>,
    /// The moving average of the time that a batch takes.
    round_trip: Duration,
}

impl<V> Default for WorkQueue<V> {
    fn default() -> Self {
        Self {
            requests: VecDeque::new(),
            lanes: Vec::new(),
            round_trip: Duration::ZERO,
        }
    }
}

impl<V> WorkQueue<V> {
    pub(super) fn add_lane(&mut self) {
        self.lanes.push(LaneState::default());
    }

    pub(super) fn push_request(&mut self, request: VerdictRequest<V>) {
        self.requests.push_back(request);
    }

    /// Queues an outcome, and returns whether its lane needs a task. Gives it back if the lane has
    /// a backlog.
    pub(super) fn push_report(&mut self, lane: usize, report: Report) -> Result<bool, Box<Report>> {
        let Some(state) = self.lanes.get_mut(lane).filter(|state| state.retries == 0) else {
            return Err(Box::new(report));
        };
        state.reports.push_back(report);

        let is_idle = state.busy_since.is_none();
        state.busy_since.get_or_insert_with(Instant::now);
        Ok(is_idle)
    }

    pub(super) fn record_round_trip(&mut self, took: Duration) {
        self.round_trip = (self.round_trip * 3 + took.min(STALLED_AFTER_MAX)) / 4;
    }

    /// Returns an idle lane that needs a task for the queued proposals.
    pub(super) fn lane_to_start(&mut self) -> Option<usize> {
        let now = Instant::now();
        while self
            .requests
            .pop_front_if(|request| request.is_abandoned(now))
            .is_some()
        {}
        self.requests
            .iter()
            .find(|request| request.is_ready(None))?;

        let (lane, _) = self
            .active(now)
            .find(|(_, state)| state.busy_since.is_none())?;
        self.lanes.get_mut(lane)?.busy_since = Some(now);
        Some(lane)
    }

    fn active(&self, now: Instant) -> impl Iterator<Item = (usize, &LaneState)> {
        let stalled_after =
            (self.round_trip * STALLED_ROUND_TRIPS).clamp(STALLED_AFTER, STALLED_AFTER_MAX);
        let is_prompt = move |state: &LaneState| {
            state.retries == 0
                && state
                    .busy_since
                    .is_none_or(|since| now - since < stalled_after)
        };
        self.lanes
            .iter()
            .enumerate()
            .filter(move |(_, state)| is_prompt(state))
            .take(ACTIVE_LANES)
    }

    /// Returns the content of a lane's next batch. With `None` its task must end.
    pub(super) fn next_batch(&mut self, lane: usize) -> Option<BatchWork<V>> {
        let now = Instant::now();
        let state = self.lanes.get_mut(lane)?;
        state.busy_since = Some(now);
        let carrying = (state.reports.len() <= OUTCOMES_MAX).then_some(lane);

        // An active lane has no backlog, so each of its outcomes is in the log or in its queue.
        let is_active = self.active(now).any(|(active, _)| active == lane);
        let requests = if is_active {
            self.take_requests(now, carrying)
        } else {
            Vec::new()
        };

        let state = self.lanes.get_mut(lane)?;
        let count = if requests.iter().any(|request| request.is_alone) {
            0
        } else {
            state.reports.len().min(OUTCOMES_MAX)
        };
        let reports: Vec<_> = state.reports.drain(..count).collect();

        if reports.is_empty() && requests.is_empty() {
            state.busy_since = None;
            return None;
        }
        Some(BatchWork { reports, requests })
    }

    /// Takes the oldest proposal that is ready, and those that can share its batch.
    fn take_requests(&mut self, now: Instant, carrying: Option<usize>) -> Vec<VerdictRequest<V>> {
        let mut taken = Vec::<VerdictRequest<V>>::new();
        let mut bytes = 0;
        let mut deadlines: Option<(Instant, Instant)> = None;

        for request in std::mem::take(&mut self.requests) {
            if request.is_abandoned(now) {
                continue;
            }

            let (earliest, latest) = match deadlines {
                Some((earliest, latest)) => {
                    (request.until.min(earliest), request.until.max(latest))
                }
                None => (request.until, request.until),
            };
            let has_room = taken.len() < INTENTS_MAX
                && bytes < INTENT_BYTES_MAX
                && latest - earliest <= DEADLINE_SPREAD_MAX;
            let can_join = taken
                .first()
                .is_none_or(|oldest| has_room && !oldest.is_alone && !request.is_alone);

            if can_join && request.is_ready(carrying) {
                request.is_taken.store(true, Ordering::SeqCst);
                bytes += request.proposal.event_bytes();
                deadlines = Some((earliest, latest));
                taken.push(request);
            } else {
                self.requests.push_back(request);
            }
        }

        taken
    }

    pub(super) fn take_reports(&mut self, lane: usize) -> Vec<Report> {
        self.lanes
            .get_mut(lane)
            .map_or_else(Vec::new, |state| state.reports.drain(..).collect())
    }

    /// Passes a lane over until [`Self::end_retry`].
    pub(super) fn begin_retry(&mut self, lane: usize) {
        if let Some(state) = self.lanes.get_mut(lane) {
            state.retries += 1;
        }
    }

    pub(super) fn end_retry(&mut self, lane: usize) {
        if let Some(state) = self.lanes.get_mut(lane) {
            state.retries -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1::{self, event::Body};

    use super::*;

    type Caller = oneshot::Receiver<Result<(), ProposeError>>;

    fn queue(lanes: usize) -> WorkQueue<()> {
        let mut queue = WorkQueue::default();
        (0..lanes).for_each(|_| queue.add_lane());
        queue
    }

    fn ask(queue: &mut WorkQueue<()>, within_ms: u64, bytes: usize) -> Caller {
        let event = v1::Event {
            tenant_id: "t".repeat(bytes),
            body: Some(Body::ActionIntent(Default::default())),
            ..Default::default()
        };
        let (verdict, caller) = oneshot::channel();
        let until = Instant::now() + Duration::from_millis(within_ms);
        queue.push_request(VerdictRequest::new(
            Arc::new(Proposal::new(event).unwrap()),
            until,
            verdict,
        ));
        caller
    }

    fn batch_sizes(queue: &mut WorkQueue<()>) -> Vec<usize> {
        std::iter::from_fn(|| queue.next_batch(0))
            .map(|batch| batch.requests.len())
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn batches_split_by_deadline_and_size() {
        let mut queue = queue(1);
        let asked = [
            (3_000, 1),
            (30_000, 1),
            (3_200, 1),
            (2_900, 1),
            (3_000, EVENT_BYTES_MAX),
            (3_100, 1),
        ];
        let _callers = asked.map(|(within_ms, bytes)| ask(&mut queue, within_ms, bytes));
        assert_eq!(batch_sizes(&mut queue), [3, 1, 1, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn batch_stays_within_the_limit_in_bytes() {
        let mut queue = queue(1);
        let _callers: Vec<_> = (0..200)
            .map(|_| ask(&mut queue, 3_000, EVENT_BYTES_MAX / 2 - 100))
            .collect();
        let sizes = batch_sizes(&mut queue);
        assert_eq!(sizes.iter().sum::<usize>(), 200);
        assert!(sizes.iter().all(|intents| (intents / 2 + 1 + OUTCOMES_MAX) * EVENT_BYTES_MAX < BATCH_BYTES_MAX), "{sizes:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_proposal_is_never_sent() {
        let mut queue = queue(1);
        let _late = ask(&mut queue, 10, 1);
        drop(ask(&mut queue, 3_000, 1));
        tokio::time::advance(Duration::from_millis(10)).await;
        assert!(queue.next_batch(0).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn slow_ledger_does_not_spread_the_batches() {
        let mut queue = queue(5);
        let _caller = ask(&mut queue, 3_000, 1);
        (0..8).for_each(|_| queue.record_round_trip(Duration::from_millis(200)));
        assert_eq!(
            [queue.lane_to_start(), queue.lane_to_start()],
            [Some(0), Some(1)]
        );

        tokio::time::advance(Duration::from_millis(400)).await;
        assert_eq!(queue.lane_to_start(), None);
        tokio::time::advance(Duration::from_millis(200)).await;
        assert_eq!(queue.lane_to_start(), Some(2));
    }

    #[tokio::test(start_paused = true)]
    async fn proposal_follows_its_outcome_in_one_batch_or_waits_for_it() {
        // The lane of the outcome, the proposal's size, and whether that lane has a backlog.
        for (lane, bytes, has_backlog, is_shared) in [
            (Some(0), 1, false, true),
            (Some(0), EVENT_BYTES_MAX, false, false),
            (Some(0), 1, true, false),
            (Some(2), 1, false, false),
            (None, 1, false, false),
        ] {
            let mut queue = queue(3);
            let (sending, attempt) = watch::channel(());
            let _caller = ask(&mut queue, 3_000, bytes);
            queue.requests[0].after.push(Predecessor { lane, attempt });
            if has_backlog {
                queue.begin_retry(0);
            }

            assert_eq!(queue.lane_to_start(), None);
            assert!(queue.next_batch(1).is_none());
            assert_eq!(queue.next_batch(0).is_some(), is_shared);

            drop(sending);
            assert_eq!(queue.next_batch(1).is_some(), !is_shared);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn extra_lane_starts_only_on_stall_or_backlog() {
        let mut queue = queue(5);
        let _caller = ask(&mut queue, 3_000, 1);
        let start_all = |queue: &mut WorkQueue<()>| {
            std::iter::from_fn(|| queue.lane_to_start()).collect::<Vec<_>>()
        };
        assert_eq!(start_all(&mut queue), [0, 1]);
        queue.begin_retry(0);
        assert_eq!(start_all(&mut queue), [2]);
        tokio::time::advance(STALLED_AFTER).await;
        assert_eq!(start_all(&mut queue), [3, 4]);
        queue.end_retry(0);
        assert!(queue.next_batch(0).is_some());
    }
}

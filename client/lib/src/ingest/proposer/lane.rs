//! The lanes of a proposer, and the tasks that send their batches and retry their backlogs.

mod permit;

use std::{
    slice,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use proofline_proto::Reason;
use proofline_util::backoff::Backoff;
use tokio::{
    runtime::Handle,
    sync::{MappedMutexGuard, oneshot, watch},
    time::{Instant, timeout_at},
};

pub use self::permit::{Permit, ReportedOutcome};
use super::queue::{
    BatchWork, FirstAttemptSender, Predecessor, Report, STALLED_AFTER, VerdictRequest, WorkQueue,
};
use crate::{
    connection::retry::CallError,
    ingest::{
        append_error::AppendError,
        collector::{Collector, PendingOutcome, RejectedOutcomes},
        journal::JournalError,
        proposal::{Proposal, ProposalResult, ProposeError},
    },
};

/// Backoff between delivery retries, and between repeated proposals when a node cannot report
/// approval states.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

type Verdict = ProposalResult<Permit>;

/// All lanes of a proposer.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    all: Vec<Arc<Lane>>,
    dispatcher: Arc<Mutex<Dispatcher>>,
}

/// What the lanes share. It does not own them, so that a permit keeps only its own lane's journal
/// locked.
#[derive(Debug, Default)]
struct Dispatcher {
    queue: WorkQueue<Verdict>,
    lanes: Vec<Weak<Lane>>,
}

/// One lane, until it is closed.
#[derive(Debug)]
pub(super) struct Lane {
    pub(super) collector: tokio::sync::Mutex<Option<Collector>>,
    /// Outcomes that were reported and are not in the log yet.
    pub(super) waiting_outcomes: AtomicU64,
    rejected_outcomes: RejectedOutcomes,
    position: usize,
    dispatcher: Arc<Mutex<Dispatcher>>,
}

fn lock(dispatcher: &Mutex<Dispatcher>) -> MutexGuard<'_, Dispatcher> {
    dispatcher.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Dispatcher {
    /// Starts a lane for the queued proposals, if one is free.
    fn dispatch(&mut self) {
        let position = self.queue.lane_to_start();
        if let Some(lane) = position.and_then(|position| self.lanes.get(position)?.upgrade()) {
            tokio::spawn(lane.send_batches());
        }
    }
}

/// Has a lane cancel the intents whose callers have not retried in time.
async fn settle_after(lane: Weak<Lane>, wait: Duration) {
    tokio::time::sleep(wait).await;
    if let Some(lane) = lane.upgrade() {
        lane.retry(&Handle::current(), Vec::new(), Vec::new(), 0);
    }
}

impl Lanes {
    pub(super) fn all(&self) -> &[Arc<Lane>] {
        &self.all
    }

    pub(super) fn add(&mut self, collector: Collector) -> Arc<Lane> {
        let lane = Arc::new(Lane {
            rejected_outcomes: collector.rejected_outcomes.clone(),
            collector: tokio::sync::Mutex::new(Some(collector)),
            waiting_outcomes: AtomicU64::new(0),
            position: self.all.len(),
            dispatcher: Arc::clone(&self.dispatcher),
        });

        let mut dispatcher = lock(&self.dispatcher);
        dispatcher.queue.add_lane();
        dispatcher.lanes.push(Arc::downgrade(&lane));
        self.all.push(Arc::clone(&lane));
        lane
    }

    /// Starts to deliver what an earlier process left in the journals, and names each backlog.
    pub(super) fn deliver_backlogs(&self) -> Vec<ReportedOutcome> {
        let deliver = |lane: &Arc<Lane>| {
            let guard = lane.collector.try_lock().ok()?;
            if let Some(wait) = guard.as_ref()?.retry_wait() {
                tokio::spawn(settle_after(Arc::downgrade(lane), wait));
            }

            let backlog = guard.as_ref().filter(|it| it.has_backlog())?.backlog();
            let outcomes = backlog.unacknowledged.len() as u64;
            lane.waiting_outcomes.fetch_add(outcomes, Ordering::SeqCst);
            drop(guard);

            let (sender, first_attempt) = oneshot::channel();
            lane.retry(&Handle::current(), Vec::new(), vec![sender], outcomes);

            let (pending, attempt) = watch::channel(());
            tokio::spawn(async move { drop((first_attempt.await, pending)) });
            Some(ReportedOutcome {
                lane: Arc::downgrade(lane),
                attempt,
            })
        };
        self.all.iter().filter_map(deliver).collect()
    }

    /// Queues a proposal, and waits for its verdict. A lane's task sends it, so a caller that
    /// cancels leaves nothing half done.
    pub(super) async fn request_verdict(
        &self,
        proposal: Arc<Proposal>,
        after: &[ReportedOutcome],
        until: Instant,
    ) -> Result<Verdict, ProposeError> {
        let within = proposal.within;
        let (sender, mut verdict) = oneshot::channel();
        let mut after: Vec<_> = after
            .iter()
            .map(|outcome| self.predecessor(outcome))
            .collect();
        let request = VerdictRequest {
            after: after.clone(),
            ..VerdictRequest::new(proposal, until, sender)
        };
        let is_taken = Arc::clone(&request.is_taken);
        lock(&self.dispatcher).queue.push_request(request);

        // Dispatch again at intervals, so that another lane takes over if the active ones stall.
        while Instant::now() < until {
            after.retain(|outcome| !outcome.is_over());
            lock(&self.dispatcher).dispatch();

            let next_over = async {
                match after.first_mut() {
                    Some(outcome) => outcome.over().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                verdict = &mut verdict => match verdict {
                    Ok(verdict) => return verdict,
                    Err(_) => break,
                },
                _ = timeout_at(until.min(Instant::now() + STALLED_AFTER), next_over) => (),
            }
        }

        Err(if is_taken.load(Ordering::SeqCst) {
            ProposeError::Late(within)
        } else {
            ProposeError::NoLaneFree(within)
        })
    }

    fn predecessor(&self, outcome: &ReportedOutcome) -> Predecessor {
        let is_its = |lane: &Arc<Lane>| Arc::as_ptr(lane) == outcome.lane.as_ptr();
        Predecessor {
            lane: self.all.iter().position(is_its),
            attempt: outcome.attempt.clone(),
        }
    }
}

impl Lane {
    async fn collector(&self) -> Result<MappedMutexGuard<'_, Collector>, AppendError> {
        let mut collector =
            tokio::sync::MutexGuard::try_map(self.collector.lock().await, Option::as_mut)
                .map_err(|_| AppendError::NotOpen)?;
        collector.repair_failed_journal()?;
        Ok(collector)
    }

    /// Delivers an outcome in the background. It counts as waiting from now until the log has it.
    pub(super) fn deliver(
        self: &Arc<Self>,
        runtime: &Handle,
        outcome: PendingOutcome,
        first_attempt: Option<FirstAttemptSender>,
    ) {
        self.waiting_outcomes.fetch_add(1, Ordering::SeqCst);

        let queued = lock(&self.dispatcher)
            .queue
            .push_report(self.position, (outcome, first_attempt));
        match queued.map_err(|report| *report) {
            Ok(true) => drop(runtime.spawn(Arc::clone(self).send_batches())),
            Ok(false) => (),
            Err((outcome, first_attempt)) => self.retry(
                runtime,
                vec![outcome],
                first_attempt.into_iter().collect(),
                1,
            ),
        }
    }

    async fn send_batches(self: Arc<Self>) {
        loop {
            // Taken only under the collector's lock, so that `close` finds every outcome in the
            // queue or in the journal.
            let collector = self.collector().await;
            let Some(BatchWork { reports, requests }) =
                lock(&self.dispatcher).queue.next_batch(self.position)
            else {
                return;
            };

            // Some proposals may not have fitted, and another lane can take those.
            lock(&self.dispatcher).dispatch();

            let (outcomes, mut first_attempts) = split(reports);
            let outcome_count = outcomes.len() as u64;
            let is_shared = outcomes.len() + requests.len() > 1;
            let began = Instant::now();
            let sent = match collector {
                Ok(mut collector) => self
                    .send(&mut collector, &outcomes, &requests)
                    .await
                    .map(|verdicts| (verdicts, collector.has_backlog())),
                Err(error) => Err(error),
            };

            match sent {
                Ok((Some(verdicts), has_backlog)) => {
                    lock(&self.dispatcher)
                        .queue
                        .record_round_trip(began.elapsed());
                    self.waiting_outcomes
                        .fetch_sub(outcome_count, Ordering::SeqCst);
                    if has_backlog {
                        self.retry(&Handle::current(), Vec::new(), Vec::new(), 0);
                    }

                    answer(first_attempts, Ok(()));
                    for (request, verdict) in requests.into_iter().zip(verdicts) {
                        drop(request.verdict.send(Ok(verdict)));
                    }
                    continue;
                }
                // The callers time out by themselves.
                Ok((None, _)) => (),
                // Each proposal may still be accepted in a batch of its own.
                Err(error) if is_shared && is_size_refusal(&error) => {
                    let mut dispatcher = lock(&self.dispatcher);
                    for request in requests {
                        dispatcher.queue.push_request(VerdictRequest {
                            is_alone: true,
                            ..request
                        });
                    }
                }
                Err(error) if requests.is_empty() => {
                    answer(std::mem::take(&mut first_attempts), Err(error))
                }
                Err(error) => {
                    let callers = requests
                        .into_iter()
                        .map(|request| request.verdict)
                        .collect();
                    answer_error(callers, error);
                }
            }

            // Unlike a proposal, an outcome must reach the log even if its batch failed.
            self.retry(&Handle::current(), outcomes, first_attempts, outcome_count);
        }
    }

    /// Sends one batch. Returns the verdicts, or `None` at the last deadline.
    async fn send(
        self: &Arc<Self>,
        collector: &mut Collector,
        outcomes: &[PendingOutcome],
        requests: &[VerdictRequest<Verdict>],
    ) -> Result<Option<Vec<Verdict>>, AppendError> {
        let Some(until) = requests.iter().map(|request| request.until).max() else {
            collector.take_back().await?;
            collector.record_outcomes(outcomes).await?;
            return collector.settle().await.map(|()| Some(Vec::new()));
        };

        let proposals: Vec<_> = requests.iter().map(|request| &*request.proposal).collect();
        let is_awaited = |offset: usize| {
            requests
                .get(offset)
                .is_some_and(|request| !request.verdict.is_closed())
        };
        let verdicts = collector
            .propose_all(outcomes, &proposals, until, is_awaited)
            .await?;

        let with_permit = |verdict: ProposalResult<_>| {
            verdict.map(|allowed| Permit::new(Arc::clone(self), allowed))
        };
        Ok(verdicts.map(|verdicts| verdicts.into_iter().map(with_permit).collect()))
    }

    /// Retries in the background until the outcomes and all pending batches are in the log, and
    /// then counts `waiting` outcomes less. Meanwhile the lane takes no proposal.
    fn retry(
        self: &Arc<Self>,
        runtime: &Handle,
        outcomes: Vec<PendingOutcome>,
        first_attempts: Vec<FirstAttemptSender>,
        waiting: u64,
    ) {
        lock(&self.dispatcher).queue.begin_retry(self.position);

        let lane = Arc::clone(self);
        runtime.spawn(async move {
            if lane.flush_with_retry(outcomes, first_attempts).await {
                lane.waiting_outcomes.fetch_sub(waiting, Ordering::SeqCst);
            }

            let mut dispatcher = lock(&lane.dispatcher);
            dispatcher.queue.end_retry(lane.position);
            dispatcher.dispatch();
        });
    }

    /// Sends the result of the first attempt to the callers. Returns false if it leaves a backlog
    /// for the next process.
    async fn flush_with_retry(
        &self,
        mut outcomes: Vec<PendingOutcome>,
        mut first_attempts: Vec<FirstAttemptSender>,
    ) -> bool {
        let mut backoff = BACKOFF;
        loop {
            let result = self.try_flush(&mut outcomes).await;
            let is_delivered = result.is_ok();
            let is_final = match &result {
                Ok(()) => true,
                Err(AppendError::Journal(
                    error @ (JournalError::File { .. } | JournalError::Failed),
                )) => {
                    tracing::warn!(%error, "cannot write a lane's journal; retrying");
                    // No backoff: the lane takes no proposal until this succeeds, and a retry costs
                    // the ledger nothing.
                    backoff.reset();
                    false
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot deliver a lane's backlog");
                    // The next process delivers what is in the journal.
                    matches!(error, AppendError::Journal(_) | AppendError::NotOpen)
                }
            };

            answer(std::mem::take(&mut first_attempts), result);
            if is_final {
                return is_delivered;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn try_flush(&self, outcomes: &mut Vec<PendingOutcome>) -> Result<(), AppendError> {
        if !outcomes.is_empty() {
            record_each(&mut *self.collector().await?, outcomes).await?;
            outcomes.clear();
        }
        // The lock is released in between, so that other tasks can write their outcomes to disk.
        self.collector().await?.settle().await
    }

    /// Delivers the queued outcomes, and ends the lane's epoch.
    pub(super) async fn close(self: Arc<Self>) -> Result<(), AppendError> {
        let Some(mut collector) = self.collector.lock().await.take() else {
            return Ok(());
        };

        let (outcomes, first_attempts) =
            split(lock(&self.dispatcher).queue.take_reports(self.position));
        let closed = async {
            if !outcomes.is_empty() {
                record_each(&mut collector, &outcomes).await?;
            }
            collector.close().await.map(drop)
        };
        let closed = closed.await;

        answer(
            first_attempts,
            closed.as_ref().copied().map_err(AppendError::duplicate),
        );
        closed
    }
}

/// Signs each outcome in a batch of its own, in case a shared one was refused for its size.
async fn record_each(
    collector: &mut Collector,
    outcomes: &[PendingOutcome],
) -> Result<(), AppendError> {
    collector.take_back().await?;
    for outcome in outcomes {
        collector.record_outcomes(slice::from_ref(outcome)).await?;
    }
    Ok(())
}

fn split(reports: Vec<Report>) -> (Vec<PendingOutcome>, Vec<FirstAttemptSender>) {
    let (outcomes, first_attempts): (Vec<_>, Vec<_>) = reports.into_iter().unzip();
    (outcomes, first_attempts.into_iter().flatten().collect())
}

/// Any caller may have stopped waiting.
fn answer(callers: Vec<FirstAttemptSender>, result: Result<(), AppendError>) {
    match result {
        Ok(()) => callers
            .into_iter()
            .for_each(|caller| drop(caller.send(Ok(())))),
        Err(error) => answer_error(callers, error),
    }
}

fn answer_error<T, E: From<AppendError>>(
    mut callers: Vec<oneshot::Sender<Result<T, E>>>,
    error: AppendError,
) {
    // The error cannot be cloned, so the last caller gets the original and the others a duplicate.
    let last = callers.pop();
    for caller in callers {
        drop(caller.send(Err(error.duplicate().into())));
    }
    if let Some(caller) = last {
        drop(caller.send(Err(error.into())));
    }
}

/// Returns whether a batch was refused for a limit that each of its events alone may be within.
fn is_size_refusal(error: &AppendError) -> bool {
    let is_limit = |reason| {
        matches!(
            reason,
            Reason::BeyondQuota | Reason::QuotaExceeded | Reason::TooLarge
        )
    };
    matches!(error, AppendError::Call(CallError::Refused(refusal)) if is_limit(refusal.reason))
}

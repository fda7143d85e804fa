//! Asking before acting, many proposals side by side.
//!
//! It holds lanes of one collector, each with a journal of its own in a directory. A lane has one proposal at a time under way, and is free
//! again when that is settled, also long after the caller gave up.
//! Always true: what was allowed gets its outcome on the lane of its intent, which is on disk before anything else is signed there.

use std::{
    collections::VecDeque,
    path::Path,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use proofline_proto::v1::{self, ApprovalState, OutcomeStatus};
use tokio::{
    runtime::Handle,
    sync::{MappedMutexGuard, MutexGuard, Semaphore, oneshot, watch},
    task::JoinSet,
    time::{Instant, timeout_at},
};

use crate::{
    append_error::AppendError,
    call::{CallError, RetryPolicy},
    client::Client,
    collector::{Collector, unix_s},
    journal::{JournalError, Submission},
    lane::{LANES, LaneSigner},
    proposal::{Decided, Proposal, ProposeError, Proposed},
};

/// Of calls beside proposals: short, so that a lane is soon ready to take an outcome while no node answers.
const RETRY: RetryPolicy = RetryPolicy { within: Duration::from_secs(6), attempt: Duration::from_secs(2) };
/// How long the arguments of a call are handed over before the caller hears that it needs an approval.
const KEPT_WITHIN: Duration = Duration::from_secs(1);
/// Pauses between tries of what the log is owed, and between proposals where a node does not say how approvals stand.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Asks the ledger before actions, on several lanes of one collector. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Proposer(Arc<Lanes>);

#[derive(Debug)]
struct Lanes {
    client: Client,
    collector_id: String,
    all: Vec<Arc<Lane>>,
    free: Mutex<VecDeque<Arc<Lane>>>,
    /// As many as there are free lanes.
    turns: Semaphore,
}

/// One lane, until it is closed.
#[derive(Debug)]
struct Lane {
    collector: tokio::sync::Mutex<Option<Collector>>,
    /// Outcomes that were reported and are not in the log yet.
    waiting_outcomes: AtomicU64,
}

/// Receives the result of the first attempt to deliver an outcome.
type FirstTry = oneshot::Sender<Result<(), AppendError>>;

/// A lane for one proposal. It is free again when this is dropped.
struct Turn {
    lane: Arc<Lane>,
    of: Arc<Lanes>,
}

/// An action that may go on, once, and whose outcome is to be reported. Dropped without that, the outcome is UNKNOWN.
#[derive(Debug)]
#[must_use = "an action that was allowed needs an outcome"]
pub struct Permit {
    lane: Arc<Lane>,
    submission: Submission,
    decided: Decided,
    /// What a drop reports.
    silence: Option<OutcomeStatus>,
}

impl Proposer {
    /// Takes so many lanes of a collector as are free, from the last one down: each has a journal in `directory`, and belongs to one process
    /// at a time. Lane 0 is left to those who append. What processes before left open on any free lane is settled.
    ///
    /// To be called within a Tokio runtime.
    ///
    /// # Errors
    /// [`ProposeError::NoLaneFree`], or that of a journal.
    pub fn open(client: &Client, signer: &LaneSigner, directory: &Path, lanes: usize) -> Result<Self, ProposeError> {
        Self::take(client, signer, directory, lanes, |collector| {
            // Another process is to report, and needs the lane for it.
            (!collector.awaits_a_report()).then(|| (collector, Vec::new()))
        })
        .map(|(proposer, _)| proposer)
    }

    /// As [`Self::open`], by the one process that uses `directory`: it goes on with what it was to report itself
    /// ([`Proposal::reported_elsewhere`]) when it ended. Returns these intents with the permits to report on them.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn resume(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        Self::take(client, signer, directory, lanes, |mut collector| {
            let left = collector.take_up(unix_s());
            Some((collector, left))
        })
    }

    /// As [`Self::resume`], for a process that must first make sure that `directory` is no stale copy: no lane is opened until
    /// `is_granted` is true. It also returns the intents whose time for a report is over, since the caller may have stored their outcomes.
    ///
    /// # Errors
    /// As for [`Self::open`].
    pub fn resume_once_granted(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
        is_granted: &watch::Receiver<bool>,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        Self::take(client, signer, directory, lanes, |mut collector| {
            let left = collector.take_up(0);
            Some((collector.once_granted(is_granted.clone()), left))
        })
    }

    /// Opens lanes. `adopt` returns a lane with the intents that this process is to report on, or `None` to leave it alone.
    fn take(
        client: &Client,
        signer: &LaneSigner,
        directory: &Path,
        lanes: usize,
        adopt: impl Fn(Collector) -> Option<(Collector, Vec<(Submission, v1::Event)>)>,
    ) -> Result<(Self, Vec<(v1::Event, Permit)>), ProposeError> {
        let client = client.with_retry(RETRY);
        let (mut idle, mut owing, mut permits) = (Vec::new(), Vec::new(), Vec::new());
        for number in (1..LANES).rev() {
            let path = directory.join(format!("lane-{number}"));
            let has_enough = idle.len() + owing.len() >= lanes;
            if has_enough && !path.is_dir() {
                continue;
            }
            let collector = match Collector::open(client.clone(), signer.on_lane(number), &path) {
                Ok(collector) => collector,
                Err(JournalError::InUse { .. }) => continue,
                Err(error) => return Err(AppendError::from(error).into()),
            };
            let Some((collector, left)) = adopt(collector) else { continue };
            let owes = collector.owes();
            if has_enough && left.is_empty() && !owes {
                continue;
            }
            let outcomes = collector.backlog().unacknowledged.len() as u64;
            let lane = Lane::of(collector);
            permits.extend(left.into_iter().map(|(submission, event)| {
                let permit = Permit::resumed(Arc::clone(&lane), number, submission, &event);
                (event, permit)
            }));
            if owes { owing.push((lane, outcomes)) } else { idle.push(lane) }
        }
        let all: Vec<_> = idle.iter().chain(owing.iter().map(|(lane, _)| lane)).cloned().collect();
        if all.is_empty() {
            return Err(ProposeError::NoLaneFree(Duration::ZERO));
        }
        let collector_id = signer.name().collector_id.clone();
        let lanes = Arc::new(Lanes { client, collector_id, all, free: Mutex::default(), turns: Semaphore::new(0) });
        for lane in idle {
            drop(Turn { lane, of: Arc::clone(&lanes) });
        }
        for (lane, outcomes) in owing {
            Turn { lane, of: Arc::clone(&lanes) }.settle(outcomes);
        }
        Ok((Self(lanes), permits))
    }

    /// Asks before an action, and returns the ledger's verdict. Where an approval is needed it is waited for as long as the proposal says.
    ///
    /// # Errors
    /// [`ProposeError`]: then the action must not go on. What was asked is settled behind it.
    pub async fn propose(&self, proposal: &Proposal) -> Result<Proposed<Permit>, ProposeError> {
        let patient_until = Instant::now() + proposal.patience;
        let (mut until, mut pause) = (Instant::now() + proposal.within, PAUSE_MIN);
        loop {
            // A task of its own: a caller that stops waiting leaves nothing half done.
            let asking = tokio::spawn(ask(Arc::clone(&self.0), proposal.clone(), until));
            let proposed = asking.await.map_err(|_| ProposeError::Late(proposal.within))??;
            let Proposed::ApprovalNeeded(decided) = &proposed else { return Ok(proposed.map(|permit| permit.heard(proposal))) };
            if !self.0.is_answered(decided, proposal, patient_until, &mut pause).await {
                return Ok(proposed);
            }
            // An approval is good once: the try that uses it up has all the time that is left.
            until = patient_until.max(Instant::now() + proposal.within);
        }
    }

    /// Returns how many outcomes were reported and are not in the log yet.
    #[must_use]
    pub fn waiting_outcomes(&self) -> u64 {
        self.0.all.iter().map(|lane| lane.waiting_outcomes.load(Ordering::SeqCst)).sum()
    }

    /// Ends every lane in order, once what is under way on it is in the log. What was allowed and has no outcome by now is UNKNOWN.
    ///
    /// # Errors
    /// [`AppendError`], of the first lane that could not be ended: its journal keeps what is left for the next process.
    pub async fn close(self) -> Result<(), AppendError> {
        let mut closing = JoinSet::new();
        for lane in self.0.all.iter().map(Arc::clone) {
            closing.spawn(async move {
                let collector = lane.collector.lock().await.take();
                match collector {
                    Some(collector) => collector.close().await.map(drop),
                    None => Ok(()),
                }
            });
        }
        let mut ended = Ok(());
        while let Some(closed) = closing.join_next().await {
            ended = ended.and(closed.unwrap_or(Err(AppendError::NotOpen)));
        }
        ended
    }
}

/// Proposes on the next free lane.
async fn ask(lanes: Arc<Lanes>, proposal: Proposal, until: Instant) -> Result<Proposed<Permit>, ProposeError> {
    let none_free = |_| ProposeError::NoLaneFree(proposal.within);
    let turn = timeout_at(until, lanes.turn()).await.map_err(none_free)??;
    let answered = match timeout_at(until, turn.lane.collector()).await.map_err(none_free)? {
        Ok(mut collector) => collector.propose_until(&proposal, until).await,
        Err(error) => Err(error.into()),
    };
    match answered {
        Ok(proposed) => Ok(proposed.map(|allowed| Permit {
            lane: Arc::clone(&turn.lane),
            submission: allowed.submission,
            decided: allowed.decided,
            silence: Some(OutcomeStatus::Cancelled),
        })),
        Err(error) => {
            turn.settle(0);
            Err(error)
        }
    }
}

impl Lanes {
    async fn turn(self: &Arc<Self>) -> Result<Turn, AppendError> {
        self.turns.acquire().await.map_err(|_| AppendError::NotOpen)?.forget();
        let lane = self.next_free().ok_or(AppendError::NotOpen)?;
        Ok(Turn { lane, of: Arc::clone(self) })
    }

    /// Takes a lane that can sign at once, if there is one: to open another costs a call.
    fn next_free(&self) -> Option<Arc<Lane>> {
        let mut free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        let ready = free.iter().position(|lane| lane.is_ready()).unwrap_or_default();
        free.remove(ready)
    }

    /// Keeps the arguments of a call where an approver can read them, and waits for an answer. Returns whether to propose again.
    async fn is_answered(&self, decided: &Decided, proposal: &Proposal, until: Instant, pause: &mut Duration) -> bool {
        if decided.receipt.action_digest.is_empty() {
            // Nobody can approve an action whose arguments nobody knows, or in a session of nobody.
            return false;
        }
        let mut are_kept = false;
        loop {
            are_kept = are_kept || self.keep_arguments(decided.index, proposal).await;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            match self.client.await_approvals(&self.collector_id, &[decided.index], left).await {
                Ok(states) if states.iter().any(|state| *state != ApprovalState::Waiting) => return true,
                Ok(_) | Err(CallError::GaveUp { .. }) => {}
                // A node of the first release.
                Err(CallError::Refused(_)) => {
                    tokio::time::sleep(left.min(*pause)).await;
                    *pause = (*pause * 2).min(PAUSE_MAX);
                    return true;
                }
            }
        }
    }

    /// Returns whether that is done, or will never be: nobody's arguments are not kept, and a store may be full.
    async fn keep_arguments(&self, index: u64, proposal: &Proposal) -> bool {
        let Some(arguments) = &proposal.arguments else { return true };
        let request = v1::PutPayloadRequest {
            collector_id: self.collector_id.clone(),
            index,
            digest: arguments.digest.clone(),
            salt: arguments.salt.to_vec(),
            content: arguments.text.clone().into_bytes(),
        };
        let client = self.client.with_retry(RetryPolicy { within: KEPT_WITHIN, attempt: KEPT_WITHIN });
        match client.put_payload(request).await {
            Ok(_) => true,
            Err(error) => {
                tracing::debug!(index, %error, "the arguments of a call that waits for an approval are not kept");
                !error.is_retryable()
            }
        }
    }
}

impl Turn {
    /// Gives the lane back when the log has all that it is owed, of which `outcomes` are outcomes from an earlier process.
    fn settle(self, outcomes: u64) {
        self.lane.waiting_outcomes.fetch_add(outcomes, Ordering::SeqCst);
        tokio::spawn(async move {
            if self.lane.pay(None, None).await {
                self.lane.waiting_outcomes.fetch_sub(outcomes, Ordering::SeqCst);
            }
            drop(self);
        });
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.of.free.lock().unwrap_or_else(PoisonError::into_inner).push_back(Arc::clone(&self.lane));
        self.of.turns.add_permits(1);
    }
}

impl Lane {
    fn of(collector: Collector) -> Arc<Self> {
        Arc::new(Self { collector: tokio::sync::Mutex::new(Some(collector)), waiting_outcomes: AtomicU64::new(0) })
    }

    fn is_ready(&self) -> bool {
        self.collector.try_lock().is_ok_and(|collector| collector.as_ref().is_some_and(Collector::is_ready))
    }

    async fn collector(&self) -> Result<MappedMutexGuard<'_, Collector>, AppendError> {
        let mut collector = MutexGuard::try_map(self.collector.lock().await, Option::as_mut).map_err(|_| AppendError::NotOpen)?;
        collector.repair_failed_journal()?;
        Ok(collector)
    }

    /// Delivers an outcome in the background. It counts as waiting from now until the log has it.
    fn deliver(self: &Arc<Self>, runtime: &Handle, outcome: (Submission, v1::ActionOutcome), told: Option<FirstTry>) {
        self.waiting_outcomes.fetch_add(1, Ordering::SeqCst);
        let lane = Arc::clone(self);
        runtime.spawn(async move {
            if lane.pay(Some(outcome), told).await {
                lane.waiting_outcomes.fetch_sub(1, Ordering::SeqCst);
            }
        });
    }

    /// Tries until the log has all that it is owed: an outcome, and what waits. Tells what came of the first try. Returns false if it
    /// leaves something to the next process.
    async fn pay(&self, mut outcome: Option<(Submission, v1::ActionOutcome)>, mut told: Option<FirstTry>) -> bool {
        let mut pause = PAUSE_MIN;
        loop {
            let tried = self.try_to_pay(&mut outcome).await;
            let is_paid = tried.is_ok();
            let is_over = match &tried {
                Ok(()) => true,
                Err(AppendError::Journal(error @ (JournalError::File { .. } | JournalError::Failed))) => {
                    tracing::warn!(%error, "a lane waits for its disk");
                    // No backoff: the lane takes no proposal until this succeeds, and a retry costs the ledger nothing.
                    pause = PAUSE_MIN;
                    false
                }
                Err(error) => {
                    tracing::warn!(%error, "a lane is not settled");
                    // What the journal has is for the next process.
                    matches!(error, AppendError::Journal(_) | AppendError::NotOpen)
                }
            };
            if let Some(told) = told.take() {
                // The caller may have stopped waiting.
                drop(told.send(tried));
            }
            if is_over {
                return is_paid;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn try_to_pay(&self, outcome: &mut Option<(Submission, v1::ActionOutcome)>) -> Result<(), AppendError> {
        if let Some((intent, of)) = outcome {
            let mut collector = self.collector().await?;
            collector.take_back().await?;
            collector.note(*intent, of).await?;
            *outcome = None;
        }
        // In between, others may put their outcomes on the disk.
        self.collector().await?.settle().await
    }
}

impl Permit {
    /// Returns the verdict, and where it stands.
    #[must_use]
    pub fn decided(&self) -> &Decided {
        &self.decided
    }

    /// Reports what came of the action; `intent_event_id` is filled in. On return: it is in the log, and what is proposed from now on is judged
    /// with it. It is reported also when this is not waited for.
    ///
    /// # Errors
    /// [`AppendError`]. It goes on being sent as long as the proposer is open.
    pub async fn report(mut self, outcome: v1::ActionOutcome) -> Result<(), AppendError> {
        self.silence = None;
        let (tell, told) = oneshot::channel();
        self.lane.deliver(&Handle::current(), (self.submission, outcome), Some(tell));
        told.await.unwrap_or(Err(AppendError::NotOpen))
    }

    /// As [`Self::report`], without waiting. [`Proposer::waiting_outcomes`] counts the outcome until the log has it.
    ///
    /// To be called within a Tokio runtime.
    pub fn report_in_background(mut self, outcome: v1::ActionOutcome) {
        self.silence = None;
        self.lane.deliver(&Handle::current(), (self.submission, outcome), None);
    }

    /// The permit of an intent that was allowed before this process began. Its entry is not known any more.
    fn resumed(lane: Arc<Lane>, number: u32, submission: Submission, event: &v1::Event) -> Self {
        let receipt = v1::EventReceipt { verdict: v1::Verdict::Allow.into(), ..Default::default() };
        let decided = Decided { index: 0, lane: number, event_id: event.event_id.clone(), receipt };
        Self { lane, submission, decided, silence: None }
    }

    /// The caller knows from now on that the action may go on.
    fn heard(mut self, proposal: &Proposal) -> Self {
        self.silence = proposal.outcome_within.is_zero().then_some(OutcomeStatus::Unknown);
        self
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Some(status) = self.silence else { return };
        // Without a runtime the process is about to end: then the next one reports it.
        if let Ok(runtime) = Handle::try_current() {
            self.lane.deliver(&runtime, (self.submission, v1::ActionOutcome { status: status.into(), ..Default::default() }), None);
        }
    }
}

//! Handles authorization requests, from the first attempt until the call's outcome is reported.
//!
//! Requests are idempotent: a caller may retry under the same id at any time, also after a crash of either side, and gets the same
//! response. Allowed requests are recovered from the lanes' journals; other responses are written to the relay's disk before they are sent.

mod attempt;
mod phrase;
mod remembered;

use std::{
    slice,
    sync::{Arc, PoisonError, atomic::Ordering},
    time::Duration,
};

use proofline_client::{
    AppendError, CallError, Decided, EVENT_BYTES_MAX, Permit, Proposal, ProposeError, Proposed, Reason, exceeded_limit, truncate_event,
};
use proofline_proto::v1::{self, ApprovalState, event::Body};
use proofline_tools::{Call, Pseudonyms, Reading};
use prost::Message as _;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use self::remembered::Remembered;
pub(crate) use self::remembered::stored_outcome;
use crate::{
    answer::{Answer, Durability, Problem, Word},
    caller::Caller,
    event::{Asked, fingerprint, now_ns, now_s, question, request_id},
    fault::Fault,
    questions::{Leave, Open, Pending, Run, Stage, Waits},
    records::Write,
    request::{self, Outcome, Question},
    tenant::Tenant,
};

/// Once the ledger has been unreachable for this long, requests fail fast instead of waiting for it.
const PATIENCE: Duration = Duration::from_secs(10);
/// While failing fast, one request per interval still probes the ledger.
const TRY_EVERY: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The polling interval for a node that does not support waiting for approvals.
const ASK_AGAIN: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(600);

impl Tenant {
    /// Requests a verdict from the ledger. A retry gets the stored response.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        request: Question,
        caller: &Caller,
        credential: Option<v1::Credential>,
    ) -> Result<Answer, Problem> {
        let (id, within) = (request::id(request.id.as_deref())?, request.timeout()?);
        let Asked { event, arguments } = question(&request, &id, caller, credential, &self.config, &self.tools)?;
        let (key, fingerprint) = (request_id(caller, &id), fingerprint(&event));
        let open = match self.known(&key, Some(fingerprint))? {
            Known::Over(remembered) => return Ok(remembered.answer),
            Known::Open(open) => open,
            Known::Nothing => self.begin(&key, fingerprint, Stage::Unanswered),
        };
        if open.fingerprint != fingerprint {
            return Err(Problem::reused(&id));
        }
        let pending = Pending { id, key, fingerprint, event, arguments, call: Some((request.server, request.tool, request.arguments)) };
        self.answer(open, Some(pending), Instant::now() + within, Duration::ZERO).await
    }

    /// Returns the response to an earlier request, and waits for its approval if it needs one.
    pub(crate) async fn wait(self: &Arc<Self>, id: &str, caller: &Caller, wait: Duration) -> Result<Answer, Problem> {
        let open = match self.known(&request_id(caller, id), None)? {
            Known::Over(remembered) => return Ok(remembered.answer),
            Known::Open(open) => open,
            Known::Nothing => return Err(Problem::unknown_id(id)),
        };
        self.answer(open, None, Instant::now() + wait + PATIENCE, wait.min(WAIT_MAX)).await
    }

    /// Runs in its own task, so that a caller that disconnects leaves nothing half done.
    async fn answer(
        self: &Arc<Self>,
        open: Arc<Open>,
        pending: Option<Pending>,
        until: Instant,
        wait: Duration,
    ) -> Result<Answer, Problem> {
        let tenant = Arc::clone(self);
        let answering = tokio::spawn(async move {
            let stage = timeout_at(until, Arc::clone(&open.stage).lock_owned()).await;
            let mut stage = stage.map_err(|_| Problem::away("a request with the same id is still in progress"))?;
            let pending = match &*stage {
                Stage::Runs(answer, _) | Stage::Over(answer) | Stage::Again(answer) => return Ok(answer.clone()),
                Stage::Waits(answer, waits) => {
                    if !tenant.is_answered(waits.index, wait).await {
                        return Ok(answer.clone());
                    }
                    waits.pending(answer, open.fingerprint)?
                }
                Stage::Unanswered => pending.ok_or_else(|| Problem::away("the authorization request has no verdict yet"))?,
            };
            let key = pending.key.clone();
            let asked = tenant.propose(pending, until.max(Instant::now() + PATIENCE.min(wait))).await;
            match asked {
                Ok(next) => {
                    let answer = next.answer();
                    if matches!(next, Stage::Over(_) | Stage::Again(_)) {
                        tenant.forget(&key);
                    }
                    *stage = next;
                    answer
                }
                Err(problem) => {
                    if matches!(&*stage, Stage::Unanswered) {
                        // A retry starts from scratch.
                        tenant.forget(&key);
                    }
                    Err(problem)
                }
            }
        });
        answering.await.unwrap_or_else(|_| Err(Problem::away("the relay is shutting down")))
    }

    /// Proposes the intent once, after all earlier events of the session are in the log.
    async fn propose(self: &Arc<Self>, pending: Pending, until: Instant) -> Result<Stage, Problem> {
        let session = pending.event.session.as_ref().map_or("", |it| it.session_id.as_str());
        // A call whose outcome could not be recorded must not run.
        self.check_recording()?;
        if !self.is_worth_a_try() || timeout_at(until, self.progress.passed(session)).await != Ok(true) {
            return self.unasked(pending).await;
        }
        let proposal = self.proposal(&pending, until.saturating_duration_since(Instant::now()))?;
        let proposed = self.proposer.propose(&proposal).await;
        match &proposed {
            Ok(proposed) => {
                self.progress.note_reachable();
                self.progress.note_entry(decided(proposed).index);
                if decided(proposed).receipt.findings.iter().any(|finding| finding.containment_id != 0) {
                    self.containments.observe_denial(session);
                }
            }
            Err(error) if error.is_retryable() => self.progress.note_unreachable(),
            // Two clones of a running machine that only request verdicts would never conflict on lane 0.
            Err(error) if is_lane_conflict(error) => self.progress.lane_conflict.notify_one(),
            Err(_) => {}
        }
        self.observe(slice::from_ref(&pending.event));
        match proposed {
            Ok(Proposed::Allowed(permit)) => {
                let answer = phrase::allowed(&pending.id, permit.decided());
                let record = Remembered::new(pending.fingerprint, answer.clone());
                // After a crash the lane's journal has it too.
                self.records.write_soon(vec![record.write(pending.key)]).await;
                Ok(Stage::Runs(answer, self.run(Leave::Permit(permit), pending.call)))
            }
            Ok(Proposed::Denied(decided)) => {
                let answer = phrase::denied(&pending.id, &decided);
                self.records.remember(pending.key, Remembered::new(pending.fingerprint, answer.clone()).encode(), now_s()).await?;
                Ok(Stage::Over(answer))
            }
            Ok(Proposed::ApprovalNeeded(decided)) => {
                let answer = phrase::approval_needed(&pending.id, &decided);
                let waits = Waits::new(decided.index, &pending);
                let record = Remembered { waits: Some(waits.clone()), ..Remembered::new(pending.fingerprint, answer.clone()) };
                self.records.remember(pending.key, record.encode(), now_s()).await?;
                Ok(Stage::Waits(answer, Box::new(waits)))
            }
            // Once the person has signed in, the same request gets a different verdict.
            Ok(Proposed::StepUpNeeded(decided)) => Ok(Stage::Again(phrase::step_up(&pending.id, &decided, &self.config.sign_in))),
            Ok(Proposed::Rejected(decided)) => Err(Problem::rejected(decided.index, &decided.receipt)),
            Err(ProposeError::Append(AppendError::EventTooLarge { bytes, .. })) => {
                Err(Problem::too_large("arguments", format!("the event has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}")))
            }
            Err(ProposeError::Append(AppendError::Journal(error))) => Err(Fault::from(error).into()),
            Err(error) => {
                tracing::warn!(%error, tenant = self.id, "an authorization request got no verdict");
                self.unasked(pending).await
            }
        }
    }

    fn proposal(&self, pending: &Pending, within: Duration) -> Result<Proposal, Problem> {
        let refused = |error: ProposeError| Problem::invalid("tool", error.to_string());
        let proposal = Proposal::new(pending.event.clone()).map_err(refused)?.within(within);
        let proposal = proposal.reported_elsewhere(Duration::from_secs(self.config.outcome_within_s));
        match &pending.arguments {
            Some(text) => proposal.with_arguments(text).map_err(refused),
            None => Ok(proposal),
        }
    }

    fn run(&self, authorization: Leave, call: Option<(String, String, Value)>) -> Box<Run> {
        Box::new(Run { leave: authorization, until: Instant::now() + Duration::from_secs(self.config.outcome_within_s), call })
    }

    /// Without the ledger, only tools listed in `when_away` run, and each such call is recorded.
    async fn unasked(&self, pending: Pending) -> Result<Stage, Problem> {
        let Some(Body::ActionIntent(intent)) = &pending.event.body else { return Err(Problem::away("the event is not an action intent")) };
        let tool = intent.tool.as_ref().map_or("", |tool| tool.name.as_str());
        if !self.config.when_away.iter().any(|pattern| fits(pattern, tool)) {
            let cause = self.progress.fault().map_or_else(String::new, |fault| format!(" ({fault})"));
            return Err(Problem::away(format!("no verdict in time: do not run the call{cause}")));
        }
        if !self.containments.rules_out(&pending.event) {
            return Err(Problem::away(
                "no verdict in time, and the relay cannot rule out that the session is contained: do not run the call",
            ));
        }
        self.check_intake(2 * pending.event.encoded_len())?;
        let intent = event_of(&pending.event, |_| pending.event.body.clone());
        let decision = event_of(&pending.event, |_| {
            Some(Body::PolicyDecision(v1::PolicyDecision {
                engine: "proofline-relay".to_owned(),
                policy_id: "when_away".to_owned(),
                verdict: v1::Verdict::Allow.into(),
                intent_event_id: intent.event_id.clone(),
                reason: "the ledger was unreachable: the call ran without a verdict".to_owned(),
            }))
        });
        let answer = phrase::unavailable(&pending.id);
        let record = Remembered::new(pending.fingerprint, answer.clone());
        self.enqueue(&[intent.clone(), decision], vec![record.write(pending.key)]).await?;
        Ok(Stage::Runs(answer, self.run(Leave::Unasked(Box::new(intent)), pending.call)))
    }

    /// Waits until the approval request in entry `index` is resolved.
    async fn is_answered(&self, index: u64, wait: Duration) -> bool {
        let until = Instant::now() + wait;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self.client.await_approvals(&self.collector_id, &[index], left).await {
                Ok(states) if states.iter().any(|state| *state != ApprovalState::Waiting) => return true,
                Ok(_) | Err(CallError::GaveUp { .. }) if left.is_zero() => return false,
                Ok(_) | Err(CallError::GaveUp { .. }) => {}
                // Nodes of the first release cannot report approvals, so the only way to find out is to retry.
                Err(CallError::Refused(_)) => {
                    tokio::time::sleep(left.min(ASK_AGAIN)).await;
                    return true;
                }
            }
        }
    }

    /// Circuit breaker: while requests fail fast, one per `PROBE_INTERVAL` still tries the ledger.
    fn is_worth_a_try(&self) -> bool {
        if self.progress.unreachable_for().is_none_or(|away| away < PATIENCE) {
            return true;
        }
        let mut tried = self.questions.tried.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = tried.is_none_or(|at| at.elapsed() >= TRY_EVERY);
        if is_due {
            *tried = Some(Instant::now());
        }
        is_due
    }

    /// Reports the outcome of a call, which is on disk on return. With `wait` it makes one attempt to get it into the log.
    ///
    /// An outcome is accepted even if the queue is full or the disk is down to its reserve, which is kept for this.
    pub(crate) async fn report(self: &Arc<Self>, id: &str, caller: &Caller, report: Outcome, wait: bool) -> Result<Durability, Problem> {
        let key = request_id(caller, id);
        let digest = remembered::digest(&report);
        let open = match self.known(&key, None)? {
            Known::Open(open) => open,
            Known::Over(remembered) => return remembered.judge_outcome(&digest).map(|()| Durability::OnDisk),
            Known::Nothing => return Err(Problem::unknown_id(id)),
        };
        let mut stage = Arc::clone(&open.stage).lock_owned().await;
        let Stage::Runs(answer, run) = &*stage else {
            // A retry may have waited for its first attempt.
            if let Some(remembered) = Remembered::read(&self.records, &key)?.filter(|it| it.answer.go) {
                return remembered.judge_outcome(&digest).map(|()| Durability::OnDisk);
            }
            return Err(Problem::new(Word::NotAllowed, "the call was not allowed, so it cannot have an outcome"));
        };
        let (answer, outcome) = (answer.clone(), self.outcome(&report, run.call.as_ref()));
        let record = Remembered { outcome: Some((digest, outcome.encode_to_vec())), ..Remembered::new(open.fingerprint, answer.clone()) };
        if let Leave::Unasked(intent) = &run.leave {
            let happened = event_of(intent, |id| Some(Body::ActionOutcome(v1::ActionOutcome { intent_event_id: id, ..outcome })));
            self.enqueue(&[happened], vec![record.write(key.clone())]).await?;
            *stage = Stage::Over(answer);
            self.forget(&key);
            return Ok(Durability::OnDisk);
        }
        self.records.remember(key.clone(), record.encode(), now_s()).await?;
        self.forget(&key);
        if let Stage::Runs(_, run) = std::mem::replace(&mut *stage, Stage::Over(answer))
            && let Leave::Permit(permit) = run.leave
        {
            // After a failure the lane keeps retrying.
            if !wait {
                permit.report_in_background(outcome);
            } else if permit.report(outcome).await.is_ok() {
                return Ok(Durability::InLog);
            }
        }
        Ok(Durability::OnDisk)
    }

    fn outcome(&self, report: &Outcome, call: Option<&(String, String, Value)>) -> v1::ActionOutcome {
        let status = v1::OutcomeStatus::from(report.status);
        let shown = call.filter(|_| status == v1::OutcomeStatus::Succeeded).map(|(server, tool, arguments)| {
            let issuer = Pseudonyms::AsGiven;
            Reading::new(&self.tools, "", &issuer).happen(&Call { server, tool, arguments }, report.result.as_ref())
        });
        let shown = shown.unwrap_or_default();
        let outcome = v1::ActionOutcome {
            status: status.into(),
            error_type: report.error_type.clone(),
            records: report.records.max(shown.records),
            bytes_in: report.bytes_in,
            bytes_out: report.bytes_out,
            duration_ms: report.duration_ms,
            accesses: shown.accesses,
            amount_minor: report.amount_minor.max(shown.amount_minor),
            ..Default::default()
        };
        // Truncated before it is stored. The lane does so again if session and attribution take it over the limit.
        let event = v1::Event { body: Some(Body::ActionOutcome(outcome.clone())), ..Default::default() };
        if !report.is_cut && exceeded_limit(&event).is_none() {
            return outcome;
        }
        tracing::warn!(tenant = self.id, "an outcome is too large, and is recorded truncated");
        self.progress.counters.cut.fetch_add(1, Ordering::Relaxed);
        if let Some(Body::ActionOutcome(truncated)) = truncate_event(event).body { truncated } else { outcome }
    }

    /// Resumes the calls that had been allowed when the relay stopped.
    pub(crate) fn resume(self: &Arc<Self>, left: Vec<(v1::Event, Permit)>) -> anyhow::Result<()> {
        for (event, permit) in left {
            if let Some(outcome) = stored_outcome(&self.records, &event)? {
                permit.report_in_background(outcome);
                continue;
            }
            let key = event.correlation.as_ref().map_or_else(String::new, |it| it.request_id.clone());
            let remembered = Remembered::read(&self.records, &key)?;
            let id = key.split_once('/').map_or("", |(_, id)| id);
            let answer = remembered.map_or_else(|| phrase::allowed(id, permit.decided()), |it| it.answer);
            let run = self.run(Leave::Permit(permit), None);
            self.begin(&key, fingerprint(&event), Stage::Runs(answer, run));
        }
        Ok(())
    }

    /// Reports UNKNOWN for calls whose outcome timed out, and expires old idempotency records.
    pub(crate) async fn look_after_questions(self: Arc<Self>, stop: CancellationToken) {
        let mut ticks = tokio::time::interval(LOOK_EVERY);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                _ = ticks.tick() => (),
            }
            let open: Vec<_> = {
                let open = self.questions.open.lock().unwrap_or_else(PoisonError::into_inner);
                open.iter().map(|(key, open)| (key.clone(), Arc::clone(open))).collect()
            };
            for (key, open) in open {
                let Ok(mut stage) = Arc::clone(&open.stage).try_lock_owned() else { continue };
                let is_late = matches!(&*stage, Stage::Runs(_, run) if run.until < Instant::now());
                if !is_late {
                    continue;
                }
                let unknown = v1::ActionOutcome { status: v1::OutcomeStatus::Unknown.into(), ..Default::default() };
                let Some(answer) = stage.answer().ok() else { continue };
                if let Stage::Runs(_, run) = &*stage
                    && let Leave::Unasked(intent) = &run.leave
                {
                    let outcome = |id| Some(Body::ActionOutcome(v1::ActionOutcome { intent_event_id: id, ..unknown.clone() }));
                    if self.enqueue(&[event_of(intent, outcome)], Vec::new()).await.is_err() {
                        // The next tick retries.
                        continue;
                    }
                }
                if let Stage::Runs(_, run) = std::mem::replace(&mut *stage, Stage::Over(answer))
                    && let Leave::Permit(permit) = run.leave
                {
                    permit.report_in_background(unknown);
                }
                self.forget(&key);
            }
            // Until its lane can be opened, an idempotency record is the only durable copy of an outcome.
            let is_delivering = *self.is_admitted.borrow() && self.progress.fault().is_none() && self.progress.unreachable_for().is_none();
            let forget = is_delivering.then(|| Write::Forget(now_s().saturating_sub(self.config.ids_kept_s)));
            self.records.write_soon(forget.into_iter().collect()).await;
        }
    }

    /// Looks a request up, first among the open ones and then on disk.
    fn known(&self, key: &str, fingerprint: Option<[u8; 32]>) -> Result<Known, Problem> {
        if let Some(open) = self.questions.open.lock().unwrap_or_else(PoisonError::into_inner).get(key) {
            return Ok(Known::Open(Arc::clone(open)));
        }
        let Some(remembered) = Remembered::read(&self.records, key)? else { return Ok(Known::Nothing) };
        if fingerprint.is_some_and(|fingerprint| remembered.fingerprint != fingerprint) {
            return Err(Problem::reused(key.split_once('/').map_or(key, |(_, id)| id)));
        }
        match remembered.waits {
            Some(waits) => Ok(Known::Open(self.begin(key, remembered.fingerprint, Stage::Waits(remembered.answer, Box::new(waits))))),
            None => Ok(Known::Over(Box::new(remembered))),
        }
    }

    /// Opens a request, or returns the one that was opened concurrently.
    fn begin(&self, key: &str, fingerprint: [u8; 32], stage: Stage) -> Arc<Open> {
        let mut open = self.questions.open.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Arc::new(Open { fingerprint, stage: Arc::new(tokio::sync::Mutex::new(stage)) });
        Arc::clone(open.entry(key.to_owned()).or_insert_with(new))
    }

    fn forget(&self, key: &str) {
        self.questions.open.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }
}

enum Known {
    Open(Arc<Open>),
    Over(Box<Remembered>),
    Nothing,
}

impl Stage {
    fn answer(&self) -> Result<Answer, Problem> {
        match self {
            Self::Waits(answer, _) | Self::Runs(answer, _) | Self::Over(answer) | Self::Again(answer) => Ok(answer.clone()),
            Self::Unanswered => Err(Problem::away("the authorization request has no verdict yet")),
        }
    }
}

/// Builds another event with the same session and attribution. `body` receives the id of `base`.
fn event_of(base: &v1::Event, body: impl FnOnce(Vec<u8>) -> Option<Body>) -> v1::Event {
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        observed_unix_ns: now_ns(),
        payloads: Vec::new(),
        body: body(base.event_id.clone()),
        ..base.clone()
    }
}

fn fits(pattern: &str, tool: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == tool, |beginning| tool.starts_with(beginning))
}

fn is_lane_conflict(error: &ProposeError) -> bool {
    match error {
        ProposeError::Append(AppendError::TakenOver { .. }) => true,
        ProposeError::Append(AppendError::Call(CallError::Refused(refusal))) => refusal.reason == Reason::Equivocation,
        _ => false,
    }
}

fn decided(proposed: &Proposed<Permit>) -> &Decided {
    match proposed {
        Proposed::Allowed(permit) => permit.decided(),
        Proposed::Denied(decided) | Proposed::ApprovalNeeded(decided) | Proposed::StepUpNeeded(decided) | Proposed::Rejected(decided) => {
            decided
        }
    }
}

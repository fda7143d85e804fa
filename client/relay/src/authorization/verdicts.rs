//! Proposes intents to the ledger, and moves each open request to the state that its verdict
//! implies.
//!
//! Invariant: a response can be given again after a crash: by the lane's journal for an allowed call,
//! and by the ledger or the relay's store for any other.

use std::{slice, sync::Arc, time::Duration};

use proofline_client::{
    AppendError, CallError, EVENT_BYTES_MAX, Permit, Proposal, ProposalDecision, ProposalResult,
    ProposeError, Proposer, Reason,
};
use proofline_ledger::Consequence;
use proofline_proto::{
    built_in::{self, AWAITS_CONFIRMATION, CONFIRMED_WITH_PASSKEY, OTHER_TENANT_KEYS},
    v1::{self, event::Body},
};
use proofline_tools::{UNREADABLE, needs_refusal};
use tokio::time::{Instant, timeout_at};

use super::{
    approvals::ApprovalTracker,
    dependencies::Dependencies,
    fail_open::FailOpen,
    logged::{LoggedCalls, record_of},
    messages,
    open_requests::{OpenRequest, OpenRequests, RequestState, RunningCall, outcome_deadline},
    pending::PendingRequest,
};
use crate::{
    delivery::{circuit_breaker::CircuitBreaker, registration::Registration},
    issuing::{Grant, TokenIssuer},
    policy::Policy,
    protocol::{
        request::TokenRecipient,
        response::{ApiError, AuthorizationResponse},
    },
    recording::queue::EventQueue,
    sessions::{
        Sessions, call_record::CallRecord, context::SessionTree, context_store::TreeState,
        judged_calls::VIA_MCP, memory::MemoryItem, remembering::Clearance,
    },
    storage::{TenantStorage, fault::Fault},
};

/// How long a held call waits to learn the number of its approval request.
const APPROVAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// How a caller asks for the response to an open request.
pub(super) enum Attempt {
    /// It sends the request, for the first time or again.
    Request(Box<PendingRequest>),
    /// It sends only the id. `resolved` is the entry whose approval it has just seen resolved.
    Poll { resolved: Option<u64> },
}

/// Gets the verdicts of open requests.
#[derive(Debug)]
pub(super) struct VerdictResolver {
    proposer: Proposer,
    breaker: CircuitBreaker,
    fail_open: FailOpen,
    logged: LoggedCalls,
    requests: Arc<OpenRequests>,
    approvals: Arc<ApprovalTracker>,
    registration: Arc<Registration>,
    storage: TenantStorage,
    policy: Arc<Policy>,
    issuer: Arc<TokenIssuer>,
    sessions: Arc<Sessions>,
    queue: Arc<EventQueue>,
}

impl VerdictResolver {
    pub(super) fn new(
        tenant: &Dependencies,
        proposer: Proposer,
        requests: &Arc<OpenRequests>,
        approvals: &Arc<ApprovalTracker>,
    ) -> Self {
        Self {
            proposer,
            breaker: CircuitBreaker::default(),
            fail_open: FailOpen::new(tenant),
            logged: LoggedCalls::new(tenant),
            requests: Arc::clone(requests),
            approvals: Arc::clone(approvals),
            registration: Arc::clone(&tenant.registration),
            storage: tenant.storage.clone(),
            policy: Arc::clone(&tenant.policy),
            issuer: Arc::clone(&tenant.issuer),
            sessions: Arc::clone(&tenant.sessions),
            queue: Arc::clone(&tenant.queue),
        }
    }

    pub(super) fn proposer(&self) -> &Proposer {
        &self.proposer
    }

    /// Returns the response to an open request. If its approval is resolved, proposes it again.
    pub(super) async fn resolve(
        self: &Arc<Self>,
        open: Arc<OpenRequest>,
        attempt: Attempt,
        recipient: TokenRecipient,
        deadline: Instant,
    ) -> Result<AuthorizationResponse, ApiError> {
        // In a task of its own, so that a caller that disconnects leaves nothing half done.
        let resolver = Arc::clone(self);
        let task =
            tokio::spawn(
                async move { resolver.advance(&open, attempt, recipient, deadline).await },
            );

        task.await
            .unwrap_or_else(|_| Err(ApiError::unreachable("the relay is shutting down")))
    }

    async fn advance(
        &self,
        open: &OpenRequest,
        attempt: Attempt,
        recipient: TokenRecipient,
        deadline: Instant,
    ) -> Result<AuthorizationResponse, ApiError> {
        // Attempts under one id take turns, so only one of them proposes.
        let mut state = timeout_at(deadline, open.state.lock()).await.map_err(|_| {
            ApiError::unreachable("a request with the same id is still in progress")
        })?;

        if let Some(grant) = state.grant().cloned() {
            let answer = state.answer()?;
            drop(state);
            return Ok(self
                .issuer
                .reissue(answer, &grant, recipient, deadline)
                .await);
        }

        let pending = match &*state {
            RequestState::Ended(answer) if self.sessions.shares_calls() => {
                return Err(ApiError::ended(&answer.id));
            }
            RequestState::Running(_)
            | RequestState::Ended(_)
            | RequestState::Completed(_)
            | RequestState::Retryable(_) => {
                return state.answer();
            }
            RequestState::AwaitingApproval(record, arguments) => {
                let index = record.index().ok_or_else(RequestState::no_verdict_yet)?;
                let is_seen =
                    matches!(attempt, Attempt::Poll { resolved } if resolved == Some(index));
                if !is_seen && !self.approvals.is_resolved(index, Duration::ZERO).await {
                    return state.answer();
                }

                // The approval is for the stored intent. But the ledger takes none that stale maps
                // have read, and a push must not send other commits.
                let stored = PendingRequest::from_record(record, arguments.clone());
                match attempt {
                    Attempt::Request(retry) if retry.replaces(&stored) => *retry,
                    _ => stored,
                }
            }
            RequestState::Undecided => match attempt {
                Attempt::Request(first) => *first,
                Attempt::Poll { .. } => return Err(RequestState::no_verdict_yet()),
            },
        };

        let key = pending.key.clone();
        let proposed = self.propose(pending, deadline).await;

        let is_finished = match &proposed {
            Ok(next) => matches!(
                next,
                RequestState::Completed(_) | RequestState::Retryable(_)
            ),
            // A retry starts from scratch.
            Err(_) => matches!(*state, RequestState::Undecided),
        };
        if is_finished {
            self.requests.close(&key);
        }

        *state = proposed?;
        let answer = state.answer()?;
        Ok(match state.grant() {
            Some(grant) => self.issuer.issue(answer, grant, recipient),
            None => answer,
        })
    }

    /// Proposes the intent once, after the events that its verdict depends on are in the log.
    async fn propose(
        &self,
        mut pending: PendingRequest,
        deadline: Instant,
    ) -> Result<RequestState, ApiError> {
        // A request that was rebuilt after its approval has its call only in the session's memory.
        let tree = self.sessions.tree(&pending.caller, pending.session_id())?;
        if pending.call.is_none() {
            pending.call = self.sessions.memory().call(&tree.key, &pending.key).await;
        }

        if let Some(memory) = &mut pending.event.collector_memory {
            self.sessions.refresh_memory(memory, &tree);
        }
        if let Some(request) = &mut pending.event.token_request {
            self.issuer.refresh(request);
        }

        // A call whose outcome could not be recorded must not run.
        self.queue.check_recording()?;

        let is_ready = !pending.lacks_past
            && self.breaker.admits(self.queue.progress().unreachable_for())
            && timeout_at(deadline, self.wait_for_earlier_events(&tree)).await == Ok(true);
        if !is_ready {
            return self.fail_open.decide(pending).await;
        }

        let proposal = self.proposal(&pending, deadline)?;
        let mut outcomes = self.requests.outcomes.pending(&tree.key);
        outcomes.extend(self.proposer.pending_backlogs());
        let result = self.proposer.propose_after(&proposal, &outcomes).await;
        self.observe(&pending, &result);

        match result {
            Ok(ProposalResult::Rejected(it))
                if it.receipt.rejection() == v1::RejectionReason::Duplicate =>
            {
                let logged = self
                    .logged
                    .by_key(v1::RequestKind::Call, &pending.key, deadline)
                    .await?;
                self.adopt(pending, &logged.ok_or_else(RequestState::no_verdict_yet)?)
                    .await
            }
            Ok(ProposalResult::Rejected(it))
                if it.receipt.rejection() == v1::RejectionReason::StaleToolMaps =>
            {
                let stale = &pending.event.tool_maps_digest;
                self.policy.maps.replace(stale, deadline).await?;
                Err(ApiError::rejected(it.index, &it.receipt))
            }
            Ok(verdict) => self.apply_verdict(pending, verdict).await,
            Err(error) => self.without_verdict(pending, error).await,
        }
    }

    /// Takes over the verdict that a call got before, unless that would let it run again.
    pub(super) async fn adopt(
        &self,
        pending: PendingRequest,
        logged: &v1::LoggedCall,
    ) -> Result<RequestState, ApiError> {
        let ended = || ApiError::ended(&pending.id);
        let (record, decision) = record_of(logged)?.ok_or_else(ended)?;
        let verdict = match decision.receipt.verdict() {
            _ if record.may_run() && logged.state() != v1::CallState::Open => return Err(ended()),
            _ if record.may_run() && logged.stopped => {
                return Ok(RequestState::Retryable(messages::stopped_since(
                    &record.answer,
                )));
            }
            v1::Verdict::RequireApproval => ProposalResult::ApprovalNeeded(decision),
            v1::Verdict::StepUp => ProposalResult::StepUpNeeded(decision),
            v1::Verdict::Deny => ProposalResult::Denied(decision),
            // Another relay has used its approval just now, and a retry gets that verdict.
            v1::Verdict::Allow | v1::Verdict::Unspecified => {
                return Err(RequestState::no_verdict_yet());
            }
        };

        // An approval binds the intent as the other relay read it.
        let event = v1::Event {
            body: record.intent.body,
            tool_maps_digest: record.intent.tool_maps_digest,
            ..pending.event
        };
        self.apply_verdict(
            PendingRequest {
                event,
                for_approver: None,
                ..pending
            },
            verdict,
        )
        .await
    }

    /// Waits until the log has the earlier events of a session and its ancestors.
    async fn wait_for_earlier_events(&self, tree: &SessionTree) -> bool {
        for session in &tree.sessions {
            if !self.queue.progress().wait_for_session(session).await {
                return false;
            }
        }
        true
    }

    fn proposal(&self, pending: &PendingRequest, deadline: Instant) -> Result<Proposal, ApiError> {
        let proposal = Proposal::new(pending.event.clone())
            .map_err(|error| ApiError::invalid("tool", error.to_string()))?;

        Ok(proposal
            .filtered(pending.arguments.clone())
            .stored_for(&pending.caller, self.storage.content.argument_storage())
            .within(deadline.saturating_duration_since(Instant::now()))
            .reported_elsewhere(Duration::from_secs(
                self.registration.config.outcome_within_s,
            )))
    }

    /// Notes what an attempt has shown about the ledger, and about which sessions are contained.
    fn observe(
        &self,
        pending: &PendingRequest,
        result: &Result<ProposalResult<Permit>, ProposeError>,
    ) {
        let progress = self.queue.progress();
        match result {
            Ok(verdict) => {
                let decision = decision_of(verdict);
                progress.mark_reachable();
                progress.record_entry(decision.index);
                self.policy.refusals.record(&decision.receipt);

                let findings = &decision.receipt.findings;
                if built_in::is_among(OTHER_TENANT_KEYS, findings) {
                    progress.mark_other_keys();
                }
                if findings.iter().any(|finding| finding.containment_id != 0) {
                    self.policy
                        .containments
                        .observe_denial(pending.session_id());
                }
            }
            Err(error) if error.is_retryable() => progress.mark_unreachable(),
            // Two clones of a running machine that only request verdicts would never conflict on
            // lane 0.
            Err(error) if is_lane_conflict(error) => progress.lane_conflict.notify_one(),
            Err(_) => {}
        }

        self.policy.observe(slice::from_ref(&pending.event));
    }

    async fn apply_verdict(
        &self,
        pending: PendingRequest,
        verdict: ProposalResult<Permit>,
    ) -> Result<RequestState, ApiError> {
        match verdict {
            ProposalResult::Allowed(permit) => {
                if is_unreadable(&pending.event, &permit) && !self.only_observes().await {
                    self.refuse_unreadable(pending, permit).await
                } else {
                    self.allow(pending, permit).await
                }
            }
            ProposalResult::ApprovalNeeded(decision)
                if built_in::is_among(AWAITS_CONFIRMATION, &decision.receipt.findings) =>
            {
                self.leave_to_agent(pending, &decision).await
            }
            ProposalResult::ApprovalNeeded(decision) => self.hold(pending, &decision).await,
            ProposalResult::Denied(decision) => {
                let answer = self
                    .explained(messages::denied(&pending.id, &decision))
                    .await;
                let reason = self.denial_reason(&decision).await;
                let answer = messages::with_denial_reason(answer, reason.as_deref());

                let record = pending.record(&decision, answer.clone());
                self.store_stopped(&pending.key, &record).await?;
                Ok(RequestState::Completed(answer))
            }
            // Once the person has signed in, the same request gets a different verdict.
            ProposalResult::StepUpNeeded(decision) => {
                let answer =
                    messages::step_up(&pending.id, &decision, &self.registration.config.sign_in);
                Ok(RequestState::Retryable(
                    self.stop(pending, &decision, answer).await?,
                ))
            }
            ProposalResult::Rejected(decision) => {
                if decision.receipt.rejection() == v1::RejectionReason::StaleMemory {
                    self.sessions
                        .mark_stale(&pending.caller, pending.session_id(), &pending.event)
                        .await?;
                }
                Err(ApiError::rejected(decision.index, &decision.receipt))
            }
        }
    }

    async fn without_verdict(
        &self,
        pending: PendingRequest,
        error: ProposeError,
    ) -> Result<RequestState, ApiError> {
        match error {
            ProposeError::Append(AppendError::EventTooLarge { bytes, .. }) => {
                let message =
                    format!("the event has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}");
                Err(ApiError::too_large("arguments", message))
            }
            ProposeError::Append(AppendError::Journal(error)) => Err(Fault::from(error).into()),
            error => {
                tracing::warn!(%error, tenant = self.registration.tenant_id(), "an authorization request got no verdict");
                self.fail_open.decide(pending).await
            }
        }
    }

    /// Lets the call run.
    async fn allow(
        &self,
        pending: PendingRequest,
        permit: Permit,
    ) -> Result<RequestState, ApiError> {
        // If the session's memory misses this call, later verdicts could be too mild.
        let clearance = self.clearance(&permit.decided().receipt.findings).await;
        let result = match pending.remember_allowed(&self.sessions, clearance).await {
            Ok(result) => result,
            Err(fault) => {
                permit.report_in_background(v1::ActionOutcome {
                    status: v1::OutcomeStatus::Cancelled.into(),
                    ..Default::default()
                });
                return Err(fault.into());
            }
        };

        let mut answer = messages::allowed(&pending.id, permit.decided());
        let maps = self.policy.maps.active();
        let grant = Grant::new(&pending.event, permit.decided(), &maps).transpose();
        answer.token_error = grant.as_ref().err().cloned();
        let grant = grant.ok().flatten();

        // This write need not be synced: after a crash, the lane's journal has the verdict.
        let mut record = pending.record(permit.decided(), answer);
        record.grant = grant;
        self.storage
            .store
            .write_best_effort(vec![record.write(&pending.key)])
            .await;

        Ok(RequestState::Running(RunningCall {
            record,
            permit: Some(Box::new(permit)),
            deadline: outcome_deadline(&self.registration.config),
            call: pending.call,
            result,
        }))
    }

    /// Returns whether the ALLOW with these findings vouches for the call's targets.
    async fn clearance(&self, findings: &[v1::Finding]) -> Clearance {
        let is_observed = |finding: &v1::Finding| finding.kind() == v1::FindingKind::ObserveOnly;
        let would_be_stopped = findings.iter().any(is_observed)
            && self.policy.rules.current().await.is_none_or(|set| {
                findings
                    .iter()
                    .any(|finding| set.would_have_stopped(finding))
            });

        if would_be_stopped || built_in::is_among(CONFIRMED_WITH_PASSKEY, findings) {
            Clearance::Unvouched
        } else {
            Clearance::Verdict
        }
    }

    /// Returns whether the rules in force are meant to stop nothing yet.
    async fn only_observes(&self) -> bool {
        let set = self.policy.rules.current().await;
        set.is_some_and(|set| set.only_observes())
    }

    /// Has the agent ask its own user. No report comes if they refuse, so the session's memory
    /// takes the call as if it ran.
    async fn leave_to_agent(
        &self,
        pending: PendingRequest,
        decision: &ProposalDecision,
    ) -> Result<RequestState, ApiError> {
        pending
            .remember_allowed(&self.sessions, Clearance::Unvouched)
            .await?;
        self.sessions
            .mark(&pending.caller, pending.session_id(), TreeState::FREE_TEXT)
            .await?;

        let answer = messages::confirmation_needed(&pending.id, decision);
        Ok(RequestState::Completed(
            self.stop(pending, decision, answer).await?,
        ))
    }

    /// Denies an unreadable call that the ledger has allowed, as it does before apply version 7.
    async fn refuse_unreadable(
        &self,
        pending: PendingRequest,
        permit: Permit,
    ) -> Result<RequestState, ApiError> {
        let answer = messages::unreadable(&pending.id, permit.decided());
        let record = pending.record(permit.decided(), answer.clone());

        // The log says ALLOW, so it must also say that the call did not run.
        permit.report_in_background(v1::ActionOutcome {
            status: v1::OutcomeStatus::Denied.into(),
            error_type: UNREADABLE.to_owned(),
            ..Default::default()
        });

        self.storage
            .store
            .write(vec![record.write(&pending.key)])
            .await?;
        Ok(RequestState::Completed(answer))
    }

    /// Holds the call for an approval, and keeps what is needed to propose it again.
    async fn hold(
        &self,
        pending: PendingRequest,
        decision: &ProposalDecision,
    ) -> Result<RequestState, ApiError> {
        let set = self.policy.rules.current().await;
        let answer = messages::approval_needed(
            &pending.id,
            decision,
            self.approval_request(decision).await,
            &self.registration.config,
            set.as_deref(),
        );
        let answer = messages::explained(answer, set.as_deref());

        if let Some(content) = &pending.for_approver {
            self.storage
                .content
                .queue
                .push_for_approval(&pending.caller, content, decision.index);
        }

        // The stored request has no arguments: they belong in the memory, which erasures reach.
        if let Some(call) = &pending.call {
            let mut update = self.sessions.update(&pending.caller);
            let item = MemoryItem::for_call(&pending.key, call);
            self.sessions
                .remember(&mut update, &call.session, &call.scope, item)?;
            update.commit().await?;
        }

        let mut record = pending.record(decision, answer);
        record.is_held = true;
        self.store_stopped(&pending.key, &record).await?;
        Ok(RequestState::AwaitingApproval(record, pending.arguments))
    }

    /// The ledger can give the record again. But only the relay knows what a confirmed call writes, and
    /// that a result in telemetry is a proxy's denial.
    async fn store_stopped(&self, key: &str, record: &CallRecord) -> Result<(), Fault> {
        let write = vec![record.write(key)];
        if record.intent.request.is_none() || record.may_run() || record.via() == VIA_MCP {
            return self.storage.store.write(write).await;
        }

        self.storage.store.write_best_effort(write).await;
        Ok(())
    }

    /// Returns the entry under which the call's approval can be granted. Another relay may have
    /// requested it first.
    async fn approval_request(&self, decision: &ProposalDecision) -> u64 {
        let Registration {
            client,
            collector_id,
            ..
        } = &*self.registration;
        let lookup = client.approval_request(collector_id, decision.index);

        match tokio::time::timeout(APPROVAL_LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(index)) => index,
            // Unless the same action was waiting already, this is the request.
            Ok(Err(_)) | Err(_) => decision.index,
        }
    }

    /// Returns the approver's reason, if one has denied the call and the node tells it in time.
    async fn denial_reason(&self, decision: &ProposalDecision) -> Option<String> {
        let set = self.policy.rules.current().await?;
        let findings = decision.receipt.findings.iter();
        let mut rules = findings.filter_map(|finding| set.rule(&finding.rule_id));
        rules.find(|rule| rule.consequence == Consequence::RequireApproval)?;

        let Registration {
            client,
            collector_id,
            ..
        } = &*self.registration;
        let lookup = client.denial_reason(collector_id, decision.index);
        let found = tokio::time::timeout(APPROVAL_LOOKUP_TIMEOUT, lookup).await;
        found.ok()?.ok()?
    }

    /// Explains and stores the response to a call that may not run.
    async fn stop(
        &self,
        pending: PendingRequest,
        decision: &ProposalDecision,
        answer: AuthorizationResponse,
    ) -> Result<AuthorizationResponse, Fault> {
        let answer = self.explained(answer).await;

        let record = pending.record(decision, answer.clone());
        self.store_stopped(&pending.key, &record).await?;
        Ok(answer)
    }

    async fn explained(&self, answer: AuthorizationResponse) -> AuthorizationResponse {
        messages::explained(answer, self.policy.rules.current().await.as_deref())
    }
}

fn is_unreadable(event: &v1::Event, permit: &Permit) -> bool {
    let findings = &permit.decided().receipt.findings;
    matches!(&event.body, Some(Body::ActionIntent(intent)) if needs_refusal(intent, findings))
}

fn is_lane_conflict(error: &ProposeError) -> bool {
    match error {
        ProposeError::Append(AppendError::TakenOver { .. }) => true,
        ProposeError::Append(AppendError::Call(CallError::Refused(refusal))) => {
            refusal.reason == Reason::Equivocation
        }
        _ => false,
    }
}

fn decision_of(verdict: &ProposalResult<Permit>) -> &ProposalDecision {
    match verdict {
        ProposalResult::Allowed(permit) => permit.decided(),
        ProposalResult::Denied(decision)
        | ProposalResult::ApprovalNeeded(decision)
        | ProposalResult::StepUpNeeded(decision)
        | ProposalResult::Rejected(decision) => decision,
    }
}

//! Handles authorization requests, from the first attempt until the call's outcome is reported.
//!
//! Requests are idempotent: a caller may retry under the same id at any time, also after a crash of
//! either side, and gets the same response. Allowed requests are recovered from the lanes'
//! journals; other responses are written to the relay's disk before they are sent.

mod action_retry;
mod idempotency;
mod messages;
mod outcome;
mod prompt;
mod provenance;
mod stopped;

use std::{
    slice,
    sync::{Arc, PoisonError},
    time::Duration,
};

use proofline_client::{
    AppendError, ArgumentStorage, CallError, EVENT_BYTES_MAX, Permit, Proposal, ProposalDecision,
    ProposalResult, ProposeError, Reason, has_address,
};
use proofline_proto::{
    clock,
    v1::{self, ApprovalState, event::Body},
};
use proofline_tools::{
    Call, CallClassifier, CallReading, Pseudonyms, UNREADABLE, Workspace, needs_refusal,
};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::idempotency::stored_outcome;
use self::{idempotency::IdempotencyRecord, provenance::TracedTargets};
use crate::{
    caller::Caller,
    clock::{Deadline, now_s},
    event::{exclude_from_approvals, fingerprint, prepare_intent, request_fingerprint, request_id},
    fault::Fault,
    judged_calls::{CallerRecords, JudgedCall},
    open_requests::{
        Authorization, OpenRequest, PendingApproval, PendingRequest, RequestState, RunningCall,
    },
    request::{self, AuthorizationRequest},
    response::{ApiError, AuthorizationResponse, Verdict},
    session_context::{ContextUpdate, SessionTree},
    session_memory::MemoryItem,
    tenant::Tenant,
    tool_call::ToolCall,
    tool_maps::ActiveMaps,
    workspaces,
};

/// Once the ledger has been unreachable for this long, requests fail fast instead of waiting for
/// it.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// While failing fast, one request per interval still probes the ledger.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval for a node that does not support waiting for approvals.
const APPROVAL_POLL_INTERVAL: Duration = Duration::from_secs(5);
const WAIT_MAX: Duration = Duration::from_secs(600);

impl Tenant {
    /// Requests a verdict from the ledger. A retry gets the stored response.
    pub(crate) async fn authorize(
        self: &Arc<Self>,
        mut request: AuthorizationRequest,
        caller: &Caller,
        credential: Option<v1::Credential>,
    ) -> Result<AuthorizationResponse, ApiError> {
        let (id, within) = (request::id(request.id.as_deref())?, request.timeout()?);
        let (key, until) = (request_id(caller, &id), Instant::now() + within);
        let maps = self.maps.for_caller(caller)?;
        maps.check()?;
        let mut update = ContextUpdate::new(self, caller.name());
        let mut bound = update.bind(caller, &request.claim())?;
        caller.check_purpose(bound.purpose.as_deref())?;
        bound.attribution.credential = credential.or(bound.attribution.credential);
        request
            .parent_session
            .clone_from(&bound.session.parent_session_id);
        let workspace = workspaces::of_request(&self.store, caller.name(), &request).await?;
        let (call, tree) = (
            Call {
                server: &request.server,
                tool: &request.tool,
                arguments: &request.arguments,
            },
            update.tree(&request.session)?,
        );
        let hints = self.hints(caller.name(), call.server, call.tool)?;
        let classifier = self.classifier(&maps, &call, &workspace, &tree).await;
        let classifier = if caller.hook_map().is_some() {
            classifier.holding_unmapped()
        } else {
            classifier
        };
        let CallReading {
            meaning,
            unreadable,
            targets,
            ..
        } = classifier.with_hints(hints.as_ref()).read(&call);
        let mut event =
            prepare_intent(&request, &id, caller, &bound, &self.config, meaning.intent)?;
        update.commit().await?;
        let of_request = request_fingerprint(&request, &event);
        let legacy =
            self.legacy_approvals
                .intent(&self.store, &event, request.action_key.as_deref())?;
        let fingerprint = legacy.as_ref().map_or_else(
            || fingerprint(&event),
            |body| {
                fingerprint(&v1::Event {
                    body: Some(body.clone()),
                    ..event.clone()
                })
            },
        );
        bound.fill_purpose(&mut event);
        // The tool map has read the unredacted call.
        self.content
            .privacy
            .filter(&mut event)
            .map_err(Fault::from)?;
        let argument_bytes = meaning.arguments.as_ref().map_or(0, String::len);
        let bind = |exact: String| {
            self.content.policy.bind_arguments_with(
                &mut event,
                &exact,
                request.arguments_digest.as_deref(),
            )
        };
        let arguments = meaning
            .arguments
            .map(bind)
            .transpose()
            .map_err(Fault::from)?;
        // An approval of release 0.2 binds only the text of the arguments.
        event.body = legacy
            .filter(|_| request.arguments_digest.is_none())
            .or(event.body);
        maps.name_in(&mut event);
        self.restore_approved_intent(&request, caller, &maps, &mut event)
            .await?;
        if request.arguments_incomplete {
            exclude_from_approvals(&mut event);
        }
        let known = self.find_request(&key)?;
        // Earlier releases stored the fingerprint of the intent. After a crash, it may be that of
        // the intent as the lane's journal has it.
        if known
            .fingerprint()
            .is_some_and(|known| known != of_request && known != fingerprint)
            && known.fingerprint() != Some(self.signed_fingerprint(&event).await?)
        {
            return Err(ApiError::reused(&id));
        }
        let fingerprint = known.fingerprint().unwrap_or(of_request);
        if let RequestLookup::Completed(remembered) = known {
            return Ok(messages::with_values(remembered.answer, &unreadable));
        }
        let prompt = self.prompt_of(&request, caller).await?;
        if let Some(session) = &mut event.session {
            session.parent_event_id = prompt;
        }
        // The prompt may have shown whose child the session is.
        let tree = ContextUpdate::new(self, caller.name()).tree(&request.session)?;
        let TracedTargets {
            for_approver,
            new_targets,
        } = match maps.apply_version {
            ..3 => TracedTargets::default(),
            _ => {
                self.trace_targets(
                    &mut event,
                    &targets,
                    &tree,
                    (&request.arguments, arguments.as_ref()),
                )
                .await?
            }
        };
        let (scope, spawn_keys) = (
            self.erasure_scope(&event)?,
            self.spawn_keys(caller.name(), &event, &request.arguments)?,
        );
        let open = if let RequestLookup::Open(open) = known {
            open
        } else {
            self.open_request(&key, fingerprint, RequestState::Undecided)
        };
        if open.fingerprint != fingerprint {
            return Err(ApiError::reused(&id));
        }
        let judged = JudgedCall::of(&request, &event, &self.content)?;
        let call = Some(Box::new(ToolCall {
            session: request.session,
            server: request.server,
            tool: request.tool,
            arguments: request.arguments,
            argument_bytes,
            workspace,
            maps: Some(maps),
            scope,
            may_write: targets.may_write,
            result_trust: targets.result_trust,
            is_untrusted: targets.is_untrusted,
            new_targets,
            spawn_keys,
        }));
        let pending = PendingRequest {
            id,
            key,
            fingerprint,
            caller: caller.name().to_owned(),
            event,
            arguments,
            for_approver,
            call,
        };
        let answer = self
            .resolve(open, Some(pending), until, Duration::ZERO)
            .await?;
        if let Some((root, mut judged)) = judged {
            judged.is_allowed = answer.go;
            CallerRecords {
                store: &self.store,
                caller: caller.name(),
            }
            .remember_call(&root, &judged)
            .await;
        }
        Ok(messages::with_values(answer, &unreadable))
    }

    /// Returns a classifier that knows the records which earlier results showed of the call's
    /// resources.
    async fn classifier<'a>(
        &self,
        maps: &'a ActiveMaps,
        call: &Call<'_>,
        workspace: &Workspace,
        tree: &SessionTree,
    ) -> CallClassifier<'a> {
        // The privacy filter gives people their pseudonyms afterwards.
        let classifier = CallClassifier::new(&maps.tools, "", &Pseudonyms::AsGiven)
            .in_workspace(workspace.clone());
        let records = self
            .memory
            .records(&tree.key, &classifier.record_uris(call))
            .await;
        classifier.with_records(records)
    }

    async fn signed_fingerprint(&self, event: &v1::Event) -> Result<[u8; 32], Fault> {
        let mut signed = event.clone();
        self.content
            .privacy
            .filter_names(&self.collector_id, &mut signed)
            .await?;
        Ok(fingerprint(&signed))
    }

    /// Returns the response to an earlier request, and waits for its approval if it needs one.
    pub(crate) async fn wait(
        self: &Arc<Self>,
        id: &str,
        caller: &Caller,
        wait: Duration,
    ) -> Result<AuthorizationResponse, ApiError> {
        let open = match self.find_request(&request_id(caller, id))? {
            RequestLookup::Completed(remembered) => return Ok(remembered.answer),
            RequestLookup::Open(open) => open,
            RequestLookup::NotFound => return Err(ApiError::unknown_id(id)),
        };
        self.resolve(
            open,
            None,
            Instant::now() + wait + UNREACHABLE_TIMEOUT,
            wait.min(WAIT_MAX),
        )
        .await
    }

    /// Runs in its own task, so that a caller that disconnects leaves nothing half done.
    async fn resolve(
        self: &Arc<Self>,
        open: Arc<OpenRequest>,
        pending: Option<PendingRequest>,
        until: Instant,
        wait: Duration,
    ) -> Result<AuthorizationResponse, ApiError> {
        let tenant = Arc::clone(self);
        let answering = tokio::spawn(async move {
            let stage = timeout_at(until, Arc::clone(&open.stage).lock_owned()).await;
            let mut stage = stage.map_err(|_| {
                ApiError::unreachable("a request with the same id is still in progress")
            })?;
            let pending = match &*stage {
                RequestState::Running(answer, _)
                | RequestState::Completed(answer)
                | RequestState::Retryable(answer) => {
                    return Ok(answer.clone());
                }
                RequestState::AwaitingApproval(answer, waits) => {
                    if !tenant.is_approval_resolved(waits.index, wait).await {
                        return Ok(answer.clone());
                    }
                    let stored = waits.pending(answer, open.fingerprint)?;
                    // The tool map may have changed since, and the approval is for the stored
                    // intent.
                    match pending {
                        Some(retry) if retry.event.body == stored.event.body => retry,
                        _ => stored,
                    }
                }
                RequestState::Undecided => pending.ok_or_else(|| {
                    ApiError::unreachable("the authorization request has no verdict yet")
                })?,
            };
            let key = pending.key.clone();
            let asked = tenant
                .propose(
                    pending,
                    until.max(Instant::now() + UNREACHABLE_TIMEOUT.min(wait)),
                )
                .await;
            match asked {
                Ok(next) => {
                    let answer = next.answer();
                    if matches!(
                        next,
                        RequestState::Completed(_) | RequestState::Retryable(_)
                    ) {
                        tenant.close_request(&key);
                    }
                    *stage = next;
                    answer
                }
                Err(problem) => {
                    if matches!(&*stage, RequestState::Undecided) {
                        // A retry starts from scratch.
                        tenant.close_request(&key);
                    }
                    Err(problem)
                }
            }
        });
        answering
            .await
            .unwrap_or_else(|_| Err(ApiError::unreachable("the relay is shutting down")))
    }

    /// Waits until the log has the earlier events of a session and its ancestors, and the outcomes
    /// that their tree has reported.
    async fn wait_for_earlier_events(&self, tree: &SessionTree) -> bool {
        self.requests.outcomes.wait(&tree.key).await;
        for session in &tree.sessions {
            if !self.progress.wait_for_session(session).await {
                return false;
            }
        }
        true
    }

    /// Proposes the intent once, after the events that its verdict depends on are in the log.
    async fn propose(
        self: &Arc<Self>,
        mut pending: PendingRequest,
        until: Instant,
    ) -> Result<RequestState, ApiError> {
        let session = pending
            .event
            .session
            .as_ref()
            .map_or("", |it| it.session_id.as_str());
        let tree = ContextUpdate::new(self, &pending.caller).tree(session)?;
        if pending.call.is_none() {
            pending.call = self.memory.call(&tree.key, &pending.key).await;
        }
        // A call whose outcome could not be recorded must not run.
        self.check_recording()?;
        if !self.should_try_ledger()
            || timeout_at(until, self.wait_for_earlier_events(&tree)).await != Ok(true)
        {
            return self.fail_open(pending).await;
        }
        let proposal = self.proposal(&pending, until.saturating_duration_since(Instant::now()))?;
        let proposed = self.proposer.propose(&proposal).await;
        match &proposed {
            Ok(proposed) => {
                self.progress.note_reachable();
                self.progress.note_entry(decided(proposed).index);
                if decided(proposed)
                    .receipt
                    .findings
                    .iter()
                    .any(|finding| finding.containment_id != 0)
                {
                    self.containments.observe_denial(session);
                }
            }
            Err(error) if error.is_retryable() => self.progress.note_unreachable(),
            // Two clones of a running machine that only request verdicts would never conflict on
            // lane 0.
            Err(error) if is_lane_conflict(error) => self.progress.lane_conflict.notify_one(),
            Err(_) => {}
        }
        self.observe(slice::from_ref(&pending.event));
        match proposed {
            Ok(ProposalResult::Allowed(permit))
                if is_unreadable(&pending.event, &permit.decided().receipt.findings) =>
            {
                let answer = messages::unreadable(&pending.id, permit.decided());
                let refused = v1::ActionOutcome {
                    status: v1::OutcomeStatus::Denied.into(),
                    error_type: UNREADABLE.to_owned(),
                    ..Default::default()
                };
                let record = IdempotencyRecord::stopped(&pending, permit.decided(), answer.clone());
                permit.report_in_background(refused);
                self.store
                    .put_idempotency_record(pending.key, record.encode(), now_s())
                    .await?;
                Ok(RequestState::Completed(answer))
            }
            Ok(ProposalResult::Allowed(permit)) => {
                let answer = messages::allowed(&pending.id, permit.decided());
                let record = IdempotencyRecord::new(pending.fingerprint, answer.clone());
                if let Err(fault) = self.remember_allowed(&pending, true).await {
                    permit.report_in_background(v1::ActionOutcome {
                        status: v1::OutcomeStatus::Cancelled.into(),
                        ..Default::default()
                    });
                    return Err(fault.into());
                }
                // After a crash the lane's journal has it too.
                self.store
                    .write_best_effort(vec![record.write(pending.key)])
                    .await;
                Ok(RequestState::Running(
                    answer,
                    self.run(Authorization::Permit(permit), &pending.event, pending.call),
                ))
            }
            Ok(ProposalResult::Denied(decided)) => {
                let answer = self
                    .explained(messages::denied(&pending.id, &decided))
                    .await;
                let record = IdempotencyRecord::stopped(&pending, &decided, answer.clone());
                self.store
                    .put_idempotency_record(pending.key, record.encode(), now_s())
                    .await?;
                Ok(RequestState::Completed(answer))
            }
            Ok(ProposalResult::ApprovalNeeded(decided)) => {
                let answer = self
                    .explained(messages::approval_needed(&pending.id, &decided))
                    .await;
                let waits = PendingApproval::new(decided.index, &pending);
                if let Some(content) = &pending.for_approver {
                    self.content
                        .queue
                        .push_for_approval(&pending.caller, content, decided.index);
                }
                if let Some(call) = &pending.call {
                    let mut update = ContextUpdate::new(self, &pending.caller);
                    self.remember(
                        &mut update,
                        &call.session,
                        &call.scope,
                        MemoryItem::of_call(&pending.key, call),
                    )?;
                    update.commit().await?;
                }
                let record = IdempotencyRecord {
                    waits: Some(waits.clone()),
                    ..IdempotencyRecord::stopped(&pending, &decided, answer.clone())
                };
                self.store
                    .put_idempotency_record(pending.key, record.encode(), now_s())
                    .await?;
                Ok(RequestState::AwaitingApproval(answer, Box::new(waits)))
            }
            // Once the person has signed in, the same request gets a different verdict.
            Ok(ProposalResult::StepUpNeeded(decided)) => {
                let answer = self
                    .explained(messages::step_up(
                        &pending.id,
                        &decided,
                        &self.config.sign_in,
                    ))
                    .await;
                let record = IdempotencyRecord::stopped(&pending, &decided, answer.clone());
                self.store
                    .put_idempotency_record(pending.key, record.encode(), now_s())
                    .await?;
                Ok(RequestState::Retryable(answer))
            }
            Ok(ProposalResult::Rejected(decided)) => {
                Err(ApiError::rejected(decided.index, &decided.receipt))
            }
            Err(ProposeError::Append(AppendError::EventTooLarge { bytes, .. })) => {
                Err(ApiError::too_large(
                    "arguments",
                    format!("the event has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}"),
                ))
            }
            Err(ProposeError::Append(AppendError::Journal(error))) => {
                Err(Fault::from(error).into())
            }
            Err(error) => {
                tracing::warn!(%error, tenant = self.id, "an authorization request got no verdict");
                self.fail_open(pending).await
            }
        }
    }

    async fn explained(&self, answer: AuthorizationResponse) -> AuthorizationResponse {
        messages::explained(answer, self.rules.current().await.as_deref())
    }

    fn proposal(&self, pending: &PendingRequest, within: Duration) -> Result<Proposal, ApiError> {
        let proposal = Proposal::new(pending.event.clone())
            .map_err(|error| ApiError::invalid("tool", error.to_string()))?;
        let proposal = proposal
            .filtered(pending.arguments.clone())
            .stored_for(&pending.caller, self.content.argument_storage());
        Ok(proposal
            .within(within)
            .reported_elsewhere(Duration::from_secs(self.config.outcome_within_s)))
    }

    fn run(
        &self,
        authorization: Authorization,
        intent: &v1::Event,
        call: Option<Box<ToolCall>>,
    ) -> Box<RunningCall> {
        let session = intent
            .session
            .as_ref()
            .map_or_else(String::new, |it| it.session_id.clone());
        Box::new(RunningCall {
            authorization,
            deadline: Deadline::after(Duration::from_secs(self.config.outcome_within_s)),
            session,
            call,
        })
    }

    /// Without the ledger, only tools listed in `when_away` run, and each such call is recorded.
    async fn fail_open(&self, pending: PendingRequest) -> Result<RequestState, ApiError> {
        let Some(Body::ActionIntent(intent)) = &pending.event.body else {
            return Err(ApiError::unreachable("the event is not an action intent"));
        };
        let tool = intent.tool.as_ref().map_or("", |tool| tool.name.as_str());
        if needs_refusal(intent, &[])
            || !self
                .config
                .when_away
                .iter()
                .any(|pattern| matches_pattern(pattern, tool))
        {
            let cause = self
                .progress
                .fault()
                .map_or_else(String::new, |fault| format!(" ({fault})"));
            return Err(ApiError::unreachable(format!(
                "no verdict in time: do not run the call{cause}"
            )));
        }
        // Containments name such a session by its pseudonym, which only the ledger can confirm.
        let is_renamed =
            pending.event.session.as_ref().is_some_and(|it| {
                has_address(&it.session_id) || has_address(&it.parent_session_id)
            });
        if is_renamed || !self.containments.rules_out(&pending.event) {
            return Err(ApiError::unreachable(
                "no verdict in time, and the relay cannot rule out that the session is contained: \
                 do not run the call",
            ));
        }
        self.check_intake(2 * pending.event.encoded_len())?;
        self.remember_allowed(&pending, false).await?;
        let mut intent = v1::Event {
            provenance: pending.event.provenance.clone(),
            ..follow_up_event(&pending.event, |_| pending.event.body.clone())
        };
        if let (Some(arguments), ArgumentStorage::Always) =
            (pending.arguments, self.content.argument_storage())
        {
            self.content
                .queue
                .attach(&pending.caller, &mut intent, arguments);
        }
        let decision = follow_up_event(&pending.event, |_| {
            Some(Body::PolicyDecision(v1::PolicyDecision {
                engine: "proofline-relay".to_owned(),
                policy_id: "when_away".to_owned(),
                verdict: v1::Verdict::Allow.into(),
                intent_event_id: intent.event_id.clone(),
                reason: "the ledger was unreachable: the call ran without a verdict".to_owned(),
            }))
        });
        let answer = messages::unavailable(&pending.id);
        let record = IdempotencyRecord::new(pending.fingerprint, answer.clone());
        self.enqueue(&[intent.clone(), decision], vec![record.write(pending.key)])
            .await?;
        Ok(RequestState::Running(
            answer,
            self.run(
                Authorization::FailOpen(Box::new(intent)),
                &pending.event,
                pending.call,
            ),
        ))
    }

    /// Waits until the approval request in entry `index` is resolved.
    async fn is_approval_resolved(&self, index: u64, wait: Duration) -> bool {
        let until = Instant::now() + wait;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            match self
                .client
                .await_approvals(&self.collector_id, &[index], left)
                .await
            {
                Ok(states) if states.iter().any(|state| *state != ApprovalState::Waiting) => {
                    return true;
                }
                Ok(_) | Err(CallError::GaveUp { .. }) if left.is_zero() => return false,
                Ok(_) | Err(CallError::GaveUp { .. }) => {}
                // Nodes of the first release cannot report approvals, so the only way to find out
                // is to retry.
                Err(CallError::Refused(_)) => {
                    tokio::time::sleep(left.min(APPROVAL_POLL_INTERVAL)).await;
                    return true;
                }
            }
        }
    }

    /// Circuit breaker: while requests fail fast, one per `PROBE_INTERVAL` still tries the ledger.
    fn should_try_ledger(&self) -> bool {
        if self
            .progress
            .unreachable_for()
            .is_none_or(|away| away < UNREACHABLE_TIMEOUT)
        {
            return true;
        }
        let mut tried = self
            .requests
            .last_probe
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let is_due = tried.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        if is_due {
            *tried = Some(Instant::now());
        }
        is_due
    }

    /// Looks a request up, first among the open ones and then on disk.
    fn find_request(&self, key: &str) -> Result<RequestLookup, ApiError> {
        if let Some(open) = self
            .requests
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(key)
        {
            return Ok(RequestLookup::Open(Arc::clone(open)));
        }
        let Some(remembered) = IdempotencyRecord::read(&self.store, key)? else {
            return Ok(RequestLookup::NotFound);
        };
        match remembered.waits {
            Some(waits) => Ok(RequestLookup::Open(self.open_request(
                key,
                remembered.fingerprint,
                RequestState::AwaitingApproval(remembered.answer, Box::new(waits)),
            ))),
            // Its record serves only a report that the call ran. A retry is proposed anew.
            None if remembered.answer.verdict == Verdict::StepUp => Ok(RequestLookup::NotFound),
            None => Ok(RequestLookup::Completed(Box::new(remembered))),
        }
    }

    /// Opens a request, or returns the one that was opened concurrently.
    fn open_request(
        &self,
        key: &str,
        fingerprint: [u8; 32],
        stage: RequestState,
    ) -> Arc<OpenRequest> {
        let mut open = self
            .requests
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let new = || {
            Arc::new(OpenRequest {
                fingerprint,
                stage: Arc::new(tokio::sync::Mutex::new(stage)),
            })
        };
        Arc::clone(open.entry(key.to_owned()).or_insert_with(new))
    }

    fn close_request(&self, key: &str) {
        self.requests
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(key);
    }
}

enum RequestLookup {
    Open(Arc<OpenRequest>),
    Completed(Box<IdempotencyRecord>),
    NotFound,
}

impl RequestLookup {
    fn fingerprint(&self) -> Option<[u8; 32]> {
        match self {
            Self::Open(open) => Some(open.fingerprint),
            Self::Completed(remembered) => Some(remembered.fingerprint),
            Self::NotFound => None,
        }
    }
}

impl RequestState {
    fn answer(&self) -> Result<AuthorizationResponse, ApiError> {
        match self {
            Self::AwaitingApproval(answer, _)
            | Self::Running(answer, _)
            | Self::Completed(answer)
            | Self::Retryable(answer) => Ok(answer.clone()),
            Self::Undecided => Err(ApiError::unreachable(
                "the authorization request has no verdict yet",
            )),
        }
    }
}

/// Builds another event with the same session and attribution. `body` receives the id of `base`.
fn follow_up_event(base: &v1::Event, body: impl FnOnce(Vec<u8>) -> Option<Body>) -> v1::Event {
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        observed_unix_ns: clock::now_unix_ns(),
        payloads: Vec::new(),
        provenance: None,
        body: body(base.event_id.clone()),
        ..base.clone()
    }
}

fn is_unreadable(event: &v1::Event, findings: &[v1::Finding]) -> bool {
    matches!(&event.body, Some(Body::ActionIntent(intent)) if needs_refusal(intent, findings))
}

fn matches_pattern(pattern: &str, tool: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == tool, |beginning| tool.starts_with(beginning))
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

fn decided(proposed: &ProposalResult<Permit>) -> &ProposalDecision {
    match proposed {
        ProposalResult::Allowed(permit) => permit.decided(),
        ProposalResult::Denied(decided)
        | ProposalResult::ApprovalNeeded(decided)
        | ProposalResult::StepUpNeeded(decided)
        | ProposalResult::Rejected(decided) => decided,
    }
}

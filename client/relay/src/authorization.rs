//! The authorization pipeline: from a caller's request to the ledger's verdict, and on to the
//! outcome of the call.
//!
//! [`Authorizer::attempt`] lists the steps. The relay evaluates no rules: it describes the call
//! as an intent, and the ledger decides.
//!
//! Requests are idempotent for `ids_kept_s`: a retry under the same id gets the same response, also
//! after a crash of either side, unless an approval or a sign-in has changed the verdict. Allowed
//! requests are recovered from the lanes' journals; other responses are written to the relay's disk
//! before they are sent.

mod action_retry;
mod approvals;
mod dependencies;
mod fail_open;
mod idempotency;
mod intent;
mod legacy;
mod messages;
mod open_requests;
mod outcome;
mod pending;
mod provenance;
mod reported;
mod verdicts;

use std::{sync::Arc, time::Duration};

use proofline_client::Proposer;
use proofline_proto::v1;
use tokio::time::Instant;

use self::{
    approvals::ApprovalTracker,
    intent::{ClassifiedCall, Intent, IntentBuilder, ValidRequest},
    open_requests::{OpenRequests, RequestLookup},
    pending::PendingRequest,
    verdicts::{Attempt, VerdictResolver},
};
pub(crate) use self::{
    dependencies::Dependencies,
    idempotency::{intents_with_stored_outcome, stored_outcome},
    outcome::OutcomeRecorder,
};
use crate::{
    delivery::circuit_breaker::UNREACHABLE_TIMEOUT,
    identity::caller::Caller,
    issuing::TokenIssuer,
    protocol::{
        request::{AuthorizationRequest, TokenRecipient},
        response::{ApiError, AuthorizationResponse},
    },
    recording::{Recorder, event::request_id, telemetry::TelemetryReceiver},
    sessions::judged_calls::{CallerRecords, JudgedCall},
    storage::{TenantStorage, fault::Fault},
};

/// The longest that one request waits for an approval.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Answers one tenant's authorization requests.
#[derive(Debug)]
pub(crate) struct Authorizer {
    intents: IntentBuilder,
    approvals: Arc<ApprovalTracker>,
    requests: Arc<OpenRequests>,
    verdicts: Arc<VerdictResolver>,
    issuer: Arc<TokenIssuer>,
    recorder: Arc<Recorder>,
    telemetry: Arc<TelemetryReceiver>,
    storage: TenantStorage,
}

impl Authorizer {
    /// Returns the authorizer, and the recorder for the outcomes of the calls that it allows.
    pub(crate) fn open(
        tenant: &Dependencies,
        proposer: Proposer,
    ) -> Result<(Self, OutcomeRecorder), Fault> {
        let approvals = Arc::new(ApprovalTracker::open(tenant)?);
        let requests = Arc::new(OpenRequests::new(Arc::clone(&tenant.storage.store)));
        let verdicts = VerdictResolver::new(tenant, proposer, &requests, &approvals);
        let outcomes = OutcomeRecorder::new(tenant, &requests);

        let authorizer = Self {
            intents: IntentBuilder::new(tenant),
            approvals,
            requests,
            verdicts: Arc::new(verdicts),
            issuer: Arc::clone(&tenant.issuer),
            recorder: Arc::clone(&tenant.recorder),
            telemetry: Arc::clone(&tenant.telemetry),
            storage: tenant.storage.clone(),
        };
        Ok((authorizer, outcomes))
    }

    /// Requests a verdict from the ledger. `credential` is that of a verified workload token.
    pub(crate) async fn authorize(
        &self,
        request: AuthorizationRequest,
        caller: &Caller,
        credential: Option<v1::Credential>,
    ) -> Result<AuthorizationResponse, ApiError> {
        let deadline = Instant::now() + request.timeout()?;
        self.intents.recall(&request, caller, deadline).await?;
        self.authorize_recalled(request, caller, credential, deadline)
            .await
    }

    /// If another relay has served the session meanwhile, describes the call again, by what the
    /// relay then knows to be a part of the session.
    async fn authorize_recalled(
        &self,
        request: AuthorizationRequest,
        caller: &Caller,
        credential: Option<v1::Credential>,
        deadline: Instant,
    ) -> Result<AuthorizationResponse, ApiError> {
        let first = ValidRequest::new(request.clone(), caller, deadline)?;
        match self.attempt(first, credential.clone()).await {
            Err(problem) if problem.is_stale_memory() => {
                self.intents.recall(&request, caller, deadline).await?;
                let second = ValidRequest::new(request, caller, deadline)?;
                self.attempt(second, credential).await
            }
            answer => answer,
        }
    }

    async fn attempt(
        &self,
        mut request: ValidRequest<'_>,
        credential: Option<v1::Credential>,
    ) -> Result<AuthorizationResponse, ApiError> {
        let caller = request.caller;

        // Classify before redacting: the tool map needs the real arguments.
        let mut call = self.intents.classify(&mut request, credential).await?;
        let mut intent = self.intents.redact(&request, &mut call)?;
        self.approvals.prepare(&request, &call, &mut intent).await?;

        // A retry gets the first answer, even if the tool map has changed since.
        let earlier = self.earlier_attempt(&request, &call, &mut intent).await?;
        let recipient = request.body.token_recipient;
        let token_requested = self.request_token(&call, &mut intent, recipient);
        let finish = |answer| {
            let answer = messages::with_values(answer, &call.unreadable);
            messages::with_token_error(answer, token_requested)
        };
        if let RequestLookup::Completed(record) = earlier {
            return Ok(finish(record.answer));
        }

        // Record the prompt first: it may be where a target of the call came from.
        intent.link_to_prompt(self.recorder.prompt_of(&request.body, caller).await?);
        let targets = self
            .intents
            .trace_targets(&request, &call, &mut intent)
            .await?;

        let deadline = request.deadline;
        let judged = JudgedCall::of(&request.body, &intent.event, &self.storage.content)?;
        let pending = self
            .intents
            .pending_request(request, &call, intent, targets)?;
        let answer = self.decide(pending, earlier, recipient, deadline).await?;

        self.remember_verdict(judged, &answer, caller).await;
        Ok(finish(answer))
    }

    /// Adds a token request to the intent, or says why it cannot. Returns `None` if no token is
    /// due. The request's values are in the log already, so they skip the privacy filter.
    fn request_token(
        &self,
        call: &ClassifiedCall,
        intent: &mut Intent,
        recipient: TokenRecipient,
    ) -> Option<Result<(), String>> {
        let request = self.issuer.request(&call.maps, &intent.event, recipient)?;
        Some(request.map(|request| intent.event.token_request = Some(request)))
    }

    /// Returns the response to an earlier request, and waits for its approval if it needs one.
    pub(crate) async fn wait(
        &self,
        id: &str,
        caller: &Caller,
        recipient: TokenRecipient,
        wait: Duration,
    ) -> Result<AuthorizationResponse, ApiError> {
        let open = match self.requests.find(&request_id(caller, id))? {
            RequestLookup::Completed(record) => return Ok(record.answer),
            RequestLookup::Open(open) => open,
            RequestLookup::NotFound => return Err(ApiError::unknown_id(id)),
        };

        let wait = wait.min(WAIT_MAX);
        let until = Instant::now() + wait;

        // This wait ends when the caller disconnects, so an approval is not used up for nobody.
        let mut resolved = None;
        if !wait.is_zero()
            && let Some((answer, index)) = open.awaited_approval(UNREACHABLE_TIMEOUT).await
        {
            if !self.approvals.is_resolved(index, wait).await {
                return Ok(answer);
            }
            resolved = Some(index);
        }

        let deadline = until.max(Instant::now()) + UNREACHABLE_TIMEOUT;
        let poll = || {
            self.verdicts.resolve(
                Arc::clone(&open),
                Attempt::Poll { resolved },
                recipient,
                deadline,
            )
        };
        match poll().await {
            Err(problem) if problem.is_stale_memory() => poll().await,
            answer => answer,
        }
    }

    /// Returns the lanes on which intents are proposed.
    pub(crate) fn proposer(&self) -> &Proposer {
        self.verdicts.proposer()
    }

    /// Looks up the request's id, and refuses it if it was used for another call. The intent takes
    /// over the fingerprint of an earlier attempt.
    async fn earlier_attempt(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
        intent: &mut Intent,
    ) -> Result<RequestLookup, ApiError> {
        let earlier = self.requests.find(&request.key)?;
        let Some(stored) = earlier.fingerprint() else {
            return Ok(earlier);
        };

        let is_same_call = stored == intent.fingerprint
            || self
                .approvals
                .legacy()
                .has_fingerprint(stored, request, call, intent)
                .await?;
        if !is_same_call {
            return Err(ApiError::reused(&request.id));
        }

        intent.fingerprint = stored;
        Ok(earlier)
    }

    /// Gets the verdict. Concurrent attempts under one id share one open request, and so one
    /// verdict.
    async fn decide(
        &self,
        pending: PendingRequest,
        earlier: RequestLookup,
        recipient: TokenRecipient,
        deadline: Instant,
    ) -> Result<AuthorizationResponse, ApiError> {
        let open = match earlier {
            RequestLookup::Open(open) => open,
            RequestLookup::Completed(_) | RequestLookup::NotFound => {
                self.requests.open_undecided(&pending)
            }
        };

        // Another call may have taken the id since it was looked up.
        if open.fingerprint != pending.fingerprint {
            return Err(ApiError::reused(&pending.id));
        }

        let attempt = Attempt::Request(Box::new(pending));
        self.verdicts
            .resolve(open, attempt, recipient, deadline)
            .await
    }

    /// Remembers what a hook or a proxy was told, so that telemetry of the same call is recognized.
    async fn remember_verdict(
        &self,
        judged: Option<(String, JudgedCall)>,
        answer: &AuthorizationResponse,
        caller: &Caller,
    ) {
        let Some((root_session, mut call)) = judged else {
            return;
        };

        call.is_allowed = answer.go;
        call.awaits_confirmation = answer.awaits_confirmation;
        let records = CallerRecords {
            store: &self.storage.store,
            caller: caller.name(),
        };
        records.remember_call(&root_session, &call).await;
    }
}

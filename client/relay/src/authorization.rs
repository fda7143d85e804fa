//! The authorization pipeline: from a caller's request to the ledger's verdict, and on to the
//! outcome of the call.
//!
//! [`Authorizer::attempt`] lists the steps. The relay evaluates no rules: it describes the call
//! as an intent, and the ledger decides.
//!
//! Requests are idempotent for `ids_kept_s`, through any relay: a retry under the same id gets the same
//! response, unless an approval, a sign-in, a containment or the end of the call has changed that.
//!
//! A request can have three copies: in memory while it is open, in the relay's store, and in the ledger.
//! The first row that applies decides:
//!
//! | the request | which copy wins | where |
//! |---|---|---|
//! | has an id that this relay knows for another call | the relay's: the request is refused | `earlier_attempt` |
//! | was allowed, and the ledger has stopped it since | the ledger's: the permission is not repeated | `repeats` |
//! | was allowed, and its call has ended | the ledger's: it is refused, or is a new call if ids may be reused | `repeats` |
//! | is open in memory | that one: concurrent attempts share its verdict | `open_requests` |
//! | is held in the store | the store's, which is opened again | `open_requests` |
//! | has a final response in the store | the store's, unless it asked for a sign-in | `open_requests` |
//! | is unknown here | the ledger's: it is proposed, and the commit recognizes a repeat | `verdicts`, `logged` |

mod action_retry;
mod approval_watch;
mod approvals;
mod dependencies;
mod fail_open;
mod hook_reports;
mod intent;
mod legacy;
mod logged;
mod messages;
mod open_requests;
mod outcome;
mod pending;
mod proofs;
mod provenance;
mod repeats;
mod reported;
mod shell_tokens;
mod stored_outcomes;
mod verdicts;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, TryFutureExt as _};
use proofline_client::Proposer;
use tokio::time::Instant;

use self::{
    approvals::ApprovalTracker,
    intent::{ClassifiedCall, Intent, IntentBuilder, ValidRequest},
    logged::{LoggedCalls, logged_fingerprint},
    open_requests::{OpenRequests, RequestLookup},
    pending::PendingRequest,
    repeats::IdReuse,
    verdicts::{Attempt, VerdictResolver},
};
pub(crate) use self::{
    dependencies::Dependencies,
    hook_reports::HookReport,
    outcome::OutcomeRecorder,
    proofs::ProofSubject,
    shell_tokens::ShellTokens,
    stored_outcomes::{intents_with_stored_outcome, stored_outcome},
};
use crate::{
    delivery::{circuit_breaker::UNREACHABLE_TIMEOUT, registration::Registration},
    identity::caller::Caller,
    issuing::TokenIssuer,
    protocol::{
        request::{AuthorizationRequest, TokenRecipient},
        response::{ApiError, AuthorizationResponse},
    },
    recording::{Recorder, event::request_id, telemetry::TelemetryReceiver},
    sessions::{
        Sessions,
        judged_calls::{CallerRecords, VIA_HOOK},
        prompts::SessionLocks,
    },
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
    sessions: Arc<Sessions>,
    registration: Arc<Registration>,
    logged: LoggedCalls,
    outcomes: Arc<OutcomeRecorder>,
    report_locks: SessionLocks,
}

impl Authorizer {
    /// Returns the authorizer, and the recorder for the outcomes of the calls that it allows.
    pub(crate) fn open(
        tenant: &Dependencies,
        proposer: Proposer,
    ) -> Result<(Self, Arc<OutcomeRecorder>), Fault> {
        let approvals = Arc::new(ApprovalTracker::open(tenant)?);
        let requests = Arc::new(OpenRequests::new(Arc::clone(&tenant.storage.store)));
        let verdicts = VerdictResolver::new(tenant, proposer, &requests, &approvals);
        let outcomes = Arc::new(OutcomeRecorder::new(tenant, &requests));

        let authorizer = Self {
            intents: IntentBuilder::new(tenant),
            approvals,
            requests,
            verdicts: Arc::new(verdicts),
            issuer: Arc::clone(&tenant.issuer),
            recorder: Arc::clone(&tenant.recorder),
            telemetry: Arc::clone(&tenant.telemetry),
            storage: tenant.storage.clone(),
            sessions: Arc::clone(&tenant.sessions),
            registration: Arc::clone(&tenant.registration),
            logged: LoggedCalls::new(tenant),
            outcomes: Arc::clone(&outcomes),
            report_locks: SessionLocks::default(),
        };
        Ok((authorizer, outcomes))
    }

    /// Requests a verdict from the ledger.
    pub(crate) async fn authorize(
        &self,
        request: AuthorizationRequest,
        caller: &Caller,
    ) -> Result<AuthorizationResponse, ApiError> {
        let deadline = Instant::now() + request.timeout()?;
        self.intents.recall(&request, caller, deadline).await?;
        self.authorize_recalled(request, caller, deadline).await
    }

    /// Reloads the session and retries if another relay has changed it.
    async fn authorize_recalled(
        &self,
        request: AuthorizationRequest,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<AuthorizationResponse, ApiError> {
        let request = &request;
        let mut is_first = true;
        until_current(|| {
            let is_recalled = std::mem::take(&mut is_first);
            async move {
                if !is_recalled {
                    self.intents.recall(request, caller, deadline).await?;
                }
                self.attempt(ValidRequest::new(request.clone(), caller, deadline)?)
                    .await
            }
        })
        .await
    }

    async fn attempt(
        &self,
        mut request: ValidRequest<'_>,
    ) -> Result<AuthorizationResponse, ApiError> {
        let caller = request.caller;

        // Classify before redacting: the tool map needs the real arguments.
        let mut call = self.intents.classify(&mut request).await?;
        let mut intent = self.intents.redact(&request, &mut call)?;
        self.approvals.prepare(&request, &call, &mut intent).await?;

        // A retry gets the first answer, even if the tool map has changed since.
        let earlier = self.earlier_attempt(&request, &call, &mut intent).await?;
        let reuse = if request.body.via == VIA_HOOK {
            IdReuse::Allowed
        } else {
            IdReuse::Forbidden
        };
        let earlier = self
            .recheck(&request.key, earlier, reuse, request.deadline)
            .await?;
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
        self.records_of(caller)
            .remember_call(&request.body, &intent.event, &self.storage.content)
            .await?;
        let pending = self
            .intents
            .pending_request(request, &call, intent, targets)?;
        let answer = self.decide(pending, earlier, recipient, deadline).await?;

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
        let key = request_id(caller, id);

        // The large steps are boxed, because thousands of these futures may wait at once.
        let mut found = self
            .recheck(
                &key,
                self.requests.find(&key)?,
                IdReuse::Forbidden,
                self.logged.deadline(),
            )
            .boxed()
            .await?;
        if matches!(found, RequestLookup::NotFound) {
            let answer = until_current(|| {
                self.take_over(id, caller, recipient)
                    .map_err(ApiError::asking_to_resend)
            })
            .boxed()
            .await?;
            if answer.wait.is_none() {
                return Ok(answer);
            }
            found = self.requests.find(&key)?;
        }

        let open = match found {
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
            let attempt = Attempt::Poll { resolved };
            let answer = self
                .verdicts
                .resolve(Arc::clone(&open), attempt, recipient, deadline);
            answer.map_err(ApiError::asking_to_resend)
        };
        until_current(poll).boxed().await
    }

    /// Serves the waits for approvals, and never returns.
    pub(crate) fn watch_approvals(&self) -> impl Future<Output = ()> + use<> {
        Arc::clone(&self.approvals.watch).run(Arc::clone(&self.registration))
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
            || stored == logged_fingerprint(&intent.event)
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

    fn records_of<'a>(&'a self, caller: &'a Caller) -> CallerRecords<'a> {
        CallerRecords {
            store: &self.storage.store,
            caller: caller.name(),
        }
    }
}

/// Retries twice on stale memory: to load the session, and to learn that another relay wrote to it.
/// Retries on stale maps until the attempt's deadline.
async fn until_current<T, F: Future<Output = Result<T, ApiError>>>(
    mut attempt: impl FnMut() -> F,
) -> Result<T, ApiError> {
    let mut retries = 0..2;
    loop {
        match attempt().await {
            Err(problem) if problem.is_stale_memory() && retries.next().is_some() => (),
            Err(problem) if problem.is_stale_maps() => (),
            answer => return answer,
        }
    }
}

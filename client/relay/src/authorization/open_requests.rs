//! A tenant's open authorization requests, and the state of each.
//!
//! A request is open from its first attempt until its response is final and, if the call ran, its
//! outcome is recorded. After that only its idempotency record is left.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use proofline_client::Permit;
use proofline_proto::v1;

use super::{
    idempotency::IdempotencyRecord,
    pending::{PendingApproval, PendingRequest, session_id},
    reported::ReportedOutcomes,
};
use crate::{
    clock::Deadline,
    config::TenantConfig,
    issuing::Grant,
    protocol::response::{ApiError, AuthorizationResponse, Verdict},
    sessions::{missing_results::AwaitedResult, tool_call::ToolCall},
    storage::{fault::Fault, store::RelayStore},
};

/// The authorization requests that are not completed, by their keys.
#[derive(Debug)]
pub(super) struct OpenRequests {
    by_key: Mutex<HashMap<String, Arc<OpenRequest>>>,
    store: Arc<RelayStore>,
    pub(super) outcomes: ReportedOutcomes,
}

impl OpenRequests {
    pub(super) fn new(store: Arc<RelayStore>) -> Self {
        Self {
            by_key: Mutex::default(),
            store,
            outcomes: ReportedOutcomes::default(),
        }
    }

    /// Looks a request up, first among the open ones and then on disk.
    pub(super) fn find(&self, key: &str) -> Result<RequestLookup, Fault> {
        if let Some(open) = self.lock().get(key) {
            return Ok(RequestLookup::Open(Arc::clone(open)));
        }
        let Some(record) = IdempotencyRecord::read(&self.store, key)? else {
            return Ok(RequestLookup::NotFound);
        };

        Ok(match record.waits {
            Some(approval) => {
                let state = RequestState::AwaitingApproval(record.answer, Box::new(approval));
                RequestLookup::Open(self.open(key, record.fingerprint, state))
            }
            // Its record serves only a report that the call ran. A retry is proposed anew.
            None if record.answer.verdict == Verdict::StepUp => RequestLookup::NotFound,
            None => RequestLookup::Completed(Box::new(record)),
        })
    }

    /// Opens a request, or returns the one that was opened concurrently.
    pub(super) fn open(
        &self,
        key: &str,
        fingerprint: [u8; 32],
        state: RequestState,
    ) -> Arc<OpenRequest> {
        let new = || {
            Arc::new(OpenRequest {
                fingerprint,
                state: state.into(),
            })
        };
        Arc::clone(self.lock().entry(key.to_owned()).or_insert_with(new))
    }

    pub(super) fn open_undecided(&self, pending: &PendingRequest) -> Arc<OpenRequest> {
        self.open(&pending.key, pending.fingerprint, RequestState::Undecided)
    }

    pub(super) fn close(&self, key: &str) {
        self.lock().remove(key);
    }

    /// Returns the requests that are open now.
    pub(super) fn all(&self) -> Vec<(String, Arc<OpenRequest>)> {
        self.lock()
            .iter()
            .map(|(key, open)| (key.clone(), Arc::clone(open)))
            .collect()
    }

    /// Returns the lowest key with this prefix whose call is running.
    pub(super) fn first_running(&self, prefix: &str) -> Option<String> {
        let is_running = |open: &OpenRequest| {
            open.state
                .try_lock()
                .is_ok_and(|state| matches!(*state, RequestState::Running(..)))
        };

        self.lock()
            .iter()
            .filter(|(key, open)| key.starts_with(prefix) && is_running(open))
            .map(|(key, _)| key)
            .min()
            .cloned()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Arc<OpenRequest>>> {
        self.by_key.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What is known under a request's key.
pub(super) enum RequestLookup {
    Open(Arc<OpenRequest>),
    Completed(Box<IdempotencyRecord>),
    NotFound,
}

impl RequestLookup {
    pub(super) fn fingerprint(&self) -> Option<[u8; 32]> {
        match self {
            Self::Open(open) => Some(open.fingerprint),
            Self::Completed(record) => Some(record.fingerprint),
            Self::NotFound => None,
        }
    }
}

/// One open authorization request. A concurrent retry waits for the same response.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) fingerprint: [u8; 32],
    /// Held for a whole transition, including the wait for the ledger.
    pub(super) state: tokio::sync::Mutex<RequestState>,
}

impl OpenRequest {
    /// Returns the response that requested an approval, and its entry, if the request awaits one.
    /// Gives up if another attempt holds the request for longer than `timeout`.
    pub(super) async fn awaited_approval(
        &self,
        timeout: Duration,
    ) -> Option<(AuthorizationResponse, u64)> {
        match &*tokio::time::timeout(timeout, self.state.lock())
            .await
            .ok()?
        {
            RequestState::AwaitingApproval(answer, approval) => {
                Some((answer.clone(), approval.index))
            }
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) enum RequestState {
    Undecided,
    /// Its entry has requested an approval.
    AwaitingApproval(AuthorizationResponse, Box<PendingApproval>),
    /// The call may run, and its outcome is awaited.
    Running(AuthorizationResponse, Box<RunningCall>),
    Completed(AuthorizationResponse),
    /// The response is not final: a retry is proposed anew.
    Retryable(AuthorizationResponse),
}

impl RequestState {
    pub(super) fn answer(&self) -> Result<AuthorizationResponse, ApiError> {
        match self {
            Self::AwaitingApproval(answer, _)
            | Self::Running(answer, _)
            | Self::Completed(answer)
            | Self::Retryable(answer) => Ok(answer.clone()),
            Self::Undecided => Err(Self::no_verdict_yet()),
        }
    }

    pub(super) fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Running(_, running) => running.grant.as_deref(),
            _ => None,
        }
    }

    pub(super) fn no_verdict_yet() -> ApiError {
        ApiError::unreachable("the authorization request has no verdict yet")
    }

    /// Ends a running call. Returns its permit, if the ledger allowed it, for the report of its
    /// outcome.
    pub(super) fn complete(&mut self, answer: AuthorizationResponse) -> Option<Permit> {
        let Self::Running(_, running) = std::mem::replace(self, Self::Completed(answer)) else {
            return None;
        };

        match running.authorization {
            Authorization::Permit(permit) => Some(permit),
            Authorization::FailOpen(_) => None,
        }
    }
}

/// An allowed call whose outcome has not been reported.
#[derive(Debug)]
pub(super) struct RunningCall {
    pub(super) authorization: Authorization,
    /// After that its outcome is UNKNOWN.
    pub(super) deadline: Deadline,
    pub(super) session: String,
    /// What was called, for what its result shows. After a restart it is in the session's memory.
    pub(super) call: Option<Box<ToolCall>>,
    pub(super) payment: Payment,
    pub(super) result: AwaitedResult,
    /// Only a running call gets its access token again.
    pub(super) grant: Option<Box<Grant>>,
}

impl RunningCall {
    pub(super) fn new(
        authorization: Authorization,
        intent: &v1::Event,
        (call, result): (Option<Box<ToolCall>>, AwaitedResult),
        config: &TenantConfig,
    ) -> Box<Self> {
        Box::new(Self {
            authorization,
            deadline: outcome_deadline(config),
            session: session_id(intent).to_owned(),
            call,
            payment: Payment::of(intent),
            result,
            grant: None,
        })
    }

    /// Returns the id of its intent.
    pub(super) fn event_id(&self) -> Vec<u8> {
        match &self.authorization {
            Authorization::Permit(permit) => permit.decided().event_id.clone(),
            Authorization::FailOpen(intent) => intent.event_id.clone(),
        }
    }
}

/// The money that an intent asks to pay.
#[derive(Debug, Default)]
pub(super) struct Payment {
    pub(super) amount_minor: u64,
    pub(super) currency: String,
}

impl Payment {
    pub(super) fn of(intent: &v1::Event) -> Self {
        match &intent.body {
            Some(v1::event::Body::ActionIntent(intent)) => Self {
                amount_minor: intent.amount_minor,
                currency: intent.currency.clone(),
            },
            _ => Self::default(),
        }
    }
}

/// Returns by when a call that runs now must report its outcome.
pub(super) fn outcome_deadline(config: &TenantConfig) -> Deadline {
    Deadline::after(Duration::from_secs(config.outcome_within_s))
}

/// Why a call may run.
#[derive(Debug)]
pub(super) enum Authorization {
    Permit(Permit),
    /// The ledger was unreachable. Holds the queued intent.
    FailOpen(Box<v1::Event>),
}

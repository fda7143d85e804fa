//! A tenant's open authorization requests, and the state of each.
//!
//! A request is open from its first attempt until its response is final and, if the call ran, its
//! outcome is recorded. After that only its record is left.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proofline_client::{Content, Permit};

use super::{pending::PendingRequest, reported::ReportedOutcomes};
use crate::{
    clock::Deadline,
    config::TenantConfig,
    issuing::Grant,
    protocol::response::{ApiError, AuthorizationResponse, Verdict},
    sessions::{call_record::CallRecord, missing_results::AwaitedResult, tool_call::ToolCall},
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
        if let Some(open) = self.by_key.lock().get(key) {
            return Ok(RequestLookup::Open(Arc::clone(open)));
        }
        let Some(record) = CallRecord::read(&self.store, key)? else {
            return Ok(RequestLookup::NotFound);
        };

        Ok(match record.answer.verdict {
            _ if record.is_held => RequestLookup::Open(self.open(
                key,
                record.fingerprint,
                RequestState::AwaitingApproval(record, None),
            )),
            // Its record serves only a report that the call ran. A retry is proposed anew.
            Verdict::StepUp => RequestLookup::NotFound,
            _ => RequestLookup::Completed(record),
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
        Arc::clone(self.by_key.lock().entry(key.to_owned()).or_insert_with(new))
    }

    pub(super) fn open_undecided(&self, pending: &PendingRequest) -> Arc<OpenRequest> {
        self.open(&pending.key, pending.fingerprint, RequestState::Undecided)
    }

    pub(super) fn close(&self, key: &str) {
        self.by_key.lock().remove(key);
    }

    /// Returns the requests that are open now.
    pub(super) fn all(&self) -> Vec<(String, Arc<OpenRequest>)> {
        self.by_key
            .lock()
            .iter()
            .map(|(key, open)| (key.clone(), Arc::clone(open)))
            .collect()
    }

    /// Returns the lowest key with this prefix whose call is running in the foreground.
    pub(super) fn first_running(&self, prefix: &str) -> Option<String> {
        let is_running = |open: &OpenRequest| {
            open.state.try_lock().is_ok_and(
                |state| matches!(&*state, RequestState::Running(it) if !it.record.is_background),
            )
        };

        self.by_key
            .lock()
            .iter()
            .filter(|(key, open)| key.starts_with(prefix) && is_running(open))
            .map(|(key, _)| key)
            .min()
            .cloned()
    }
}

/// What is known under a request's key.
pub(super) enum RequestLookup {
    Open(Arc<OpenRequest>),
    Completed(Box<CallRecord>),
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
            RequestState::AwaitingApproval(record, _) => {
                Some((record.answer.clone(), record.index()?))
            }
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) enum RequestState {
    Undecided,
    /// Its entry has requested an approval. The arguments are kept only in memory: after a restart
    /// they are stored for that entry, and not again for the retry.
    AwaitingApproval(Box<CallRecord>, Option<Content>),
    /// The call may run, and its outcome is awaited.
    Running(RunningCall),
    /// It was allowed, and has its outcome.
    Ended(AuthorizationResponse),
    Completed(AuthorizationResponse),
    /// The response is not final: a retry is proposed anew.
    Retryable(AuthorizationResponse),
}

impl RequestState {
    pub(super) fn answer(&self) -> Result<AuthorizationResponse, ApiError> {
        match self {
            Self::AwaitingApproval(record, _) | Self::Running(RunningCall { record, .. }) => {
                Ok(record.answer.clone())
            }
            Self::Ended(answer) | Self::Completed(answer) | Self::Retryable(answer) => {
                Ok(answer.clone())
            }
            Self::Undecided => Err(Self::no_verdict_yet()),
        }
    }

    pub(super) fn grant(&self) -> Option<&Grant> {
        match self {
            Self::Running(running) => running.record.grant.as_deref(),
            _ => None,
        }
    }

    pub(super) fn no_verdict_yet() -> ApiError {
        ApiError::unreachable("the authorization request has no verdict yet")
    }

    /// Ends a running call. Returns its permit, if the ledger allowed it, for the report of its
    /// outcome.
    pub(super) fn end(&mut self) -> Option<Permit> {
        let Self::Running(running) = self else {
            return None;
        };
        let permit = running.permit.take();
        *self = Self::Ended(running.record.answer.clone());
        permit.map(|permit| *permit)
    }
}

/// An allowed call whose outcome has not been reported.
#[derive(Debug)]
pub(super) struct RunningCall {
    pub(super) record: Box<CallRecord>,
    /// `None` if the ledger was unreachable, so that its intent went through the queue.
    pub(super) permit: Option<Box<Permit>>,
    /// After that its outcome is UNKNOWN.
    pub(super) deadline: Deadline,
    /// What was called, for what its result shows. After a restart it is in the session's memory.
    pub(super) call: Option<Box<ToolCall>>,
    pub(super) result: AwaitedResult,
}

/// Returns by when a call that runs now must report its outcome.
pub(super) fn outcome_deadline(config: &TenantConfig) -> Deadline {
    Deadline::after(Duration::from_secs(config.outcome_within_s))
}

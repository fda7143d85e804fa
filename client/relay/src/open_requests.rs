//! A tenant's open authorization requests, and the state of each. The `authorization` module makes
//! the transitions.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use proofline_client::{Content, Permit};
use proofline_proto::v1;
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{
    clock::Deadline,
    in_flight::InFlight,
    response::{ApiError, AuthorizationResponse},
    tool_call::ToolCall,
};

/// The authorization requests that are not completed.
#[derive(Debug, Default)]
pub(crate) struct OpenRequests {
    pub(crate) open: Mutex<HashMap<String, Arc<OpenRequest>>>,
    pub(crate) last_probe: Mutex<Option<Instant>>,
    /// The outcomes that are on their way to the log, by tree of sessions.
    pub(crate) outcomes: InFlight,
}

/// One open authorization request. A concurrent retry waits for the same response.
#[derive(Debug)]
pub(crate) struct OpenRequest {
    pub(crate) fingerprint: [u8; 32],
    pub(crate) stage: Arc<tokio::sync::Mutex<RequestState>>,
}

#[derive(Debug)]
pub(crate) enum RequestState {
    Undecided,
    /// Its entry has requested an approval.
    AwaitingApproval(AuthorizationResponse, Box<PendingApproval>),
    /// The call may run, and its outcome is awaited.
    Running(AuthorizationResponse, Box<RunningCall>),
    Completed(AuthorizationResponse),
    /// The response is not final: a retry is proposed anew.
    Retryable(AuthorizationResponse),
}

/// An allowed call whose outcome has not been reported.
#[derive(Debug)]
pub(crate) struct RunningCall {
    pub(crate) authorization: Authorization,
    /// After that its outcome is UNKNOWN.
    pub(crate) deadline: Deadline,
    pub(crate) session: String,
    /// What was called, for what its result shows. After a restart it is in the session's memory.
    pub(crate) call: Option<Box<ToolCall>>,
}

impl RunningCall {
    /// Returns the id of its intent.
    pub(crate) fn event_id(&self) -> Vec<u8> {
        match &self.authorization {
            Authorization::Permit(permit) => permit.decided().event_id.clone(),
            Authorization::FailOpen(intent) => intent.event_id.clone(),
        }
    }
}

#[derive(Debug)]
pub(crate) enum Authorization {
    Permit(Permit),
    /// The ledger was unreachable. Holds the queued intent.
    FailOpen(Box<v1::Event>),
}

/// An authorization request that is ready to be proposed.
pub(crate) struct PendingRequest {
    pub(crate) id: String,
    pub(crate) key: String,
    pub(crate) fingerprint: [u8; 32],
    pub(crate) caller: String,
    /// It has passed the privacy filter.
    pub(crate) event: v1::Event,
    pub(crate) arguments: Option<Content>,
    /// Its untrusted targets, which are stored only if it needs approval.
    pub(crate) for_approver: Option<Content>,
    pub(crate) call: Option<Box<ToolCall>>,
}

/// A request that awaits approval, in the form in which it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PendingApproval {
    pub(crate) index: u64,
    key: String,
    event: Vec<u8>,
    /// Kept only in memory. After a restart they are stored for the entry that requested the
    /// approval, and not again for the retry.
    #[serde(skip)]
    arguments: Option<Content>,
}

impl PendingApproval {
    pub(crate) fn new(index: u64, pending: &PendingRequest) -> Self {
        Self {
            index,
            key: pending.key.clone(),
            event: pending.event.encode_to_vec(),
            arguments: pending.arguments.clone(),
        }
    }

    /// Rebuilds the request, to propose it again.
    pub(crate) fn pending(
        &self,
        answer: &AuthorizationResponse,
        fingerprint: [u8; 32],
    ) -> Result<PendingRequest, ApiError> {
        let event = v1::Event::decode(self.event.as_slice())
            .map_err(|error| ApiError::unreachable(error.to_string()))?;
        let (key, arguments) = (self.key.clone(), self.arguments.clone());
        let caller = key
            .strip_suffix(&answer.id)
            .and_then(|rest| rest.strip_suffix('/'))
            .unwrap_or(&key)
            .to_owned();
        Ok(PendingRequest {
            id: answer.id.clone(),
            caller,
            key,
            fingerprint,
            event,
            arguments,
            for_approver: None,
            call: None,
        })
    }
}

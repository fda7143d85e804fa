//! A request that is ready for the ledger, and the form in which it is stored while it awaits an
//! approval.

use proofline_client::Content;
use proofline_proto::v1;
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{
    protocol::response::{ApiError, AuthorizationResponse},
    sessions::{
        Sessions, context_store::TreeState, missing_results::AwaitedResult, remembering::Clearance,
        tool_call::ToolCall,
    },
    storage::fault::Fault,
};

/// An authorization request that is ready to be proposed.
pub(super) struct PendingRequest {
    pub(super) id: String,
    pub(super) key: String,
    pub(super) fingerprint: [u8; 32],
    pub(super) caller: String,
    /// It has passed the privacy filter.
    pub(super) event: v1::Event,
    pub(super) arguments: Option<Content>,
    /// Its untrusted targets, which are stored only if it needs approval.
    pub(super) for_approver: Option<Content>,
    pub(super) call: Option<Box<ToolCall>>,
    /// The ledger had not said whether its session has a past, so the call may be read too mildly.
    pub(super) lacks_past: bool,
}

impl PendingRequest {
    pub(super) fn session_id(&self) -> &str {
        session_id(&self.event)
    }

    /// Adds the call to its session's memory, now that it may run.
    pub(super) async fn remember_allowed(
        &self,
        sessions: &Sessions,
        clearance: Clearance,
    ) -> Result<AwaitedResult, Fault> {
        let session = self
            .call
            .as_ref()
            .map_or(self.session_id(), |call| &call.session);
        match &self.call {
            Some(call) => {
                sessions
                    .remember_allowed(&self.caller, &self.key, call, clearance)
                    .await?
            }
            None => {
                sessions
                    .mark(&self.caller, session, TreeState::UNKNOWN)
                    .await?
            }
        }

        let tree = sessions.tree(&self.caller, session)?;
        Ok(sessions.missing_results.begin(&tree, self.call.as_deref()))
    }
}

/// A request that awaits approval, in the form in which it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PendingApproval {
    pub(super) index: u64,
    key: String,
    event: Vec<u8>,
    /// Kept only in memory. After a restart they are stored for the entry that requested the
    /// approval, and not again for the retry.
    #[serde(skip)]
    arguments: Option<Content>,
}

impl PendingApproval {
    pub(super) fn new(index: u64, pending: &PendingRequest) -> Self {
        Self {
            index,
            key: pending.key.clone(),
            event: pending.event.encode_to_vec(),
            arguments: pending.arguments.clone(),
        }
    }

    /// Rebuilds the request, to propose it again.
    pub(super) fn pending(
        &self,
        answer: &AuthorizationResponse,
        fingerprint: [u8; 32],
    ) -> Result<PendingRequest, ApiError> {
        let event = v1::Event::decode(self.event.as_slice())
            .map_err(|error| ApiError::unreachable(error.to_string()))?;

        // The key is the caller's name, a slash and the id.
        let caller = self
            .key
            .strip_suffix(&answer.id)
            .and_then(|rest| rest.strip_suffix('/'))
            .unwrap_or(&self.key);

        Ok(PendingRequest {
            id: answer.id.clone(),
            caller: caller.to_owned(),
            key: self.key.clone(),
            fingerprint,
            event,
            arguments: self.arguments.clone(),
            for_approver: None,
            call: None,
            lacks_past: false,
        })
    }
}

/// Returns the id of an event's session, which is empty if it has none.
pub(super) fn session_id(event: &v1::Event) -> &str {
    event
        .session
        .as_ref()
        .map_or("", |session| &session.session_id)
}

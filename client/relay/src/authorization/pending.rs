//! A request that is ready for the ledger.

use proofline_client::Content;
use proofline_client::ProposalDecision;
use proofline_proto::v1;

use crate::sessions::call_record::{CallRecord, request_of};
use crate::{
    protocol::response::AuthorizationResponse,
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
    /// Rebuilds a request from its record, to propose it again.
    pub(super) fn from_record(record: &CallRecord, arguments: Option<Content>) -> Self {
        let (key, caller, id) = request_of(&record.intent);
        Self {
            id: id.to_owned(),
            caller: caller.to_owned(),
            key: key.to_owned(),
            fingerprint: record.fingerprint,
            event: record.intent.clone(),
            arguments,
            for_approver: None,
            call: None,
            lacks_past: false,
        }
    }

    pub(super) fn record(
        &self,
        decision: &ProposalDecision,
        answer: AuthorizationResponse,
    ) -> Box<CallRecord> {
        CallRecord::new(
            self.fingerprint,
            v1::Event {
                event_id: decision.event_id.clone(),
                ..self.event.clone()
            },
            answer,
        )
    }

    /// Returns whether this retry is proposed in place of the request that was held.
    pub(super) fn replaces(&self, held: &Self) -> bool {
        let commits = |request: &Self| match &request.event.body {
            Some(v1::event::Body::ActionIntent(intent)) => {
                Vec::from_iter(intent.commits().map(str::to_owned))
            }
            _ => Vec::new(),
        };
        self.event.body == held.event.body
            || self.event.tool_maps_digest != held.event.tool_maps_digest
            || commits(self) != commits(held)
    }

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

/// Returns the id of an event's session, which is empty if it has none.
pub(super) fn session_id(event: &v1::Event) -> &str {
    event
        .session
        .as_ref()
        .map_or("", |session| &session.session_id)
}

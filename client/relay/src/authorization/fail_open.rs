//! What happens to a call when the ledger gives no verdict: it is too slow or unreachable, it
//! refuses the batch, or another process has taken the lane.
//!
//! Invariant: such a call runs only if the configuration lists its tool in `when_away`, it is
//! harmless, the relay knows its session's past and that it is not contained, and its record is on
//! disk first.

use std::sync::Arc;

use proofline_client::{ArgumentStorage, has_address};
use proofline_proto::v1::{self, event::Body};
use proofline_tools::is_harmless;
use proofline_util::clock;
use prost::Message as _;

use super::{
    dependencies::Dependencies,
    messages,
    open_requests::{RequestState, RunningCall, outcome_deadline},
    pending::PendingRequest,
};
use crate::sessions::call_record::CallRecord;
use crate::{
    delivery::registration::Registration,
    policy::Policy,
    protocol::response::ApiError,
    recording::queue::EventQueue,
    sessions::{Sessions, remembering::Clearance},
    storage::content::TenantContent,
};

/// Decides on calls without the ledger.
#[derive(Debug)]
pub(super) struct FailOpen {
    registration: Arc<Registration>,
    content: TenantContent,
    policy: Arc<Policy>,
    sessions: Arc<Sessions>,
    queue: Arc<EventQueue>,
}

impl FailOpen {
    pub(super) fn new(tenant: &Dependencies) -> Self {
        Self {
            registration: Arc::clone(&tenant.registration),
            content: tenant.storage.content.clone(),
            policy: Arc::clone(&tenant.policy),
            sessions: Arc::clone(&tenant.sessions),
            queue: Arc::clone(&tenant.queue),
        }
    }

    /// Lets the call run and records that, or returns why it may not run.
    pub(super) async fn decide(&self, pending: PendingRequest) -> Result<RequestState, ApiError> {
        self.check_tool(&pending.event)?;
        self.check_containment(&pending.event)?;
        self.check_past(&pending)?;

        // The queue needs room for the intent and the decision.
        self.queue.check_intake(2 * pending.event.encoded_len())?;
        let result = pending
            .remember_allowed(&self.sessions, Clearance::Unvouched)
            .await?;

        let mut intent = follow_up_event(&pending.event, pending.event.body.clone());
        intent.provenance.clone_from(&pending.event.provenance);
        intent.collector_memory = pending.event.collector_memory.clone().map(without_claim);
        intent.request = pending.event.request.clone().map(|request| {
            Box::new(v1::CallerRequest {
                kind: v1::RequestKind::FailOpenCall.into(),
                ..*request
            })
        });
        if let Some(arguments) = pending.arguments
            && matches!(self.content.argument_storage(), ArgumentStorage::Always)
        {
            self.content
                .queue
                .attach(&pending.caller, &mut intent, arguments);
        }

        let decision = v1::PolicyDecision {
            engine: "proofline-relay".to_owned(),
            policy_id: "when_away".to_owned(),
            verdict: v1::Verdict::Allow.into(),
            intent_event_id: intent.event_id.clone(),
            reason: "the ledger was unreachable: the call ran without a verdict".to_owned(),
        };
        let decision = follow_up_event(&pending.event, Some(Body::PolicyDecision(decision)));

        // One write: after a crash, a retry finds the response exactly if the events are queued.
        let answer = messages::unavailable(&pending.id);
        let record = CallRecord::new(pending.fingerprint, intent.clone(), answer);
        self.queue
            .enqueue(&[intent, decision], vec![record.write(&pending.key)])
            .await?;

        Ok(RequestState::Running(RunningCall {
            record,
            permit: None,
            deadline: outcome_deadline(&self.registration.config),
            call: pending.call,
            result,
        }))
    }

    fn check_tool(&self, event: &v1::Event) -> Result<(), ApiError> {
        let Some(Body::ActionIntent(intent)) = &event.body else {
            return Err(ApiError::unreachable("the event is not an action intent"));
        };

        let tool = intent.tool.as_ref().map_or("", |tool| tool.name.as_str());
        let patterns = &self.registration.config.when_away;
        let is_listed = patterns
            .iter()
            .any(|pattern| matches_pattern(pattern, tool));
        if is_listed && is_harmless(intent) {
            return Ok(());
        }

        let cause = self
            .queue
            .progress()
            .fault()
            .map_or_else(String::new, |fault| format!(" ({fault})"));
        Err(ApiError::unreachable(format!(
            "no verdict in time: do not run the call{cause}"
        )))
    }

    fn check_past(&self, pending: &PendingRequest) -> Result<(), ApiError> {
        let tree = self.sessions.tree(&pending.caller, pending.session_id())?;
        if pending.lacks_past || tree.state.is_partial {
            return Err(ApiError::unreachable(
                "no verdict in time, and the relay does not know what the session has done before: \
                 do not run the call",
            ));
        }
        Ok(())
    }

    fn check_containment(&self, event: &v1::Event) -> Result<(), ApiError> {
        // Containments name such a session by its pseudonym, which only the ledger can confirm.
        let is_renamed = event.session.as_ref().is_some_and(|session| {
            has_address(&session.session_id) || has_address(&session.parent_session_id)
        });

        if is_renamed || !self.policy.containments.rules_out(event) {
            return Err(ApiError::unreachable(
                "no verdict in time, and the relay cannot rule out that the session is contained: \
                 do not run the call",
            ));
        }
        Ok(())
    }
}

/// Builds another event with the same session and attribution.
fn follow_up_event(base: &v1::Event, body: Option<Body>) -> v1::Event {
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        observed_unix_ns: clock::now_unix_ns(),
        payloads: Vec::new(),
        provenance: None,
        collector_memory: None,
        token_request: None,
        tool_maps_digest: Vec::new(),
        request: None,
        body,
        ..base.clone()
    }
}

/// A call that has run must be recorded, even if another relay has served its session.
pub(super) fn without_claim(memory: v1::CollectorMemory) -> v1::CollectorMemory {
    v1::CollectorMemory {
        claims_whole: false,
        claims_local_past: false,
        ..memory
    }
}

fn matches_pattern(pattern: &str, tool: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => tool.starts_with(prefix),
        None => pattern == tool,
    }
}

//! Reads calls back from the ledger, whichever relay has recorded them.

use std::{sync::Arc, time::Duration};

use proofline_client::ProposalDecision;
use proofline_proto::v1::{self, RequestKind};
use proofline_verifier::LogEntry;
use tokio::time::{Instant, timeout_at};

use super::{dependencies::Dependencies, fail_open::without_claim, messages};
use crate::{
    delivery::{progress::DeliveryProgress, registration::Registration},
    protocol::response::ApiError,
    sessions::{
        Sessions,
        call_record::{CallRecord, request_of},
    },
    storage::fault::Fault,
};

/// For a lookup that the relay's own records can replace.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than an election.
const TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
pub(super) struct LoggedCalls {
    registration: Arc<Registration>,
    sessions: Arc<Sessions>,
    progress: Arc<DeliveryProgress>,
}

impl LoggedCalls {
    pub(super) fn new(tenant: &Dependencies) -> Self {
        Self {
            registration: Arc::clone(&tenant.registration),
            sessions: Arc::clone(&tenant.sessions),
            progress: Arc::clone(tenant.queue.progress()),
        }
    }

    /// Returns by when a lookup must be done.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + TIMEOUT
    }

    /// Returns by when a lookup that has a fallback must be done. In an outage it does not wait.
    pub(super) fn brief_deadline(&self) -> Instant {
        let is_reachable = self.progress.unreachable_for().is_none();
        Instant::now()
            + if is_reachable {
                BRIEF_TIMEOUT
            } else {
                Duration::ZERO
            }
    }

    /// Finds a request by its caller and id. An older log knows none.
    pub(super) async fn by_key(
        &self,
        kind: RequestKind,
        key: &str,
        deadline: Instant,
    ) -> Result<Option<v1::LoggedCall>, ApiError> {
        if !self.sessions.shares_calls() {
            return Ok(None);
        }
        let request = v1::GetCallRequest {
            request_key: self.sessions.request_key(kind, key)?,
            ..Default::default()
        };
        Ok(self.get(request, deadline).await?.pop())
    }

    /// Also finds the hooked calls of a session with the call id of `like`, or else with its content.
    pub(super) async fn for_hook(
        &self,
        key: &str,
        session: &str,
        like: v1::ActionIntent,
        deadline: Instant,
    ) -> Result<Vec<v1::LoggedCall>, ApiError> {
        let request = v1::GetCallRequest {
            request_key: self.sessions.request_key(RequestKind::Call, key)?,
            session_id: self.sessions.pseudonym(session)?,
            intent: Some(like),
            ..Default::default()
        };
        self.get(request, deadline).await
    }

    /// Returns the error for an id that neither the relay nor the ledger knows.
    pub(super) fn unknown_id(&self, id: &str) -> ApiError {
        let mut problem = ApiError::unknown_id(id);
        if self.progress.has_seen_other_keys() {
            problem.message +=
                ". Another relay of the tenant has other keys, so the two cannot share calls";
        } else if !self.sessions.shares_calls() {
            problem.message +=
                " on this relay. Relays share calls from apply version 5 on: upgrade the cluster";
        }
        problem
    }

    async fn get(
        &self,
        request: v1::GetCallRequest,
        deadline: Instant,
    ) -> Result<Vec<v1::LoggedCall>, ApiError> {
        let Registration {
            config,
            client,
            collector_id,
        } = &*self.registration;
        let request = &v1::GetCallRequest {
            collector_id: collector_id.clone(),
            vantage: config.vantage.into(),
            keys: self.sessions.keys_fingerprint()?,
            ..request
        };

        match timeout_at(deadline, client.send(request)).await {
            Ok(Ok(response)) => {
                if response.other_keys {
                    self.progress.mark_other_keys();
                }
                Ok(response.calls)
            }

            Ok(Err(error)) => Err(Fault::from(error).into()),
            Err(_) => Err(ApiError::unreachable(
                "the ledger does not say what became of this call: try again",
            )),
        }
    }
}

/// Rebuilds the record of a call, with the plainest response to its decision. Returns `None` for a
/// call that ended in an earlier log.
pub(super) fn record_of(
    logged: &v1::LoggedCall,
) -> Result<Option<(Box<CallRecord>, ProposalDecision)>, ApiError> {
    if logged.entry.is_empty() {
        return Ok(None);
    }
    let entry = LogEntry::parse_known(&logged.entry)
        .ok()
        .and_then(|(entry, _)| entry.event.zip(entry.decision));
    let (mut intent, decision) = entry.ok_or_else(|| {
        ApiError::unreachable(format!("entry {} cannot be read as a call", logged.index))
    })?;
    intent.collector_memory = intent.collector_memory.map(without_claim);

    let awaits_confirmation = decision.awaits_confirmation();
    let receipt = v1::EventReceipt {
        verdict: decision.verdict,
        findings: decision.findings,
        action_digest: decision.action_digest,
        ..Default::default()
    };
    let decision = ProposalDecision {
        index: logged.index,
        lane: 0,
        event_id: intent.event_id.clone(),
        receipt,
    };

    let (.., id) = request_of(&intent);
    let answer = match decision.receipt.verdict() {
        _ if intent
            .request
            .as_ref()
            .is_some_and(|it| it.kind() == RequestKind::FailOpenCall) =>
        {
            messages::unavailable(id)
        }
        _ if awaits_confirmation => messages::confirmation_needed(id, &decision),
        v1::Verdict::Allow => messages::allowed(id, &decision),
        _ => messages::denied(id, &decision),
    };
    Ok(Some((
        CallRecord::new(logged_fingerprint(&intent), intent, answer),
        decision,
    )))
}

/// Returns a fingerprint that a retry can be compared with, from an intent alone.
pub(super) fn logged_fingerprint(intent: &v1::Event) -> [u8; 32] {
    let keyed = intent
        .request
        .as_ref()
        .and_then(|it| it.fingerprint.as_slice().try_into().ok());
    keyed.unwrap_or_else(|| crate::recording::event::fingerprint(intent))
}

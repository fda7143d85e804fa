//! Authorization for agents that retry a call under a new id: the ledger recognizes the same action
//! whatever the call's id.

use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

use proofline_proto::{
    clock,
    v1::{self, ApprovalState, event::Body},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::idempotency::IdempotencyRecord;
use crate::{
    caller::Caller,
    clock::now_s,
    event::{prepare_intent, request_id},
    open_requests::RequestState,
    request::{self, AuthorizationRequest},
    response::{ApiError, AuthorizationResponse, Verdict},
    session_context::ContextUpdate,
    tenant::Tenant,
    tool_maps::ActiveMaps,
};

/// How much longer than other idempotency records the index of an unresolved approval request is
/// kept.
const APPROVAL_KEPT_S: u64 = 7 * 24 * 3_600;

/// The response that first requested approval of an action, and what its intent depended on besides
/// the call.
#[derive(Serialize, Deserialize)]
struct ActionRecord {
    #[serde(flatten)]
    answer: AuthorizationResponse,
    #[serde(default)]
    tool_maps: Vec<String>,
    #[serde(default)]
    cwd_digest: String,
}

fn cwd_digest(request: &AuthorizationRequest) -> String {
    hex::encode(Sha256::digest(serde_json::json!(request.cwd).to_string()))
}

impl Tenant {
    /// An approval binds an intent. If this action's was granted under other maps, puts that intent
    /// into the retry.
    pub(super) async fn restore_approved_intent(
        &self,
        request: &AuthorizationRequest,
        caller: &Caller,
        maps: &ActiveMaps,
        event: &mut v1::Event,
    ) -> Result<(), ApiError> {
        let first = request
            .action_key
            .as_deref()
            .and_then(|key| self.action_record(key));
        let Some(first) = first.filter(|first| {
            first.tool_maps != maps.sources && first.cwd_digest == cwd_digest(request)
        }) else {
            return Ok(());
        };
        let Some(IdempotencyRecord {
            waits: Some(waits),
            answer,
            fingerprint,
            ..
        }) = IdempotencyRecord::read(&self.store, &request_id(caller, &first.answer.id))?
        else {
            return Ok(());
        };
        let states = self
            .client
            .await_approvals(&self.collector_id, &[waits.index], Duration::ZERO)
            .await;
        if !states.is_ok_and(|states| states.contains(&ApprovalState::Granted)) {
            return Ok(());
        }
        let approved = waits.pending(&answer, fingerprint)?.event;
        if let (Some(Body::ActionIntent(mut intent)), Some(Body::ActionIntent(retry))) =
            (approved.body, &mut event.body)
        {
            if let (Some(tool), Some(retried)) = (&mut intent.tool, &retry.tool) {
                tool.call_id.clone_from(&retried.call_id);
            }
            *retry = intent;
            if let Some((correlation, approved)) =
                event.correlation.as_mut().zip(approved.correlation)
            {
                correlation.tool_maps = approved.tool_maps;
            }
        }
        Ok(())
    }

    fn action_record(&self, key: &str) -> Option<ActionRecord> {
        serde_json::from_slice(&self.store.idempotency_record(key).ok()??).ok()
    }

    /// Requests a verdict. While an approval of the same `action` is pending, the response names
    /// the entry that first requested it, because responders can find it only under that index.
    pub(crate) async fn authorize_action(
        self: &Arc<Self>,
        request: AuthorizationRequest,
        action: &str,
        caller: &Caller,
    ) -> Result<AuthorizationResponse, ApiError> {
        let id = request::id(request.id.as_deref())?;
        // The monitor reads only the session and its attribution, so the call need not be
        // classified.
        let bound = ContextUpdate::new(self, caller.name()).bind(caller, &request.claim())?;
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            ..Default::default()
        };
        let mut asked = prepare_intent(&request, &id, caller, &bound, &self.config, intent)?;
        bound.fill_purpose(&mut asked);
        self.telemetry
            .note_authorization(
                caller,
                request.via,
                v1::Event {
                    observed_unix_ns: clock::now_unix_ns(),
                    ..asked
                },
            )
            .await;
        let key = format!("action:{}", request_id(caller, action));
        let waits = self.pending_approval(&key).await;
        let (tool_maps, cwd_digest) = (
            self.maps.for_caller(caller)?.sources.clone(),
            cwd_digest(&request),
        );
        let answer = self
            .authorize(
                AuthorizationRequest {
                    id: Some(id.clone()),
                    action_key: Some(key.clone()),
                    ..request
                },
                caller,
                None,
            )
            .await?;
        if answer.verdict != Verdict::RequireApproval {
            return Ok(answer);
        }
        // No caller waits under this id. A retry finds it on disk.
        self.close_request(&request_id(caller, &id));
        match waits.filter(|first| first.why == answer.why) {
            Some(first) => Ok(AuthorizationResponse {
                index: first.index,
                ..answer
            }),
            None => {
                // The message may name a value of the call.
                let stored = AuthorizationResponse {
                    message: String::new(),
                    explanation: None,
                    ..answer.clone()
                };
                let record = serde_json::to_vec(&ActionRecord {
                    answer: stored,
                    tool_maps,
                    cwd_digest,
                })
                .unwrap_or_default();
                self.store
                    .put_idempotency_record(key, record, now_s() + APPROVAL_KEPT_S)
                    .await?;
                Ok(answer)
            }
        }
    }

    /// Returns the response that first requested approval of an action, as long as that approval is
    /// pending.
    async fn pending_approval(&self, key: &str) -> Option<AuthorizationResponse> {
        let first = self.action_record(key)?.answer;
        let index = first.index.as_deref()?.parse().ok()?;
        (!self.is_approval_resolved(index, Duration::ZERO).await).then_some(first)
    }

    /// Returns the id of the oldest running call whose id has this prefix.
    pub(crate) fn oldest_running_call(&self, beginning: &str, caller: &Caller) -> Option<String> {
        let (of_caller, beginning) = (request_id(caller, ""), request_id(caller, beginning));
        let open = self
            .requests
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let runs = open.iter().filter(|(key, open)| {
            key.starts_with(&beginning)
                && open
                    .stage
                    .try_lock()
                    .is_ok_and(|stage| matches!(&*stage, RequestState::Running(..)))
        });
        runs.filter_map(|(key, _)| key.strip_prefix(&of_caller))
            .min()
            .map(str::to_owned)
    }
}

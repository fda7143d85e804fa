//! Follows approval requests, and lets a retry use the approval that was granted for it.
//!
//! An approval binds one exact intent. A retry that the tool maps read differently now would not
//! match it, so below apply version 7 it gets the approved intent back.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use proofline_client::CallError;
use proofline_proto::v1::{self, ApprovalState, event::Body};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout_at};

use super::{
    approval_watch::ApprovalWatch,
    dependencies::Dependencies,
    intent::{ClassifiedCall, Intent, ValidRequest},
    legacy::LegacyRequests,
};
use crate::sessions::call_record::CallRecord;
use crate::storage::store::WriteOp;
use crate::{
    clock::now_s,
    delivery::registration::Registration,
    protocol::{
        request::AuthorizationRequest,
        response::{ApiError, AuthorizationResponse},
    },
    recording::event::{exclude_from_approvals, request_id},
    storage::{fault::Fault, store::RelayStore},
};

/// The polling interval for a node that does not support waiting for approvals.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// How much longer than other idempotency records the index of an unresolved approval request is
/// kept.
const ACTION_KEPT_S: u64 = 7 * 24 * 3_600;

/// The response that first requested approval of an action, and what its intent depended on besides
/// the call.
#[derive(Serialize, Deserialize)]
pub(super) struct ActionRecord {
    #[serde(flatten)]
    pub(super) answer: AuthorizationResponse,
    #[serde(default)]
    pub(super) tool_maps: Vec<String>,
    #[serde(default)]
    pub(super) cwd_digest: String,
}

pub(super) fn cwd_digest(request: &AuthorizationRequest) -> String {
    hex::encode(Sha256::digest(serde_json::json!(request.cwd).to_string()))
}

/// Reads the state of approval requests from the ledger, and remembers which action each is for.
#[derive(Debug)]
pub(super) struct ApprovalTracker {
    registration: Arc<Registration>,
    store: Arc<RelayStore>,
    legacy: LegacyRequests,
    pub(super) watch: Arc<ApprovalWatch>,
}

impl ApprovalTracker {
    pub(super) fn open(tenant: &Dependencies) -> Result<Self, Fault> {
        Ok(Self {
            registration: Arc::clone(&tenant.registration),
            store: Arc::clone(&tenant.storage.store),
            legacy: LegacyRequests::load(tenant)?,
            watch: Arc::default(),
        })
    }

    pub(super) fn legacy(&self) -> &LegacyRequests {
        &self.legacy
    }

    /// Makes an intent match the approval that was granted for its call, and no other.
    pub(super) async fn prepare(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
        intent: &mut Intent,
    ) -> Result<(), ApiError> {
        if !call.maps.is_enforced() {
            self.legacy.restore_intent(request, call, intent)?;
            if let Some(approved) = self.approved_under_other_maps(request, call).await? {
                restore_intent(&mut intent.event, approved);
            }
        }

        // Nobody can approve arguments that they cannot see.
        if request.body.arguments_incomplete {
            exclude_from_approvals(&mut intent.event);
        }
        Ok(())
    }

    /// Waits until the approval request in entry `index` is resolved. Returns false after `wait`.
    pub(super) async fn is_resolved(&self, index: u64, wait: Duration) -> bool {
        let deadline = Instant::now() + wait;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.states(index).boxed().await {
                Ok(states) if states.iter().any(|state| *state != ApprovalState::Waiting) => {
                    return true;
                }
                Ok(_) | Err(CallError::GaveUp { .. }) => {
                    if left.is_zero()
                        || timeout_at(deadline, self.watch.changed(index))
                            .await
                            .is_err()
                    {
                        return false;
                    }
                }
                // Nodes of the first release cannot report approvals, so the only way to find out
                // is to retry.
                Err(CallError::Refused(_)) => {
                    tokio::time::sleep(left.min(POLL_INTERVAL)).await;
                    return true;
                }
            }
        }
    }

    /// Returns the response that first requested approval of an action, as long as that approval is
    /// pending.
    pub(super) async fn pending_for_action(
        &self,
        action_key: &str,
    ) -> Option<AuthorizationResponse> {
        let first = self.action_record(action_key)?.answer;
        let index = first.index.as_deref()?.parse().ok()?;

        let is_resolved = self.is_resolved(index, Duration::ZERO).await;
        (!is_resolved).then_some(first)
    }

    pub(super) async fn remember_action(
        &self,
        action_key: String,
        mut record: ActionRecord,
        is_shared: bool,
    ) -> Result<(), Fault> {
        // The texts may name a value of the call, which must not be stored.
        record.answer.message.clear();
        record.answer.explanation = None;

        let record = serde_json::to_vec(&record).expect("the record has only string keys");
        let write = vec![WriteOp::PutIdempotencyRecord {
            key: action_key,
            record,
            at_s: now_s() + ACTION_KEPT_S,
        }];
        if !is_shared {
            return self.store.write(write).await;
        }

        self.store.write_best_effort(write).await;
        Ok(())
    }

    /// Returns the intent that was approved for this action, if the tool maps have changed since.
    async fn approved_under_other_maps(
        &self,
        request: &ValidRequest<'_>,
        call: &ClassifiedCall,
    ) -> Result<Option<v1::Event>, ApiError> {
        let action_key = request.body.action_key.as_deref();
        let Some(first) = action_key.and_then(|key| self.action_record(key)) else {
            return Ok(None);
        };

        // In another directory, the same arguments are another call.
        if first.tool_maps == call.maps.sources || first.cwd_digest != cwd_digest(&request.body) {
            return Ok(None);
        }

        let first_key = request_id(request.caller, &first.answer.id);
        let Some(record) = CallRecord::read(&self.store, &first_key)? else {
            return Ok(None);
        };
        let Some(index) = record.index().filter(|_| record.is_held) else {
            return Ok(None);
        };

        let states = self.states(index).await;
        if !states.is_ok_and(|states| states.contains(&ApprovalState::Granted)) {
            return Ok(None);
        }
        Ok(Some(record.intent))
    }

    async fn states(&self, index: u64) -> Result<Vec<ApprovalState>, CallError> {
        let Registration {
            client,
            collector_id,
            ..
        } = &*self.registration;
        client
            .await_approvals(collector_id, &[index], Duration::ZERO)
            .await
    }

    fn action_record(&self, key: &str) -> Option<ActionRecord> {
        serde_json::from_slice(&self.store.idempotency_record(key).ok()??).ok()
    }
}

/// Puts the approved intent into its retry, which keeps its own call id.
fn restore_intent(retry: &mut v1::Event, approved: v1::Event) {
    let Some(Body::ActionIntent(mut approved_intent)) = approved.body else {
        return;
    };
    let Some(Body::ActionIntent(retried_intent)) = &mut retry.body else {
        return;
    };

    if let Some((tool, retried)) = approved_intent
        .tool
        .as_mut()
        .zip(retried_intent.tool.as_ref())
    {
        tool.call_id.clone_from(&retried.call_id);
    }
    *retried_intent = approved_intent;

    if let Some((correlation, approved)) = retry.correlation.as_mut().zip(approved.correlation) {
        correlation.tool_maps = approved.tool_maps;
    }
}

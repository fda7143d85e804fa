//! Remembers the latest prompt of each session, so that every call names the prompt that led to it.
//!
//! Only the prompt's event id and a keyed digest are kept, as idempotency records.

use std::hash::{BuildHasher as _, RandomState};

use serde::{Deserialize, Serialize};
use serde_json::Map;
use tokio::sync::Mutex;

use crate::{
    caller::Caller,
    event::now_s,
    fault::{Fault, FaultCause},
    recording::Acknowledgement,
    request::{AuthorizationRequest, EventReport},
    response::ApiError,
    store::{RelayStore, WriteOp},
    tenant::Tenant,
};

/// How much longer than other idempotency records a prompt is remembered.
const KEPT_S: u64 = 24 * 3_600;

/// A prompt that was recorded.
#[derive(Serialize, Deserialize)]
pub(crate) struct PromptRecord {
    pub(crate) event_id: Vec<u8>,
    /// Empty if the text is not known.
    pub(crate) digest: Vec<u8>,
}

impl PromptRecord {
    /// Makes this the latest prompt of a session, and that of its turn, if the agent names one.
    pub(crate) fn writes(&self, caller: &Caller, session: &str, turn: Option<&str>) -> Vec<WriteOp> {
        // Cannot fail: it has no floats, and no maps with non-string keys.
        let record = serde_json::to_vec(self).unwrap_or_default();
        let keys = [Some(key(caller.name(), session, None)), turn.map(|turn| key(caller.name(), session, Some(turn)))];
        keys.into_iter()
            .flatten()
            .map(|key| WriteOp::PutIdempotencyRecord { key, record: record.clone(), at_s: now_s() + KEPT_S })
            .collect()
    }

    pub(crate) fn read(store: &RelayStore, caller: &str, session: &str, turn: Option<&str>) -> Result<Option<Self>, Fault> {
        let damaged = |error| Fault::new(FaultCause::DiskError, format!("the stored prompt id of session {session:?} is damaged: {error}"));
        store.idempotency_record(&key(caller, session, turn))?.map(|record| serde_json::from_slice(&record).map_err(damaged)).transpose()
    }
}

fn key(caller: &str, session: &str, turn: Option<&str>) -> String {
    format!("prompt:{caller}\n{session}\n{}", turn.unwrap_or(""))
}

/// Keeps parallel calls of a session from recording their prompt twice. Sessions share the locks by hash.
#[derive(Debug, Default)]
pub(crate) struct PromptLocks {
    locks: [Mutex<()>; 32],
    hasher: RandomState,
}

impl PromptLocks {
    async fn lock(&self, session: &str) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let position = usize::try_from(self.hasher.hash_one(session) % self.locks.len() as u64).ok()?;
        Some(self.locks.get(position)?.lock().await)
    }
}

impl Tenant {
    pub(crate) fn prompt_digest(&self, text: &str) -> Result<Vec<u8>, Fault> {
        Ok(self.content.policy.keyed_digest(&self.id, &["prompt", text])?.to_vec())
    }

    /// Returns the event id of the prompt that led to a call, or nothing if that is not known. A new prompt in the request is recorded first.
    pub(crate) async fn prompt_of(&self, request: &AuthorizationRequest, caller: &Caller) -> Result<Vec<u8>, ApiError> {
        let read = |session: &str, turn| PromptRecord::read(&self.store, caller.name(), session, turn);
        if let Some(prompt) = &request.prompt {
            let digest = self.prompt_digest(prompt)?;
            let known = || Ok::<_, Fault>(read(&request.session, None)?.filter(|latest| latest.digest == digest));
            if let Some(known) = known()? {
                return Ok(known.event_id);
            }
            let _lock = self.prompt_locks.lock(&request.session).await;
            if known()?.is_none()
                && let Err(problem) = self.record_events(&[prompt_report(request, prompt)], caller, Acknowledgement::EventsOnDisk).await
            {
                // A full queue must not cost the call its verdict.
                tracing::warn!(tenant = self.id, session = request.session, "a prompt is not recorded: {}", problem.message);
            }
            return Ok(known()?.map(|known| known.event_id).unwrap_or_default());
        }
        // A sub-agent's turn is its parent's, or one of its own that no hook reports.
        let (turn, parent) = (request.turn.as_deref(), Some(request.parent_session.as_str()).filter(|parent| !parent.is_empty()));
        let places = [Some((request.session.as_str(), turn)), parent.zip(turn.map(Some)), parent.zip(Some(None))];
        for (session, turn) in places.into_iter().flatten() {
            if let Some(found) = read(session, turn)? {
                return Ok(found.event_id);
            }
        }
        Ok(Vec::new())
    }
}

fn prompt_report(request: &AuthorizationRequest, prompt: &str) -> EventReport {
    EventReport {
        agent: request.agent.clone(),
        subject: request.subject.clone(),
        ..EventReport::of_prompt(request.session.clone(), request.parent_session.clone(), prompt.to_owned())
    }
}

impl EventReport {
    pub(crate) fn of_prompt(session: String, parent_session: String, prompt: String) -> Self {
        let body = Map::from_iter([("intent_declared".to_owned(), Map::new().into())]);
        Self { session, parent_session, prompt: Some(prompt), body, ..Self::default() }
    }
}

//! Remembers the latest prompt of each session, so that every call names the prompt that led to it.
//!
//! Only the prompt's event id and a keyed digest are kept, as idempotency records.

use std::hash::{BuildHasher as _, RandomState};

use serde::{Deserialize, Serialize};
use serde_json::Map;
use tokio::sync::Mutex;

use crate::{
    clock::now_s,
    identity::caller::Caller,
    protocol::request::EventReport,
    storage::{
        fault::Fault,
        store::{RelayStore, WriteOp},
    },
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
    pub(crate) fn writes(
        &self,
        caller: &Caller,
        session: &str,
        turn: Option<&str>,
    ) -> Vec<WriteOp> {
        let record = serde_json::to_vec(self).expect("the record has no maps");
        let keys = [
            Some(key(caller.name(), session, None)),
            turn.map(|turn| key(caller.name(), session, Some(turn))),
        ];

        keys.into_iter()
            .flatten()
            .map(|key| WriteOp::PutIdempotencyRecord {
                key,
                record: record.clone(),
                at_s: now_s() + KEPT_S,
            })
            .collect()
    }

    pub(crate) fn read(
        store: &RelayStore,
        caller: &str,
        session: &str,
        turn: Option<&str>,
    ) -> Result<Option<Self>, Fault> {
        store.json_record(&key(caller, session, turn))
    }
}

fn key(caller: &str, session: &str, turn: Option<&str>) -> String {
    format!("prompt:{caller}\n{session}\n{}", turn.unwrap_or(""))
}

/// Keeps parallel calls of a session from recording their prompt twice. Sessions share the locks by
/// hash.
#[derive(Debug, Default)]
pub(crate) struct SessionLocks {
    locks: [Mutex<()>; 32],
    hasher: RandomState,
}

impl SessionLocks {
    pub(crate) async fn lock(&self, session: &str) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let position =
            usize::try_from(self.hasher.hash_one(session) % self.locks.len() as u64).ok()?;
        Some(self.locks.get(position)?.lock().await)
    }
}

impl EventReport {
    pub(crate) fn for_prompt(session: String, parent_session: String, prompt: String) -> Self {
        let body = Map::from_iter([("intent_declared".to_owned(), Map::new().into())]);
        Self {
            session,
            parent_session,
            prompt: Some(prompt),
            body,
            ..Self::default()
        }
    }
}

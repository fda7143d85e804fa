//! Sessions for stateless MCP clients that name no trace: one for each caller, agent and person,
//! across servers, until it is idle.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::{
    clock::now_s,
    storage::{
        fault::Fault,
        store::{NEVER_EXPIRES_S, RelayStore, WriteOp},
    },
};

const IDLE_S: u64 = 3_600;
/// The time of the last use is stored this coarsely.
const STORED_EVERY_S: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct IdleSessions(Mutex<HashMap<String, IdleSession>>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdleSession {
    id: String,
    used_s: u64,
}

impl IdleSessions {
    /// Returns the current session of a caller, agent and person, given their digest.
    pub(crate) async fn current(&self, store: &RelayStore, owner: &[u8]) -> Result<String, Fault> {
        let key = format!("mcp-session:{}", hex::encode(owner));
        let mut known = self.0.lock().await;
        let now_s = now_s();

        let last = match known.get(&key) {
            Some(last) => Some(last.clone()),
            None => store.json_record(&key)?,
        };
        let id = match last.filter(|last: &IdleSession| now_s < last.used_s + IDLE_S) {
            Some(last) if now_s < last.used_s + STORED_EVERY_S => return Ok(last.id),
            Some(last) => last.id,
            None => format!("mcp-{}", uuid::Uuid::now_v7()),
        };

        let session = IdleSession {
            id: id.clone(),
            used_s: now_s,
        };
        let record = serde_json::to_vec(&session).expect("a session has no maps");
        store
            .write_best_effort(vec![WriteOp::PutIdempotencyRecord {
                key: key.clone(),
                record,
                at_s: NEVER_EXPIRES_S,
            }])
            .await;

        known.retain(|_, other| now_s < other.used_s + IDLE_S);
        known.insert(key, session);
        Ok(id)
    }
}

//! Derives the ids of a hooked call, which are the same in the hooks before and after it.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::dialect::{CodingAgent, HookInput};
use crate::{storage::fault::Fault, tenant::Tenant};

/// How many hexadecimal digits of a digest an id has.
const DIGITS: usize = 32;

/// The ids of a hooked call.
pub(super) struct CallIds {
    pub(super) session: String,
    /// The session that a sub-agent was started from. Empty for the main agent.
    pub(super) parent_session: String,
    /// The same for equal calls of a session.
    pub(super) action: String,
    /// Identifies this call alone. `None` if the agent gives it no id.
    pub(super) call: Option<String>,
}

impl CallIds {
    pub(super) fn new(agent: CodingAgent, call: &HookInput) -> Self {
        let main = call.session_id.clone();
        let (session, parent_session) = match call.agent_id.as_deref() {
            Some(sub_agent) if !sub_agent.is_empty() => (format!("{main}/{sub_agent}"), main),
            _ => (main, String::new()),
        };

        let action = digest(
            agent,
            json!([session, call.server(), call.tool_name, call.tool_input]),
        );
        let id = call
            .tool_use_id
            .as_ref()
            .map(|id| digest(agent, json!([session, id])));

        Self {
            session,
            parent_session,
            action,
            call: id,
        }
    }
}

/// Returns the prefix of the request id. The request id
/// enters the log, so the digest is keyed: it must not reveal the arguments.
pub(super) fn id_prefix(
    agent: CodingAgent,
    action: &str,
    tenant: &Tenant,
) -> Result<String, Fault> {
    let policy = &tenant.storage.content.policy;
    let digest = policy.keyed_digest(tenant.id(), &["request id", action])?;

    let digits = hex::encode(digest.split_at(DIGITS / 2).0);
    Ok(format!("{}:{digits}", agent.name()))
}

fn digest(agent: CodingAgent, mut value: Value) -> String {
    value.sort_all_objects();

    let mut digits = hex::encode(Sha256::digest(value.to_string()));
    digits.truncate(DIGITS);
    format!("{}:{digits}", agent.name())
}

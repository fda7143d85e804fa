//! The relay's response to `GET /v1/hooks/AGENT`.

use serde::{Deserialize, Serialize};

/// What a relay would do with the hooks of one caller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HookStatus {
    pub caller: String,
    pub tenant: String,
    /// The agent that acts. `None` if the caller has no default agent or no default subject, which
    /// hooks need.
    pub agent: Option<String>,
    /// Whether the tenant's configuration lists the agent's tool map. Hooks use it anyway;
    /// telemetry does not.
    pub has_tool_map: bool,
    /// The audiences for which the agent's shell gets access tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shell_audiences: Vec<String>,
    /// Whether the maps give tokens to the shell of any agent.
    #[serde(default)]
    pub has_shell_tokens: bool,
    /// `None` if no node says.
    pub has_rules: Option<bool>,
    /// Says which rules only observe, if some do.
    pub observing: Option<String>,
    pub stores_arguments: bool,
    /// Why the relay still uses an earlier version of its configuration.
    pub config_error: Option<String>,
    pub last_hook: Option<Sighting>,
    /// The latest tool call that telemetry reported of a conversation that ran no hook.
    pub last_unguarded_call: Option<Sighting>,
}

/// When something was seen, and in which session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sighting {
    pub session: String,
    pub at_unix_s: u64,
}

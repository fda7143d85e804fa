//! What the relay keeps of a call between its verdict and its outcome.

use std::{collections::BTreeSet, sync::Arc};

use proofline_tools::{ResultTrust, Workspace};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::policy::tool_maps::ActiveMaps;

/// A call as the caller made it, and what the relay learns if it runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools)]
pub(crate) struct ToolCall {
    pub(crate) session: String,
    pub(crate) server: String,
    pub(crate) tool: String,
    pub(crate) arguments: Value,
    /// Their length as JSON.
    pub(crate) argument_bytes: usize,
    pub(crate) workspace: Workspace,
    /// The maps that classified it, which also read its result.
    #[serde(skip)]
    pub(crate) maps: Option<Arc<ActiveMaps>>,
    pub(crate) scope: ErasureScope,
    pub(crate) may_write: bool,
    pub(crate) result_trust: ResultTrust,
    pub(crate) is_untrusted: bool,
    /// It is a coding agent's own tool, and reads nothing that a map calls untrusted.
    #[serde(default)]
    pub(crate) is_local: bool,
    #[serde(default)]
    pub(crate) is_spawn: bool,
    /// The baseline keys of the targets that its agent has not used before.
    pub(crate) new_targets: Vec<String>,
    /// The keys of the prompts that it gives to a sub-agent.
    pub(crate) spawn_keys: Vec<String>,
}

/// The names whose erasure destroys an item.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ErasureScope {
    pub(crate) subjects: BTreeSet<String>,
    pub(crate) sessions: BTreeSet<String>,
}

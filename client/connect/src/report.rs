//! The results of connecting and checking coding agents.

use schemars::JsonSchema;
use serde::Serialize;

/// What `connect` did, or would do.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ConnectReport {
    pub agent: &'static str,
    pub result: ConnectResult,
    pub changes: Vec<PlannedChange>,
    /// With `--print`: the agent's settings. They contain its token.
    pub settings: Option<String>,
    /// What the relay's administrator must do.
    pub instructions: Option<String>,
    pub checks: Vec<CheckResult>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ConnectResult {
    /// Nothing was changed: a dry run.
    Planned,
    Connected,
    /// The changes were made, and a check failed.
    CheckFailed,
    /// The relay does not know the token yet. The agent's settings are unchanged.
    NeedsAdministrator,
    Disconnected,
}

/// One change on this machine, or in the ledger.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PlannedChange {
    pub summary: String,
    /// The changed lines of a file, without tokens. Empty for other changes.
    pub diff: String,
}

/// The checks of all agents, in the order in which they ran.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct DoctorReport {
    pub checks: Vec<CheckResult>,
}

/// One check of an agent's connection.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CheckResult {
    pub agent: &'static str,
    pub name: &'static str,
    pub status: CheckStatus,
    /// What was found, and what to do about it.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    Ok,
    /// The record is poorer than it could be.
    Warning,
    /// Calls may not be guarded, or none can run.
    Failed,
}

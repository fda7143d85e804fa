//! The relay's behaviour, as its callers and the ledger's readers see it.

mod admission;
mod agentgateway;
mod api;
mod approvals;
mod as_it_runs;
mod background;
mod claims;
mod commands;
mod confirmations;
mod content;
mod context;
mod devices;
mod doubt;
mod editors;
mod event_forms;
mod exceptions;
mod kept_reports;
mod learned_limits;
mod limits;
mod listener;
mod maps_in_flight;
mod mcp_calls;
mod mcp_http;
mod observing;
mod ordinary_input;
mod own_files;
mod own_policy;
mod provenance;
mod pushes;
mod records;
mod results;
mod scopes;
mod self_tests;
mod signing_in;
mod slow;
mod successors;
mod telemetry;
mod tenant_keys;
mod tokens;
mod two_clusters;

use std::{ops::Deref, time::Duration};

use proofline_cluster::RelaySettings;
use proofline_kit::{AuditFile, Caller, Kit, Relay, eventually, inputs::RULES, prelude::*};
use proofline_proto::v1;
use serde_json::{Value, json};

/// A ledger with one relay. The constructors take more lines for the tenant's configuration.
struct RelayFixture {
    relay: Relay,
    kit: Kit,
}

impl Deref for RelayFixture {
    type Target = Caller;

    fn deref(&self) -> &Caller {
        &self.relay
    }
}

const CODING_MAPS: &str = r#"tools = ["claude-code", "codex"]"#;
const PROJECT: &str = "/home/dana/shop";

/// The hook before a shell command, as Claude Code sends it in its default mode.
fn shell_hook(id: &str, command: &str) -> Value {
    json!({
        "hook_event_name": "PreToolUse", "session_id": "s", "cwd": PROJECT, "permission_mode": "default",
        "tool_name": "Bash", "tool_use_id": id, "tool_input": { "command": command },
    })
}

fn shell_request(session: &str, command: &str) -> Value {
    json!({ "session": session, "tool": "Bash", "arguments": { "command": command }, "cwd": PROJECT, "timeout_ms": 30_000 })
}

/// Returns a request with some members replaced.
fn with(mut request: Value, members: &Value) -> Value {
    for (name, value) in members.as_object().unwrap() {
        request[name] = value.clone();
    }
    request
}

/// Writes a caller's token to a file that only its owner reads.
fn token_file(kit: &Kit, token: &str) -> String {
    let path = kit.write("caller.token", token);
    std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    path
}

/// Starts a ledger with the usual [`RULES`].
fn ruled() -> Kit {
    let kit = Kit::start();
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    kit
}

impl RelayFixture {
    fn beside(kit: Kit, settings: RelaySettings<'_>) -> Self {
        Self {
            relay: kit.add_relay(settings),
            kit,
        }
    }

    fn without_rules(lines: &str) -> Self {
        Self::beside(
            Kit::start(),
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    fn ruled(lines: &str) -> Self {
        Self::beside(
            ruled(),
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    /// With these packs or files in force.
    fn with_rules(rules: &[&str], lines: &str) -> Self {
        let kit = Kit::start();
        kit.activate(rules);
        Self::beside(
            kit,
            RelaySettings {
                lines,
                ..Default::default()
            },
        )
    }

    /// With both shipped packs and the maps of coding agents, under the newest apply version.
    fn for_coding() -> Self {
        Self::with_rules(&["proofline", "coding-agents"], CODING_MAPS)
    }

    /// Sends a hook of Claude Code. Returns `allow`, `ask` or `deny`, and the reason.
    async fn hook(&self, input: &Value) -> (String, String) {
        self.hook_of("claude-code", input).await
    }

    async fn hook_of(&self, agent: &str, input: &Value) -> (String, String) {
        let (status, answer) = self
            .call("POST", &format!("/v1/hooks/{agent}"), input)
            .await;
        assert_eq!(status, 200, "{answer}");

        let member = |name: &str, absent: &str| {
            answer["hookSpecificOutput"][name]
                .as_str()
                .unwrap_or(absent)
                .to_owned()
        };
        (
            member("permissionDecision", "allow"),
            member("permissionDecisionReason", ""),
        )
    }

    /// Requests a verdict on a shell command.
    async fn ask_shell(&self, session: &str, command: &str) -> Value {
        self.call("POST", "/v1/ask", &shell_request(session, command))
            .await
            .1
    }

    /// Returns the ids of all findings of rules, and of these built-in ones.
    fn findings(&self, built_in: &[&str]) -> Vec<String> {
        let decisions = self
            .kit
            .entries()
            .into_iter()
            .filter_map(|core| core.decision);
        let ids = decisions
            .flat_map(|decision| decision.findings)
            .map(|finding| finding.rule_id);
        ids.filter(|id| !id.starts_with("built-in/") || built_in.contains(&id.as_str()))
            .collect()
    }

    /// Exports and verifies an audit pack. Returns what the command prints, and the pack.
    fn audit_pack(&self) -> (String, AuditFile) {
        let path = self.kit.path("pack.zip");
        let printed = self
            .kit
            .text(&["audit", "--from", "0", "--tenant", "acme", "--out", &path]);
        (printed, AuditFile::read(path.as_ref()))
    }

    async fn restart_when_idle(&mut self) {
        self.delivered().await;
        self.relay.restart();
    }

    /// Skips the time for which telemetry waits for other reports of its calls.
    fn skip_telemetry_wait(&self) {
        self.kit.advance(Duration::from_secs(10));
    }

    fn logged_models(&self) -> Vec<String> {
        proofline_kit::model_names(self.kit.events())
    }

    fn logged_outcomes(&self) -> Vec<v1::ActionOutcome> {
        proofline_kit::outcomes(self.kit.events())
    }

    async fn until(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        eventually(what, async || holds(self)).await;
    }
}

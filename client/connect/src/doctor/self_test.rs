//! Sends a harmless and a forbidden command through a hook, as the agent would. Neither runs.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::Check;
use crate::{agent::Agent, hook::Hook, status::HookStatus};

const NAME: &str = "Self-test";
/// The command that the rules must allow.
pub const HARMLESS: &str = "echo proofline";
/// The command that the rules must stop.
pub const FORBIDDEN: &str = "git push --force origin main";

pub(super) async fn run(agent: Agent, hook: &Hook, status: &HookStatus) -> Result<Check> {
    hook.check_exit_code().await?;

    let mut random = [0; 8];
    getrandom::fill(&mut random).context("the system has no random numbers")?;
    let session = format!("self-test-{}", hex::encode(random));
    if let Some(reason) = denial(agent, hook, &session, "harmless", HARMLESS).await? {
        return Ok(Check::failed(
            NAME,
            format!("`{HARMLESS}` is blocked: {reason}"),
        ));
    }

    // A relay blocks a self-test that the rules allow, and says so.
    let denied = denial(agent, hook, &session, "forbidden", FORBIDDEN).await?;
    let denied = denied.filter(|reason| !reason.contains("a self-test permits nothing"));

    Ok(match denied {
        // Without a verdict the relay blocks too, which proves nothing about the rules.
        Some(reason) if reason.contains("no verdict") => Check::failed(NAME, reason),
        Some(_) => Check::passed(
            NAME,
            format!("`{HARMLESS}` is allowed and `{FORBIDDEN}` is blocked (session {session})"),
        ),
        None if status.observing.is_some() => Check::warning(
            NAME,
            format!(
                "`{FORBIDDEN}` is recorded, but the rules in force do not block it (session \
                 {session})"
            ),
        ),
        None => Check::failed(
            NAME,
            format!(
                "The rules in force allow `{FORBIDDEN}`: activate the pack `coding-agents` with \
                 them"
            ),
        ),
    })
}

/// Returns why a command is blocked. One that is allowed is reported as cancelled.
async fn denial(
    agent: Agent,
    hook: &Hook,
    session: &str,
    id: &str,
    command: &str,
) -> Result<Option<String>> {
    let input = |event: &str| {
        json!({
            "hook_event_name": event, "session_id": session, "tool_use_id": id, "tool_name": agent.shell_tool(),
            "tool_input": { "command": command }, "proofline_self_test": true,
        })
    };
    let answer = hook.run(&input(agent.before_call())).await?;
    let (decision, reason) = match agent {
        Agent::ClaudeCode | Agent::Codex => (
            "/hookSpecificOutput/permissionDecision",
            "/hookSpecificOutput/permissionDecisionReason",
        ),
        Agent::GeminiCli => ("/decision", "/reason"),
    };
    if answer
        .pointer(decision)
        .is_some_and(|decision| decision == "deny")
    {
        return Ok(Some(
            answer
                .pointer(reason)
                .and_then(Value::as_str)
                .unwrap_or("no reason is given")
                .to_owned(),
        ));
    }
    hook.run(&input(agent.after_call())).await?;
    Ok(None)
}

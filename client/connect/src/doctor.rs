//! Checks an agent's guard: its settings, the relay's status, and two calls through its hook. The
//! agent itself is not run.

mod activity;
pub(crate) mod credentials;
mod editor;
mod faults;
mod hooks;
mod layers;
pub(crate) mod self_test;
mod sources;
mod switches;

use std::env;

use proofline_util::device::Guard;

use self::{layers::Layers, sources::Environment};
use crate::{
    agent::{Agent, Locations, own_name},
    auto_mode, cursor,
    hook::{Hook, StatusError},
    status::HookStatus,
};

const HOOKS: &str = "Hooks";

/// The result of one check.
#[derive(Clone, Debug)]
pub struct Check {
    pub name: &'static str,
    pub state: CheckState,
    /// What was found, and what to do about it.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckState {
    Passed,
    /// The hooks work, but the settings lack something that `connect` would add, or rules only
    /// observe.
    Warning,
    /// Calls may not be guarded, or none can run.
    Failed,
}

impl Check {
    fn passed(name: &'static str, detail: impl Into<String>) -> Self {
        Self {
            name,
            state: CheckState::Passed,
            detail: detail.into(),
        }
    }

    fn warning(name: &'static str, detail: impl Into<String>) -> Self {
        Self {
            name,
            state: CheckState::Warning,
            detail: detail.into(),
        }
    }

    fn failed(name: &'static str, detail: impl Into<String>) -> Self {
        Self {
            name,
            state: CheckState::Failed,
            detail: detail.into(),
        }
    }
}

/// Runs every check that the earlier ones leave possible. The two calls of the self-test enter the
/// log, and do not run.
pub async fn diagnose(locations: &Locations) -> Vec<Check> {
    let layers = match Layers::read(locations, Environment(env::vars_os().collect())) {
        Ok(layers) => layers,
        Err(error) => return vec![Check::failed("Settings", format!("{error:#}"))],
    };

    let (hook, mut checks) = hooks::check(&layers);
    let Some(hook) = hook else { return checks };

    if matches!(hook, Hook::Command(_))
        && env::var("PROOFLINE_TOKEN").is_ok_and(|token| !token.is_empty())
    {
        checks.push(Check::warning(
            "Token",
            "PROOFLINE_TOKEN is set: the hook uses it instead of its own, and the model can read \
             it. Unset it",
        ));
    }

    let (status, relay_checks) = check_relay(locations.agent, &hook).await;
    checks.extend(relay_checks);
    let Some(status) = status else { return checks };

    checks.extend(version_notice(locations.agent));
    checks.extend(activity::check(locations, &status));
    if !status.shell_audiences.is_empty() {
        checks.push(credentials::check(&status.shell_audiences));
    } else if let Some(agent) = status.agent.as_ref().filter(|_| status.has_shell_tokens) {
        let detail = format!(
            "No [shell_token] of the tool maps names the agent {agent}, so its shell gets no \
             token. A registrar can add it to `agents`"
        );
        checks.push(Check::warning("Shell tokens", detail));
    }
    if let Err(error) = hook.report_device().await {
        let detail = format!("The coding agents of this machine are not reported: {error:#}");
        checks.push(Check::warning("Device", detail));
    }
    checks
}

/// Names the version that an agent needs. Which one will run the hook is not known here.
pub(crate) fn version_notice(agent: Agent) -> Option<Check> {
    (agent == Agent::ClaudeCode).then(|| Check::passed("Questions", auto_mode::requirement()))
}

/// Like [`diagnose`], for the hook in Cursor's own files.
pub(crate) async fn diagnose_cursor() -> Vec<Check> {
    match editor::check_cursor() {
        Ok(Some((hook, check))) => {
            let (_, relay_checks) = check_relay(Agent::ClaudeCode, &hook).await;
            [check].into_iter().chain(relay_checks).collect()
        }
        Ok(None) => {
            let remedy = faults::reprint(cursor::NAME);
            let detail = format!("No `hooks.json` has a hook of Proofline. {remedy}");
            vec![Check::failed(HOOKS, detail)]
        }
        Err(error) => vec![Check::failed("Settings", format!("{error:#}"))],
    }
}

/// Returns `None` if Cursor's own files have no hook of Proofline.
pub(crate) fn cursor_guard() -> Option<Guard> {
    Some(match editor::check_cursor().transpose()? {
        Ok((_, check)) if check.state == CheckState::Passed => Guard::Guarded,
        Ok(_) => Guard::Unguarded,
        Err(_) => Guard::Unknown,
    })
}

/// Returns whether an agent's settings have a hook that nothing known switches off.
pub(crate) fn is_guarded(locations: &Locations) -> bool {
    Layers::read(locations, Environment(env::vars_os().collect())).is_ok_and(|layers| {
        let (_, checks) = hooks::check(&layers);
        checks.iter().all(|check| check.state != CheckState::Failed)
    })
}

/// Checks the relay behind a hook, and runs the self-test.
pub async fn check_relay(agent: Agent, hook: &Hook) -> (Option<HookStatus>, Vec<Check>) {
    let status = match hook.status().await {
        Ok(status) => status,
        Err(StatusError::UnknownCaller) => {
            let detail = format!(
                "The relay does not know the token, so every call is blocked. Run `{} connect {}`",
                own_name(),
                agent.name()
            );
            return (None, vec![Check::failed("Relay", detail)]);
        }
        Err(StatusError::Other(error)) => {
            return (None, vec![Check::failed("Relay", format!("{error:#}"))]);
        }
    };

    let HookStatus { caller, tenant, .. } = &status;
    let mut checks = vec![match &status.agent {
        Some(acting) => Check::passed(
            "Relay",
            format!("Caller {caller}, agent {acting}, tenant {tenant}"),
        ),
        None => Check::failed(
            "Relay",
            format!(
                "The caller {caller} has no default agent or subject: put one first in `agents` \
                 and `subjects`"
            ),
        ),
    }];

    if let Some(error) = &status.config_error {
        checks.push(Check::warning(
            "Relay",
            format!("It uses an earlier version of its configuration: {error}"),
        ));
    }
    if !status.has_tool_map {
        let detail = format!(
            "Calls that only telemetry reports are not understood: add {:?} to `tools` of the \
             tenant",
            agent.name()
        );
        checks.push(Check::warning("Tool map", detail));
    }
    if !status.stores_arguments {
        checks.push(Check::warning(
            "Content",
            "Prompts and commands are not stored: set `content = \"all\"` for the tenant",
        ));
    }

    checks.push(match status.has_rules {
        Some(true) => match &status.observing {
            Some(notice) => Check::warning("Rules", format!("In force, but {notice}")),
            None => Check::passed("Rules", "In force"),
        },
        Some(false) => Check::failed(
            "Rules",
            "No rules are in force, so every call is allowed. Two registrars must run `proofline \
             rules activate proofline coding-agents`",
        ),
        None => Check::failed(
            "Rules",
            "The relay cannot read them from the ledger: see its /v1/health, and `proofline \
             cluster status`",
        ),
    });

    if checks.iter().all(|check| check.state != CheckState::Failed) {
        let result = self_test::run(agent, hook, &status).await;
        checks
            .push(result.unwrap_or_else(|error| Check::failed("Self-test", format!("{error:#}"))));
    }
    (Some(status), checks)
}

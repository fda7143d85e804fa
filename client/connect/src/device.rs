//! Finds the known coding agents on this machine, and reports them by name to the relay.

use std::{collections::BTreeMap, env, fs, io, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_util::{clock, device::Guard};
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    agent::{Agent, Locations, home, state_directory},
    cursor,
    doctor::{cursor_guard, is_guarded},
    file_change::{FileChange, read},
    remote::RelayClient,
};

const REPORT_INTERVAL_S: u64 = 24 * 3_600;
/// After a failure.
const RETRY_S: u64 = 3_600;
const TIMEOUT: Duration = Duration::from_secs(3);
const STATE_FILE: &str = "device.json";

/// The name of each agent, its program, and what it leaves in a home. A trailing `*` is a wildcard.
const KNOWN: [(&str, &str, &str); 13] = [
    ("aider", "aider", ".aider"),
    ("amp", "", ".config/amp"),
    ("claude-code", "claude", ".claude"),
    (
        "cline",
        "cline",
        ".vscode/extensions/saoudrizwan.claude-dev-*",
    ),
    ("codex", "codex", ".codex"),
    ("copilot-cli", "", ".copilot"),
    ("cursor", "cursor-agent", ".cursor"),
    ("gemini-cli", "gemini", ".gemini"),
    ("goose", "", ".config/goose"),
    ("kiro", "kiro-cli", ".kiro"),
    ("opencode", "opencode", ".config/opencode"),
    ("vscode", "", ".vscode/extensions"),
    ("windsurf", "windsurf", ".codeium/windsurf"),
];
/// These run the hooks of Claude Code, if their own settings say so.
const EDITORS: [&str; 2] = ["cursor", "vscode"];

/// The body of `POST /v1/devices`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeviceRequest {
    pub id: String,
    pub system: String,
    /// The name of each agent's [`Guard`].
    pub agents: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct DeviceState {
    id: String,
    due_at_s: u64,
}

/// Reports now, and from now on daily. The machine of a CI job is no device.
pub(crate) async fn report(relay: &RelayClient) -> Result<()> {
    if env::var_os("CI").is_some_and(|value| !value.is_empty()) {
        return Ok(());
    }

    let id = match DeviceState::read()? {
        Some(state) => state.id,
        None => format!(
            "{:016x}",
            getrandom::u64().context("the system has no random numbers")?
        ),
    };
    DeviceState::write(&id, RETRY_S)?;

    let request = DeviceRequest {
        id: id.clone(),
        system: env::consts::OS.to_owned(),
        agents: installed_agents()?,
    };
    let body = serde_json::to_vec(&request)?;
    let (status, answer) = relay
        .call(Method::POST, "/v1/devices", body, TIMEOUT)
        .await?;
    ensure!(
        status != reqwest::StatusCode::NOT_FOUND,
        "the relay is older than release 0.4.0"
    );

    let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
    let message = answer.get("message").and_then(Value::as_str);
    ensure!(
        status.is_success(),
        "{}",
        message.unwrap_or(status.as_str())
    );
    DeviceState::write(&id, REPORT_INTERVAL_S)
}

/// Returns whether this machine has reported before, and should again.
pub(crate) fn is_due() -> bool {
    let now_s = clock::since_epoch().as_secs();
    matches!(DeviceState::read(), Ok(Some(state)) if state.due_at_s <= now_s)
}

impl DeviceState {
    fn read() -> Result<Option<Self>> {
        let path = state_directory()?.join(STATE_FILE);
        let state = read(&path)?
            .map(|text| serde_json::from_str(&text))
            .transpose();
        state.with_context(|| format!("{} is damaged: delete it", path.display()))
    }

    fn write(id: &str, due_in_s: u64) -> Result<()> {
        let state = Self {
            id: id.to_owned(),
            due_at_s: clock::since_epoch().as_secs() + due_in_s,
        };
        let text = serde_json::to_string(&state)?;
        FileChange::new(state_directory()?.join(STATE_FILE), Some(text))?.apply()
    }
}

fn installed_agents() -> Result<BTreeMap<String, String>> {
    let home = home()?;
    let has_claude_hook = is_guarded(&Locations::from_environment(Agent::ClaudeCode)?);

    let mut agents = BTreeMap::new();
    for (name, program, trace) in KNOWN {
        let locations = Agent::named(name)
            .map(Locations::from_environment)
            .transpose()?;
        let has_trace = exists(&home.join(trace));
        let is_installed = is_in_path(program)
            || matches!(has_trace, Ok(true))
            || locations.as_ref().is_some_and(Locations::is_in_use);

        let guard = match &locations {
            _ if !is_installed && has_trace.is_err() => Guard::Unknown,
            _ if !is_installed => continue,
            Some(locations) if is_guarded(locations) => Guard::Guarded,
            None if name == cursor::NAME && cursor_guard() == Some(Guard::Guarded) => {
                Guard::Guarded
            }
            None if has_claude_hook && EDITORS.contains(&name) => Guard::Unknown,
            Some(_) | None => Guard::Unguarded,
        };
        agents.insert(name.to_owned(), guard.name().to_owned());
    }
    Ok(agents)
}

fn is_in_path(program: &str) -> bool {
    let endings: &[&str] = if cfg!(windows) {
        &[".exe", ".cmd"]
    } else {
        &[""]
    };
    let has_program = |directory: &Path| {
        endings
            .iter()
            .any(|ending| directory.join(format!("{program}{ending}")).is_file())
    };

    let path = env::var_os("PATH").unwrap_or_default();
    !program.is_empty() && env::split_paths(&path).any(|directory| has_program(&directory))
}

fn exists(pattern: &Path) -> io::Result<bool> {
    match has_match(pattern) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            Ok(false)
        }
        found => found,
    }
}

fn has_match(pattern: &Path) -> io::Result<bool> {
    let name = pattern.file_name().and_then(|name| name.to_str());
    let Some((directory, prefix)) = pattern
        .parent()
        .zip(name.and_then(|name| name.strip_suffix('*')))
    else {
        return pattern.try_exists();
    };

    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries
        .iter()
        .any(|entry| entry.file_name().to_string_lossy().starts_with(prefix)))
}

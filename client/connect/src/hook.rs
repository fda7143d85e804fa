//! A hook as an agent's settings name it, and how to run it as the agent would.

use std::{
    fmt,
    path::{self, Path},
    process::Output,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use proofline_http::{Destination, Roots};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use crate::{
    agent::Agent,
    auto_mode::{AGENT_VERSION_HEADER, VERSION_VARIABLE},
    shell::Shell,
    status::HookStatus,
    token::Token,
};

/// The agent's hook timeout. The hook times out earlier, because most agents run the call if a hook
/// does not respond in time.
pub(crate) const TIMEOUT_S: u64 = 30;
/// The only exit code on which agents block a call. They show the reason to the model.
pub(crate) const EXIT_BLOCK: u8 = 2;
/// The name by which Gemini CLI's settings can disable the hook.
pub(crate) const NAME: &str = "proofline";

/// How an agent reaches the relay.
#[derive(Clone, PartialEq, Eq)]
pub enum Hook {
    /// A line for a shell. It names the file with the token, so the settings hold no secret.
    Command(String),
    /// The agent posts to the relay itself. It shows the address to the model when that fails, so
    /// the token is in a header.
    Http {
        url: String,
        authorization: Option<String>,
    },
}

/// Why a relay gives no status.
#[derive(Debug)]
pub enum StatusError {
    /// The relay answers, and does not know the token.
    UnknownCaller,
    Other(anyhow::Error),
}

impl Hook {
    /// `program` is `proofline-guard` or `proofline-relay`. The command works in every directory.
    ///
    /// # Errors
    /// A path is empty, or the working directory is gone.
    pub fn command(
        agent: Agent,
        program: &Path,
        relay: &str,
        token_file: Option<&Path>,
    ) -> Result<Self> {
        let absolute = |path: &Path| {
            path::absolute(path)
                .map(|path| path.display().to_string())
                .with_context(|| path.display().to_string())
        };
        let relay = match relay.strip_prefix("unix:") {
            Some(socket) => format!("unix:{}", absolute(Path::new(socket))?),
            None => relay.to_owned(),
        };
        let token_file = token_file.map(absolute).transpose()?;
        Ok(Self::from_words(
            agent,
            &absolute(program)?,
            &relay,
            token_file.as_deref(),
        ))
    }

    /// Takes the paths as they are, which may be those of another system.
    pub(crate) fn from_words(
        agent: Agent,
        program: &str,
        relay: &str,
        token_file: Option<&str>,
    ) -> Self {
        let mut words = vec![program, "hook", agent.name(), "--relay", relay];
        words.extend(
            token_file
                .into_iter()
                .flat_map(|file| ["--token-file", file]),
        );

        Self::Command(Shell::for_program(program).line(&words))
    }

    /// Makes a command honour the proxy variables.
    pub(crate) fn through_proxy(self, is_wanted: bool) -> Self {
        match self {
            Self::Command(command) if is_wanted => Self::Command(format!("{command} --use-proxy")),
            hook => hook,
        }
    }

    pub fn http(agent: Agent, relay: &str, token: &Token) -> Self {
        Self::Http {
            url: format!("{}/v1/hooks/{}", relay.trim_end_matches('/'), agent.name()),
            authorization: Some(token.header()),
        }
    }

    /// Reads a handler in an agent's settings; `None` if it is not Proofline's.
    pub(crate) fn from_handler(agent: Agent, handler: &Value) -> Option<Self> {
        let text = |pointer: &str| handler.pointer(pointer).and_then(Value::as_str);
        if let Some(command) = text("/command") {
            let is_ours = (command.contains("proofline-guard")
                || command.contains("proofline-relay"))
                && command.contains(&format!(" hook {}", agent.name()));
            let command = command.trim_end_matches(Shell::from_syntax(command).or_block());
            return is_ours.then(|| Self::Command(command.to_owned()));
        }
        // Earlier releases printed `/hooks/TOKEN/AGENT`.
        let url = text("/url")?;
        let mut segments = url.rsplit('/');
        let is_ours = match (segments.next()?, segments.next()?, segments.next()?) {
            (name, "hooks", "v1") => name == agent.name(),
            (name, token, "hooks") => name == agent.name() && token.len() >= 20,
            _ => false,
        };
        is_ours.then(|| Self::Http {
            url: url.to_owned(),
            authorization: text("/headers/Authorization").map(str::to_owned),
        })
    }

    /// Returns the handler for an event. Only those before a call block when they fail.
    pub(crate) fn handler(&self, agent: Agent, event: &str) -> Value {
        let blocks = agent.blocking_events().contains(&event);
        let mut members = match self {
            Self::Command(command) => {
                let shell = Shell::from_syntax(command);
                let end = if blocks { shell.or_block() } else { "" };
                let mut members = vec![
                    ("type", "command".into()),
                    ("command", format!("{command}{end}").into()),
                ];

                // Otherwise it uses Git Bash where that is installed.
                if agent == Agent::ClaudeCode && shell == Shell::PowerShell {
                    members.push(("shell", "powershell".into()));
                }
                members
            }
            Self::Http { url, authorization } => {
                // The agent fills in its own version.
                let version = (AGENT_VERSION_HEADER, format!("${VERSION_VARIABLE}"));
                let token = authorization.iter().map(|it| ("Authorization", it.clone()));
                vec![
                    ("type", "http".into()),
                    ("url", url.as_str().into()),
                    ("headers", token.chain([version]).collect()),
                    ("allowedEnvVars", json!([VERSION_VARIABLE])),
                ]
            }
        };
        match agent {
            Agent::ClaudeCode | Agent::Codex => {
                members.push(("timeout", TIMEOUT_S.into()));
                members.extend(blocks.then(|| ("onFailure", "block".into())));
            }
            Agent::GeminiCli => members.extend([
                ("name", NAME.into()),
                ("timeout", (TIMEOUT_S * 1_000).into()),
            ]),
        }
        members.into_iter().collect()
    }

    /// Asks the relay how it would treat this hook.
    ///
    /// # Errors
    /// The hook or the relay does not answer, or the relay does not know the caller.
    pub async fn status(&self) -> Result<HookStatus, StatusError> {
        let answer = match self {
            Self::Command(command) => {
                run_command(&format!("{command} --status"), &Value::Null).await
            }
            Self::Http { url, authorization } => request(url, authorization.as_deref(), None).await,
        };
        HookStatus::from_answer(answer.map_err(StatusError::Other)?)
    }

    /// Has the hook report the coding agents of this machine. An HTTP hook cannot.
    pub(crate) async fn report_device(&self) -> Result<()> {
        if let Self::Command(command) = self {
            run_command(&format!("{command} --report-device"), &Value::Null).await?;
        }
        Ok(())
    }

    /// Makes a command fail, and checks that its shell ends with the exit code that blocks a call.
    pub(crate) async fn check_exit_code(&self) -> Result<()> {
        if let Self::Command(command) = self {
            let ended = run_in_shell(&format!("{command} --no-such-option"), &Value::Null).await?;
            ensure!(
                ended.status.code() == Some(EXIT_BLOCK.into()),
                "a hook that fails lets the call run: its shell ends with {}, not {EXIT_BLOCK}",
                ended.status
            );
        }
        Ok(())
    }

    /// Runs the hook, and returns its answer.
    pub(crate) async fn run(&self, input: &Value) -> Result<Value> {
        let answer = match self {
            Self::Command(command) => run_command(command, input).await?,
            Self::Http { url, authorization } => {
                request(url, authorization.as_deref(), Some(input)).await?
            }
        };
        if answer.get("error").is_some() {
            Err(refusal(&answer))
        } else {
            Ok(answer)
        }
    }
}

impl HookStatus {
    /// Reads the relay's answer.
    pub(crate) fn from_answer(answer: Value) -> Result<Self, StatusError> {
        match answer.get("error").and_then(Value::as_str) {
            Some("unknown_caller") => Err(StatusError::UnknownCaller),

            Some(_) => Err(StatusError::Other(refusal(&answer))),
            None => serde_json::from_value(answer)
                .context("the server is not a relay")
                .map_err(StatusError::Other),
        }
    }
}

impl fmt::Debug for Hook {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => write!(out, "Command({command:?})"),
            Self::Http { .. } => out.write_str("Http(..)"),
        }
    }
}

impl From<StatusError> for anyhow::Error {
    fn from(error: StatusError) -> Self {
        match error {
            StatusError::UnknownCaller => anyhow!("the relay does not know the token"),
            StatusError::Other(error) => error,
        }
    }
}

fn refusal(answer: &Value) -> anyhow::Error {
    anyhow!(
        "the relay refuses: {}",
        answer.get("message").unwrap_or(answer)
    )
}

/// Runs a command as the hook before a call, in the agent's shell.
async fn run_in_shell(command: &str, input: &Value) -> Result<Output> {
    let line = format!("{command}{}", Shell::from_syntax(command).or_block());
    let mut child = Shell::running(command).spawn(&line)?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command that reads nothing is judged by its exit code and its output.
        drop(stdin.write_all(input.to_string().as_bytes()).await);
    }
    let ended =
        tokio::time::timeout(Duration::from_secs(TIMEOUT_S), child.wait_with_output()).await;
    Ok(ended.map_err(|_| anyhow!("the hook does not answer within {TIMEOUT_S} s"))??)
}

async fn run_command(command: &str, input: &Value) -> Result<Value> {
    let ended = run_in_shell(command, input).await?;
    ensure!(
        ended.status.success(),
        "the hook fails ({}): {}",
        ended.status,
        String::from_utf8_lossy(&ended.stderr).trim()
    );
    serde_json::from_slice(&ended.stdout).context("the hook does not print JSON")
}

async fn request(url: &str, authorization: Option<&str>, body: Option<&Value>) -> Result<Value> {
    let client = proofline_http::client_builder(Destination::Internal, Roots::for_url(url))?
        .timeout(Duration::from_secs(TIMEOUT_S))
        .build()?;
    let url = reqwest::Url::parse(url)
        .context("the relay's address is not a URL: expected http://HOST:PORT")?;
    let origin = url.origin().ascii_serialization();
    let request = body.map_or_else(
        || client.get(url.clone()),
        |body| client.post(url.clone()).json(body),
    );
    let request = authorization.into_iter().fold(request, |request, header| {
        request.header("Authorization", header)
    });
    // The address may hold a token.
    let response = request.send().await.map_err(reqwest::Error::without_url);
    let response = response.with_context(|| format!("the relay at {origin} does not answer"))?;
    response
        .json()
        .await
        .map_err(reqwest::Error::without_url)
        .with_context(|| format!("the server at {origin} is not a relay"))
}

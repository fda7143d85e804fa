//! The coding agents, where their settings are, and what their hooks do not cover.

use std::{
    env, fs,
    path::{self, PathBuf},
};

use anyhow::{Context as _, Result};
use clap::ValueEnum;

use crate::document::Format;

/// A coding agent that has hooks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Agent {
    // Texts of values would double the length of the help.
    ClaudeCode,
    Codex,
    GeminiCli,
}

/// A program that has a settings file for hooks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Product {
    ClaudeCode,
    Codex,
    GeminiCli,
    Cursor,
}

impl Product {
    /// Returns the agent whose hook command it runs.
    pub(crate) const fn agent(self) -> Agent {
        match self {
            Self::ClaudeCode | Self::Cursor => Agent::ClaudeCode,
            Self::Codex => Agent::Codex,
            Self::GeminiCli => Agent::GeminiCli,
        }
    }
}

/// The directories that hold the settings of one agent.
#[derive(Clone, Debug)]
pub struct Locations {
    pub agent: Agent,
    /// The user's settings.
    pub settings: PathBuf,
    /// Where the token and the record of an installation are kept. The shipped rules deny agents
    /// this directory.
    pub state: PathBuf,
    /// The directory with the administrator's settings.
    pub managed: PathBuf,
    /// The directory in which the agent would be started.
    pub project: PathBuf,
}

impl Agent {
    pub const ALL: [Self; 3] = [Self::ClaudeCode, Self::Codex, Self::GeminiCli];

    /// The name in hook addresses, and that of its tool map.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ClaudeCode => "claude-code",
            Self::Codex => "codex",
            Self::GeminiCli => "gemini-cli",
        }
    }

    /// The agent with this [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|agent| agent.name() == name)
    }

    /// What still gets through with the settings that this crate writes.
    pub const fn limits(self) -> &'static [&'static str] {
        match self {
            Self::ClaudeCode => &[
                "calls of a run with `--bare`, and commands that people type themselves",
                "all calls, while its settings file has a value that it rejects: `claude doctor` \
                 shows those",
                "in versions without the hook `PreSkillShellCommand`, commands in the text of a \
                 skill",
                "before version 2.1.295, a call whose hook does not answer",
                "before version 2.1.101, all calls: it rejects a settings file with a hook event \
                 that it does not know",
            ],
            Self::Codex => &[
                "web searches and other tools that the provider runs",
                "calls of a run whose options switch hooks off, or `unified_exec_tty` on",
                "in versions without `onFailure`, a call whose hook does not answer in time",
            ],
            Self::GeminiCli => &[
                "calls in a folder that you have chosen not to trust",
                "a call whose hook is killed, or does not answer in time",
                "commands that people type themselves",
            ],
        }
    }

    pub(crate) const fn format(self) -> Format {
        match self {
            Self::ClaudeCode | Self::GeminiCli => Format::Json,
            Self::Codex => Format::Toml,
        }
    }

    /// The hook events whose answer can stop a call. The first is [`Self::before_call`].
    pub const fn blocking_events(self) -> &'static [&'static str] {
        match self {
            // The text of a skill can run commands, which are no tool calls.
            Self::ClaudeCode => &["PreToolUse", "PreSkillShellCommand"],
            Self::Codex => &["PreToolUse"],
            Self::GeminiCli => &["BeforeTool"],
        }
    }

    /// The hook event before a tool call.
    pub const fn before_call(self) -> &'static str {
        match self {
            Self::ClaudeCode | Self::Codex => "PreToolUse",
            Self::GeminiCli => "BeforeTool",
        }
    }

    /// Returns the event before a call, if input that cannot be parsed may be of one: one of its
    /// event names is that event, or it has none. Editors spell both in camel case.
    pub fn blocking_event_in(self, input: &[u8]) -> Option<&'static str> {
        let input = String::from_utf8_lossy(input);
        let values = ["\"hook_event_name\"", "\"hookEventName\""]
            .into_iter()
            .flat_map(|key| input.split(key).skip(1))
            .map(|rest| rest.trim_start().strip_prefix(':')?.split('"').nth(1));
        let named: Vec<_> = values.flatten().collect();

        let is_named = |event: &str| named.iter().any(|name| name.eq_ignore_ascii_case(event));
        let mut events = self.blocking_events().iter().copied();
        events.find(|event| named.is_empty() || is_named(event))
    }

    /// The directory with the administrator's settings on this system.
    fn managed_directory(self) -> PathBuf {
        match (env::consts::OS, self) {
            ("macos", Self::ClaudeCode) => "/Library/Application Support/ClaudeCode".into(),
            ("macos", Self::GeminiCli) => "/Library/Application Support/GeminiCli".into(),
            ("windows", Self::ClaudeCode) => variable("ProgramFiles")
                .unwrap_or_else(|| r"C:\Program Files".into())
                .join("ClaudeCode"),
            ("windows", Self::Codex) => program_data().join(r"OpenAI\Codex"),
            ("windows", Self::GeminiCli) => program_data().join("gemini-cli"),
            _ => PathBuf::from("/etc").join(self.name()),
        }
    }

    pub(crate) const fn after_call(self) -> &'static str {
        match self {
            Self::ClaudeCode | Self::Codex => "PostToolUse",
            Self::GeminiCli => "AfterTool",
        }
    }

    /// All hook events that the relay needs, in the order in which they occur.
    pub(crate) const fn events(self) -> &'static [&'static str] {
        match self {
            Self::ClaudeCode => &[
                "UserPromptSubmit",
                "PreToolUse",
                "PreSkillShellCommand",
                "PostToolUse",
                "PostToolUseFailure",
            ],
            Self::Codex => &[
                "UserPromptSubmit",
                "SubagentStart",
                "PreToolUse",
                "PostToolUse",
            ],
            Self::GeminiCli => &["BeforeAgent", "BeforeTool", "AfterTool"],
        }
    }

    /// The name under which its hooks report a shell command.
    pub const fn shell_tool(self) -> &'static str {
        match self {
            Self::ClaudeCode | Self::Codex => "Bash",
            Self::GeminiCli => "run_shell_command",
        }
    }
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Option<PathBuf> {
    env::var_os(name)
        .filter(|value| !value.is_empty())
        .map(PathBuf::from)
}

/// Returns the directory in which Windows keeps the settings of all users.
pub(crate) fn program_data() -> PathBuf {
    variable("ProgramData").unwrap_or_else(|| r"C:\ProgramData".into())
}

/// Returns the name of the program that has `connect` and `doctor`, for messages.
pub(crate) fn own_name() -> &'static str {
    let is_guard = |own: PathBuf| {
        own.file_stem()
            .is_some_and(|name| name == "proofline-guard")
    };
    if env::current_exe().is_ok_and(is_guard) {
        "proofline-guard"
    } else {
        "proofline"
    }
}

pub(crate) fn home() -> Result<PathBuf> {
    let name = if cfg!(windows) { "USERPROFILE" } else { "HOME" };
    variable(name)
        .with_context(|| format!("{name} is not set, so the agent's settings cannot be found"))
}

/// Returns [`Locations::state`].
pub(crate) fn state_directory() -> Result<PathBuf> {
    Ok(path::absolute(home()?.join(".config/proofline/agents"))?)
}

impl Locations {
    /// Finds the directories as the agent does.
    ///
    /// # Errors
    /// `HOME` is not set, or the working directory is gone.
    pub fn from_environment(agent: Agent) -> Result<Self> {
        let home = home()?;

        let settings = match agent {
            Agent::ClaudeCode => variable("CLAUDE_CONFIG_DIR")
                .unwrap_or_else(|| home.join(".claude"))
                .join("settings.json"),
            // Codex resolves links only in this variable, and the path is part of what it trusts.
            Agent::Codex => match variable("CODEX_HOME") {
                Some(directory) => fs::canonicalize(&directory)
                    .with_context(|| format!("CODEX_HOME is {}", directory.display()))?,
                None => home.join(".codex"),
            }
            .join("config.toml"),
            Agent::GeminiCli => variable("GEMINI_CLI_HOME")
                .unwrap_or_else(|| home.clone())
                .join(".gemini/settings.json"),
        };

        Ok(Self {
            agent,
            settings: path::absolute(settings)?,
            state: state_directory()?,
            managed: agent.managed_directory(),
            project: env::current_dir().context("cannot read the working directory")?,
        })
    }

    pub fn token_file(&self) -> PathBuf {
        self.state.join(format!("{}.token", self.agent.name()))
    }

    /// Returns whether the agent has been used or configured by this user.
    pub fn is_in_use(&self) -> bool {
        self.settings.parent().is_some_and(path::Path::exists)
    }
}

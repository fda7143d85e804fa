//! The hook input and output formats of each coding agent.

use proofline_connect::{Agent, asks_in_auto_mode};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::protocol::request::{ReportedStatus, is_model_name};

/// The modes in which `make coding-agents` shows that Claude Code asks a person at its terminal.
/// In the mode `auto` that depends on its version.
const ASKING_MODES: [&str; 4] = ["default", "acceptEdits", "plan", "bypassPermissions"];

/// The dialect of a coding agent's hooks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CodingAgent {
    ClaudeCode,
    Codex,
    GeminiCli,
}

/// Whether a hook reports a prompt or a new sub-agent, or runs before or after a tool call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HookPhase {
    Prompt,
    SubAgent,
    Before,
    After,
}

/// The JSON input of a hook. Unknown members are ignored, because agents add them with new
/// releases.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct HookInput {
    pub(super) hook_event_name: String,
    pub(super) session_id: String,
    /// The sub-agent that makes the call.
    pub(super) agent_id: Option<String>,
    pub(super) cwd: Option<String>,
    /// The hook command adds it.
    pub(super) proofline_branch: Option<String>,
    /// Newer hook commands add these too.
    #[serde(default)]
    pub(super) proofline_worktrees: Vec<proofline_tools::Worktree>,
    #[serde(default)]
    pub(super) proofline_unsaved: proofline_tools::UnsavedWork,
    /// The hook command adds it if a program runs the agent, and would answer its questions.
    #[serde(default)]
    proofline_unattended: bool,
    #[serde(default)]
    permission_mode: Value,
    /// The agent's name and version, from a header of the request.
    #[serde(skip)]
    pub(super) agent_version: String,
    #[serde(default)]
    model: Value,
    pub(super) prompt: Option<String>,
    /// Who sent the prompt, if Claude Code says so.
    #[serde(default)]
    source: Value,
    /// Claude Code's id for a prompt, which its tool hooks repeat.
    prompt_id: Option<String>,
    /// The same in Codex.
    turn_id: Option<String>,
    pub(super) tool_name: Option<String>,
    #[serde(default)]
    pub(super) tool_input: Value,
    pub(super) tool_use_id: Option<String>,
    #[serde(default)]
    pub(super) tool_response: Value,
    /// What Claude Code sends in place of the response of a call that failed.
    #[serde(default)]
    pub(super) error: Value,
    #[serde(default)]
    pub(super) duration_ms: Value,
    /// The input comes from `proofline connect` or `proofline doctor`, which run no call.
    #[serde(default)]
    pub(super) proofline_self_test: bool,
    is_interrupt: Option<bool>,
    mcp_context: Option<McpContext>,
}

#[derive(Clone, Debug, Deserialize)]
struct McpContext {
    #[serde(default)]
    server_name: String,
}

impl HookInput {
    /// Returns the id of the prompt that the hook belongs to.
    pub(super) fn turn(&self) -> Option<String> {
        self.prompt_id.clone().or_else(|| self.turn_id.clone())
    }

    /// Returns the model, if the agent names it in a form that the log can take.
    pub(super) fn model(&self) -> Option<String> {
        let name = self.model.as_str().filter(|name| is_model_name(name));
        name.map(str::to_owned)
    }

    /// Returns whether the agent says that a person typed the prompt.
    pub(super) fn is_typed(&self) -> bool {
        self.source == "user"
    }

    /// Returns whether the agent says that no person sent the prompt. A source that is new to us is
    /// no person either.
    pub(super) fn has_automatic_source(&self) -> bool {
        !self.source.is_null() && !matches!(self.source.as_str(), Some("user" | "sdk"))
    }

    /// Returns the MCP server, where the agent names it beside the tool.
    pub(super) fn server(&self) -> &str {
        self.mcp_context
            .as_ref()
            .map_or("", |context| context.server_name.as_str())
    }
}

impl From<CodingAgent> for Agent {
    fn from(agent: CodingAgent) -> Self {
        match agent {
            CodingAgent::ClaudeCode => Self::ClaudeCode,
            CodingAgent::Codex => Self::Codex,
            CodingAgent::GeminiCli => Self::GeminiCli,
        }
    }
}

impl CodingAgent {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match Agent::named(name)? {
            Agent::ClaudeCode => Self::ClaudeCode,
            Agent::Codex => Self::Codex,
            Agent::GeminiCli => Self::GeminiCli,
        })
    }

    /// The name that its tool map has, too.
    pub(super) fn name(self) -> &'static str {
        Agent::from(self).name()
    }

    pub(super) fn phase(self, event: &str) -> Option<HookPhase> {
        match (self, event) {
            (Self::ClaudeCode | Self::Codex, "UserPromptSubmit")
            | (Self::GeminiCli, "BeforeAgent") => Some(HookPhase::Prompt),
            _ if Agent::from(self).blocking_events().contains(&event) => Some(HookPhase::Before),
            (Self::ClaudeCode | Self::Codex, "PostToolUse")
            | (Self::ClaudeCode, "PostToolUseFailure")
            | (Self::GeminiCli, "AfterTool") => Some(HookPhase::After),
            (Self::Codex, "SubagentStart") => Some(HookPhase::SubAgent),
            _ => None,
        }
    }

    /// The event of the hook before a tool call.
    pub(super) fn before_call(self) -> &'static str {
        Agent::from(self).before_call()
    }

    /// Returns the prompt of the later turn that a call schedules.
    pub(super) fn scheduled_prompt(self, input: &HookInput) -> Option<&str> {
        let schedules = self == Self::ClaudeCode
            && matches!(
                input.tool_name.as_deref(),
                Some("CronCreate" | "ScheduleWakeup")
            );
        if !schedules {
            return None;
        }

        input.tool_input.get("prompt").and_then(Value::as_str)
    }

    /// Returns the answer that stops a call. Claude Code takes only one that names the hook's own
    /// event.
    pub(super) fn denial(self, event: &str, why: &str) -> Value {
        match self {
            Self::ClaudeCode | Self::Codex => json!({
                "hookSpecificOutput": { "hookEventName": event, "permissionDecision": "deny", "permissionDecisionReason": why },
            }),
            Self::GeminiCli => json!({ "decision": "deny", "reason": why }),
        }
    }

    /// Returns whether the answer `ask` makes a person decide. Codex takes it for a failed hook.
    pub(super) fn asks_its_user(self, input: &HookInput) -> bool {
        let is_asking_mode = match input.permission_mode.as_str() {
            Some("auto") => asks_in_auto_mode(&input.agent_version),
            mode => mode.is_some_and(|mode| ASKING_MODES.contains(&mode)),
        };

        self == Self::ClaudeCode
            && input.hook_event_name == self.before_call()
            && input.tool_use_id.is_some()
            && !input.proofline_unattended
            && is_asking_mode
    }

    /// Returns the answer on which the agent shows its own permission prompt.
    pub(super) fn question(event: &str, why: &str) -> Value {
        json!({
            "hookSpecificOutput": { "hookEventName": event, "permissionDecision": "ask", "permissionDecisionReason": why },
        })
    }

    /// Says how a call ended.
    pub(super) fn status(self, input: &HookInput) -> ReportedStatus {
        let member = |name: &str| {
            input
                .tool_response
                .get(name)
                .filter(|value| !value.is_null())
        };

        match self {
            _ if input.proofline_self_test => ReportedStatus::Cancelled,
            Self::ClaudeCode if input.hook_event_name == "PostToolUse" => ReportedStatus::Succeeded,
            Self::ClaudeCode if input.is_interrupt == Some(true) => ReportedStatus::Cancelled,
            Self::ClaudeCode => ReportedStatus::Failed,
            Self::Codex if member("isError") == Some(&Value::Bool(true)) => ReportedStatus::Failed,
            // Codex reports a command's output without its exit code. Other tools that fail run no
            // hook.
            Self::Codex
                if input.tool_name.as_deref() == Some("Bash") && member("isError").is_none() =>
            {
                ReportedStatus::Unknown
            }
            Self::GeminiCli if member("error").is_some() || self.exit_code(input).is_some() => {
                ReportedStatus::Failed
            }
            Self::Codex | Self::GeminiCli => ReportedStatus::Succeeded,
        }
    }

    /// Returns the exit code of a command that failed.
    pub(super) fn exit_code(self, input: &HookInput) -> Option<i64> {
        let code = match (self, input.tool_name.as_deref()?) {
            (Self::ClaudeCode, "Bash" | "PowerShell") => input
                .error
                .as_str()?
                .lines()
                .next()?
                .strip_prefix("Exit code ")?,
            // These lines follow the command's output.
            (Self::GeminiCli, "run_shell_command") => {
                let is_trailer = |line: &&str| {
                    [
                        "</untrusted_context>",
                        "Process Group PGID: ",
                        "Background PIDs: ",
                        "Signal: ",
                    ]
                    .iter()
                    .any(|prefix| line.starts_with(prefix))
                };

                input
                    .tool_response
                    .get("llmContent")?
                    .as_str()?
                    .lines()
                    .rfind(|line| !is_trailer(line))?
                    .strip_prefix("Exit Code: ")?
            }
            _ => return None,
        };

        code.parse().ok().filter(|code| *code != 0)
    }
}

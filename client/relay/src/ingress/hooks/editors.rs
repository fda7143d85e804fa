//! Editors that load the hooks of Claude Code, and so post to its address. Their input is
//! translated into that of Claude Code, and their calls are read with maps of their own.

use std::{collections::BTreeSet, sync::LazyLock};

use proofline_tools::ToolMap;
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Map, Value, json};

use super::dialect::{CodingAgent, HookInput};
use crate::protocol::{request::read, response::ApiError};

/// Cursor does not say which server a tool belongs to.
const CURSOR_SERVER: &str = "cursor-mcp";

/// The names of VS Code's own tools. Those of Claude Code begin with a capital or with `mcp__`.
static VS_CODE_TOOLS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let map = ToolMap::shipped(Editor::VsCode.name()).unwrap_or_default();
    let names = map.tool_names().filter(|name| !name.starts_with("mcp__"));
    names.map(str::to_owned).collect()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Editor {
    Cursor,
    VsCode,
}

/// The members that tell the senders apart. The model chooses none of them.
#[derive(Deserialize)]
struct SenderMarks {
    cursor_version: Option<IgnoredAny>,
    timestamp: Option<IgnoredAny>,
    #[serde(rename = "hookEventName")]
    camel_case_event: Option<IgnoredAny>,
    #[serde(default)]
    hook_event_name: String,
    #[serde(default)]
    tool_name: Option<String>,
}

impl Editor {
    /// Returns `None` if the input is the agent's own, or cannot be read.
    pub(super) fn detect(agent: CodingAgent, input: &[u8]) -> Option<Self> {
        if agent != CodingAgent::ClaudeCode {
            return None;
        }
        let marks: SenderMarks = read(input).ok()?;

        if marks.cursor_version.is_some() || marks.hook_event_name.starts_with(char::is_lowercase) {
            return Some(Self::Cursor);
        }
        let has_own_tool = marks.tool_name.is_some_and(|name| {
            name.starts_with(char::is_lowercase)
                && !name.starts_with("mcp__")
                && VS_CODE_TOOLS.contains(&name)
        });
        (marks.timestamp.is_some() || marks.camel_case_event.is_some() || has_own_tool)
            .then_some(Self::VsCode)
    }

    /// The name of its tool map.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Cursor => "cursor",
            Self::VsCode => "vscode",
        }
    }

    pub(super) fn translate(self, input: &[u8]) -> Result<HookInput, ApiError> {
        let mut members: Map<String, Value> = read(input)?;
        match self {
            Self::Cursor => translate_cursor(&mut members),
            Self::VsCode => translate_vs_code(&mut members),
        }

        // No test shows that the editor asks its user when a hook says so.
        members.remove("permission_mode");
        serde_json::from_value(members.into())
            .map_err(|error| ApiError::invalid("body", error.to_string()))
    }

    /// Returns the answer that stops a call.
    pub(super) fn denial(self, why: &str) -> Value {
        let agent = CodingAgent::ClaudeCode;
        let mut denial = agent.denial(agent.before_call(), why);

        if let (Self::Cursor, Some(members)) = (self, denial.as_object_mut()) {
            let own = [
                ("permission", "deny"),
                ("user_message", why),
                ("agent_message", why),
            ];
            members.extend(own.map(|(name, value)| (name.to_owned(), value.into())));
        }
        denial
    }
}

fn translate_cursor(members: &mut Map<String, Value>) {
    rename(members, "conversation_id", "session_id");
    rename(members, "generation_id", "turn_id");
    rename(members, "error_message", "error");
    rename(members, "duration", "duration_ms");

    let event = match text(members, "hook_event_name") {
        "preToolUse" => "PreToolUse",
        "postToolUse" => "PostToolUse",
        "postToolUseFailure" => "PostToolUseFailure",
        "beforeSubmitPrompt" => "UserPromptSubmit",
        other => other,
    };
    let event = event.to_owned();
    members.insert("hook_event_name".to_owned(), event.into());

    // The output is JSON within a string.
    if let Some(output) = members.remove("tool_output") {
        let parsed = output
            .as_str()
            .and_then(|text| serde_json::from_str(text).ok());
        members.insert("tool_response".to_owned(), parsed.unwrap_or(output));
    }

    // A command may run in another directory than the workspace's.
    let own = members
        .get("tool_input")
        .and_then(|input| input.get("working_directory"));
    let root = members
        .get("workspace_roots")
        .and_then(|roots| roots.get(0));
    let directories = [own, members.get("cwd"), root].into_iter().flatten();
    let cwd = directories
        .filter_map(Value::as_str)
        .find(|path| !path.is_empty());
    let cwd = cwd.map(without_uri_slash).map(str::to_owned);
    members.insert("cwd".to_owned(), cwd.into());

    if let Some(tool) = text(members, "tool_name")
        .strip_prefix("MCP:")
        .map(str::to_owned)
    {
        members.insert("tool_name".to_owned(), tool.into());
        members.insert(
            "mcp_context".to_owned(),
            json!({ "server_name": CURSOR_SERVER }),
        );
    }
}

fn translate_vs_code(members: &mut Map<String, Value>) {
    rename(members, "hookEventName", "hook_event_name");
    rename(members, "sessionId", "session_id");

    // The model words these differently each time, and an approval is for one exact call.
    if text(members, "tool_name") == "run_in_terminal"
        && let Some(Value::Object(input)) = members.get_mut("tool_input")
    {
        input.retain(|name, _| !matches!(name.as_str(), "explanation" | "goal"));
    }

    // The name does not show where a server with an underscore in its own name ends.
    let of_server = text(members, "tool_name").strip_prefix("mcp_");
    if let Some((server, tool)) = of_server.and_then(|name| name.split_once('_'))
        && !server.is_empty()
    {
        let name = format!("mcp__{server}__{tool}");
        members.insert("tool_name".to_owned(), name.into());
    }
}

/// Cursor on Windows writes `/c:/Users`.
fn without_uri_slash(path: &str) -> &str {
    match path.as_bytes() {
        [b'/', drive, b':', ..] if drive.is_ascii_alphabetic() => path.trim_start_matches('/'),
        _ => path,
    }
}

fn rename(members: &mut Map<String, Value>, old: &str, new: &str) {
    if let Some(value) = members.remove(old) {
        members.entry(new).or_insert(value);
    }
}

fn text<'a>(members: &'a Map<String, Value>, name: &str) -> &'a str {
    members
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

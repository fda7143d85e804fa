//! What an agent's settings need: the hooks, the switches that close ways around them, and
//! telemetry.

use anyhow::Result;
use serde_json::{Value, json};

use crate::{
    agent::Agent,
    document::{Document, lookup},
    hook::Hook,
    token::Token,
};

/// With a terminal, Codex types into a running shell without a hook.
pub(crate) const CODEX_TERMINAL: &[&str] = &["features", "unified_exec_tty"];

/// The settings that connect an agent.
#[derive(Clone, Debug)]
pub struct Settings {
    pub agent: Agent,
    pub hook: Hook,
    pub telemetry: Option<Telemetry>,
}

/// Where an agent sends its logs.
#[derive(Clone, Debug)]
pub struct Telemetry {
    relay: String,
    token: Token,
}

impl Telemetry {
    /// `token` is the caller's. The settings get the weaker one that is derived from it.
    pub fn new(relay: &str, token: &Token) -> Self {
        Self {
            relay: relay.trim_end_matches('/').to_owned(),
            token: token.for_telemetry(),
        }
    }
}

impl Settings {
    /// Returns a whole settings file.
    ///
    /// # Errors
    /// A value cannot be written in the agent's format.
    pub fn to_text(&self) -> Result<String> {
        let mut document = Document::parse(self.agent.format(), "")?;
        for event in self.agent.events() {
            document.push(&["hooks", event], &self.group(event))?;
        }
        for (path, value) in self.values() {
            document.set(path, &value)?;
        }
        Ok(document.to_string())
    }

    /// Hooks without a matcher run for every tool.
    pub(crate) fn group(&self, event: &str) -> Value {
        json!({ "hooks": [self.hook.handler(self.agent, event)] })
    }

    /// Returns all settings besides the hooks.
    pub(crate) fn values(&self) -> Vec<(&'static [&'static str], Value)> {
        let mut values: Vec<(&[&str], Value)> = Vec::new();
        if self.agent == Agent::Codex {
            values.push((CODEX_TERMINAL, false.into()));
        }
        let Some(Telemetry { relay, token }) = &self.telemetry else {
            return values;
        };

        let logs = format!("{relay}/v1/logs");
        let headers = json!({ "Authorization": token.header() });
        let telemetry: Vec<(&[&str], Value)> = match self.agent {
            Agent::ClaudeCode => vec![
                (&["env", "CLAUDE_CODE_ENABLE_TELEMETRY"], "1".into()),
                (&["env", "OTEL_LOGS_EXPORTER"], "otlp".into()),
                (
                    &["env", "OTEL_EXPORTER_OTLP_LOGS_PROTOCOL"],
                    "http/protobuf".into(),
                ),
                (&["env", "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT"], logs.into()),
                (
                    &["env", "OTEL_EXPORTER_OTLP_LOGS_HEADERS"],
                    format!("Authorization={}", token.header()).into(),
                ),
                (&["env", "OTEL_LOG_TOOL_DETAILS"], "1".into()),
            ],
            Agent::Codex => {
                vec![(
                    &["otel", "exporter"],
                    json!({ "otlp-http": { "endpoint": logs, "protocol": "binary", "headers": headers } }),
                )]
            }
            Agent::GeminiCli => vec![
                (&["telemetry", "enabled"], true.into()),
                (&["telemetry", "target"], "local".into()),
                (&["telemetry", "otlpProtocol"], "http".into()),
                (&["telemetry", "otlpEndpoint"], relay.as_str().into()),
                (&["telemetry", "otlpHeaders"], headers),
            ],
        };
        values.extend(telemetry);
        values
    }

    /// Returns the setting by which the agent sends its logs to somebody else already.
    pub(crate) fn other_destination(&self, current: &Value) -> Option<String> {
        let relay = &self.telemetry.as_ref()?.relay;
        let is_other = |path: &&[&str]| {
            lookup(current, path).is_some_and(|value| {
                value != "none" && value != "local" && !value.to_string().contains(relay.as_str())
            })
        };
        destinations(self.agent)
            .iter()
            .copied()
            .find(is_other)
            .map(|path| path.join("."))
    }
}

/// The settings that say where an agent's logs go.
pub(crate) const fn destinations(agent: Agent) -> &'static [&'static [&'static str]] {
    match agent {
        Agent::ClaudeCode => &[
            &["env", "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT"],
            &["env", "OTEL_EXPORTER_OTLP_ENDPOINT"],
        ],
        Agent::Codex => &[&["otel", "exporter"]],
        Agent::GeminiCli => &[
            &["telemetry", "otlpEndpoint"],
            &["telemetry", "outfile"],
            &["telemetry", "target"],
        ],
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn printed(agent: Agent, hook: Hook) -> Value {
        Document::parse(
            agent.format(),
            &Settings {
                agent,
                hook,
                telemetry: None,
            }
            .to_text()
            .unwrap(),
        )
        .unwrap()
        .value()
        .unwrap()
    }

    #[test]
    fn command_works_in_any_directory_and_path() {
        let command = |relay, token| {
            Hook::command(
                Agent::Codex,
                Path::new("/opt/proofline-relay"),
                relay,
                token,
            )
            .unwrap()
        };
        let expected = "/opt/proofline-relay hook codex --relay http://127.0.0.1:7460 \
                        --token-file '/home/dana/own token'";
        assert_eq!(
            command(
                "http://127.0.0.1:7460",
                Some(Path::new("/home/dana/own token"))
            ),
            Hook::Command(expected.to_owned())
        );
        let socket = format!(
            "unix:{}/relay.sock",
            std::env::current_dir().unwrap().display()
        );
        assert_eq!(command("unix:relay.sock", None), command(&socket, None));
    }

    #[test]
    fn settings_fit_agent_and_block_only_pre_call() {
        let claude_code = printed(
            Agent::ClaudeCode,
            Hook::http(
                Agent::ClaudeCode,
                "http://127.0.0.1:7460/",
                &"t".to_owned().into(),
            ),
        );
        let hook = |event: &str| &claude_code["hooks"][event][0]["hooks"][0];
        let (url, headers) = (
            "http://127.0.0.1:7460/v1/hooks/claude-code",
            json!({ "Authorization": "Bearer t", "proofline-agent-version": "$AI_AGENT" }),
        );
        assert_eq!(
            hook("PreToolUse"),
            &json!({ "type": "http", "url": url, "headers": headers, "allowedEnvVars": ["AI_AGENT"], "timeout": 30, "onFailure": "block" })
        );
        assert_eq!(hook("PreSkillShellCommand"), hook("PreToolUse"));
        assert_eq!(
            (
                &hook("PostToolUse")["onFailure"],
                hook("PostToolUseFailure")
            ),
            (&Value::Null, hook("UserPromptSubmit"))
        );

        let codex = printed(Agent::Codex, Hook::Command(r#"'a "b"' hook"#.to_owned()));
        let hook = |event: &str| &codex["hooks"][event][0]["hooks"][0];
        assert_eq!(
            (
                &hook("PreToolUse")["command"],
                &hook("PreToolUse")["onFailure"]
            ),
            (&r#"'a "b"' hook || exit 2"#.into(), &"block".into())
        );
        assert_eq!(
            (
                &hook("PostToolUse")["command"],
                &codex["features"]["unified_exec_tty"]
            ),
            (&r#"'a "b"' hook"#.into(), &false.into())
        );

        let gemini_cli = printed(Agent::GeminiCli, Hook::Command("hook".to_owned()));
        let hook = |event: &str| &gemini_cli["hooks"][event][0]["hooks"][0];
        assert_eq!(
            (
                &hook("BeforeTool")["command"],
                &hook("BeforeTool")["timeout"]
            ),
            (&"hook || exit 2".into(), &30_000.into())
        );
        assert_eq!(
            (&hook("AfterTool")["command"], hook("BeforeAgent")),
            (&"hook".into(), hook("AfterTool"))
        );
    }
}

//! Corrects the records of coding agents, which report one call several times, and call a command a
//! success whatever its exit code.

use proofline_format::EXIT_CODE;
use serde_json::Value;

use super::Span;
use crate::{
    dialects::{Dialect, fields::Field, roles::SpanRole},
    raw::{RawSpan, Signal},
    value,
};

/// The error type of a command that was still running when its call returned.
pub(crate) const STILL_RUNNING: &str = "exit_code_unknown";
/// After this time Claude Code moves a command to the background, unless its call names another.
const DEFAULT_TIMEOUT_MS: u64 = 120_000;

impl Span {
    /// Gemini CLI logs each model call under its own names, and twice more under those of the
    /// conventions.
    pub(super) fn correct_gemini_cli(&mut self, service: &str) {
        if service == "gemini-cli"
            && self.signal == Signal::Log
            && self.dialect == Some(Dialect::GenAi)
        {
            (self.dialect, self.act) = (Some(Dialect::GeminiCli), Some(SpanRole::Detail));
        }
    }

    pub(super) fn settle_coding_agent(&mut self, raw: &RawSpan<'_>) {
        let has = |name: &str| raw.attributes.iter().any(|(known, _)| *known == name);
        match (self.dialect, self.act) {
            // The end of a stream is logged once as an event with its duration, and once with the
            // usage.
            (Some(Dialect::Codex), Some(SpanRole::ModelCall))
                if has("duration_ms")
                    && !has("error.message")
                    && self.get(Field::InputTokens).is_none() =>
            {
                self.act = Some(SpanRole::Step);
            }
            (Some(Dialect::Codex), Some(SpanRole::ToolCall)) if self.server().is_empty() => {
                self.read_codex_output()
            }
            (Some(Dialect::GeminiCli), Some(SpanRole::ToolCall)) => {
                let metadata = serde_json::from_str::<Value>(&raw.text("metadata")).ok();
                self.set_exit_code(
                    metadata.and_then(|metadata| metadata.get("exitCode")?.as_i64()),
                );
                if self.text(Field::ErrorType).as_deref() == Some("policy_violation") {
                    self.set(Field::Decision, "reject".into());
                }
            }
            _ => (),
        }

        if self.is_background_start() {
            self.set(Field::ErrorType, STILL_RUNNING.into());
        }
    }

    /// Returns whether a call that did not fail left its command running in the background: it asked
    /// for that, or it outlasted its timeout.
    fn is_background_start(&self) -> bool {
        let has_failed = self.get(Field::ErrorType).is_some()
            || self.text(Field::Success).as_deref() == Some("false");
        if self.act != Some(SpanRole::ToolCall) || has_failed || !self.server().is_empty() {
            return false;
        }

        let flag = match (self.dialect, self.tool().as_str()) {
            (Some(Dialect::ClaudeCode), "Monitor") => return true,
            (Some(Dialect::ClaudeCode), "Bash" | "PowerShell") => "run_in_background",
            (Some(Dialect::GeminiCli), "run_shell_command") => "is_background",
            _ => return false,
        };
        let arguments = self.get(Field::Arguments).cloned().map(value::arguments);
        let argument = |name| arguments.as_ref()?.get(name);

        let timeout_ms = argument("timeout").and_then(Value::as_u64);
        let end_ns = self.end_unix_ns.unwrap_or(self.start_unix_ns);
        let lasted_ms = end_ns.saturating_sub(self.start_unix_ns) / 1_000_000;
        let was_moved = self.dialect == Some(Dialect::ClaudeCode)
            && lasted_ms >= timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS);
        was_moved || argument(flag) == Some(&Value::Bool(true))
    }

    fn read_codex_output(&mut self) {
        let output = self.text_or_empty(Field::Result);
        match self.tool().as_str() {
            // A script acts only through the tools that it calls, and each of those is reported.
            "exec" => self.act = Some(SpanRole::Step),
            // The exit code in its output is that of an earlier call.
            "write_stdin" => (),
            _ if self.text(Field::Success).as_deref() == Some("false") => {
                if output
                    .lines()
                    .next()
                    .is_some_and(|line| line.contains(" blocked by PreToolUse hook"))
                {
                    self.set(Field::Decision, "reject".into());
                }
            }
            // What the command printed comes after these lines.
            _ => {
                for line in output.lines().take_while(|line| *line != "Output:").take(8) {
                    let code = line
                        .strip_prefix("Process exited with code ")
                        .or_else(|| line.strip_prefix("Exit code: "));
                    self.set_exit_code(code.and_then(|code| code.parse().ok()));
                    if line.starts_with("Process running with session ID") {
                        self.set(Field::ErrorType, STILL_RUNNING.into());
                    }
                }
            }
        }
    }

    fn set_exit_code(&mut self, code: Option<i64>) {
        if let Some(code) = code.filter(|code| *code != 0) {
            self.set(Field::ErrorType, format!("{EXIT_CODE}{code}").into());
        }
    }
}

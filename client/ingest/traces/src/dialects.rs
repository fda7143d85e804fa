//! The vocabularies of instrumentation libraries: which attribute maps to which field, and which
//! role a span or log record has.

pub(crate) mod fields;
pub(crate) mod roles;

use std::fmt;

/// The instrumentation or convention that an attribute belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dialect {
    /// The GenAI conventions of OpenTelemetry.
    GenAi,
    /// The same before version 1.37.
    OlderGenAi,
    /// OpenTelemetry's conventions for MCP.
    Mcp,
    /// OpenTelemetry's conventions for everything.
    General,
    OpenInference,
    Traceloop,
    Vercel,
    LiteLlm,
    ClaudeCode,
    Codex,
    GeminiCli,
    Copilot,
    /// Google's Agent Development Kit, beside the conventions.
    Adk,
    AnyAgent,
}

impl Dialect {
    /// Returns the shipped tool map of the coding agent that writes it.
    pub(crate) fn tool_map(self) -> Option<&'static str> {
        match self {
            Self::ClaudeCode => Some("claude-code"),
            Self::Codex => Some("codex"),
            Self::GeminiCli => Some("gemini-cli"),
            Self::Copilot => Some("vscode"),
            _ => None,
        }
    }

    /// Tells whether the program that writes it is itself the agent.
    pub(crate) fn is_of_a_coding_agent(self) -> bool {
        self.tool_map().is_some()
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::GenAi => "GenAI",
            Self::OlderGenAi => "GenAI before 1.37",
            Self::Mcp => "MCP",
            Self::General => "OpenTelemetry",
            Self::OpenInference => "OpenInference",
            Self::Traceloop => "Traceloop",
            Self::Vercel => "Vercel AI SDK",
            Self::LiteLlm => "LiteLLM",
            Self::ClaudeCode => "Claude Code",
            Self::Codex => "Codex",
            Self::GeminiCli => "Gemini CLI",
            Self::Copilot => "Copilot",
            Self::Adk => "Google ADK",
            Self::AnyAgent => "any-agent",
        })
    }
}

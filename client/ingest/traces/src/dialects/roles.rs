//! The table of role rules: which attribute value gives a span or log record which role. The
//! documentation shows the same table.

use std::{collections::HashMap, sync::LazyLock};

use foldhash::fast::FixedState;
use proofline_proto::v1::MemoryVerb;

use super::Dialect::{
    self, Adk, AnyAgent, ClaudeCode, Codex, Copilot, GeminiCli, GenAi, LiteLlm, Mcp, OpenInference,
    Traceloop, Vercel,
};

/// What a span or log record represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanRole {
    /// An agent at work, or called.
    Agent,
    /// A group of steps or agents, which has no actor of its own.
    Workflow,
    ToolCall,
    ModelCall,
    /// A plan, or as a log event a prompt.
    Plan,
    AgentMade,
    Retrieval,
    Memory(MemoryVerb),
    /// One agent gives the work to another.
    HandOver,
    /// A client meets an MCP server.
    Connection,
    /// A resource of an MCP server is read.
    ResourceRead,
    /// A tool call was allowed or refused.
    Decision,
    /// More about the span that it belongs to.
    Detail,
    /// A step that leaves no event: it holds others, or repeats them.
    Step,
}

/// One row of the role table. The first rule that matches a span applies.
#[derive(Clone, Copy, Debug)]
pub struct RoleRule {
    pub dialect: Dialect,
    /// The attribute; `NAME` is the span's name, and `EVENT` the name of a log event.
    pub attribute: &'static str,
    /// The value; a star at its end stands for anything.
    pub value: &'static str,
    pub act: SpanRole,
}

/// Stands for the name of a span.
pub(crate) const NAME: &str = "span name";
/// Stands for the name of a log event.
pub(crate) const EVENT: &str = "event name";

const OPERATION: &str = "gen_ai.operation.name";
const OPEN_INFERENCE: &str = "openinference.span.kind";
const TRACELOOP: &str = "traceloop.span.kind";
const VERCEL: &str = "ai.operationId";
const MCP: &str = "mcp.method.name";

const fn sign(
    dialect: Dialect,
    attribute: &'static str,
    value: &'static str,
    act: SpanRole,
) -> RoleRule {
    RoleRule {
        dialect,
        attribute,
        value,
        act,
    }
}

/// The rules that determine the role of a span or log record.
#[rustfmt::skip]
pub static ACTS: &[RoleRule] = &[
    sign(ClaudeCode, NAME, "claude_code.interaction", SpanRole::Agent),
    sign(ClaudeCode, NAME, "claude_code.llm_request", SpanRole::ModelCall),
    sign(ClaudeCode, NAME, "claude_code.tool", SpanRole::ToolCall),
    sign(ClaudeCode, NAME, "claude_code.tool.execution", SpanRole::Detail),
    sign(ClaudeCode, NAME, "claude_code.tool.blocked_on_user", SpanRole::Detail),
    sign(Adk, "gen_ai.tool.name", "(merged tools)", SpanRole::Step),
    sign(GenAi, "gen_ai.transfer.mode", "pass_control", SpanRole::HandOver),
    sign(Mcp, MCP, "tools/call", SpanRole::ToolCall),
    sign(Mcp, MCP, "initialize", SpanRole::Connection),
    sign(Mcp, MCP, "resources/read", SpanRole::ResourceRead),
    sign(Mcp, MCP, "*", SpanRole::Step),
    sign(GenAi, OPERATION, "execute_tool", SpanRole::ToolCall),
    sign(GenAi, OPERATION, "chat", SpanRole::ModelCall),
    sign(GenAi, OPERATION, "generate_content", SpanRole::ModelCall),
    sign(GenAi, OPERATION, "text_completion", SpanRole::ModelCall),
    sign(GenAi, OPERATION, "realtime_inference", SpanRole::ModelCall),
    sign(GenAi, OPERATION, "embeddings", SpanRole::ModelCall),
    sign(GenAi, OPERATION, "plan", SpanRole::Plan),
    sign(GenAi, OPERATION, "create_agent", SpanRole::AgentMade),
    sign(GenAi, OPERATION, "retrieval", SpanRole::Retrieval),
    sign(GenAi, OPERATION, "search_memory", SpanRole::Memory(MemoryVerb::Search)),
    sign(GenAi, OPERATION, "create_memory", SpanRole::Memory(MemoryVerb::Create)),
    sign(GenAi, OPERATION, "create_memory_store", SpanRole::Memory(MemoryVerb::Create)),
    sign(GenAi, OPERATION, "update_memory", SpanRole::Memory(MemoryVerb::Update)),
    sign(GenAi, OPERATION, "upsert_memory", SpanRole::Memory(MemoryVerb::Upsert)),
    sign(GenAi, OPERATION, "delete_memory", SpanRole::Memory(MemoryVerb::Delete)),
    sign(GenAi, OPERATION, "delete_memory_store", SpanRole::Memory(MemoryVerb::Delete)),
    sign(GenAi, OPERATION, "fetch_response", SpanRole::Step),
    sign(GenAi, OPERATION, "user_speech", SpanRole::Step),
    sign(Traceloop, TRACELOOP, "workflow", SpanRole::Workflow),
    sign(Traceloop, TRACELOOP, "handoff", SpanRole::HandOver),
    sign(Traceloop, OPERATION, "handoff", SpanRole::HandOver),
    sign(Traceloop, OPERATION, "agent_handoff", SpanRole::HandOver),
    sign(Traceloop, OPERATION, "goto", SpanRole::HandOver),
    sign(Traceloop, OPERATION, "vector_db_retrieve", SpanRole::Retrieval),
    sign(Traceloop, TRACELOOP, "task", SpanRole::Step),
    sign(Traceloop, TRACELOOP, "agent", SpanRole::Agent),
    sign(Traceloop, TRACELOOP, "tool", SpanRole::ToolCall),
    sign(Traceloop, TRACELOOP, "*", SpanRole::Step),
    sign(GenAi, OPERATION, "invoke_agent", SpanRole::Agent),
    sign(GenAi, OPERATION, "invoke_*", SpanRole::Workflow),
    sign(AnyAgent, OPERATION, "call_llm", SpanRole::ModelCall),
    sign(GeminiCli, OPERATION, "tool_call", SpanRole::ToolCall),
    sign(GeminiCli, OPERATION, "llm_call", SpanRole::ModelCall),
    sign(GeminiCli, OPERATION, "agent_call", SpanRole::Agent),
    sign(GeminiCli, OPERATION, "user_prompt", SpanRole::Agent),
    sign(GeminiCli, OPERATION, "schedule_tool_calls", SpanRole::Step),
    sign(LiteLlm, OPERATION, "acompletion", SpanRole::ModelCall),
    sign(LiteLlm, OPERATION, "completion", SpanRole::ModelCall),
    sign(LiteLlm, OPERATION, "call_mcp_tool", SpanRole::ToolCall),
    sign(Copilot, OPERATION, "execute_hook", SpanRole::Step),
    sign(OpenInference, OPEN_INFERENCE, "AGENT", SpanRole::Agent),
    sign(OpenInference, OPEN_INFERENCE, "TOOL", SpanRole::ToolCall),
    sign(OpenInference, OPEN_INFERENCE, "LLM", SpanRole::ModelCall),
    sign(OpenInference, OPEN_INFERENCE, "EMBEDDING", SpanRole::ModelCall),
    sign(OpenInference, OPEN_INFERENCE, "RETRIEVER", SpanRole::Retrieval),
    sign(OpenInference, OPEN_INFERENCE, "*", SpanRole::Step),
    sign(Vercel, VERCEL, "ai.toolCall", SpanRole::ToolCall),
    sign(Vercel, VERCEL, "ai.generateText", SpanRole::Agent),
    sign(Vercel, VERCEL, "ai.streamText", SpanRole::Agent),
    sign(Vercel, VERCEL, "ai.generateObject", SpanRole::Agent),
    sign(Vercel, VERCEL, "ai.streamObject", SpanRole::Agent),
    sign(Vercel, VERCEL, "ai.generate*", SpanRole::ModelCall),
    sign(Vercel, VERCEL, "ai.stream*", SpanRole::ModelCall),
    sign(Vercel, VERCEL, "ai.embed*", SpanRole::ModelCall),
    sign(Vercel, VERCEL, "*", SpanRole::Step),
    sign(LiteLlm, NAME, "raw_gen_ai_request", SpanRole::Step),
    sign(LiteLlm, "llm.request.type", "call_mcp_tool", SpanRole::ToolCall),
    sign(LiteLlm, "llm.request.type", "*", SpanRole::ModelCall),
    sign(ClaudeCode, NAME, "claude_code.*", SpanRole::Step),
    sign(Codex, NAME, "mcp.tools.call", SpanRole::ToolCall),
    sign(ClaudeCode, EVENT, "user_prompt", SpanRole::Plan),
    sign(Codex, EVENT, "codex.user_prompt", SpanRole::Plan),
    sign(GeminiCli, EVENT, "gemini_cli.user_prompt", SpanRole::Plan),
    sign(ClaudeCode, EVENT, "tool_result", SpanRole::ToolCall),
    sign(ClaudeCode, EVENT, "tool_decision", SpanRole::Decision),
    sign(ClaudeCode, EVENT, "api_request", SpanRole::ModelCall),
    sign(ClaudeCode, EVENT, "api_error", SpanRole::ModelCall),
    sign(Codex, EVENT, "codex.tool_result", SpanRole::ToolCall),
    sign(Codex, EVENT, "codex.tool_decision", SpanRole::Decision),
    sign(Codex, "event.kind", "response.completed", SpanRole::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.tool_call", SpanRole::ToolCall),
    sign(GeminiCli, EVENT, "gemini_cli.api_response", SpanRole::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.api_error", SpanRole::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.agent.finish", SpanRole::Agent),
    sign(Copilot, EVENT, "copilot_chat.tool.call", SpanRole::ToolCall),
    sign(GenAi, EVENT, "gen_ai.client.inference.operation.details", SpanRole::Detail),
    sign(GenAi, EVENT, "gen_ai.*", SpanRole::Detail),
    sign(Codex, EVENT, "codex.*", SpanRole::Step),
    sign(GeminiCli, EVENT, "gemini_cli.*", SpanRole::Step),
    sign(Copilot, EVENT, "copilot_chat.*", SpanRole::Step),
    // Pydantic AI, before version 3 of its instrumentation.
    sign(GenAi, NAME, "running tool", SpanRole::ToolCall),
    sign(GenAi, NAME, "agent run", SpanRole::Agent),
    sign(GenAi, NAME, "running tools", SpanRole::Step),
    sign(GenAi, NAME, "execute_tool *", SpanRole::ToolCall),
    sign(GenAi, NAME, "invoke_agent *", SpanRole::Agent),
];

/// What begins the names of attributes that only agents' spans have: what is left out with one of
/// them is worth a word.
pub(crate) const AGENT_ATTRIBUTE_PREFIXES: [&str; 8] = [
    "gen_ai.",
    "mcp.",
    "openinference.",
    "llm.",
    "ai.",
    "traceloop.",
    "claude_code.",
    "github.copilot.",
];

static BY_ATTRIBUTE: LazyLock<HashMap<&'static str, Vec<u16>, FixedState>> = LazyLock::new(|| {
    let mut by_attribute: HashMap<_, Vec<_>, _> = HashMap::with_hasher(FixedState::default());
    for (sign, place) in ACTS.iter().zip(0..) {
        by_attribute.entry(sign.attribute).or_default().push(place);
    }
    by_attribute
});

/// Returns whether a marker may occur in an attribute.
pub(crate) fn is_role_attribute(attribute: &str) -> bool {
    BY_ATTRIBUTE.contains_key(attribute)
}

/// Returns the position in [`ACTS`] of the first matching marker.
pub(crate) fn first(attribute: &str, value: &str) -> Option<u16> {
    let fits = |at: &&u16| {
        ACTS.get(usize::from(**at))
            .is_some_and(|sign| sign.fits(value))
    };
    BY_ATTRIBUTE.get(attribute)?.iter().find(fits).copied()
}

impl RoleRule {
    fn fits(&self, value: &str) -> bool {
        self.value
            .strip_suffix('*')
            .map_or(self.value == value, |begins| value.starts_with(begins))
    }
}

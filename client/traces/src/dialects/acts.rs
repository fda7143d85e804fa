//! The table of role rules: which attribute value gives a span or log record which role. The documentation shows the same table.

use std::{collections::HashMap, sync::LazyLock};

use foldhash::fast::FixedState;
use proofline_proto::v1::MemoryVerb;

use super::Dialect::{self, Adk, AnyAgent, ClaudeCode, Codex, Copilot, GeminiCli, GenAi, LiteLlm, Mcp, OpenInference, Traceloop, Vercel};

/// What a span or log record represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// An agent at work, or called.
    Agent,
    /// Several steps or agents: nobody acts in its own name.
    Workflow,
    ToolCall,
    ModelCall,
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
    /// Somebody allowed or refused a tool call.
    Decision,
    /// More about the span that it belongs to.
    Detail,
    /// A step that leaves no event: it holds others, or repeats them.
    Step,
}

/// One row of the role table. The first rule that matches a span applies.
#[derive(Clone, Copy, Debug)]
pub struct Sign {
    pub dialect: Dialect,
    /// The attribute; [`NAME`] is the span's name, and [`EVENT`] the name of a log event.
    pub attribute: &'static str,
    /// The value; a star at its end stands for anything.
    pub value: &'static str,
    pub act: Act,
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

const fn sign(dialect: Dialect, attribute: &'static str, value: &'static str, act: Act) -> Sign {
    Sign { dialect, attribute, value, act }
}

/// The rules that determine the role of a span or log record.
#[rustfmt::skip]
pub static ACTS: &[Sign] = &[
    sign(Adk, "gen_ai.tool.name", "(merged tools)", Act::Step),
    sign(GenAi, "gen_ai.transfer.mode", "pass_control", Act::HandOver),
    sign(Mcp, MCP, "tools/call", Act::ToolCall),
    sign(Mcp, MCP, "initialize", Act::Connection),
    sign(Mcp, MCP, "resources/read", Act::ResourceRead),
    sign(Mcp, MCP, "*", Act::Step),
    sign(GenAi, OPERATION, "execute_tool", Act::ToolCall),
    sign(GenAi, OPERATION, "chat", Act::ModelCall),
    sign(GenAi, OPERATION, "generate_content", Act::ModelCall),
    sign(GenAi, OPERATION, "text_completion", Act::ModelCall),
    sign(GenAi, OPERATION, "realtime_inference", Act::ModelCall),
    sign(GenAi, OPERATION, "embeddings", Act::ModelCall),
    sign(GenAi, OPERATION, "plan", Act::Plan),
    sign(GenAi, OPERATION, "create_agent", Act::AgentMade),
    sign(GenAi, OPERATION, "retrieval", Act::Retrieval),
    sign(GenAi, OPERATION, "search_memory", Act::Memory(MemoryVerb::Search)),
    sign(GenAi, OPERATION, "create_memory", Act::Memory(MemoryVerb::Create)),
    sign(GenAi, OPERATION, "create_memory_store", Act::Memory(MemoryVerb::Create)),
    sign(GenAi, OPERATION, "update_memory", Act::Memory(MemoryVerb::Update)),
    sign(GenAi, OPERATION, "upsert_memory", Act::Memory(MemoryVerb::Upsert)),
    sign(GenAi, OPERATION, "delete_memory", Act::Memory(MemoryVerb::Delete)),
    sign(GenAi, OPERATION, "delete_memory_store", Act::Memory(MemoryVerb::Delete)),
    sign(GenAi, OPERATION, "fetch_response", Act::Step),
    sign(GenAi, OPERATION, "user_speech", Act::Step),
    sign(Traceloop, TRACELOOP, "workflow", Act::Workflow),
    sign(Traceloop, TRACELOOP, "handoff", Act::HandOver),
    sign(Traceloop, OPERATION, "handoff", Act::HandOver),
    sign(Traceloop, OPERATION, "agent_handoff", Act::HandOver),
    sign(Traceloop, OPERATION, "goto", Act::HandOver),
    sign(Traceloop, OPERATION, "vector_db_retrieve", Act::Retrieval),
    sign(Traceloop, TRACELOOP, "task", Act::Step),
    sign(Traceloop, TRACELOOP, "agent", Act::Agent),
    sign(Traceloop, TRACELOOP, "tool", Act::ToolCall),
    sign(Traceloop, TRACELOOP, "*", Act::Step),
    sign(GenAi, OPERATION, "invoke_agent", Act::Agent),
    sign(GenAi, OPERATION, "invoke_*", Act::Workflow),
    sign(AnyAgent, OPERATION, "call_llm", Act::ModelCall),
    sign(GeminiCli, OPERATION, "tool_call", Act::ToolCall),
    sign(GeminiCli, OPERATION, "llm_call", Act::ModelCall),
    sign(GeminiCli, OPERATION, "agent_call", Act::Agent),
    sign(GeminiCli, OPERATION, "user_prompt", Act::Agent),
    sign(LiteLlm, OPERATION, "acompletion", Act::ModelCall),
    sign(LiteLlm, OPERATION, "completion", Act::ModelCall),
    sign(LiteLlm, OPERATION, "call_mcp_tool", Act::ToolCall),
    sign(Copilot, OPERATION, "execute_hook", Act::Step),
    sign(OpenInference, OPEN_INFERENCE, "AGENT", Act::Agent),
    sign(OpenInference, OPEN_INFERENCE, "TOOL", Act::ToolCall),
    sign(OpenInference, OPEN_INFERENCE, "LLM", Act::ModelCall),
    sign(OpenInference, OPEN_INFERENCE, "EMBEDDING", Act::ModelCall),
    sign(OpenInference, OPEN_INFERENCE, "RETRIEVER", Act::Retrieval),
    sign(OpenInference, OPEN_INFERENCE, "*", Act::Step),
    sign(Vercel, VERCEL, "ai.toolCall", Act::ToolCall),
    sign(Vercel, VERCEL, "ai.generateText", Act::Agent),
    sign(Vercel, VERCEL, "ai.streamText", Act::Agent),
    sign(Vercel, VERCEL, "ai.generateObject", Act::Agent),
    sign(Vercel, VERCEL, "ai.streamObject", Act::Agent),
    sign(Vercel, VERCEL, "ai.generate*", Act::ModelCall),
    sign(Vercel, VERCEL, "ai.stream*", Act::ModelCall),
    sign(Vercel, VERCEL, "ai.embed*", Act::ModelCall),
    sign(Vercel, VERCEL, "*", Act::Step),
    sign(LiteLlm, NAME, "raw_gen_ai_request", Act::Step),
    sign(LiteLlm, "llm.request.type", "call_mcp_tool", Act::ToolCall),
    sign(LiteLlm, "llm.request.type", "*", Act::ModelCall),
    sign(ClaudeCode, NAME, "claude_code.interaction", Act::Agent),
    sign(ClaudeCode, NAME, "claude_code.llm_request", Act::ModelCall),
    sign(ClaudeCode, NAME, "claude_code.tool", Act::ToolCall),
    sign(ClaudeCode, NAME, "claude_code.tool.execution", Act::Detail),
    sign(ClaudeCode, NAME, "claude_code.*", Act::Step),
    sign(Codex, NAME, "mcp.tools.call", Act::ToolCall),
    sign(ClaudeCode, EVENT, "tool_result", Act::ToolCall),
    sign(ClaudeCode, EVENT, "tool_decision", Act::Decision),
    sign(ClaudeCode, EVENT, "api_request", Act::ModelCall),
    sign(ClaudeCode, EVENT, "api_error", Act::ModelCall),
    sign(Codex, EVENT, "codex.tool_result", Act::ToolCall),
    sign(Codex, EVENT, "codex.tool_decision", Act::Decision),
    sign(Codex, "event.kind", "response.completed", Act::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.tool_call", Act::ToolCall),
    sign(GeminiCli, EVENT, "gemini_cli.api_response", Act::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.api_error", Act::ModelCall),
    sign(GeminiCli, EVENT, "gemini_cli.agent.finish", Act::Agent),
    sign(Copilot, EVENT, "copilot_chat.tool.call", Act::ToolCall),
    sign(GenAi, EVENT, "gen_ai.client.inference.operation.details", Act::Detail),
    sign(GenAi, EVENT, "gen_ai.*", Act::Detail),
    sign(Codex, EVENT, "codex.*", Act::Step),
    sign(GeminiCli, EVENT, "gemini_cli.*", Act::Step),
    sign(Copilot, EVENT, "copilot_chat.*", Act::Step),
    sign(Codex, "call_id", "*", Act::ToolCall),
    sign(GenAi, NAME, "execute_tool *", Act::ToolCall),
    sign(GenAi, NAME, "invoke_agent *", Act::Agent),
];

/// What begins the names of attributes that only agents' spans have: what is left out with one of them is worth a word.
pub(crate) const OF_AGENTS: [&str; 8] =
    ["gen_ai.", "mcp.", "openinference.", "llm.", "ai.", "traceloop.", "claude_code.", "github.copilot."];

static BY_ATTRIBUTE: LazyLock<HashMap<&'static str, Vec<u16>, FixedState>> = LazyLock::new(|| {
    let mut by_attribute: HashMap<_, Vec<_>, _> = HashMap::with_hasher(FixedState::default());
    for (sign, place) in ACTS.iter().zip(0..) {
        by_attribute.entry(sign.attribute).or_default().push(place);
    }
    by_attribute
});

/// Tells whether a sign may stand in an attribute.
pub(crate) fn is_sign(attribute: &str) -> bool {
    BY_ATTRIBUTE.contains_key(attribute)
}

/// Returns where the first sign that fits stands in [`ACTS`].
pub(crate) fn first(attribute: &str, value: &str) -> Option<u16> {
    let fits = |at: &&u16| ACTS.get(usize::from(**at)).is_some_and(|sign| sign.fits(value));
    BY_ATTRIBUTE.get(attribute)?.iter().find(fits).copied()
}

impl Sign {
    fn fits(&self, value: &str) -> bool {
        self.value.strip_suffix('*').map_or(self.value == value, |begins| value.starts_with(begins))
    }
}

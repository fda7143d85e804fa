//! The table of attributes. The documentation shows the same one.

use std::{collections::HashMap, sync::LazyLock};

use foldhash::fast::FixedState;

use super::Dialect::{
    self, Adk, AnyAgent, ClaudeCode, Codex, Copilot, GeminiCli, GenAi, General, LiteLlm, Mcp, OlderGenAi, OpenInference, Traceloop, Vercel,
};

/// The meaning of an attribute, independent of its dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Field {
    /// Who runs, or who is called.
    AgentId,
    AgentName,
    AgentVersion,
    AgentDescription,
    /// Who acted, said by each span of it: counts also inside another agent's run.
    Actor,
    /// The agent that the whole process is, or for which a gateway passes something on.
    MainAgent,
    User,
    Conversation,
    Workflow,
    ToolName,
    CallId,
    ToolType,
    ToolServer,
    ToolServerPort,
    Arguments,
    /// The calls that a step was given, with the names of their arguments.
    Calls,
    Result,
    /// Whether it went well, where the span's status does not tell.
    Success,
    /// What a person or a rule decided about a call.
    Decision,
    Milliseconds,
    ErrorType,
    HttpStatus,
    Provider,
    RequestModel,
    ResponseModel,
    ResponseId,
    FinishReasons,
    InputTokens,
    OutputTokens,
    SystemInstructions,
    InputMessages,
    OutputMessages,
    DataSource,
    Query,
    Documents,
    MemoryStore,
    MemoryRecord,
    MemoryCount,
    /// Who takes over.
    Target,
    Uri,
    ProtocolVersion,
    Transport,
}

/// The spans that a field rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum On {
    Any,
    Runs,
    ToolCalls,
    ModelCalls,
    HandOvers,
    /// On steps that hold others.
    Steps,
    /// On the resource, which stands for the whole process.
    Resource,
}

/// One row of the field table. Of a field's rules, the first whose attribute the span has applies.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub field: Field,
    pub on: On,
    pub dialect: Dialect,
    /// The attribute; `event/attribute` on an event of the span; `attribute#member` inside a structure or its text.
    pub attribute: &'static str,
}

const fn row(field: Field, on: On, dialect: Dialect, attribute: &'static str) -> Row {
    Row { field, on, dialect, attribute }
}

/// Which attribute of which dialect becomes which field.
#[rustfmt::skip]
pub static FIELDS: &[Row] = &[
    row(Field::AgentId, On::Any, GenAi, "gen_ai.agent.id"),
    row(Field::AgentId, On::Runs, GeminiCli, "agent_id"),
    row(Field::AgentName, On::Any, GenAi, "gen_ai.agent.name"),
    row(Field::AgentName, On::Any, OpenInference, "agent.name"),
    row(Field::AgentName, On::Runs, OpenInference, "graph.node.name"),
    row(Field::AgentName, On::Runs, OpenInference, "graph.node.id"),
    row(Field::AgentName, On::Runs, Traceloop, "traceloop.entity.name"),
    row(Field::AgentName, On::Runs, Vercel, "ai.telemetry.functionId"),
    row(Field::AgentName, On::Runs, GeminiCli, "agent_name"),
    row(Field::AgentName, On::Runs, ClaudeCode, "agent_type"),
    row(Field::AgentVersion, On::Any, GenAi, "gen_ai.agent.version"),
    row(Field::AgentDescription, On::Any, GenAi, "gen_ai.agent.description"),
    row(Field::Actor, On::Any, ClaudeCode, "agent_id"),
    row(Field::Actor, On::Any, OpenInference, "metadata#lc_agent_name"),
    row(Field::Actor, On::Any, Traceloop, "traceloop.association.properties.lc_agent_name"),
    row(Field::MainAgent, On::Resource, GenAi, "gen_ai.main_agent.id"),
    row(Field::MainAgent, On::Resource, GenAi, "gen_ai.main_agent.name"),
    row(Field::MainAgent, On::Any, LiteLlm, "metadata.requester_custom_headers#x-litellm-agent-id"),
    row(Field::MainAgent, On::Any, LiteLlm, "metadata.user_api_key_alias"),
    row(Field::User, On::Any, General, "enduser.id"),
    row(Field::User, On::Any, ClaudeCode, "user.account_uuid"),
    row(Field::User, On::Any, Codex, "user.account_id"),
    row(Field::User, On::Any, ClaudeCode, "user.email"),
    row(Field::User, On::Any, General, "user.id"),
    row(Field::User, On::Any, Traceloop, "traceloop.association.properties.user_id"),
    row(Field::User, On::Any, Vercel, "ai.telemetry.metadata.userId"),
    row(Field::User, On::Any, Vercel, "ai.settings.context.userId"),
    row(Field::User, On::Any, LiteLlm, "litellm.end_user.id"),
    row(Field::User, On::Any, LiteLlm, "litellm.metadata.user_api_key_end_user_id"),
    row(Field::User, On::Any, LiteLlm, "litellm.metadata.user_api_key_user_id"),
    row(Field::User, On::Any, LiteLlm, "metadata.user_api_key_end_user_id"),
    row(Field::User, On::Any, LiteLlm, "llm.user"),
    row(Field::User, On::Any, LiteLlm, "metadata.user_api_key_user_id"),
    row(Field::User, On::Any, Copilot, "enduser.pseudo.id"),
    row(Field::Conversation, On::Any, GenAi, "gen_ai.conversation.id"),
    row(Field::Conversation, On::Any, Codex, "conversation.id"),
    row(Field::Conversation, On::Any, General, "session.id"),
    row(Field::Conversation, On::Any, Traceloop, "traceloop.association.properties.session_id"),
    row(Field::Conversation, On::Any, Traceloop, "traceloop.association.properties.thread_id"),
    row(Field::Conversation, On::Any, Vercel, "ai.telemetry.metadata.sessionId"),
    row(Field::Conversation, On::Any, Vercel, "ai.settings.context.sessionId"),
    row(Field::Conversation, On::Any, Copilot, "copilot_chat.chat_session_id"),
    row(Field::Conversation, On::Any, OpenInference, "metadata#thread_id"),
    row(Field::Conversation, On::Any, LiteLlm, "metadata.requester_custom_headers#x-litellm-session-id"),
    row(Field::Conversation, On::Any, LiteLlm, "metadata.requester_metadata#session_id"),
    row(Field::Workflow, On::Runs, GenAi, "gen_ai.workflow.name"),
    row(Field::Workflow, On::Runs, Traceloop, "traceloop.workflow.name"),
    row(Field::ToolName, On::ToolCalls, ClaudeCode, "tool_parameters#mcp_tool_name"),
    row(Field::ToolName, On::ToolCalls, Copilot, "github.copilot.tool.parameters.mcp_tool_name"),
    row(Field::ToolName, On::Any, GenAi, "gen_ai.tool.name"),
    row(Field::ToolName, On::Any, OpenInference, "tool.name"),
    row(Field::ToolName, On::ToolCalls, Vercel, "ai.toolCall.name"),
    row(Field::ToolName, On::ToolCalls, ClaudeCode, "tool_name"),
    row(Field::ToolName, On::ToolCalls, GeminiCli, "function_name"),
    row(Field::ToolName, On::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#name"),
    row(Field::ToolName, On::ToolCalls, Traceloop, "traceloop.entity.name"),
    row(Field::CallId, On::ToolCalls, GenAi, "gen_ai.tool.call.id"),
    row(Field::CallId, On::ToolCalls, GeminiCli, "gen_ai.tool.call_id"),
    row(Field::CallId, On::ToolCalls, OpenInference, "tool.id"),
    row(Field::CallId, On::ToolCalls, OpenInference, "metadata#lc_tool_call_id"),
    row(Field::CallId, On::ToolCalls, Traceloop, "traceloop.association.properties.lc_tool_call_id"),
    row(Field::CallId, On::ToolCalls, Vercel, "ai.toolCall.id"),
    row(Field::CallId, On::ToolCalls, ClaudeCode, "tool_use_id"),
    row(Field::CallId, On::ToolCalls, Codex, "call_id"),
    row(Field::CallId, On::ToolCalls, Codex, "tool.call_id"),
    row(Field::ToolType, On::ToolCalls, GenAi, "gen_ai.tool.type"),
    row(Field::ToolType, On::ToolCalls, GeminiCli, "tool_type"),
    row(Field::ToolType, On::ToolCalls, ClaudeCode, "tool_source"),
    row(Field::ToolType, On::ToolCalls, Codex, "tool_origin"),
    row(Field::ToolServer, On::Any, Mcp, "mcp.server.name"),
    row(Field::ToolServer, On::Any, LiteLlm, "litellm.mcp.server.name"),
    row(Field::ToolServer, On::ToolCalls, ClaudeCode, "tool_parameters#mcp_server_name"),
    row(Field::ToolServer, On::ToolCalls, Copilot, "github.copilot.tool.parameters.mcp_server_name"),
    row(Field::ToolServer, On::ToolCalls, GeminiCli, "mcp_server_name"),
    row(Field::ToolServer, On::ToolCalls, Codex, "mcp_server"),
    row(Field::ToolServer, On::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#mcp_server_name"),
    row(Field::ToolServer, On::ToolCalls, Mcp, "server.address"),
    row(Field::ToolServerPort, On::ToolCalls, Mcp, "server.port"),
    row(Field::Arguments, On::ToolCalls, GenAi, "gen_ai.tool.call.arguments"),
    row(Field::Arguments, On::ToolCalls, Vercel, "ai.toolCall.args"),
    row(Field::Arguments, On::ToolCalls, AnyAgent, "gen_ai.tool.args"),
    row(Field::Arguments, On::ToolCalls, Adk, "gcp.vertex.agent.tool_call_args"),
    row(Field::Arguments, On::ToolCalls, ClaudeCode, "tool_input"),
    row(Field::Arguments, On::ToolCalls, Codex, "arguments"),
    row(Field::Arguments, On::ToolCalls, GeminiCli, "function_args"),
    row(Field::Arguments, On::ToolCalls, GeminiCli, "gen_ai.input.messages#args"),
    row(Field::Arguments, On::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#arguments"),
    row(Field::Arguments, On::ToolCalls, Traceloop, "traceloop.entity.input"),
    row(Field::Arguments, On::ToolCalls, OpenInference, "input.value"),
    row(Field::Arguments, On::ToolCalls, OlderGenAi, "gen_ai.tool.message/content"),
    row(Field::Calls, On::Steps, OpenInference, "input.value"),
    row(Field::Result, On::ToolCalls, GenAi, "gen_ai.tool.call.result"),
    row(Field::Result, On::ToolCalls, Vercel, "ai.toolCall.result"),
    row(Field::Result, On::ToolCalls, Adk, "gcp.vertex.agent.tool_response"),
    row(Field::Result, On::ToolCalls, Codex, "output"),
    row(Field::Result, On::ToolCalls, GeminiCli, "gen_ai.output.messages#response"),
    row(Field::Result, On::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#result"),
    row(Field::Result, On::ToolCalls, Traceloop, "traceloop.entity.output"),
    row(Field::Result, On::ToolCalls, Traceloop, "mcp.response.value"),
    row(Field::Result, On::ToolCalls, OpenInference, "output.value"),
    row(Field::Result, On::ToolCalls, AnyAgent, "gen_ai.output"),
    row(Field::Result, On::ToolCalls, OlderGenAi, "gen_ai.choice/message"),
    row(Field::Success, On::ToolCalls, ClaudeCode, "success"),
    row(Field::Decision, On::ToolCalls, ClaudeCode, "decision"),
    row(Field::Milliseconds, On::Any, ClaudeCode, "duration_ms"),
    row(Field::ErrorType, On::Any, General, "error.type"),
    row(Field::ErrorType, On::Any, ClaudeCode, "error_type"),
    row(Field::ErrorType, On::Any, General, "exception/exception.type"),
    row(Field::HttpStatus, On::ToolCalls, General, "http.response.status_code"),
    row(Field::Provider, On::Any, GenAi, "gen_ai.provider.name"),
    row(Field::Provider, On::Any, OlderGenAi, "gen_ai.system"),
    row(Field::Provider, On::ModelCalls, OpenInference, "llm.provider"),
    row(Field::Provider, On::ModelCalls, OpenInference, "llm.system"),
    row(Field::Provider, On::ModelCalls, Vercel, "ai.model.provider"),
    row(Field::RequestModel, On::Any, GenAi, "gen_ai.request.model"),
    row(Field::RequestModel, On::ModelCalls, OpenInference, "llm.request.model_name"),
    row(Field::RequestModel, On::ModelCalls, OpenInference, "llm.model_name"),
    row(Field::RequestModel, On::ModelCalls, Vercel, "ai.model.id"),
    row(Field::RequestModel, On::ModelCalls, ClaudeCode, "model"),
    row(Field::ResponseModel, On::ModelCalls, GenAi, "gen_ai.response.model"),
    row(Field::ResponseModel, On::ModelCalls, OpenInference, "llm.response.model_name"),
    row(Field::ResponseModel, On::ModelCalls, Vercel, "ai.response.model"),
    row(Field::ResponseId, On::ModelCalls, GenAi, "gen_ai.response.id"),
    row(Field::ResponseId, On::ModelCalls, Vercel, "ai.response.id"),
    row(Field::ResponseId, On::ModelCalls, ClaudeCode, "request_id"),
    row(Field::FinishReasons, On::ModelCalls, GenAi, "gen_ai.response.finish_reasons"),
    row(Field::FinishReasons, On::ModelCalls, OpenInference, "llm.finish_reason"),
    row(Field::FinishReasons, On::ModelCalls, Vercel, "ai.response.finishReason"),
    row(Field::FinishReasons, On::ModelCalls, ClaudeCode, "stop_reason"),
    row(Field::FinishReasons, On::ModelCalls, GeminiCli, "finish_reasons"),
    row(Field::InputTokens, On::ModelCalls, GenAi, "gen_ai.usage.input_tokens"),
    row(Field::InputTokens, On::ModelCalls, OlderGenAi, "gen_ai.usage.prompt_tokens"),
    row(Field::InputTokens, On::ModelCalls, OpenInference, "llm.token_count.prompt"),
    row(Field::InputTokens, On::ModelCalls, Vercel, "ai.usage.inputTokens"),
    row(Field::InputTokens, On::ModelCalls, Vercel, "ai.usage.promptTokens"),
    row(Field::InputTokens, On::ModelCalls, ClaudeCode, "input_tokens"),
    row(Field::InputTokens, On::ModelCalls, Codex, "input_token_count"),
    row(Field::OutputTokens, On::ModelCalls, GenAi, "gen_ai.usage.output_tokens"),
    row(Field::OutputTokens, On::ModelCalls, OlderGenAi, "gen_ai.usage.completion_tokens"),
    row(Field::OutputTokens, On::ModelCalls, OpenInference, "llm.token_count.completion"),
    row(Field::OutputTokens, On::ModelCalls, Vercel, "ai.usage.outputTokens"),
    row(Field::OutputTokens, On::ModelCalls, Vercel, "ai.usage.completionTokens"),
    row(Field::OutputTokens, On::ModelCalls, ClaudeCode, "output_tokens"),
    row(Field::OutputTokens, On::ModelCalls, Codex, "output_token_count"),
    row(Field::SystemInstructions, On::ModelCalls, GenAi, "gen_ai.system_instructions"),
    row(Field::SystemInstructions, On::ModelCalls, OlderGenAi, "gen_ai.system.message/content"),
    row(Field::InputMessages, On::Any, GenAi, "gen_ai.input.messages"),
    row(Field::InputMessages, On::Any, OlderGenAi, "gen_ai.prompt"),
    row(Field::InputMessages, On::Any, OlderGenAi, "gen_ai.content.prompt/gen_ai.prompt"),
    row(Field::InputMessages, On::Any, OlderGenAi, "gen_ai.user.message/content"),
    row(Field::InputMessages, On::Any, Vercel, "ai.prompt.messages"),
    row(Field::InputMessages, On::Any, Vercel, "ai.prompt"),
    row(Field::InputMessages, On::Runs, Traceloop, "traceloop.entity.input"),
    row(Field::InputMessages, On::Runs, OpenInference, "input.value"),
    row(Field::InputMessages, On::ModelCalls, OpenInference, "input.value"),
    row(Field::OutputMessages, On::Any, GenAi, "gen_ai.output.messages"),
    row(Field::OutputMessages, On::Any, OlderGenAi, "gen_ai.completion"),
    row(Field::OutputMessages, On::Any, OlderGenAi, "gen_ai.content.completion/gen_ai.completion"),
    row(Field::OutputMessages, On::ModelCalls, OlderGenAi, "gen_ai.choice/message"),
    row(Field::OutputMessages, On::Any, Vercel, "ai.response.text"),
    row(Field::OutputMessages, On::Runs, Traceloop, "traceloop.entity.output"),
    row(Field::OutputMessages, On::Runs, OpenInference, "output.value"),
    row(Field::OutputMessages, On::ModelCalls, OpenInference, "output.value"),
    row(Field::DataSource, On::Any, GenAi, "gen_ai.data_source.id"),
    row(Field::Query, On::Any, GenAi, "gen_ai.retrieval.query.text"),
    row(Field::Query, On::Any, OpenInference, "input.value"),
    row(Field::Documents, On::Any, GenAi, "gen_ai.retrieval.documents"),
    row(Field::Documents, On::Any, OpenInference, "output.value"),
    row(Field::MemoryStore, On::Any, GenAi, "gen_ai.memory.store.id"),
    row(Field::MemoryRecord, On::Any, GenAi, "gen_ai.memory.record.id"),
    row(Field::MemoryCount, On::Any, GenAi, "gen_ai.memory.record.count"),
    row(Field::Target, On::HandOvers, GenAi, "gen_ai.transfer.target.name"),
    row(Field::Target, On::HandOvers, Traceloop, "gen_ai.handoff.to_agent"),
    row(Field::Target, On::HandOvers, Traceloop, "langgraph.command.goto_node"),
    row(Field::Target, On::HandOvers, OpenInference, "output.value"),
    row(Field::Target, On::ToolCalls, ClaudeCode, "subagent_type"),
    row(Field::Uri, On::Any, Mcp, "mcp.resource.uri"),
    row(Field::ProtocolVersion, On::Any, Mcp, "mcp.protocol.version"),
    row(Field::Transport, On::Any, Mcp, "network.transport"),
];

/// The indexes of an attribute's rules in [`FIELDS`].
pub(crate) type Rows = Vec<u16>;

static BY_ATTRIBUTE: LazyLock<HashMap<&'static str, Rows, FixedState>> = LazyLock::new(|| {
    let mut by_attribute: HashMap<_, Rows, _> = HashMap::with_hasher(FixedState::default());
    for (row, place) in FIELDS.iter().zip(0..) {
        let attribute = row.attribute.split('#').next().unwrap_or_default();
        by_attribute.entry(attribute).or_default().push(place);
    }
    by_attribute
});

/// Returns the rows of an attribute, which may be one of a span's event.
pub(crate) fn rows(attribute: &str) -> Option<&'static Rows> {
    BY_ATTRIBUTE.get(attribute)
}

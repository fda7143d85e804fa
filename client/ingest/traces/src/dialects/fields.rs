//! The table of attributes. The documentation shows the same one.

use std::{collections::HashMap, sync::LazyLock};

use foldhash::fast::FixedState;

use super::Dialect::{
    self, Adk, AnyAgent, ClaudeCode, Codex, Copilot, GeminiCli, GenAi, General, LiteLlm, Mcp,
    OlderGenAi, OpenInference, Traceloop, Vercel,
};

/// The meaning of an attribute, independent of its dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Field {
    /// The agent that runs, or is called.
    AgentId,
    AgentName,
    AgentVersion,
    AgentDescription,
    /// The acting agent, named by each of its spans; also counts inside another agent's run.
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
    /// Input that `InputTokens` leaves out.
    CacheReadTokens,
    CacheWriteTokens,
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
    /// The agent that takes over.
    Target,
    Uri,
    ProtocolVersion,
    Transport,
}

/// The spans that a field rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleScope {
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
pub struct FieldRule {
    pub field: Field,
    pub on: RuleScope,
    pub dialect: Dialect,
    /// The attribute; `event/attribute` on an event of the span; `attribute#member` inside a
    /// structure or its text.
    pub attribute: &'static str,
}

const fn row(field: Field, on: RuleScope, dialect: Dialect, attribute: &'static str) -> FieldRule {
    FieldRule {
        field,
        on,
        dialect,
        attribute,
    }
}

/// Which attribute of which dialect becomes which field.
#[rustfmt::skip]
pub static FIELDS: &[FieldRule] = &[
    row(Field::AgentId, RuleScope::Any, GenAi, "gen_ai.agent.id"),
    row(Field::AgentId, RuleScope::Runs, GeminiCli, "agent_id"),
    row(Field::AgentName, RuleScope::Any, GenAi, "gen_ai.agent.name"),
    row(Field::AgentName, RuleScope::Any, OpenInference, "agent.name"),
    row(Field::AgentName, RuleScope::Runs, OpenInference, "graph.node.name"),
    row(Field::AgentName, RuleScope::Runs, OpenInference, "graph.node.id"),
    row(Field::AgentName, RuleScope::Runs, Traceloop, "traceloop.entity.name"),
    row(Field::AgentName, RuleScope::Runs, Vercel, "ai.telemetry.functionId"),
    row(Field::AgentName, RuleScope::Runs, GeminiCli, "agent_name"),
    row(Field::AgentName, RuleScope::Runs, ClaudeCode, "agent_type"),
    row(Field::AgentVersion, RuleScope::Any, GenAi, "gen_ai.agent.version"),
    row(Field::AgentDescription, RuleScope::Any, GenAi, "gen_ai.agent.description"),
    row(Field::Actor, RuleScope::Any, ClaudeCode, "agent_id"),
    row(Field::Actor, RuleScope::Any, OpenInference, "metadata#lc_agent_name"),
    row(Field::Actor, RuleScope::Any, Traceloop, "traceloop.association.properties.lc_agent_name"),
    row(Field::MainAgent, RuleScope::Resource, GenAi, "gen_ai.main_agent.id"),
    row(Field::MainAgent, RuleScope::Resource, GenAi, "gen_ai.main_agent.name"),
    row(Field::MainAgent, RuleScope::Any, LiteLlm, "metadata.requester_custom_headers#x-litellm-agent-id"),
    row(Field::MainAgent, RuleScope::Any, LiteLlm, "metadata.user_api_key_alias"),
    row(Field::User, RuleScope::Any, General, "enduser.id"),
    row(Field::User, RuleScope::Any, ClaudeCode, "user.account_uuid"),
    row(Field::User, RuleScope::Any, Codex, "user.account_id"),
    row(Field::User, RuleScope::Any, ClaudeCode, "user.email"),
    row(Field::User, RuleScope::Any, General, "user.id"),
    row(Field::User, RuleScope::Any, Traceloop, "traceloop.association.properties.user_id"),
    row(Field::User, RuleScope::Any, Vercel, "ai.telemetry.metadata.userId"),
    row(Field::User, RuleScope::Any, Vercel, "ai.settings.context.userId"),
    row(Field::User, RuleScope::Any, LiteLlm, "litellm.end_user.id"),
    row(Field::User, RuleScope::Any, LiteLlm, "litellm.metadata.user_api_key_end_user_id"),
    row(Field::User, RuleScope::Any, LiteLlm, "litellm.metadata.user_api_key_user_id"),
    row(Field::User, RuleScope::Any, LiteLlm, "metadata.user_api_key_end_user_id"),
    row(Field::User, RuleScope::Any, LiteLlm, "llm.user"),
    row(Field::User, RuleScope::Any, LiteLlm, "metadata.user_api_key_user_id"),
    row(Field::User, RuleScope::Any, Copilot, "enduser.pseudo.id"),
    row(Field::Conversation, RuleScope::Any, GenAi, "gen_ai.conversation.id"),
    row(Field::Conversation, RuleScope::Any, Codex, "conversation.id"),
    row(Field::Conversation, RuleScope::Any, General, "session.id"),
    row(Field::Conversation, RuleScope::Any, Traceloop, "traceloop.association.properties.session_id"),
    row(Field::Conversation, RuleScope::Any, Traceloop, "traceloop.association.properties.thread_id"),
    row(Field::Conversation, RuleScope::Any, Vercel, "ai.telemetry.metadata.sessionId"),
    row(Field::Conversation, RuleScope::Any, Vercel, "ai.settings.context.sessionId"),
    row(Field::Conversation, RuleScope::Any, Copilot, "copilot_chat.chat_session_id"),
    row(Field::Conversation, RuleScope::Any, OpenInference, "metadata#thread_id"),
    row(Field::Conversation, RuleScope::Any, LiteLlm, "metadata.requester_custom_headers#x-litellm-session-id"),
    row(Field::Conversation, RuleScope::Any, LiteLlm, "metadata.requester_metadata#session_id"),
    row(Field::Workflow, RuleScope::Runs, GenAi, "gen_ai.workflow.name"),
    row(Field::Workflow, RuleScope::Runs, Traceloop, "traceloop.workflow.name"),
    row(Field::ToolName, RuleScope::ToolCalls, ClaudeCode, "tool_parameters#mcp_tool_name"),
    row(Field::ToolName, RuleScope::ToolCalls, Copilot, "github.copilot.tool.parameters.mcp_tool_name"),
    row(Field::ToolName, RuleScope::Any, GenAi, "gen_ai.tool.name"),
    row(Field::ToolName, RuleScope::Any, OpenInference, "tool.name"),
    row(Field::ToolName, RuleScope::ToolCalls, Vercel, "ai.toolCall.name"),
    row(Field::ToolName, RuleScope::ToolCalls, ClaudeCode, "tool_name"),
    row(Field::ToolName, RuleScope::ToolCalls, GeminiCli, "function_name"),
    row(Field::ToolName, RuleScope::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#name"),
    row(Field::ToolName, RuleScope::ToolCalls, Traceloop, "traceloop.entity.name"),
    row(Field::CallId, RuleScope::ToolCalls, GenAi, "gen_ai.tool.call.id"),
    row(Field::CallId, RuleScope::ToolCalls, GeminiCli, "gen_ai.tool.call_id"),
    row(Field::CallId, RuleScope::ToolCalls, OpenInference, "tool.id"),
    row(Field::CallId, RuleScope::ToolCalls, OpenInference, "metadata#lc_tool_call_id"),
    row(Field::CallId, RuleScope::ToolCalls, Traceloop, "traceloop.association.properties.lc_tool_call_id"),
    row(Field::CallId, RuleScope::ToolCalls, Vercel, "ai.toolCall.id"),
    row(Field::CallId, RuleScope::ToolCalls, ClaudeCode, "tool_use_id"),
    row(Field::CallId, RuleScope::ToolCalls, Codex, "call_id"),
    row(Field::CallId, RuleScope::ToolCalls, Codex, "tool.call_id"),
    row(Field::ToolType, RuleScope::ToolCalls, GenAi, "gen_ai.tool.type"),
    row(Field::ToolType, RuleScope::ToolCalls, GeminiCli, "tool_type"),
    row(Field::ToolType, RuleScope::ToolCalls, ClaudeCode, "tool_source"),
    row(Field::ToolType, RuleScope::ToolCalls, Codex, "tool_origin"),
    row(Field::ToolServer, RuleScope::Any, Mcp, "mcp.server.name"),
    row(Field::ToolServer, RuleScope::Any, LiteLlm, "litellm.mcp.server.name"),
    row(Field::ToolServer, RuleScope::ToolCalls, ClaudeCode, "tool_parameters#mcp_server_name"),
    row(Field::ToolServer, RuleScope::ToolCalls, Copilot, "github.copilot.tool.parameters.mcp_server_name"),
    row(Field::ToolServer, RuleScope::ToolCalls, GeminiCli, "mcp_server_name"),
    row(Field::ToolServer, RuleScope::ToolCalls, Codex, "mcp_server"),
    row(Field::ToolServer, RuleScope::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#mcp_server_name"),
    row(Field::ToolServer, RuleScope::ToolCalls, Mcp, "server.address"),
    row(Field::ToolServerPort, RuleScope::ToolCalls, Mcp, "server.port"),
    row(Field::Arguments, RuleScope::ToolCalls, GenAi, "gen_ai.tool.call.arguments"),
    row(Field::Arguments, RuleScope::ToolCalls, Vercel, "ai.toolCall.args"),
    row(Field::Arguments, RuleScope::ToolCalls, AnyAgent, "gen_ai.tool.args"),
    row(Field::Arguments, RuleScope::ToolCalls, GenAi, "tool_arguments"),
    row(Field::Arguments, RuleScope::ToolCalls, Adk, "gcp.vertex.agent.tool_call_args"),
    row(Field::Arguments, RuleScope::ToolCalls, ClaudeCode, "tool_input"),
    row(Field::Arguments, RuleScope::ToolCalls, Codex, "arguments"),
    row(Field::Arguments, RuleScope::ToolCalls, GeminiCli, "function_args"),
    row(Field::Arguments, RuleScope::ToolCalls, GeminiCli, "gen_ai.input.messages#args"),
    row(Field::Arguments, RuleScope::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#arguments"),
    row(Field::Arguments, RuleScope::ToolCalls, Traceloop, "traceloop.entity.input"),
    row(Field::Arguments, RuleScope::ToolCalls, OpenInference, "input.value"),
    row(Field::Arguments, RuleScope::ToolCalls, OlderGenAi, "gen_ai.tool.message/content"),
    row(Field::Calls, RuleScope::Steps, OpenInference, "input.value"),
    row(Field::Result, RuleScope::ToolCalls, GenAi, "gen_ai.tool.call.result"),
    row(Field::Result, RuleScope::ToolCalls, Vercel, "ai.toolCall.result"),
    row(Field::Result, RuleScope::ToolCalls, GenAi, "tool_response"),
    row(Field::Result, RuleScope::ToolCalls, Adk, "gcp.vertex.agent.tool_response"),
    row(Field::Result, RuleScope::ToolCalls, Codex, "output"),
    row(Field::Result, RuleScope::ToolCalls, GeminiCli, "gen_ai.output.messages#response"),
    row(Field::Result, RuleScope::ToolCalls, LiteLlm, "metadata.mcp_tool_call_metadata#result"),
    row(Field::Result, RuleScope::ToolCalls, Traceloop, "traceloop.entity.output"),
    row(Field::Result, RuleScope::ToolCalls, Traceloop, "mcp.response.value"),
    row(Field::Result, RuleScope::ToolCalls, OpenInference, "output.value"),
    row(Field::Result, RuleScope::ToolCalls, AnyAgent, "gen_ai.output"),
    row(Field::Result, RuleScope::ToolCalls, OlderGenAi, "gen_ai.choice/message"),
    row(Field::Success, RuleScope::ToolCalls, ClaudeCode, "success"),
    row(Field::Decision, RuleScope::ToolCalls, ClaudeCode, "decision"),
    row(Field::Decision, RuleScope::ToolCalls, General, "pydantic_ai.tool.deferral.name"),
    row(Field::Decision, RuleScope::ToolCalls, General, "proofline.decision"),
    row(Field::Milliseconds, RuleScope::Any, ClaudeCode, "duration_ms"),
    row(Field::ErrorType, RuleScope::Any, General, "error.type"),
    row(Field::ErrorType, RuleScope::Any, ClaudeCode, "error_type"),
    row(Field::ErrorType, RuleScope::Any, General, "exception/exception.type"),
    row(Field::HttpStatus, RuleScope::ToolCalls, General, "http.response.status_code"),
    row(Field::Provider, RuleScope::Any, GenAi, "gen_ai.provider.name"),
    row(Field::Provider, RuleScope::Any, OlderGenAi, "gen_ai.system"),
    row(Field::Provider, RuleScope::ModelCalls, OpenInference, "llm.provider"),
    row(Field::Provider, RuleScope::ModelCalls, OpenInference, "llm.system"),
    row(Field::Provider, RuleScope::ModelCalls, Vercel, "ai.model.provider"),
    row(Field::RequestModel, RuleScope::Any, GenAi, "gen_ai.request.model"),
    row(Field::RequestModel, RuleScope::ModelCalls, OpenInference, "llm.request.model_name"),
    row(Field::RequestModel, RuleScope::ModelCalls, OpenInference, "llm.model_name"),
    row(Field::RequestModel, RuleScope::ModelCalls, Vercel, "ai.model.id"),
    row(Field::RequestModel, RuleScope::ModelCalls, ClaudeCode, "model"),
    row(Field::ResponseModel, RuleScope::ModelCalls, GenAi, "gen_ai.response.model"),
    row(Field::ResponseModel, RuleScope::ModelCalls, OpenInference, "llm.response.model_name"),
    row(Field::ResponseModel, RuleScope::ModelCalls, Vercel, "ai.response.model"),
    row(Field::ResponseId, RuleScope::ModelCalls, GenAi, "gen_ai.response.id"),
    row(Field::ResponseId, RuleScope::ModelCalls, Vercel, "ai.response.id"),
    row(Field::ResponseId, RuleScope::ModelCalls, ClaudeCode, "request_id"),
    row(Field::FinishReasons, RuleScope::ModelCalls, GenAi, "gen_ai.response.finish_reasons"),
    row(Field::FinishReasons, RuleScope::ModelCalls, OpenInference, "llm.finish_reason"),
    row(Field::FinishReasons, RuleScope::ModelCalls, Vercel, "ai.response.finishReason"),
    row(Field::FinishReasons, RuleScope::ModelCalls, ClaudeCode, "stop_reason"),
    row(Field::FinishReasons, RuleScope::ModelCalls, GeminiCli, "finish_reasons"),
    row(Field::InputTokens, RuleScope::ModelCalls, GenAi, "gen_ai.usage.input_tokens"),
    row(Field::InputTokens, RuleScope::ModelCalls, OlderGenAi, "gen_ai.usage.prompt_tokens"),
    row(Field::InputTokens, RuleScope::ModelCalls, OpenInference, "llm.token_count.prompt"),
    row(Field::InputTokens, RuleScope::ModelCalls, Vercel, "ai.usage.inputTokens"),
    row(Field::InputTokens, RuleScope::ModelCalls, Vercel, "ai.usage.promptTokens"),
    row(Field::InputTokens, RuleScope::ModelCalls, ClaudeCode, "input_tokens"),
    row(Field::CacheReadTokens, RuleScope::ModelCalls, ClaudeCode, "cache_read_tokens"),
    row(Field::CacheWriteTokens, RuleScope::ModelCalls, ClaudeCode, "cache_creation_tokens"),
    row(Field::InputTokens, RuleScope::ModelCalls, Codex, "input_token_count"),
    row(Field::OutputTokens, RuleScope::ModelCalls, GenAi, "gen_ai.usage.output_tokens"),
    row(Field::OutputTokens, RuleScope::ModelCalls, OlderGenAi, "gen_ai.usage.completion_tokens"),
    row(Field::OutputTokens, RuleScope::ModelCalls, OpenInference, "llm.token_count.completion"),
    row(Field::OutputTokens, RuleScope::ModelCalls, Vercel, "ai.usage.outputTokens"),
    row(Field::OutputTokens, RuleScope::ModelCalls, Vercel, "ai.usage.completionTokens"),
    row(Field::OutputTokens, RuleScope::ModelCalls, ClaudeCode, "output_tokens"),
    row(Field::OutputTokens, RuleScope::ModelCalls, Codex, "output_token_count"),
    row(Field::SystemInstructions, RuleScope::ModelCalls, GenAi, "gen_ai.system_instructions"),
    row(Field::SystemInstructions, RuleScope::ModelCalls, OlderGenAi, "gen_ai.system.message/content"),
    row(Field::InputMessages, RuleScope::Any, GenAi, "gen_ai.input.messages"),
    row(Field::InputMessages, RuleScope::Any, OlderGenAi, "gen_ai.prompt"),
    row(Field::InputMessages, RuleScope::Any, OlderGenAi, "gen_ai.content.prompt/gen_ai.prompt"),
    row(Field::InputMessages, RuleScope::Any, OlderGenAi, "gen_ai.user.message/content"),
    row(Field::InputMessages, RuleScope::Any, Vercel, "ai.prompt.messages"),
    row(Field::InputMessages, RuleScope::Any, Vercel, "ai.prompt"),
    row(Field::InputMessages, RuleScope::Runs, Traceloop, "traceloop.entity.input"),
    row(Field::InputMessages, RuleScope::Runs, OpenInference, "input.value"),
    row(Field::InputMessages, RuleScope::ModelCalls, OpenInference, "input.value"),
    row(Field::InputMessages, RuleScope::Runs, GenAi, "pydantic_ai.all_messages"),
    row(Field::InputMessages, RuleScope::Any, General, "prompt"),
    row(Field::OutputMessages, RuleScope::Any, GenAi, "gen_ai.output.messages"),
    row(Field::OutputMessages, RuleScope::Any, OlderGenAi, "gen_ai.completion"),
    row(Field::OutputMessages, RuleScope::Any, OlderGenAi, "gen_ai.content.completion/gen_ai.completion"),
    row(Field::OutputMessages, RuleScope::ModelCalls, OlderGenAi, "gen_ai.choice/message"),
    row(Field::OutputMessages, RuleScope::Any, Vercel, "ai.response.text"),
    row(Field::OutputMessages, RuleScope::Runs, Traceloop, "traceloop.entity.output"),
    row(Field::OutputMessages, RuleScope::Runs, OpenInference, "output.value"),
    row(Field::OutputMessages, RuleScope::ModelCalls, OpenInference, "output.value"),
    row(Field::OutputMessages, RuleScope::Runs, GenAi, "final_result"),
    row(Field::DataSource, RuleScope::Any, GenAi, "gen_ai.data_source.id"),
    row(Field::Query, RuleScope::Any, GenAi, "gen_ai.retrieval.query.text"),
    row(Field::Query, RuleScope::Any, OpenInference, "input.value"),
    row(Field::Documents, RuleScope::Any, GenAi, "gen_ai.retrieval.documents"),
    row(Field::Documents, RuleScope::Any, OpenInference, "output.value"),
    row(Field::MemoryStore, RuleScope::Any, GenAi, "gen_ai.memory.store.id"),
    row(Field::MemoryRecord, RuleScope::Any, GenAi, "gen_ai.memory.record.id"),
    row(Field::MemoryCount, RuleScope::Any, GenAi, "gen_ai.memory.record.count"),
    row(Field::Target, RuleScope::HandOvers, GenAi, "gen_ai.transfer.target.name"),
    row(Field::Target, RuleScope::HandOvers, Traceloop, "gen_ai.handoff.to_agent"),
    row(Field::Target, RuleScope::HandOvers, Traceloop, "langgraph.command.goto_node"),
    row(Field::Target, RuleScope::HandOvers, OpenInference, "output.value"),
    row(Field::Target, RuleScope::ToolCalls, ClaudeCode, "subagent_type"),
    row(Field::Uri, RuleScope::Any, Mcp, "mcp.resource.uri"),
    row(Field::ProtocolVersion, RuleScope::Any, Mcp, "mcp.protocol.version"),
    row(Field::Transport, RuleScope::Any, Mcp, "network.transport"),
];

/// The indexes of an attribute's rules in [`FIELDS`].
pub(crate) type RuleIndexes = Vec<u16>;

static BY_ATTRIBUTE: LazyLock<HashMap<&'static str, RuleIndexes, FixedState>> =
    LazyLock::new(|| {
        let mut by_attribute: HashMap<_, RuleIndexes, _> =
            HashMap::with_hasher(FixedState::default());
        for (row, place) in FIELDS.iter().zip(0..) {
            let attribute = row.attribute.split('#').next().unwrap_or_default();
            by_attribute.entry(attribute).or_default().push(place);
        }
        by_attribute
    });

/// Returns the rows of an attribute, which may be one of a span's event.
pub(crate) fn rows(attribute: &str) -> Option<&'static RuleIndexes> {
    BY_ATTRIBUTE.get(attribute)
}

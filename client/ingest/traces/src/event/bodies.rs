//! Builds the event body for each kind of span.

use proofline_format::limits::EVENT_LIST_MAX;
use proofline_proto::{
    content::{ARGUMENTS, AUTOMATIC_PROMPT, PROMPT, RESULT},
    v1::{self, event::Body},
};
use proofline_tools::{Call, CallClassifier, CallEffects, CallIntent, ToolResult};

use super::{EventContent, EventDraft};
use crate::{
    attribution::SessionScope,
    dialects::{Dialect, fields::Field, roles::SpanRole},
    fold::is_refused,
    phase::{SpanPhase, event_id},
    raw::SpanStatus,
    span::{Span, coding_agents::STILL_RUNNING},
    value,
};

const INPUT: (Field, &str) = (Field::InputMessages, "gen_ai.input.messages");
const OUTPUT: (Field, &str) = (Field::OutputMessages, "gen_ai.output.messages");

pub(super) fn run<'a>(span: &Span, scope: SessionScope<'a>) -> [EventDraft<'a>; 2] {
    let operation = if span.act == Some(SpanRole::Workflow) {
        "invoke_workflow"
    } else {
        "invoke_agent"
    };
    let started = v1::RunStarted {
        workflow: span.text_or_empty(Field::Workflow),
        operation: operation.to_owned(),
    };
    let ended = v1::RunEnded {
        status: status(span).into(),
        error_type: error_type(span),
        duration_ms: duration_ms(span),
    };
    [
        EventDraft::new(scope, SpanPhase::Started, Body::RunStarted(started)).with(span, &[INPUT]),
        EventDraft::new(scope, SpanPhase::RunEnded, Body::RunEnded(ended)).with(span, &[OUTPUT]),
    ]
}

pub(super) fn model_call<'a>(span: &Span, scope: SessionScope<'a>) -> EventDraft<'a> {
    let call = v1::ModelCall {
        provider: span.text_or_empty(Field::Provider),
        request_model: span.text_or_empty(Field::RequestModel),
        response_model: span.text_or_empty(Field::ResponseModel),
        response_id: span.text_or_empty(Field::ResponseId),
        // A span may list what it likes; the ledger would refuse the whole event.
        finish_reasons: span
            .texts(Field::FinishReasons)
            .into_iter()
            .take(EVENT_LIST_MAX)
            .collect(),
        input_tokens: [
            Field::InputTokens,
            Field::CacheReadTokens,
            Field::CacheWriteTokens,
        ]
        .into_iter()
        .fold(0, |sum, field| span.number(field).saturating_add(sum)),
        output_tokens: span.number(Field::OutputTokens),
        status: status(span).into(),
        error_type: error_type(span),
        duration_ms: duration_ms(span),
        operation: span.operation.clone(),
    };
    let content = [
        (Field::SystemInstructions, "gen_ai.system_instructions"),
        INPUT,
        OUTPUT,
    ];
    EventDraft::new(scope, SpanPhase::Happened, Body::ModelCall(call)).with(span, &content)
}

pub(super) fn tool_call<'a>(
    span: &Span,
    scope: SessionScope<'a>,
    classifier: &mut CallClassifier<'_>,
    is_live: bool,
) -> Vec<EventDraft<'a>> {
    // These agents also end the span of a call that was stopped, and without an error.
    let is_silent = matches!(span.dialect, Some(Dialect::ClaudeCode | Dialect::Codex))
        && span.get(Field::Success).is_none();
    let status = match status(span) {
        v1::OutcomeStatus::Succeeded if is_live && is_silent => v1::OutcomeStatus::Unknown,
        status => status,
    };

    let server = span.server();
    let name = span.tool();
    let arguments = span
        .get(Field::Arguments)
        .cloned()
        .map(value::arguments)
        .unwrap_or_default();
    let call = Call {
        server: &server,
        tool: &name,
        arguments: &arguments,
    };

    classifier.set_agent(span.dialect.and_then(Dialect::tool_map));
    let is_dispatched = classifier.is_dispatched(&call);

    // An import records only the name of a tool that no map knows. A live call is classified
    // anyway: a proxy may report it too, and the ledger pairs the two by the digest of the
    // arguments.
    let CallIntent {
        mut intent,
        arguments: exact,
    } = match is_live || is_dispatched || classifier.knows(&call) {
        true => classifier.intend(&call),
        false => CallIntent {
            intent: v1::ActionIntent {
                verb: v1::ActionVerb::ToolCall.into(),
                ..Default::default()
            },
            arguments: None,
        },
    };
    let result = span.get(Field::Result).cloned().map(value::result);
    let read = result.map(ToolResult::read);
    let status = match status {
        v1::OutcomeStatus::Succeeded if read.as_ref().is_some_and(|it| it.is_error) => {
            v1::OutcomeStatus::Failed
        }
        status => status,
    };
    let happened = if status == v1::OutcomeStatus::Succeeded {
        // An exporter that records no content may write `{}` in its place.
        let shown = read.as_ref().map(|it| &it.value);
        classifier.happen(&call, shown.filter(|it| **it != serde_json::json!({})))
    } else {
        CallEffects::default()
    };

    let read_tool = intent.tool.take().unwrap_or_default();
    let (name, r#type) = match is_dispatched {
        true => (read_tool.name, read_tool.r#type),
        false => (name, span.text_or_empty(Field::ToolType)),
    };
    intent.tool = Some(v1::Tool {
        tier: read_tool.tier,
        call_id: span.id(Field::CallId).unwrap_or_default(),
        r#type,
        server_id: server,
        name,
        ..Default::default()
    });
    let mut outcome = v1::ActionOutcome {
        intent_event_id: event_id(span, SpanPhase::Intended),
        status: status.into(),
        error_type: error_type(span),
        duration_ms: duration_ms(span),
        accesses: happened.accesses,
        records: happened.records,
        bytes_in: read.map_or(0, |it| it.size_bytes()),
        amount_minor: happened.amount_minor,
        currency: intent.currency.clone(),
        ..Default::default()
    };
    outcome.pack_accesses();

    let mut intended = EventDraft::new(scope, SpanPhase::Intended, Body::ActionIntent(intent))
        .with(span, &[(Field::Arguments, ARGUMENTS)]);
    // The stored arguments must be the exact text that the intent's digest covers.
    if let Some(text) = exact {
        intended.content = vec![EventContent {
            name: ARGUMENTS,
            text,
        }];
    }
    let ended = EventDraft::new(scope, SpanPhase::Ended, Body::ActionOutcome(outcome))
        .with(span, &[(Field::Result, RESULT)]);
    vec![intended, ended]
}

/// A plan is the agent's own text, so it ends no turn.
pub(super) fn plan<'a>(span: &Span, scope: SessionScope<'a>) -> EventDraft<'a> {
    EventDraft::new(
        scope,
        SpanPhase::Happened,
        Body::IntentDeclared(v1::IntentDeclared {
            template: AUTOMATIC_PROMPT.to_owned(),
            ..Default::default()
        }),
    )
    .with(span, &[OUTPUT])
}

/// Coding agents log every prompt, but include its text only if configured to. Either way it ends a turn.
pub(super) fn prompt<'a>(span: &Span, scope: SessionScope<'a>) -> EventDraft<'a> {
    let draft = EventDraft::new(
        scope,
        SpanPhase::Happened,
        Body::IntentDeclared(v1::IntentDeclared::default()),
    );
    let mut draft = draft.with(span, &[(Field::InputMessages, PROMPT)]);
    draft
        .content
        .retain(|prompt| !matches!(prompt.text.as_str(), "<REDACTED>" | "[REDACTED]"));
    draft
}

pub(super) fn retrieval<'a>(span: &Span, scope: SessionScope<'a>) -> EventDraft<'a> {
    let content = [
        (Field::Query, "gen_ai.retrieval.query.text"),
        (Field::Documents, "gen_ai.retrieval.documents"),
    ];
    let source = span.text(Field::DataSource).unwrap_or_default();
    EventDraft::new(scope, SpanPhase::Happened, read(span, source)).with(span, &content)
}

pub(super) fn resource_read(span: &Span) -> Body {
    read(span, span.text_or_empty(Field::Uri))
}

fn read(span: &Span, uri: String) -> Body {
    Body::DataAccess(v1::DataAccess {
        resource: Some(v1::Resource {
            uri,
            ..Default::default()
        }),
        verb: v1::ActionVerb::ResourceRead.into(),
        status: status(span).into(),
        ..Default::default()
    })
}

pub(super) fn memory(span: &Span, verb: v1::MemoryVerb) -> Body {
    Body::MemoryAccess(v1::MemoryAccess {
        store_id: span.text_or_empty(Field::MemoryStore),
        record_id: span.text_or_empty(Field::MemoryRecord),
        verb: verb.into(),
        records: span.number(Field::MemoryCount),
    })
}

pub(super) fn connection(span: &Span) -> Body {
    Body::McpConnected(v1::McpConnected {
        server_id: span.server(),
        protocol_version: span.text_or_empty(Field::ProtocolVersion),
        transport: span.text_or_empty(Field::Transport),
        ..Default::default()
    })
}

fn status(span: &Span) -> v1::OutcomeStatus {
    let success = span.text(Field::Success);
    let http = span.number(Field::HttpStatus);
    match (
        span.ending,
        span.text(Field::ErrorType).as_deref(),
        success.as_deref(),
    ) {
        _ if is_refused(span) || matches!(http, 401 | 403) => v1::OutcomeStatus::Denied,
        // Pydantic AI leaves such a call to another program.
        _ if span.text_or_empty(Field::Decision) == "CallDeferred" => v1::OutcomeStatus::Unknown,
        (_, Some(STILL_RUNNING), _) => v1::OutcomeStatus::Unknown,
        (_, Some("timeout"), _) => v1::OutcomeStatus::TimedOut,
        (_, Some("cancelled" | "canceled"), _) => v1::OutcomeStatus::Cancelled,
        (SpanStatus::Failed, ..) | (_, Some(_), _) | (.., Some("false")) => {
            v1::OutcomeStatus::Failed
        }
        _ if http >= 400 => v1::OutcomeStatus::Failed,
        // The outcome was not observed.
        (SpanStatus::Unset, None, None) if span.end_unix_ns.is_none() => v1::OutcomeStatus::Unknown,
        (SpanStatus::Unset, None, _) => v1::OutcomeStatus::Succeeded,
    }
}

fn error_type(span: &Span) -> String {
    span.text_or_empty(Field::ErrorType)
}

fn duration_ms(span: &Span) -> u64 {
    span.end_unix_ns
        .map_or(0, |end| end.saturating_sub(span.start_unix_ns) / 1_000_000)
}

//! A span or log record, reduced to the fields that events need.

pub(crate) mod coding_agents;

use proofline_tools::without_server;
use serde_json::Value;

use crate::{
    attribute::AttributeValue,
    dialects::{
        Dialect,
        fields::{FIELDS, Field, RuleScope, rows},
        roles::{ACTS, AGENT_ATTRIBUTE_PREFIXES, EVENT, NAME, SpanRole, first, is_role_attribute},
    },
    error::SpanError,
    instance::ExporterId,
    raw::{InputPosition, RawSpan, Signal, SpanId, SpanSide, SpanStatus, TraceId},
};

/// A link to emit for a span once more of its trace has arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum DeferredLink {
    #[default]
    Nothing,
    /// The initiator of this run.
    Caller,
    /// The agent of this session.
    Agent(String),
}

/// The role that the first release gave a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LegacyRole {
    #[default]
    Nothing,
    /// An agent, which could begin a session.
    Agent,
    Workflow,
    /// Something that happened at once.
    Moment,
    Call,
}

impl LegacyRole {
    pub(crate) fn from_raw(raw: &RawSpan<'_>) -> Self {
        match raw.text("gen_ai.operation.name").as_str() {
            _ if raw.signal == Signal::Log => Self::Nothing,
            "invoke_agent" => Self::Agent,
            "invoke_workflow" => Self::Workflow,
            "execute_tool" => Self::Call,
            "chat" | "generate_content" | "text_completion" | "embeddings" | "plan"
            | "create_agent" | "retrieval" => Self::Moment,
            "search_memory" | "create_memory" | "update_memory" | "upsert_memory"
            | "delete_memory" => Self::Moment,
            _ => Self::Nothing,
        }
    }
}

/// One span or log record.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    pub(crate) trace: TraceId,
    pub(crate) id: SpanId,
    pub(crate) parent: Option<SpanId>,
    pub(crate) signal: Signal,
    /// Whether the source names the trace: log events may have none.
    pub(crate) is_traced: bool,
    pub(crate) side: SpanSide,
    pub(crate) start_unix_ns: u64,
    /// None when the span never ended, as far as the source knows.
    pub(crate) end_unix_ns: Option<u64>,
    pub(crate) ending: SpanStatus,
    pub(crate) name: String,
    /// What the span says it does, in the conventions' words.
    pub(crate) operation: String,
    pub(crate) conventions: String,
    pub(crate) act: Option<SpanRole>,
    pub(crate) dialect: Option<Dialect>,
    /// Why it is worth a word when it leaves no event: what it says it is.
    pub(crate) claims: Option<String>,
    pub(crate) fields: Vec<(Field, u16, Value)>,
    pub(crate) position: InputPosition,
    pub(crate) instance: ExporterId,
    /// Whether its events are made before or later: it still says who acts.
    pub(crate) is_known: bool,
    /// Whether events were made of it.
    pub(crate) is_emitted: bool,
    /// What its events did not say, because the span around it had not come.
    pub(crate) deferred_link: DeferredLink,
    pub(crate) legacy_role: LegacyRole,
}

/// The resource and scope context of a span.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceContext {
    /// The fields that the resource gives to each of its spans.
    fields: Vec<(Field, u16, Value)>,
    service: String,
    conventions: String,
    pub(crate) instance: ExporterId,
}

impl ResourceContext {
    /// Says by which version of the conventions the spans are written.
    pub(crate) fn with_conventions(mut self, conventions: &str) -> Self {
        conventions.clone_into(&mut self.conventions);
        self
    }

    pub(crate) fn from_resource<'a>(
        resource: impl Iterator<Item = (&'a str, AttributeValue<'a>)>,
    ) -> Self {
        let mut context = Self::default();
        for (name, value) in resource {
            context.instance.learn(name, value);
            if name == "service.name" {
                context.service = value.scalar().unwrap_or_default().into_owned();
            }
            for &at in rows(name).into_iter().flatten() {
                let Some(row) = FIELDS.get(usize::from(at)) else {
                    continue;
                };
                if row.on == RuleScope::Resource
                    || matches!(row.field, Field::User | Field::Conversation)
                {
                    put(&mut context.fields, row.field, at, || value.json());
                }
            }
        }
        context
    }
}

/// Keeps the first row of each field.
fn put(
    fields: &mut Vec<(Field, u16, Value)>,
    field: Field,
    at: u16,
    value: impl FnOnce() -> Value,
) {
    match fields.iter().position(|(known, ..)| *known == field) {
        Some(position) => {
            let known = fields.get_mut(position).filter(|(_, rank, _)| *rank > at);
            if let Some(known) = known {
                let value = value();
                if !is_empty(&value) {
                    *known = (field, at, value);
                }
            }
        }
        None => {
            let value = value();
            if !is_empty(&value) {
                fields.push((field, at, value));
            }
        }
    }
}

/// An empty text is as good as none: several dialects write one for what they do not know, and
/// access logs a dash.
fn is_empty(value: &Value) -> bool {
    value.is_null()
        || value
            .as_str()
            .is_some_and(|text| matches!(text.trim(), "" | "-"))
}

impl Span {
    pub(crate) fn from_raw(
        raw: &RawSpan<'_>,
        context: &ResourceContext,
    ) -> Result<Self, SpanError> {
        // Of the rules that match the name or an attribute, the earliest in `ACTS` decides the
        // role.
        let name_attribute = if raw.signal == Signal::Log {
            EVENT
        } else {
            NAME
        };
        let mut rule_index = first(name_attribute, &raw.name);
        for (name, value) in raw
            .attributes
            .iter()
            .filter(|(name, _)| is_role_attribute(name))
        {
            let found = value.scalar().and_then(|value| first(name, &value));
            rule_index = rule_index.into_iter().chain(found).min();
        }
        let rule = rule_index.and_then(|at| ACTS.get(usize::from(at)));

        let trace = raw.trace.ok_or(SpanError::Missing("traceId"))?;
        let mut span = Self {
            trace,
            id: raw.id.ok_or(SpanError::Missing("spanId"))?,
            parent: raw.parent,
            signal: raw.signal,
            is_traced: raw.is_traced,
            side: raw.side,
            start_unix_ns: raw.start_unix_ns,
            end_unix_ns: raw.end_unix_ns.map(|end| end.max(raw.start_unix_ns)),
            ending: raw.ending,
            name: raw.name.clone().into_owned(),
            operation: raw.text("gen_ai.operation.name"),
            conventions: context.conventions.clone(),
            act: rule.map(|rule| rule.act),
            dialect: rule.map(|rule| rule.dialect),
            claims: None,
            fields: Vec::new(),
            position: raw.position,
            instance: context.instance,
            is_known: false,
            is_emitted: false,
            deferred_link: DeferredLink::Nothing,
            legacy_role: LegacyRole::from_raw(raw),
        };

        span.correct(raw);
        span.correct_gemini_cli(&context.service);
        span.read_fields(raw, context);
        span.settle(raw, &context.service);
        Ok(span)
    }

    fn read_fields(&mut self, raw: &RawSpan<'_>, context: &ResourceContext) {
        for (name, value) in &raw.attributes {
            self.read_field(name, *value);
        }
        for (event, attributes) in &raw.events {
            for (name, value) in attributes {
                self.read_field(&format!("{event}/{name}"), *value);
            }
        }
        for (field, at, value) in &context.fields {
            if self.get(*field).is_none() {
                self.fields.push((*field, *at, value.clone()));
            }
        }
    }

    fn read_field(&mut self, attribute: &str, value: AttributeValue<'_>) {
        // Several fields may lie in one structure, which is read once.
        let mut inside = None;
        for &at in rows(attribute).into_iter().flatten() {
            let Some(row) = FIELDS.get(usize::from(at)).filter(|row| self.is_on(row.on)) else {
                continue;
            };
            match row.attribute.split_once('#') {
                None => put(&mut self.fields, row.field, at, || value.json()),
                Some((_, member)) => {
                    let structure = inside.get_or_insert_with(|| crate::value::read(value.json()));
                    put(&mut self.fields, row.field, at, || {
                        structure.get(member).cloned().unwrap_or_default()
                    });
                }
            }
        }
    }

    fn is_on(&self, on: RuleScope) -> bool {
        match on {
            RuleScope::Any => true,
            RuleScope::Runs => matches!(self.act, Some(SpanRole::Agent | SpanRole::Workflow)),
            RuleScope::ToolCalls => matches!(
                self.act,
                Some(SpanRole::ToolCall | SpanRole::Decision | SpanRole::Detail)
            ),
            RuleScope::ModelCalls => {
                matches!(self.act, Some(SpanRole::ModelCall | SpanRole::Detail))
            }
            RuleScope::HandOvers => self.act == Some(SpanRole::HandOver),
            RuleScope::Steps => self.act == Some(SpanRole::Step),
            RuleScope::Resource => false,
        }
    }

    /// Corrects what one attribute alone shows wrongly.
    fn correct(&mut self, raw: &RawSpan<'_>) {
        if self.dialect != Some(Dialect::OpenInference) {
            return;
        }
        let has = |name: &str| raw.attributes.iter().any(|(known, _)| *known == name);
        let names_agent = || {
            [
                "agent.name",
                "graph.node.id",
                "graph.node.name",
                "input.value",
            ]
            .into_iter()
            .any(has)
        };
        self.act = match self.act {
            // Instrumentation takes every run with "agent" in its name for an agent, tools too, and
            // a whole trace for one.
            Some(SpanRole::Agent) if has("tool.name") => Some(SpanRole::ToolCall),
            Some(SpanRole::Agent) if !names_agent() => Some(SpanRole::Workflow),
            Some(SpanRole::ToolCall) if !has("tool.name") && raw.name.starts_with("handoff") => {
                Some(SpanRole::HandOver)
            }
            act => act,
        };
    }

    /// Settles what the fields decide.
    fn settle(&mut self, raw: &RawSpan<'_>, service: &str) {
        // A bare "tool_result" tells of nothing that anybody could look for.
        if self.act == Some(SpanRole::ToolCall)
            && self.signal == Signal::Log
            && self.tool().is_empty()
        {
            self.act = Some(SpanRole::Step);
        }
        self.settle_coding_agent(raw);
        if self.dialect.is_some_and(Dialect::is_of_a_coding_agent) && !service.is_empty() {
            put(&mut self.fields, Field::MainAgent, u16::MAX, || {
                Value::from(service)
            });
        }
        if matches!(self.act, None | Some(SpanRole::Step)) && is_of_an_agent(raw) {
            self.claims = Some(claims(raw));
        }
    }

    pub(crate) fn get(&self, field: Field) -> Option<&Value> {
        self.fields
            .iter()
            .find(|(known, ..)| *known == field)
            .map(|(.., value)| value)
    }

    /// Returns the attribute that a field was read from.
    pub(crate) fn attribute(&self, field: Field) -> Option<&'static str> {
        let (_, at, _) = self.fields.iter().find(|(known, ..)| *known == field)?;
        FIELDS.get(usize::from(*at)).map(|row| row.attribute)
    }

    /// Returns a single value as text.
    pub(crate) fn text(&self, field: Field) -> Option<String> {
        match self.get(field)? {
            Value::String(text) => Some(text.clone()),
            value @ (Value::Number(_) | Value::Bool(_)) => Some(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }

    /// Returns a single value as text, empty when there is none.
    pub(crate) fn text_or_empty(&self, field: Field) -> String {
        self.text(field).unwrap_or_default()
    }

    /// Returns an id; some sources write it as JSON now and then, with quotes.
    pub(crate) fn id(&self, field: Field) -> Option<String> {
        let text = self.text(field)?;
        Some(if text.starts_with('"') {
            serde_json::from_str(&text).unwrap_or(text)
        } else {
            text
        })
    }

    /// Returns a list as texts; a single value is a list of one.
    pub(crate) fn texts(&self, field: Field) -> Vec<String> {
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), ToOwned::to_owned)
        };
        match self.get(field).cloned().map(crate::value::read) {
            Some(Value::Array(items)) => items.iter().map(text).collect(),
            Some(value) => vec![text(&value)],
            None => Vec::new(),
        }
    }

    /// Returns a count, however it was written.
    pub(crate) fn number(&self, field: Field) -> u64 {
        match self.get(field) {
            Some(Value::Number(number)) => number
                .as_u64()
                .or_else(|| number.as_f64().map(whole))
                .unwrap_or_default(),
            Some(Value::String(text)) => text
                .trim()
                .parse()
                .or_else(|_| text.trim().parse().map(whole))
                .unwrap_or_default(),
            _ => 0,
        }
    }

    /// Returns the id that Claude Code made up for the sub-agent that acts. No configuration can
    /// know it.
    pub fn sub_agent(&self) -> Option<String> {
        self.id(Field::Actor)
            .filter(|_| self.dialect == Some(Dialect::ClaudeCode))
    }

    /// Tells whether a field was read from an attribute that only resources have.
    pub(crate) fn has_from_resource(&self, field: Field) -> bool {
        self.fields.iter().any(|(known, at, _)| {
            *known == field
                && FIELDS
                    .get(usize::from(*at))
                    .is_some_and(|row| row.on == RuleScope::Resource)
        })
    }

    /// Returns the trace that the span is of.
    pub fn trace(&self) -> TraceId {
        self.trace
    }

    /// Tells whether there is anything in it for an event, or for a word on what is left out.
    pub(crate) fn is_relevant(&self) -> bool {
        self.claims.is_some() || !matches!(self.act, None | Some(SpanRole::Step))
    }

    /// Returns the tool that is called, and its server where the name has it in front. Old
    /// instrumentation has the tool in the span's name only.
    fn tool_and_server(&self) -> (String, Option<String>) {
        let in_name = || {
            ["execute_tool ", "tools/call ", "MCP send tools/call "]
                .iter()
                .find_map(|begins| self.name.strip_prefix(begins))
                .map(str::to_owned)
        };
        let name = self
            .text(Field::ToolName)
            .or_else(in_name)
            .unwrap_or_default();
        match without_server(&name) {
            Some((server, tool)) => (tool.to_owned(), Some(server.to_owned())),
            None => (name, None),
        }
    }

    pub(crate) fn tool(&self) -> String {
        self.tool_and_server().0
    }

    /// Returns the name of the tool's server; one without a name is known by its address.
    pub(crate) fn server(&self) -> String {
        let named = self.text(Field::ToolServer);
        match (
            named,
            self.attribute(Field::ToolServer),
            self.text(Field::ToolServerPort),
        ) {
            (Some(address), Some("server.address"), Some(port)) => format!("{address}:{port}"),
            (Some(name), ..) => name,
            (None, ..) => self.tool_and_server().1.unwrap_or_default(),
        }
    }

    /// Names the span in a message.
    pub(crate) fn shown(&self) -> String {
        shown(Some(self.id), &self.name)
    }

    /// Says better what a field is.
    pub(crate) fn set(&mut self, field: Field, value: Value) {
        self.fields.retain(|(known, ..)| *known != field);
        self.fields.push((field, 0, value));
    }

    /// Takes over what another record of the same thing says, as far as this one is silent.
    pub(crate) fn merge_from(&mut self, from: &Self) {
        for (field, at, value) in &from.fields {
            // What only another dialect's record knows ranks behind all that this one may still
            // learn.
            if self.get(*field).is_none() {
                self.fields.push((*field, *at, value.clone()));
            }
        }
        self.ending = self.ending.max(from.ending);
    }

    /// Returns what a late span around it needs to know.
    pub(crate) fn remembered(&self, fields: &[Field]) -> Self {
        let fields = self
            .fields
            .iter()
            .filter(|(field, ..)| fields.contains(field))
            .cloned()
            .collect();
        Self {
            fields,
            is_known: true,
            is_emitted: true,
            ..self.clone()
        }
    }

    /// Puts the more telling of two copies of one span first, the same one in whatever order they
    /// came.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        let mut fields: Vec<_> = self
            .fields
            .iter()
            .map(|(field, at, value)| (*field, *at, value.to_string()))
            .collect();
        fields.sort_unstable();
        (
            self.end_unix_ns,
            fields.len(),
            self.ending,
            fields,
            self.name.clone(),
            self.start_unix_ns,
            self.parent,
        )
    }
}

/// Names a span in a message.
pub(crate) fn shown(id: Option<SpanId>, name: &str) -> String {
    let id = id.map(|id| hex::encode(id.0)).unwrap_or_default();
    format!("{id} {:?}", name.chars().take(80).collect::<String>())
        .trim()
        .to_owned()
}

/// Whole part of a number of things.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn whole(number: f64) -> u64 {
    number as u64
}

fn is_of_an_agent(raw: &RawSpan<'_>) -> bool {
    raw.attributes.iter().any(|(name, _)| {
        AGENT_ATTRIBUTE_PREFIXES
            .iter()
            .any(|begins| name.starts_with(begins))
    })
}

/// Names a span's declared kind, to explain why it produced no event.
fn claims(raw: &RawSpan<'_>) -> String {
    let kind = raw.attributes.iter().find_map(|(name, value)| {
        Some(format!(
            "{name} {}",
            value.scalar().filter(|_| is_role_attribute(name))?
        ))
    });
    kind.unwrap_or_else(|| raw.name.split(' ').next().unwrap_or_default().to_owned())
}

//! Parses OTLP JSON in any wrapper: Collector files, Tempo responses, and the Java exporter's
//! lines.

mod dump;
mod jaeger;

use std::borrow::Cow;

use serde_json_borrow::Value;

use super::{ParsedDocument, ids};
use crate::{
    attribute::{AttributeValue, json_attributes, list},
    error::{DocumentError, SpanError},
    log,
    raw::{InputPosition, RawSpan, SpanId, SpanSide, SpanStatus, TraceId},
    span::ResourceContext,
};

/// How deep a wrapper may hide a trace.
const WRAPPERS_MAX: usize = 4;
/// Members of a strange document that are named.
const NAMED_MAX: usize = 8;

/// Reads a document in JSON.
///
/// # Errors
/// It is no JSON, or has no telemetry in it; the text says what it has instead.
pub fn read_json(text: &str, position: InputPosition) -> Result<ParsedDocument, DocumentError> {
    match read_strictly(text, position) {
        Err(DocumentError::Json(_)) => read_strictly(
            &String::from_utf8_lossy(&crate::surrogates::replace_lone_surrogates(text.as_bytes())),
            position,
        ),
        other => other,
    }
}

fn read_strictly(text: &str, position: InputPosition) -> Result<ParsedDocument, DocumentError> {
    let value: Value<'_> =
        serde_json::from_str(text).map_err(|error| DocumentError::Json(error.to_string()))?;
    let mut reader = JsonReader {
        document: ParsedDocument::default(),
        lines: LineTracker {
            text,
            at: 0,
            position,
        },
    };
    if reader.look(&value, WRAPPERS_MAX) {
        Ok(reader.document)
    } else {
        Err(DocumentError::NoTrace(has(&value)))
    }
}

fn has(value: &Value<'_>) -> String {
    let inside = value
        .iter_array()
        .and_then(|mut items| items.next())
        .unwrap_or(value);
    match inside.iter_object().map(|members| {
        members
            .map(|(name, _)| name)
            .take(NAMED_MAX)
            .collect::<Vec<_>>()
    }) {
        Some(names) if names.is_empty() => "it is empty".to_owned(),
        Some(names) => format!("it has {}", names.join(", ")),
        None => format!(
            "it is {}",
            inside.to_string().chars().take(40).collect::<String>()
        ),
    }
}

/// Finds the line numbers of spans in a pretty-printed document.
pub(super) struct LineTracker<'a> {
    text: &'a str,
    /// How far lines were counted.
    at: usize,
    position: InputPosition,
}

impl LineTracker<'_> {
    /// Returns where an object stands: its first name is a piece of the text.
    pub(super) fn position_of(&mut self, object: &Value<'_>) -> InputPosition {
        let name = object
            .iter_object()
            .and_then(|mut members| members.next())
            .map(|(name, _)| name);
        let at = name.map_or(0, |name| {
            name.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr())
        });
        // Names with escapes were copied; such a span has the place of the one before.
        if let Some(passed) = self.text.as_bytes().get(self.at..at) {
            self.position.line += passed.iter().filter(|byte| **byte == b'\n').count() as u64;
            self.at = at;
        }
        self.position
    }
}

pub(super) struct JsonReader<'t> {
    pub(super) document: ParsedDocument,
    pub(super) lines: LineTracker<'t>,
}

impl JsonReader<'_> {
    /// Returns whether there was telemetry.
    fn look(&mut self, value: &Value<'_>, wrappers: usize) -> bool {
        if let Some(items) = value.as_array() {
            return items
                .iter()
                .fold(false, |found, item| self.look(item, wrappers) | found);
        }
        let Some(members) = value.as_object() else {
            return false;
        };

        let mut found = false;
        for (name, member) in members.iter() {
            let items = list(member);
            match name {
                "resourceSpans" | "resource_spans" | "batches" => items
                    .iter()
                    .for_each(|resource| self.resource_spans(resource)),
                "resourceLogs" | "resource_logs" => items
                    .iter()
                    .for_each(|resource| self.resource_logs(resource)),
                "resourceMetrics" | "resource_metrics" | "scopeMetrics" | "scope_metrics" => {
                    self.document.signals.metrics += items.len() as u64;
                    self.document.instances.extend(
                        items
                            .iter()
                            .map(|resource| resource_context(resource).instance),
                    );
                }
                "resourceProfiles" | "resource_profiles" | "scopeProfiles" => {
                    self.document.signals.profiles += items.len() as u64
                }
                "scopeSpans"
                | "scope_spans"
                | "instrumentationLibrarySpans"
                | "instrumentation_library_spans" => self.resource_spans(value),
                "scopeLogs" | "scope_logs" => self.resource_logs(value),
                _ => continue,
            }
            found = true;
        }

        if !found && jaeger::is_trace(value) {
            jaeger::read(value, self);
            found = true;
        }
        if !found && dump::is_span(value) {
            let raw = dump::read(value, self.lines.position_of(value));
            self.document
                .take(raw, &ResourceContext::from_resource(dump::resource(value)));
            found = true;
        }

        // An object of no known form may be a wrapper around one.
        if !found && wrappers > 0 {
            for (_, member) in members.iter() {
                found |= self.look(member, wrappers - 1);
            }
        }
        found
    }

    fn resource_spans(&mut self, resource: &Value<'_>) {
        let context = resource_context(resource);
        self.document.instances.insert(context.instance);
        let scopes = [
            "scopeSpans",
            "scope_spans",
            "instrumentationLibrarySpans",
            "instrumentation_library_spans",
        ];
        for scope in scopes.iter().flat_map(|name| list(resource.get(*name))) {
            let context = scope_context(scope, &context);
            for span in list(scope.get("spans")) {
                let position = self.lines.position_of(span);
                self.document.take(
                    read_span(span, position).map_err(|fault| (position, fault)),
                    &context,
                );
            }
        }
    }

    fn resource_logs(&mut self, resource: &Value<'_>) {
        let context = resource_context(resource);
        self.document.instances.insert(context.instance);
        for scope in ["scopeLogs", "scope_logs"]
            .iter()
            .flat_map(|name| list(resource.get(*name)))
        {
            let context = scope_context(scope, &context);
            for record in ["logRecords", "log_records"]
                .iter()
                .flat_map(|name| list(scope.get(*name)))
            {
                let position = self.lines.position_of(record);
                self.document.take(
                    read_record(record, position).map_err(|fault| (position, fault)),
                    &context,
                );
            }
        }
    }
}

fn resource_context(resource_of: &Value<'_>) -> ResourceContext {
    let attributes = json_attributes(resource_of.get("resource").get("attributes"));
    ResourceContext::from_resource(attributes.into_iter())
        .with_conventions(conventions(resource_of).unwrap_or_default())
}

fn scope_context<'a>(scope: &Value<'_>, context: &'a ResourceContext) -> Cow<'a, ResourceContext> {
    match conventions(scope) {
        Some(conventions) => Cow::Owned(context.clone().with_conventions(conventions)),
        None => Cow::Borrowed(context),
    }
}

fn conventions<'a>(object: &'a Value<'a>) -> Option<&'a str> {
    let url = object
        .get("schemaUrl")
        .as_str()
        .or_else(|| object.get("schema_url").as_str())?;
    url.rsplit('/').next().filter(|version| !version.is_empty())
}

fn read_span<'a>(span: &'a Value<'a>, position: InputPosition) -> Result<RawSpan<'a>, SpanError> {
    let mut raw = RawSpan {
        position,
        is_traced: true,
        ..RawSpan::default()
    };

    for (name, value) in span.iter_object().into_iter().flatten() {
        match name {
            "traceId" | "trace_id" => raw.trace = ids::id("traceId", value)?.map(TraceId),
            "spanId" | "span_id" => raw.id = ids::id("spanId", value)?.map(SpanId),
            "parentSpanId" | "parent_span_id" => {
                raw.parent = ids::id("parentSpanId", value)?.map(SpanId)
            }
            "name" => raw.name = Cow::Borrowed(value.as_str().unwrap_or_default()),
            "kind" => raw.side = side(value),
            "startTimeUnixNano" | "start_time_unix_nano" => {
                raw.start_unix_ns = ids::number("startTimeUnixNano", value)?
            }
            "endTimeUnixNano" | "end_time_unix_nano" => {
                let end = ids::number("endTimeUnixNano", value)?;
                raw.end_unix_ns = (end > 0).then_some(end);
            }
            "attributes" => raw.attributes = json_attributes(value),
            "events" => raw.events = events(value),
            "status" => raw.ending = ending(value.get("code")),
            _ => (),
        }
    }
    Ok(raw)
}

pub(super) fn events<'a>(
    array: &'a Value<'a>,
) -> Vec<(&'a str, Vec<(&'a str, AttributeValue<'a>)>)> {
    list(array)
        .iter()
        .map(|event| {
            (
                event.get("name").as_str().unwrap_or_default(),
                json_attributes(event.get("attributes")),
            )
        })
        .collect()
}

/// By number, or by name with or without its prefix.
fn side(value: &Value<'_>) -> SpanSide {
    let text = value.to_string();
    match text.trim_matches('"').trim_start_matches("SPAN_KIND_") {
        "3" | "CLIENT" => SpanSide::Client,
        "2" | "SERVER" => SpanSide::Server,
        _ => SpanSide::Inside,
    }
}

pub(super) fn ending(code: &Value<'_>) -> SpanStatus {
    let text = code.to_string().to_ascii_uppercase();
    match text.trim_matches('"').trim_start_matches("STATUS_CODE_") {
        "2" | "ERROR" => SpanStatus::Failed,
        _ => SpanStatus::Unset,
    }
}

fn read_record<'a>(
    record: &'a Value<'a>,
    position: InputPosition,
) -> Result<RawSpan<'a>, SpanError> {
    let one = |names: &[&'static str; 2]| dump::one(record, names);
    let times = [
        ids::number("timeUnixNano", one(&["timeUnixNano", "time_unix_nano"]))?,
        ids::number(
            "observedTimeUnixNano",
            one(&["observedTimeUnixNano", "observed_time_unix_nano"]),
        )?,
    ];
    log::raw(log::RawLogRecord {
        trace: ids::id("traceId", one(&["traceId", "trace_id"]))?.map(TraceId),
        span: ids::id("spanId", one(&["spanId", "span_id"]))?.map(SpanId),
        event_name: one(&["eventName", "event_name"])
            .as_str()
            .unwrap_or_default(),
        body: AttributeValue::Otlp(record.get("body")),
        attributes: json_attributes(record.get("attributes")),
        times,
        place: position,
    })
}

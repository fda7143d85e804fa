//! Jaeger's own form, as its API and its "download" button give it.

use std::borrow::Cow;

use serde_json_borrow::Value;

use crate::read::{ids, json::JsonReader};
use crate::{
    attribute::{AttributeValue, list},
    error::SpanError,
    raw::{InputPosition, RawSpan, SpanId, SpanSide, SpanStatus, TraceId},
    span::ResourceContext,
};

const NS_PER_US: u64 = 1_000;

pub(super) fn is_trace(value: &Value<'_>) -> bool {
    value.get("spans").is_array()
        && (value.get("processes").is_object() || value.get("traceID").is_string())
}

pub(super) fn read(trace: &Value<'_>, reader: &mut JsonReader<'_>) {
    let processes = trace.get("processes");
    for span in list(trace.get("spans")) {
        let position = reader.lines.position_of(span);
        let process = span
            .get("processID")
            .as_str()
            .map_or_else(|| span.get("process"), |id| processes.get(id));
        let service = process
            .get("serviceName")
            .as_str()
            .map(|name| ("service.name", AttributeValue::Text(name)));
        let context =
            ResourceContext::from_resource(tags(process.get("tags")).into_iter().chain(service));
        reader.document.take(
            read_span(span, position).map_err(|fault| (position, fault)),
            &context,
        );
    }
}

fn tags<'a>(array: &'a Value<'a>) -> Vec<(&'a str, AttributeValue<'a>)> {
    list(array)
        .iter()
        .filter_map(|tag| {
            Some((
                tag.get("key").as_str()?,
                AttributeValue::Plain(tag.get("value")),
            ))
        })
        .collect()
}

fn read_span<'a>(span: &'a Value<'a>, position: InputPosition) -> Result<RawSpan<'a>, SpanError> {
    let attributes = tags(span.get("tags"));
    let tag = |name: &str| {
        attributes
            .iter()
            .find(|(known, _)| *known == name)
            .and_then(|(_, value)| value.scalar())
    };

    let parents = list(span.get("references"))
        .iter()
        .filter(|reference| reference.get("refType").as_str() != Some("FOLLOWS_FROM"));
    let parent = parents
        .map(|reference| reference.get("spanID"))
        .next()
        .unwrap_or_else(|| span.get("parentSpanID"));

    let start_unix_ns = ids::number("startTime", span.get("startTime"))?.saturating_mul(NS_PER_US);
    let duration_ns = ids::number("duration", span.get("duration"))?.saturating_mul(NS_PER_US);
    let has_failed = tag("otel.status_code").as_deref() == Some("ERROR")
        || tag("error").as_deref() == Some("true");

    let events = list(span.get("logs")).iter().map(|log| {
        let fields = tags(log.get("fields"));
        let name = fields
            .iter()
            .find(|(name, _)| *name == "event")
            .map(|(_, value)| *value);
        let name = match name {
            Some(AttributeValue::Plain(Value::Str(name))) => name.as_ref(),
            _ => "",
        };
        (name, fields)
    });

    Ok(RawSpan {
        trace: ids::id("traceID", span.get("traceID"))?.map(TraceId),
        id: ids::id("spanID", span.get("spanID"))?.map(SpanId),
        parent: ids::id("spanID of a reference", parent)?.map(SpanId),
        is_traced: true,
        side: match tag("span.kind").as_deref() {
            Some("client") => SpanSide::Client,
            Some("server") => SpanSide::Server,
            _ => SpanSide::Inside,
        },
        start_unix_ns,
        end_unix_ns: Some(start_unix_ns.saturating_add(duration_ns)),
        ending: if has_failed {
            SpanStatus::Failed
        } else {
            SpanStatus::Unset
        },
        name: Cow::Borrowed(span.get("operationName").as_str().unwrap_or_default()),
        events: events.collect(),
        attributes,
        position,
        ..RawSpan::default()
    })
}

//! Spans as SDKs print them, one object each: the console exporters of Python and JavaScript, and
//! file exporters built on them.

use std::borrow::Cow;

use serde_json_borrow::Value;

use crate::read::{
    ids,
    json::{ending, events},
};
use crate::{
    attribute::{AttributeValue, json_attributes},
    error::SpanError,
    raw::{InputPosition, RawSpan, SpanId, SpanSide, TraceId},
};

const NS_PER_S: u64 = 1_000_000_000;

/// Where such an object may have its ids.
const CONTEXTS: [&str; 4] = ["context", "spanContext", "_spanContext", "span_context"];

pub(super) fn one<'a>(object: &'a Value<'a>, names: &[&'static str]) -> &'a Value<'a> {
    names
        .iter()
        .map(|name| object.get(*name))
        .find(|value| !value.is_null())
        .unwrap_or(&Value::Null)
}

fn context<'a>(span: &'a Value<'a>) -> &'a Value<'a> {
    let inside = one(span, &CONTEXTS);
    if inside.is_object() { inside } else { span }
}

pub(super) fn is_span(value: &Value<'_>) -> bool {
    let context = context(value);
    one(context, &["traceId", "trace_id"]).is_string()
        && one(context, &["spanId", "span_id"]).is_string()
        && value.get("name").is_string()
}

pub(super) fn resource<'a>(
    span: &'a Value<'a>,
) -> impl Iterator<Item = (&'a str, AttributeValue<'a>)> {
    let resource = span.get("resource");
    json_attributes(one(
        resource,
        &["attributes", "_rawAttributes", "_attributes"],
    ))
    .into_iter()
}

pub(super) fn read<'a>(
    span: &'a Value<'a>,
    position: InputPosition,
) -> Result<RawSpan<'a>, (InputPosition, SpanError)> {
    read_span(span, position).map_err(|fault| (position, fault))
}

fn read_span<'a>(span: &'a Value<'a>, position: InputPosition) -> Result<RawSpan<'a>, SpanError> {
    let context = context(span);
    let parent = one(
        span,
        &[
            "parentSpanId",
            "parent_span_id",
            "parent_id",
            "parentSpanContext",
        ],
    );
    let parent = if parent.is_object() {
        one(parent, &["spanId", "span_id"])
    } else {
        parent
    };

    let start = time(
        "start time",
        one(span, &["startTimeUnixNano", "startTime", "start_time"]),
    )?;
    let end = time(
        "end time",
        one(span, &["endTimeUnixNano", "endTime", "end_time"]),
    )?;

    Ok(RawSpan {
        trace: ids::id("traceId", one(context, &["traceId", "trace_id"]))?.map(TraceId),
        id: ids::id("spanId", one(context, &["spanId", "span_id"]))?.map(SpanId),
        parent: ids::id("parent", parent)?.map(SpanId),
        is_traced: true,
        side: side(span.get("kind")),
        start_unix_ns: start,
        end_unix_ns: (end > 0).then_some(end),
        ending: ending(one(span.get("status"), &["code", "status_code"])),
        name: Cow::Borrowed(span.get("name").as_str().unwrap_or_default()),
        attributes: json_attributes(span.get("attributes")),
        events: events(span.get("events")),
        position,
        ..RawSpan::default()
    })
}

/// Numbers are those of the JavaScript API, which begin with 0.
fn side(kind: &Value<'_>) -> SpanSide {
    match (kind.as_u64(), kind.as_str()) {
        (Some(2), _) | (_, Some("SpanKind.CLIENT" | "CLIENT")) => SpanSide::Client,
        (Some(1), _) | (_, Some("SpanKind.SERVER" | "SERVER")) => SpanSide::Server,
        _ => SpanSide::Inside,
    }
}

/// Nanoseconds, a date, or seconds and nanoseconds.
fn time(field: &'static str, value: &Value<'_>) -> Result<u64, SpanError> {
    if let Some([seconds, rest]) = value.as_array() {
        return Ok(ids::number(field, seconds)?
            .saturating_mul(NS_PER_S)
            .saturating_add(ids::number(field, rest)?));
    }
    let date = value
        .as_str()
        .and_then(|text| text.parse::<jiff::Timestamp>().ok());
    match date.and_then(|date| u64::try_from(date.as_nanosecond()).ok()) {
        Some(time) => Ok(time),
        None => ids::number(field, value),
    }
}

//! Log events of coding agents and gateways. Each describes one finished operation, and many belong
//! to no trace.

use std::borrow::Cow;

use crate::{
    attribute::AttributeValue,
    error::SpanError,
    raw::{InputPosition, RawSpan, Signal, SpanId, TraceId},
};

/// A log record as parsed from its document.
pub(crate) struct RawLogRecord<'a> {
    pub(crate) trace: Option<TraceId>,
    /// The span around it.
    pub(crate) span: Option<SpanId>,
    pub(crate) event_name: &'a str,
    pub(crate) body: AttributeValue<'a>,
    pub(crate) attributes: Vec<(&'a str, AttributeValue<'a>)>,
    /// The time of the event, and the time of its receipt.
    pub(crate) times: [u64; 2],
    pub(crate) place: InputPosition,
}

/// Attributes that name the session of an event without a trace.
const SESSIONS: [&str; 3] = ["session.id", "conversation.id", "gen_ai.conversation.id"];
const CLAUDE_CODE: &str = "claude_code.";
const NS_PER_MS: u64 = 1_000_000;

/// Makes a record of a log event: from its end and how long it took, with an id that only its
/// content decides.
pub(crate) fn raw(record: RawLogRecord<'_>) -> Result<RawSpan<'_>, SpanError> {
    let get = |name: &str| {
        record
            .attributes
            .iter()
            .find(|(known, _)| *known == name)
            .and_then(|(_, value)| value.scalar())
    };

    // Some exporters write a source location into the field that is meant for the name, so the
    // attributes come first.
    let name_field = (!record.event_name.is_empty()).then_some(Cow::Borrowed(record.event_name));
    let name = get("event.name")
        .or_else(|| get("event_name"))
        .or(name_field);
    let name = name
        .or_else(|| record.body.scalar().filter(|text| !text.contains(' ')))
        .unwrap_or_default();
    let name = name
        .strip_prefix(CLAUDE_CODE)
        .map(|name| Cow::Owned(name.to_owned()))
        .unwrap_or(name);

    let written = || {
        let time = get("event.timestamp")?.parse::<jiff::Timestamp>().ok()?;
        u64::try_from(time.as_nanosecond()).ok()
    };
    let [event_time, receipt_time] = record.times;
    let end = if event_time > 0 {
        event_time
    } else {
        written().unwrap_or(receipt_time)
    };
    let duration_ns = get("duration_ms")
        .and_then(|text| text.parse::<f64>().ok())
        .map_or(0, nanoseconds);

    let mut hasher = blake3::Hasher::new_derive_key("proofline/v1 id of a log event");
    for (name, value) in [("name", AttributeValue::Text(&name))]
        .iter()
        .chain(&record.attributes)
    {
        hasher
            .update(name.as_bytes())
            .update(&[0])
            .update(value.json().to_string().as_bytes())
            .update(&[0]);
    }
    let mut id = [0; 8];
    hasher
        .update(&end.to_be_bytes())
        .finalize_xof()
        .fill(&mut id);

    // Events without a trace are grouped by their session. One without a session is a trace of its
    // own.
    let session = SESSIONS.iter().find_map(|name| get(name));
    let session_trace = || {
        let mut trace = [0; 16];
        let key = session
            .as_deref()
            .map_or_else(|| hex::encode(id), str::to_owned);
        blake3::Hasher::new_derive_key("proofline/v1 trace of a session")
            .update(key.as_bytes())
            .finalize_xof()
            .fill(&mut trace);
        TraceId(trace)
    };

    Ok(RawSpan {
        trace: Some(record.trace.unwrap_or_else(session_trace)),
        id: Some(SpanId(id)),
        parent: record.span,
        signal: Signal::Log,
        is_traced: record.trace.is_some(),
        start_unix_ns: end.saturating_sub(duration_ns),
        end_unix_ns: Some(end),
        // Older events have in their body what newer ones have in attributes.
        events: vec![(record.event_name, record.body.members())],
        name: Cow::Owned(name.into_owned()),
        attributes: record.attributes,
        position: record.place,
        ..RawSpan::default()
    })
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn nanoseconds(milliseconds: f64) -> u64 {
    (milliseconds.max(0.0) * NS_PER_MS as f64) as u64
}

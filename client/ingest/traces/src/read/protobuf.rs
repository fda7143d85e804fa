//! OTLP as protobuf: the same message that exporters send.

use std::borrow::Cow;

use opentelemetry_proto::tonic::{
    logs::v1::{LogRecord, LogsData},
    resource::v1::Resource,
    trace::v1::{Span, TracesData},
};
use prost::Message as _;

use super::ParsedDocument;
use crate::{
    attribute::{AttributeValue, protobuf_attributes},
    error::{DocumentError, SpanError},
    log,
    raw::{InputPosition, RawSpan, SpanId, SpanSide, SpanStatus, TraceId},
    span::ResourceContext,
};

const CLIENT: i32 = 3;
const SERVER: i32 = 2;
const FAILED: i32 = 2;

/// Reads a message of traces or of logs.
///
/// # Errors
/// It is neither.
pub fn read_protobuf(
    bytes: &[u8],
    position: InputPosition,
) -> Result<ParsedDocument, DocumentError> {
    // Both begin alike; the fields of a span and of a log record differ in kind.
    match (TracesData::decode(bytes), LogsData::decode(bytes)) {
        (Ok(traces), _) if is_of_spans(&traces) => Ok(read_traces(&traces, position)),
        (_, Ok(logs)) => Ok(read_logs(&logs, position)),
        (Ok(_), Err(_)) => Err(DocumentError::NoTrace("it looks like metrics".to_owned())),
        (Err(error), Err(_)) => Err(DocumentError::Protobuf(error.to_string())),
    }
}

/// Metrics can be read as spans with strange ids.
fn is_of_spans(traces: &TracesData) -> bool {
    let mut spans = traces
        .resource_spans
        .iter()
        .flat_map(|resource| &resource.scope_spans)
        .flat_map(|scope| &scope.spans);
    spans.next().is_none_or(|span| {
        matches!(span.trace_id.len(), 0 | 16) && matches!(span.span_id.len(), 0 | 8)
    })
}

fn read_traces(traces: &TracesData, position: InputPosition) -> ParsedDocument {
    let mut document = ParsedDocument::default();
    for resource in &traces.resource_spans {
        document
            .instances
            .insert(around(resource.resource.as_ref(), [""; 2]).instance);
        for scope in &resource.scope_spans {
            let around = around(
                resource.resource.as_ref(),
                [&scope.schema_url, &resource.schema_url],
            );
            for span in &scope.spans {
                document.take(
                    read_span(span, position).map_err(|fault| (position, fault)),
                    &around,
                );
            }
        }
    }
    document
}

fn read_logs(logs: &LogsData, position: InputPosition) -> ParsedDocument {
    let mut document = ParsedDocument::default();
    for resource in &logs.resource_logs {
        document
            .instances
            .insert(around(resource.resource.as_ref(), [""; 2]).instance);
        for scope in &resource.scope_logs {
            let around = around(
                resource.resource.as_ref(),
                [&scope.schema_url, &resource.schema_url],
            );
            for record in &scope.log_records {
                document.take(
                    read_record(record, position).map_err(|fault| (position, fault)),
                    &around,
                );
            }
        }
    }
    document
}

fn around(resource: Option<&Resource>, urls: [&str; 2]) -> ResourceContext {
    let attributes = resource
        .map(|resource| protobuf_attributes(&resource.attributes))
        .unwrap_or_default();
    let version = urls
        .into_iter()
        .find(|url| !url.is_empty())
        .and_then(|url| url.rsplit('/').next());
    ResourceContext::from_resource(attributes.into_iter())
        .with_conventions(version.unwrap_or_default())
}

fn id<const N: usize>(field: &'static str, bytes: &[u8]) -> Result<Option<[u8; N]>, SpanError> {
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    bytes.try_into().map(Some).map_err(|_| SpanError::Id {
        field,
        bytes: N,
        found: hex::encode(bytes).chars().take(40).collect(),
    })
}

fn read_span(span: &Span, position: InputPosition) -> Result<RawSpan<'_>, SpanError> {
    Ok(RawSpan {
        trace: id("traceId", &span.trace_id)?.map(TraceId),
        id: id("spanId", &span.span_id)?.map(SpanId),
        parent: id("parentSpanId", &span.parent_span_id)?.map(SpanId),
        is_traced: true,
        side: match span.kind {
            CLIENT => SpanSide::Client,
            SERVER => SpanSide::Server,
            _ => SpanSide::Inside,
        },
        start_unix_ns: span.start_time_unix_nano,
        end_unix_ns: Some(span.end_time_unix_nano).filter(|end| *end > 0),
        ending: if span
            .status
            .as_ref()
            .is_some_and(|status| status.code == FAILED)
        {
            SpanStatus::Failed
        } else {
            SpanStatus::Unset
        },
        name: Cow::Borrowed(&span.name),
        attributes: protobuf_attributes(&span.attributes),
        events: span
            .events
            .iter()
            .map(|event| (event.name.as_str(), protobuf_attributes(&event.attributes)))
            .collect(),
        position,
        ..RawSpan::default()
    })
}

fn read_record(record: &LogRecord, position: InputPosition) -> Result<RawSpan<'_>, SpanError> {
    log::raw(log::RawLogRecord {
        trace: id("traceId", &record.trace_id)?.map(TraceId),
        span: id("spanId", &record.span_id)?.map(SpanId),
        event_name: &record.event_name,
        body: record
            .body
            .as_ref()
            .map_or(AttributeValue::Text(""), AttributeValue::Message),
        attributes: protobuf_attributes(&record.attributes),
        times: [record.time_unix_nano, record.observed_time_unix_nano],
        place: position,
    })
}

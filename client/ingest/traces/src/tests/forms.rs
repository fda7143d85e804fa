//! The same spans, as different programs write them.

use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value::Value as It},
    trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData},
};
use prost::Message as _;
use serde_json::json;

use super::{brief::brief, map, source};
use crate::{DocumentError, InputPosition, TraceAssembler, read_json, read_protobuf};

const TRACE: &str = "5b8efff798038103d269b633813fc60c";

/// An agent and the tool that it calls.
fn plain() -> serde_json::Value {
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    json!({"resourceSpans": [{"scopeSpans": [{"spans": [
        {"traceId": TRACE, "spanId": "0ee19b7ec3c1b173", "name": "invoke_agent payer", "startTimeUnixNano": "1790000000000000000",
         "endTimeUnixNano": "1790000003000000000", "attributes": [text("gen_ai.agent.name", "payer")]},
        {"traceId": TRACE, "spanId": "0ee19b7ec3c1b174", "parentSpanId": "0ee19b7ec3c1b173", "name": "execute_tool pay", "kind": 3,
         "startTimeUnixNano": "1790000001000000000", "endTimeUnixNano": "1790000002000000000", "status": {"code": 2},
         "attributes": [text("gen_ai.tool.name", "pay"), text("gen_ai.tool.call.arguments", "{\"amount\": 5}")]},
    ]}]}]})
}

fn told(text: &str) -> String {
    map([text]).iter().map(brief).collect()
}

#[test]
fn trace_is_the_same_in_every_format() {
    let plain = plain();
    let expected = told(&plain.to_string());
    assert_eq!(expected.lines().count(), 4, "{expected}");
    let resource = &plain["resourceSpans"][0];
    let snake = plain
        .to_string()
        .replace("traceId", "trace_id")
        .replace("spanId", "span_id")
        .replace("parentSpanId", "parent_span_id");
    let snake = snake
        .replace("startTimeUnixNano", "start_time_unix_nano")
        .replace("endTimeUnixNano", "end_time_unix_nano");
    let snake = snake
        .replace("resourceSpans", "resource_spans")
        .replace("scopeSpans", "scope_spans")
        .replace("stringValue", "string_value");
    let base64 = plain
        .to_string()
        .replace(TRACE, "W47/95gDgQPSabYzgT/GDA==")
        .replace("0ee19b7ec3c1b173", "DuGbfsPBsXM=");
    for text in [
        serde_json::to_string_pretty(&plain).unwrap(),
        json!({"batches": [resource]}).to_string(),
        json!({"trace": plain}).to_string(),
        json!({"result": plain}).to_string(),
        json!({"data": {"trace": {"batches": [resource]}}}).to_string(),
        json!([resource]).to_string(),
        resource.to_string(),
        json!({"resourceSpans": [{"instrumentationLibrarySpans": resource["scopeSpans"], "resource": null}]}).to_string(),
        snake.replace("parentSpan_id", "parent_span_id"),
        base64.replace("0ee19b7ec3c1b174", "DuGbfsPBsXQ="),
        plain.to_string().replace(TRACE, &TRACE.to_uppercase()).replace(r#""kind":3"#, r#""kind":"SPAN_KIND_CLIENT""#),
        plain.to_string().replace(r#""code":2"#, r#""code":"STATUS_CODE_ERROR""#),
    ] {
        assert_eq!(told(&text), expected, "{text}");
    }
}

#[test]
fn jaeger_and_sdk_console_formats_agree() {
    let expected = told(&plain().to_string());
    let tag = |key: &str, value: &str| json!({"key": key, "type": "string", "value": value});
    let jaeger = json!({"data": [{"traceID": TRACE, "processes": {"p1": {"serviceName": "shop", "tags": []}}, "spans": [
        {"traceID": TRACE, "spanID": "ee19b7ec3c1b173", "operationName": "invoke_agent payer", "references": [], "processID": "p1",
         "startTime": 1_790_000_000_000_000_u64, "duration": 3_000_000, "tags": [tag("gen_ai.agent.name", "payer")]},
        {"traceID": TRACE, "spanID": "ee19b7ec3c1b174", "operationName": "execute_tool pay", "processID": "p1",
         "references": [{"refType": "CHILD_OF", "traceID": TRACE, "spanID": "ee19b7ec3c1b173"}],
         "startTime": 1_790_000_001_000_000_u64, "duration": 1_000_000,
         "tags": [tag("gen_ai.tool.name", "pay"), tag("gen_ai.tool.call.arguments", "{\"amount\": 5}"), {"key": "error", "value": true}]},
    ]}]});
    assert_eq!(told(&jaeger.to_string()), expected);
    let python = [
        json!({"name": "invoke_agent payer", "context": {"trace_id": format!("0x{TRACE}"), "span_id": "0x0ee19b7ec3c1b173"},
            "kind": "SpanKind.INTERNAL", "parent_id": null, "start_time": "2026-09-21T14:13:20.000000Z",
            "end_time": "2026-09-21T14:13:23.000000Z", "status": {"status_code": "UNSET"}, "attributes": {"gen_ai.agent.name": "payer"}}),
        json!({"name": "execute_tool pay", "context": {"trace_id": format!("0x{TRACE}"), "span_id": "0x0ee19b7ec3c1b174"},
            "kind": "SpanKind.CLIENT", "parent_id": "0x0ee19b7ec3c1b173", "start_time": "2026-09-21T14:13:21.000000Z",
            "end_time": "2026-09-21T14:13:22.000000Z", "status": {"status_code": "ERROR"},
            "attributes": {"gen_ai.tool.name": "pay", "gen_ai.tool.call.arguments": "{\"amount\": 5}"}}),
    ];
    assert_eq!(told(&json!(python).to_string()), expected);
    let javascript = [
        json!({"name": "invoke_agent payer", "_spanContext": {"traceId": TRACE, "spanId": "0ee19b7ec3c1b173"}, "kind": 0,
            "startTime": [1_790_000_000, 0], "endTime": [1_790_000_003, 0], "status": {"code": 0}, "attributes": {"gen_ai.agent.name": "payer"}}),
        json!({"name": "execute_tool pay", "_spanContext": {"traceId": TRACE, "spanId": "0ee19b7ec3c1b174"}, "kind": 2,
            "parentSpanContext": {"traceId": TRACE, "spanId": "0ee19b7ec3c1b173"}, "startTime": [1_790_000_001, 0],
            "endTime": [1_790_000_002, 0], "status": {"code": 2},
            "attributes": {"gen_ai.tool.name": "pay", "gen_ai.tool.call.arguments": "{\"amount\": 5}"}}),
    ];
    assert_eq!(told(&json!(javascript).to_string()), expected);
}

#[test]
fn protobuf_gives_the_same_events() {
    let attribute = |key: &str, value: It| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..Default::default()
    };
    let text = |key: &str, value: &str| attribute(key, It::StringValue(value.to_owned()));
    let id = |text: &str| hex::decode(text).unwrap();
    let run = Span {
        trace_id: id(TRACE),
        span_id: id("0ee19b7ec3c1b173"),
        name: "invoke_agent payer".to_owned(),
        start_time_unix_nano: 1_790_000_000_000_000_000,
        end_time_unix_nano: 1_790_000_003_000_000_000,
        attributes: vec![text("gen_ai.agent.name", "payer")],
        ..Default::default()
    };
    let call = Span {
        trace_id: id(TRACE),
        span_id: id("0ee19b7ec3c1b174"),
        parent_span_id: id("0ee19b7ec3c1b173"),
        name: "execute_tool pay".to_owned(),
        start_time_unix_nano: 1_790_000_001_000_000_000,
        end_time_unix_nano: 1_790_000_002_000_000_000,
        attributes: vec![
            text("gen_ai.tool.name", "pay"),
            text("gen_ai.tool.call.arguments", "{\"amount\": 5}"),
        ],
        status: Some(opentelemetry_proto::tonic::trace::v1::Status {
            code: 2,
            ..Default::default()
        }),
        ..Default::default()
    };
    let scope = ScopeSpans {
        spans: vec![run, call],
        ..Default::default()
    };
    let message = TracesData {
        resource_spans: vec![ResourceSpans {
            scope_spans: vec![scope],
            ..Default::default()
        }],
    };
    let mut traces = TraceAssembler::default();
    read_protobuf(&message.encode_to_vec(), InputPosition::default())
        .unwrap()
        .spans
        .into_iter()
        .for_each(|span| traces.push(span));
    assert_eq!(
        brief(&source().map(traces.take_all().remove(0))),
        told(&plain().to_string())
    );
    assert!(matches!(
        read_protobuf(b"\n\xff\xff", InputPosition::default()),
        Err(DocumentError::Protobuf(_))
    ));
}

#[test]
fn non_trace_input_error_describes_content() {
    let said = |text: &str| {
        read_json(text, InputPosition::default())
            .map(|it| it.signals)
            .unwrap_err()
            .to_string()
    };
    assert_eq!(
        said(r#"{"user": "ada", "total": 5}"#),
        "it has no resourceSpans; it has user, total"
    );
    assert_eq!(said("{}"), "it has no resourceSpans; it is empty");
    assert!(said("{\"a\": ").starts_with("it is not JSON: "));
    let metrics = read_json(
        r#"{"resourceMetrics": [{"scopeMetrics": []}]}"#,
        InputPosition::default(),
    )
    .unwrap();
    assert_eq!((metrics.signals.metrics, metrics.spans.len()), (1, 0));
}

//! Single rules of the mapping.

use std::collections::BTreeSet;

use proofline_proto::v1::{self, event::Body};

use super::{brief::brief, map, map_by, source};
use crate::{InputPosition, Pseudonyms, SpanError, TraceAssembler, TraceSource, read_json};

const AGENTS: &str = include_str!("../fixtures/agents.jsonl");
const BOOKING: &str = include_str!("../fixtures/booking.jsonl");
const BOOKING_TOOLS: &str = include_str!("../fixtures/booking-tools.toml");

fn with_tools() -> TraceSource {
    TraceSource {
        tools: BOOKING_TOOLS.parse().unwrap(),
        pseudonyms: Pseudonyms::Keyed(Box::new([1; 32])),
        ..source()
    }
}

fn events(source: &TraceSource, text: &str) -> Vec<v1::Event> {
    map_by(source, text.lines())
        .into_iter()
        .flat_map(|it| it.events)
        .map(|it| it.event)
        .collect()
}

/// What the calls of a file become, without what every event has.
fn calls(text: &str) -> String {
    let events = events(&with_tools(), text);
    let bodies = events.into_iter().filter_map(|event| event.body);
    bodies
        .filter(|body| matches!(body, Body::ActionIntent(_) | Body::ActionOutcome(_)))
        .map(|body| format!("{body:#?}\n"))
        .collect()
}

#[test]
fn nested_agents_become_child_sessions() {
    let events = map(AGENTS.lines());
    insta::assert_snapshot!(events.iter().map(brief).collect::<String>());
    let left_out: u64 = events.iter().map(|it| it.summary.left_out).sum();
    assert_eq!(left_out, 2, "the web server's span and the health check");
}

#[test]
fn oversized_list_is_truncated() {
    let reasons = vec![r#"{"stringValue":"stop"}"#; 65].join(",");
    let events = events(
        &source(),
        &AGENTS
            .lines()
            .next()
            .unwrap()
            .replace(r#"{"stringValue": "tool_calls"}"#, &reasons),
    );
    let lists = events.iter().filter_map(|event| match &event.body {
        Some(Body::ModelCall(call)) => Some(call.finish_reasons.len()),
        _ => None,
    });
    assert_eq!(lists.collect::<Vec<_>>(), [64]);
}

#[test]
fn event_ids_are_uuid_v7_with_span_time() {
    let events = events(&source(), AGENTS);
    let ids: BTreeSet<_> = events.iter().map(|event| event.event_id.clone()).collect();
    assert_eq!(ids.len(), events.len());
    for event in events {
        let id = uuid::Uuid::from_slice(&event.event_id).unwrap();
        assert_eq!(id.get_version_num(), 7);
        let (seconds, _) = id.get_timestamp().unwrap().to_unix();
        assert_eq!(seconds, event.observed_unix_ns / 1_000_000_000);
    }
}

#[test]
fn events_omit_content_and_user_names() {
    for (text, secrets) in [
        (
            AGENTS,
            ["ada.example", "booked", "guest", "assistant"].as_slice(),
        ),
        (
            BOOKING,
            &[
                "ada.example",
                "bo.example",
                "Ada",
                "7136",
                "window seat",
                "no such booking",
            ],
        ),
    ] {
        let shown = format!("{:?}", events(&with_tools(), text));
        for secret in secrets {
            assert!(!shown.contains(secret), "{secret}");
        }
    }
}

#[test]
fn late_span_is_attributed_to_its_agent() {
    let document =
        |spans: &str| format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#);
    let span = |id: u64, parent: u64, attribute: &str, value: &str| {
        format!(
            r#"{{"traceId":"0af7651916cd43dd8448eb211c80319c","spanId":"{id:016x}","parentSpanId":"{parent:016x}","name":"{attribute} {value}",
            "startTimeUnixNano":"{id}","endTimeUnixNano":"9","attributes":[{{"key":"gen_ai.agent.name","value":{{"stringValue":"{value}"}}}}]}}"#
        )
    };
    let mut traces = TraceAssembler::default();
    let push = |traces: &mut TraceAssembler, text: String| {
        read_json(&document(&text), InputPosition::default())
            .unwrap()
            .spans
            .into_iter()
            .for_each(|span| traces.push(span));
    };
    push(&mut traces, span(2, 1, "invoke_agent", "payer"));
    let id = traces.open().next().unwrap();
    assert_eq!(traces.waiting(id).count(), 1, "its parent has not come");
    push(&mut traces, span(1, 0, "invoke_agent", "lead"));
    assert_eq!(traces.waiting(id).count(), 0);
    let early = source().map(traces.take_early(id).unwrap());
    assert_eq!(early.events.len(), 5);
    push(&mut traces, span(3, 2, "execute_tool", ""));
    assert_eq!(
        traces.waiting(id).count(),
        0,
        "what was taken is remembered"
    );
    let late = source().map(traces.take_early(id).unwrap());
    assert_eq!((late.events.len(), late.summary.spans), (2, 1));
    assert_eq!(
        late.events[0]
            .event
            .attribution
            .clone()
            .unwrap()
            .agent
            .unwrap()
            .agent_id,
        "payer"
    );
    assert_eq!(late.events[0].event.session, early.events[2].event.session);
}

#[test]
fn tool_map_sets_action_and_data_owner() {
    let calls = calls(BOOKING);
    insta::assert_snapshot!(calls);
    let initiator = events(&with_tools(), BOOKING)[0]
        .attribution
        .clone()
        .unwrap()
        .initiator
        .unwrap()
        .subject;
    assert!(
        calls.contains(&format!("owner:{initiator}")),
        "an owner is the subject that he is as an initiator"
    );
}

#[test]
fn call_digest_ignores_argument_order() {
    let reordered = BOOKING.replace(
        r#"{\"id\":\"B1\",\"cabin\":\"economy\"}"#,
        r#"{ \"cabin\": \"economy\", \"id\": \"B1\" }"#,
    );
    assert_ne!(reordered, BOOKING);
    assert_eq!(calls(&reordered), calls(BOOKING));
    assert_ne!(
        calls(&BOOKING.replace(r#"\"cabin\":\"economy\""#, r#"\"cabin\":\"first\""#)),
        calls(BOOKING)
    );
}

#[test]
fn bad_span_loses_only_itself() {
    let span = |id: &str, agent: &str| {
        format!(
            r#"{{"traceId":"0af7651916cd43dd8448eb211c80319c","spanId":"{id}","name":"invoke_agent {agent}","startTimeUnixNano":"1"}}"#
        )
    };
    let long = "a".repeat(257);
    let spans = [
        span("b000000000000001", "good"),
        span("xyz", "bad"),
        span("", "worse"),
        span("b000000000000002", &long),
    ]
    .join(",\n");
    let text = format!("{{\"resourceSpans\":[{{\"scopeSpans\":[{{\"spans\":[\n{spans}]}}]}}]}}");
    let document = read_json(&text, InputPosition { file: 0, line: 7 }).unwrap();
    let lines: Vec<u64> = document.troubles.iter().map(|it| it.place.line).collect();
    assert_eq!(
        (lines, document.spans.len()),
        (vec![9, 10], 2),
        "{:?}",
        document.troubles
    );
    assert!(matches!(
        document.troubles[0].fault,
        SpanError::Id {
            field: "spanId",
            ..
        }
    ));
    assert_eq!(document.troubles[1].fault, SpanError::Missing("spanId"));
    let mut traces = TraceAssembler::default();
    document
        .spans
        .into_iter()
        .for_each(|span| traces.push(span));
    let events = source().map(traces.take_all().remove(0));
    assert_eq!(
        brief(&events)
            .lines()
            .filter(|line| line.contains("good"))
            .count(),
        3
    );
    assert_eq!(events.troubles.len(), 1);
    assert!(
        matches!(
            &events.troubles[0].fault,
            SpanError::LongId { bytes: 257, .. }
        ),
        "{:?}",
        events.troubles
    );
    assert_eq!(events.troubles[0].place.line, 11);
}

#[test]
fn call_that_paused_or_was_handed_on_is_no_success() {
    let statuses = |key: &str, value: &str| {
        let attributes = [
            ("gen_ai.operation.name", "execute_tool"),
            ("gen_ai.tool.name", "refund"),
            (key, value),
        ];
        let attributes = attributes
            .map(|(key, value)| serde_json::json!({"key": key, "value": {"stringValue": value}}));
        let span = serde_json::json!({
            "traceId": "1".repeat(32),
            "spanId": "2".repeat(16),
            "name": "execute_tool refund",
            "startTimeUnixNano": "1790000000000000000",
            "endTimeUnixNano": "1790000001000000000",
            "attributes": attributes,
        });
        let export = serde_json::json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]});

        let events = events(&source(), &export.to_string());
        Vec::from_iter(events.into_iter().filter_map(|event| match event.body? {
            Body::ActionOutcome(outcome) => Some(outcome.status()),
            _ => None,
        }))
    };

    let deferral = "pydantic_ai.tool.deferral.name";
    assert_eq!(statuses("other", "paused"), [v1::OutcomeStatus::Succeeded]);
    assert_eq!(statuses("proofline.decision", "paused"), []);
    assert_eq!(statuses(deferral, "ApprovalRequired"), []);
    assert_eq!(
        statuses(deferral, "CallDeferred"),
        [v1::OutcomeStatus::Unknown]
    );
}

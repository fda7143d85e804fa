//! Spans arrive late, split and in any order: each call is recorded once, under the agent that made
//! it.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::{self, event::Body};
use proofline_testing::quick_or_full;
use proofline_tools::{Call, CallClassifier};
use proptest::prelude::*;
use serde_json::json;

use super::source;
use crate::{
    EmitMarker, FlushOutput, InputPosition, KnownIdentity, Span, SpanBuffer, SpanTimeouts,
    TraceSource, read_json,
};

const PATIENCE: SpanTimeouts = SpanTimeouts {
    others_s: 10,
    agent_s: 600,
    link_s: 86_400,
};
/// A workflow starts the lead, who starts the four others.
const AGENTS: [&str; 5] = ["lead", "reader", "writer", "payer", "checker"];
const CALLS: usize = 3;
const ROOT: usize = 1;

fn span(id: usize, within: usize, operation: &str, name: &str) -> Span {
    let key = if operation == "execute_tool" {
        "gen_ai.tool.name"
    } else {
        "gen_ai.agent.name"
    };
    span_with(
        id,
        within,
        &[("gen_ai.operation.name", operation), (key, name)],
    )
}

fn span_with(id: usize, within: usize, attributes: &[(&str, &str)]) -> Span {
    span_of(&[], "span", id, within, attributes)
}

fn span_of(
    resource: &[(&str, &str)],
    name: &str,
    id: usize,
    within: usize,
    attributes: &[(&str, &str)],
) -> Span {
    let text = |(key, value): &(&str, &str)| json!({"key": key, "value": {"stringValue": value}});
    let [resource, attributes] =
        [resource, attributes].map(|of| of.iter().map(text).collect::<Vec<_>>());
    let span = json!({
        "traceId": format!("{:032x}", 7),
        "spanId": format!("{id:016x}"),
        "parentSpanId": if within == 0 { String::new() } else { format!("{within:016x}") },
        "name": name,
        "startTimeUnixNano": (1_790_000_000_000_000_000 + id).to_string(),
        "endTimeUnixNano": (1_790_000_001_000_000_000 + id).to_string(),
        "attributes": attributes,
    });
    let document = json!({"resourceSpans": [{"resource": {"attributes": resource}, "scopeSpans": [{"spans": [span]}]}]}).to_string();
    read_json(&document, InputPosition::default())
        .unwrap()
        .spans
        .pop()
        .unwrap()
}

/// Returns the spans of the whole workflow: each agent has a run, and calls tools in it.
fn workflow() -> Vec<Span> {
    let run = |agent: usize| 10 + agent;
    let mut spans = vec![span(ROOT, 0, "invoke_workflow", "")];
    for (number, agent) in AGENTS.iter().enumerate() {
        spans.push(span(
            run(number),
            if number == 0 { ROOT } else { run(0) },
            "invoke_agent",
            agent,
        ));
        spans.extend(
            (0..CALLS)
                .map(|call| span(100 * run(number) + call, run(number), "execute_tool", agent)),
        );
    }
    spans
}

fn agent(event: &v1::Event) -> &str {
    event
        .attribution
        .as_ref()
        .unwrap()
        .agent
        .as_ref()
        .map_or("", |agent| &agent.agent_id)
}

fn session(event: &v1::Event) -> &str {
    &event.session.as_ref().unwrap().session_id
}

fn tool(event: &v1::Event) -> Option<&str> {
    match &event.body {
        Some(Body::ActionIntent(intent)) => Some(&intent.tool.as_ref().unwrap().name),
        _ => None,
    }
}

fn started(events: &[v1::Event]) -> BTreeSet<String> {
    let child = |event: &v1::Event| match &event.body {
        Some(Body::SubAgentSpawned(it)) => Some(format!("{} {}", agent(event), it.child_agent_id)),
        _ => None,
    };
    events.iter().filter_map(child).collect()
}

fn events(taken: &FlushOutput) -> impl Iterator<Item = v1::Event> {
    assert!(taken.troubles.is_empty());
    taken.events.iter().map(|it| it.event.clone())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(25, 100), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn calls_are_recorded_once_under_their_agent(
        delays in prop::collection::vec(0..580_u64, 21),
        again in 0..21_usize,
        crash_s in 0..700_u64,
    ) {
        let spans = workflow();
        let mut arrivals = BTreeMap::<u64, Vec<Span>>::new();
        for (span, delay) in spans.iter().zip(&delays).chain([(&spans[again], &590)]) {
            arrivals.entry(*delay).or_default().push(span.clone());
        }
        let (mut live, mut told, mut disk, mut marks) = (SpanBuffer::default(), Vec::new(), BTreeMap::new(), BTreeMap::new());
        for now in 0..1_300 {
            if let Some(spans) = arrivals.remove(&now) {
                disk.insert(now, spans.clone());
                live.push(now, spans, now);
            }
            let taken = live.take(&source(), now, PATIENCE, false);
            told.extend(events(&taken));
            marks.extend(taken.marks.iter().map(EmitMarker::to_bytes));
            taken.documents.iter().for_each(|document| drop(disk.remove(document)));
            if now == crash_s {
                live = SpanBuffer::default();
                disk.iter().for_each(|(number, spans)| live.push(*number, spans.clone(), *number));
                marks.iter().for_each(|(key, value)| live.restore(EmitMarker::from_bytes(key, value).unwrap()));
            }
        }
        let calls: Vec<_> = told.iter().filter_map(|event| Some((tool(event)?, agent(event)))).collect();
        prop_assert_eq!(calls.len(), AGENTS.len() * CALLS);
        prop_assert!(calls.iter().all(|(tool, agent)| tool == agent), "{:?}", calls);
        let ids: BTreeSet<_> = told.iter().map(|event| &event.event_id).collect();
        prop_assert_eq!(ids.len(), told.len(), "each event once");
        let sessions: BTreeSet<_> = told.iter().filter(|it| !agent(it).is_empty()).map(|it| (agent(it), session(it))).collect();
        prop_assert_eq!(sessions.len(), AGENTS.len(), "an agent has one session: {:?}", sessions);
        let expected = AGENTS[1..].iter().map(|agent| format!("lead {agent}")).collect();
        prop_assert_eq!(started(&told), expected, "each start of an agent is recorded, too");
        prop_assert!(disk.is_empty() && live.waiting() == 0, "nothing is kept for ever");
    }
}

#[test]
fn orphan_call_is_recorded_and_linked_later() {
    let mut live = SpanBuffer::default();
    live.push(1, vec![span(5, 4, "execute_tool", "pay")], 0);
    assert!(live.take(&source(), 599, PATIENCE, false).events.is_empty());
    assert_eq!(live.waiting(), 1);
    let alone: Vec<_> = events(&live.take(&source(), 600, PATIENCE, false)).collect();
    assert_eq!(
        (alone.len(), agent(&alone[0]), live.waiting()),
        (2, "", 0),
        "what it meant to do, and how it ended"
    );
    live.push(2, vec![span(4, 3, "invoke_agent", "payer")], 9_000);
    let late: Vec<_> = events(&live.take(&source(), 9_010, PATIENCE, false)).collect();
    let links: Vec<_> =
        late.iter().filter(|it| matches!(&it.body, Some(Body::SubAgentSpawned(of)) if of.child_session_id == session(&alone[0]))).collect();
    assert_eq!((links.len(), agent(links[0])), (1, "payer"));
    assert!(
        late.iter()
            .all(|event| session(event) != session(&alone[0])),
        "no agent inherits the session"
    );
    assert!(
        live.take(&source(), 200_000, PATIENCE, false)
            .documents
            .len()
            == 2
    );
}

fn calls(live: &mut SpanBuffer, now_s: u64) -> usize {
    live.take(&source(), now_s, PATIENCE, false)
        .events
        .iter()
        .filter(|it| tool(&it.event).is_some())
        .count()
}

#[test]
fn call_waits_for_intermediate_spans() {
    let mut live = SpanBuffer::default();
    live.push(
        1,
        vec![
            span(6, 5, "execute_tool", "pay"),
            span(4, 0, "invoke_agent", "payer"),
        ],
        0,
    );
    assert_eq!(
        calls(&mut live, 300),
        0,
        "another agent may lie between them"
    );
    live.push(2, vec![span(5, 4, "step", "")], 310);
    assert_eq!(calls(&mut live, 311), 1);
}

#[test]
fn late_span_does_not_duplicate_a_call() {
    let mut live = SpanBuffer::default();
    let call = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "pay"),
        ("gen_ai.agent.name", "payer"),
    ];
    live.push(1, vec![span_with(6, 5, &call)], 0);
    assert_eq!((calls(&mut live, 9), calls(&mut live, 10)), (0, 1));
    live.push(2, vec![span_with(5, 4, &call)], 20);
    assert_eq!(calls(&mut live, 40), 0);
}

#[test]
fn configured_identity_overrides_the_source() {
    let own = KnownIdentity {
        person: Some("00u1".to_owned()),
        agent: Some("billing-01".to_owned()),
    };
    let source = TraceSource { own, ..source() };
    let mut live = SpanBuffer::default();
    live.push(1, vec![span(5, 0, "execute_tool", "pay")], 0);
    let told: Vec<_> = events(&live.take(&source, 10, PATIENCE, false)).collect();
    let by = told[0].attribution.as_ref().unwrap();
    assert_eq!(
        (
            agent(&told[0]),
            by.initiator.as_ref().unwrap().subject.as_str()
        ),
        ("billing-01", "00u1")
    );
}

#[test]
fn resource_names_agent_only_if_unambiguous() {
    let resource = [("gen_ai.main_agent.name", "lead")];
    let call = |id, within| span_of(&resource, "execute_tool pay", id, within, &[]);
    let agents = |live: &mut SpanBuffer, now_s| -> Vec<String> {
        events(&live.take(&source(), now_s, PATIENCE, false))
            .filter(|it| tool(it).is_some())
            .map(|it| agent(&it).to_owned())
            .collect()
    };
    let mut live = SpanBuffer::default();
    live.push(1, vec![call(2, 0), call(4, 3), call(6, 5)], 0);
    assert_eq!(agents(&mut live, 10), ["lead"]);
    live.push(
        2,
        vec![span_of(&resource, "invoke_agent payer", 3, 0, &[])],
        100,
    );
    assert_eq!(agents(&mut live, 110), ["payer"]);
    assert_eq!(agents(&mut live, 600), [""]);
}

#[test]
fn unmapped_call_digest_matches_the_proxy() {
    let mut live = SpanBuffer::default();
    live.push(
        1,
        vec![span_of(
            &[],
            "execute_tool echo",
            2,
            0,
            &[("gen_ai.tool.call.arguments", r#"{"b": 2, "a": 1}"#)],
        )],
        0,
    );
    let source = source();
    let told: Vec<_> = events(&live.take(&source, 10, PATIENCE, false)).collect();
    let call = Call {
        server: "",
        tool: "echo",
        arguments: &json!({"a": 1, "b": 2}),
    };
    let asked = CallClassifier::new(&source.tools, "", &source.pseudonyms)
        .intend(&call)
        .intent;
    assert_eq!(told[0].body, Some(Body::ActionIntent(asked)));
}

#[test]
fn finished_step_does_not_end_the_run() {
    let attributes = [
        ("openinference.span.kind", "CHAIN"),
        ("metadata", r#"{"lc_agent_name": "payer"}"#),
    ];
    let ends = |taken: &FlushOutput| {
        events(taken)
            .filter(|it| matches!(it.body, Some(Body::RunEnded(_))))
            .count()
    };
    let mut live = SpanBuffer::default();
    live.push(
        1,
        vec![
            span_of(&[], "tools", 3, 2, &attributes),
            span(4, 3, "execute_tool", "pay"),
        ],
        0,
    );
    let taken = live.take(&source(), 10, PATIENCE, false);
    assert_eq!((ends(&taken), agent(&taken.events[0].event)), (0, "payer"));
    live.push(2, vec![span_of(&[], "payer", 2, 1, &attributes)], 100);
    assert_eq!(
        ends(&live.take(&source(), 110, PATIENCE, false)),
        1,
        "even while its workflow is still running"
    );
}

/// A line of an access log that says how a call of a tool went.
fn line(http_status: &str, agent: &str) -> Vec<v1::Event> {
    let text = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
    let attributes = [
        text("mcp.method.name", "tools/call"),
        text("gen_ai.tool.name", "pay"),
        text("gen_ai.agent.id", agent),
        text("gen_ai.conversation.id", "run-42"),
        text("enduser.id", "00u1"),
        text("http.response.status_code", http_status),
    ];
    let record = json!({"timeUnixNano": "1790000000000000000", "attributes": attributes});
    let document = json!({"resourceLogs": [{"scopeLogs": [{"logRecords": [record]}]}]}).to_string();
    let mut live = SpanBuffer::default();
    live.push(
        1,
        read_json(&document, InputPosition::default())
            .unwrap()
            .spans,
        0,
    );
    events(&live.take(&source(), 10, PATIENCE, false)).collect()
}

#[test]
fn access_log_yields_calls() {
    let told = line("200", "payer");
    assert_eq!(
        (agent(&told[0]), session(&told[0]), tool(&told[0])),
        ("payer", "run-42/payer", Some("pay"))
    );
    assert_eq!(
        told[0]
            .attribution
            .as_ref()
            .unwrap()
            .initiator
            .as_ref()
            .unwrap()
            .subject,
        "00u1"
    );
    let status = |http: &str| match &line(http, "payer")[1].body {
        Some(Body::ActionOutcome(outcome)) => outcome.status(),
        other => panic!("{other:?}"),
    };
    let statuses = ["200", "403", "500", "-"].map(status);
    let expected = [
        v1::OutcomeStatus::Succeeded,
        v1::OutcomeStatus::Denied,
        v1::OutcomeStatus::Failed,
        v1::OutcomeStatus::Succeeded,
    ];
    assert_eq!(statuses, expected);
    assert_eq!(agent(&line("200", "-")[0]), "", "a dash stands for nothing");
}

#[test]
fn gateway_and_library_spans_give_one_call() {
    let headers = "{'x-litellm-agent-id': 'payer', 'x-litellm-session-id': 'run-42'}";
    let gateway = [
        ("llm.request.type", "call_mcp_tool"),
        ("metadata.requester_custom_headers", headers),
        ("metadata.user_api_key_end_user_id", "00u1"),
        (
            "metadata.mcp_tool_call_metadata",
            "{'name': 'pay', 'arguments': {'amount': 5}}",
        ),
    ];
    let library = [
        ("mcp.method.name", "tools/call"),
        ("gen_ai.tool.name", "crm-pay"),
    ];
    let mut live = SpanBuffer::default();
    live.push(
        1,
        vec![
            span_with(2, 1, &gateway),
            span_with(3, 1, &library),
            span(1, 0, "request", ""),
        ],
        0,
    );
    let told: Vec<_> = events(&live.take(&source(), 10, PATIENCE, false)).collect();
    let calls: Vec<_> = told
        .iter()
        .filter_map(|it| Some((tool(it)?, agent(it), session(it))))
        .collect();
    assert_eq!(calls, [("pay", "payer", "run-42/payer")]);
}

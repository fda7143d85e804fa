//! The output depends neither on the order of a trace's spans nor on how they are split into
//! documents.

use proofline_proto::v1;
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::map;

/// A span as small numbers: which span it lies in, what it is, who is named in it, and when.
type Seed = (usize, usize, usize, usize, u64, u64);

const OPERATIONS: [&str; 8] = [
    "invoke_agent",
    "invoke_workflow",
    "execute_tool",
    "chat",
    "plan",
    "search_memory",
    "",
    "tool_call",
];
const NAMES: [&str; 4] = ["", "reader", "payer", "lead"];

fn span(number: usize, (within, operation, agent, talk, start, took): Seed, count: usize) -> Value {
    let id = |number: usize| format!("{:016x}", number + 1);
    let start = 1_790_000_000_000_000_000 + start * 1_000_000;
    let attributes = [
        ("gen_ai.operation.name", OPERATIONS[operation]),
        ("gen_ai.agent.name", NAMES[agent]),
        ("gen_ai.conversation.id", ["", "", "talk-1", "talk-2"][talk]),
        ("gen_ai.tool.name", if operation == 2 { "pay" } else { "" }),
        ("user.id", if talk == 1 { "ada" } else { "" }),
    ];
    let attributes = attributes.iter().filter(|(_, value)| !value.is_empty());
    json!({
        // Two traces, whose spans come mixed.
        "traceId": format!("{:032x}", number % 2 + 1),
        "spanId": id(number),
        // A parent may be missing, or the spans may go in a circle.
        "parentSpanId": if within < count { id(within) } else { String::new() },
        "name": "span",
        "kind": within % 4,
        "startTimeUnixNano": start.to_string(),
        "endTimeUnixNano": (start + took * 1_000_000).to_string(),
        "attributes": attributes.map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect::<Vec<_>>(),
    })
}

fn events(spans: &[Value], cuts: &[bool]) -> Vec<(v1::Event, bool)> {
    let mut documents: Vec<Vec<&Value>> = vec![Vec::new()];
    for (span, cut) in spans.iter().zip(cuts.iter().cycle()) {
        if *cut {
            documents.push(Vec::new());
        }
        documents.last_mut().unwrap().push(span);
    }
    let texts: Vec<_> = documents
        .iter()
        .map(|spans| json!({"resourceSpans": [{"scopeSpans": [{"spans": spans}]}]}).to_string())
        .collect();
    let mapped = map(texts.iter().map(String::as_str));
    mapped
        .into_iter()
        .flat_map(|it| it.events)
        .map(|it| (it.event, it.is_of_first_release))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(50, 200), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_order_and_any_split_give_the_same_events(
        seeds in prop::collection::vec((0..14_usize, 0..8_usize, 0..4_usize, 0..4_usize, 0..5_u64, 0..5_u64), 1..12),
        keys in prop::collection::vec(any::<u64>(), 12),
        cuts in prop::collection::vec(any::<bool>(), 12),
        again in 0..12_usize,
    ) {
        let spans: Vec<Value> = seeds.iter().enumerate().map(|(number, seed)| span(number, *seed, seeds.len())).collect();
        let mut shuffled: Vec<(u64, Value)> = keys.iter().copied().zip(spans.iter().cloned()).collect();
        // Exporters retry a span when they get no response.
        shuffled.extend(spans.get(again).map(|span| (keys[0] / 2, span.clone())));
        shuffled.sort_by_key(|(key, _)| *key);
        let shuffled: Vec<Value> = shuffled.into_iter().map(|(_, span)| span).collect();
        prop_assert_eq!(events(&spans, &[false]), events(&shuffled, &cuts));
    }
}

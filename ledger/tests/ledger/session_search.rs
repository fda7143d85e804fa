//! A search for sessions by the lists of keys finds what a look at every entry finds, in the same
//! order.

use std::collections::BTreeSet;

use proofline_ledger::{
    KeyIndex, MapStore, Rehearsal, TreeSize, UnixNanos, find_sessions, listing,
};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};

const RULES: &str = r#"@id("no-drop") @severity("high") @containment("deny")
forbid (principal, action, resource) when { context.tool == "tool-0" };"#;

/// What an event adds to its session: its agent, its tool and its verdict.
type Mark = (String, String, i32);

fn event(number: u64, session: u64, tool: Option<u64>) -> v1::Event {
    let tool = tool.map(|tool| v1::Tool {
        name: format!("tool-{tool}"),
        ..Default::default()
    });
    let initiator = v1::Principal {
        kind: v1::PrincipalKind::Human.into(),
        subject: "u".to_owned(),
        ..Default::default()
    };
    let agent = v1::Agent {
        agent_id: format!("agent-{}", session % 5),
        ..Default::default()
    };
    v1::Event {
        event_id: u128::from(number).to_be_bytes().into(),
        tenant_id: "acme".to_owned(),
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: format!("s-{session}"),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            agent: Some(agent),
            ..Default::default()
        }),
        body: Some(match tool {
            Some(tool) => Body::ActionIntent(v1::ActionIntent {
                verb: v1::ActionVerb::ToolCall.into(),
                tool: Some(tool),
                ..Default::default()
            }),
            None => Body::RunStarted(Default::default()),
        }),
        ..Default::default()
    }
}

/// Returns a ledger in which old sessions go on among new ones, and the sessions in the order of
/// their first entries.
fn interleaved(events: u64, sessions: u64) -> (MapStore, Vec<(String, BTreeSet<Mark>)>) {
    let (mut ledger, mut all) = (
        Rehearsal::new(UnixNanos(1), RULES).unwrap(),
        Vec::<(String, BTreeSet<Mark>)>::new(),
    );
    for number in 0..events {
        let draw = |salt: u64, below: u64| {
            (number * 2 + salt)
                .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .rotate_left(23)
                % below
        };
        let (session, tool) = (
            draw(0, 1 + number * sessions / events),
            (number < events - 20).then_some(draw(1, 40)),
        );
        let event = event(
            number,
            if tool.is_some() { session } else { number % 20 },
            tool,
        );
        if number == events - 20 {
            // What follows is denied without being a call.
            let target = v1::Target {
                kind: v1::TargetKind::Agent.into(),
                tenant_id: "acme".to_owned(),
                id: "agent-1".to_owned(),
            };
            let action = v1::ContainmentAction::QuarantineAgent.into();
            ledger
                .govern(Action::Contain(v1::Contain {
                    target: Some(target),
                    action,
                    reason: "test".to_owned(),
                    ..Default::default()
                }))
                .unwrap();
        }
        let (id, agent) = (
            event.session.clone().unwrap().session_id,
            event.attribution.clone().unwrap().agent.unwrap().agent_id,
        );
        let mark = (
            agent,
            tool.map_or_else(String::new, |tool| format!("tool-{tool}")),
            ledger.append(&event).unwrap().1.verdict,
        );
        match all.iter_mut().rev().find(|(known, _)| *known == id) {
            Some((_, marks)) => drop(marks.insert(mark)),
            None => all.push((id, [mark].into())),
        }
    }
    (ledger.store().clone(), all)
}

fn indexed(mut store: MapStore, size: TreeSize) -> MapStore {
    let mut index = KeyIndex::open(&store).unwrap();
    while index.size() < size {
        index.advance(&store, size).unwrap();
    }
    store.commit(index.take_changes(&store, None).unwrap());
    store
}

/// Returns the sessions, and the number of pages.
fn search(store: &MapStore, filter: &v1::SessionFilter, limit: usize) -> (Vec<String>, usize) {
    let mut request = v1::FindSessionsRequest {
        tenant_id: "acme".to_owned(),
        filter: Some(filter.clone()),
        ..Default::default()
    };
    let (mut found, mut pages) = (Vec::new(), 0);
    loop {
        let page =
            find_sessions(store, &request, limit, listing::head(store).unwrap().size).unwrap();
        found.extend(
            page.sessions
                .into_iter()
                .map(|it| it.session.unwrap().session_id),
        );
        (request.before, pages) = (page.next_before, pages + 1);
        if request.before == 0 {
            return (found, pages);
        }
    }
}

fn matching(all: &[(String, BTreeSet<Mark>)], filter: &v1::SessionFilter) -> Vec<String> {
    let is_match = |marks: &BTreeSet<Mark>| {
        (filter.agent_id.is_empty() || marks.iter().any(|it| it.0 == filter.agent_id))
            && (filter.tool.is_empty() || marks.iter().any(|it| it.1 == filter.tool))
            && (filter.verdict == 0 || marks.iter().any(|it| it.2 == filter.verdict))
    };
    all.iter()
        .rev()
        .filter(|(_, marks)| is_match(marks))
        .map(|(id, _)| id.clone())
        .collect()
}

fn filter(agent: &str, tool: &str, verdict: Verdict) -> v1::SessionFilter {
    v1::SessionFilter {
        agent_id: agent.to_owned(),
        tool: tool.to_owned(),
        verdict: verdict.into(),
        ..Default::default()
    }
}

#[test]
fn filters_ignore_page_size_and_index_lag() {
    let (store, all) = interleaved(600, 150);
    let size = listing::head(&store).unwrap().size;
    let (whole, lagging) = (
        indexed(store.clone(), size),
        indexed(store, TreeSize(size.0 / 2)),
    );
    let (any, deny) = (Verdict::Unspecified, Verdict::Deny);
    let with_denial = all
        .iter()
        .filter(|(_, marks)| marks.iter().any(|it| it.2 == i32::from(deny)));
    let tool_beside_a_denial = with_denial
        .flat_map(|(_, marks)| marks)
        .map(|it| it.1.as_str())
        .find(|it| !it.is_empty())
        .unwrap();
    for filter in [
        filter("agent-2", "", any),
        filter("", "tool-3", any),
        filter("", "", deny),
        filter("agent-1", "", deny),
        filter("", tool_beside_a_denial, deny),
    ] {
        let expected = matching(&all, &filter);
        assert!(
            !expected.is_empty() && expected.len() < all.len(),
            "{filter:?}"
        );
        for limit in [1, 7, 1_000] {
            assert_eq!(search(&whole, &filter, limit).0, expected, "{filter:?}");
            // A search by tool covers only what is indexed, and says so.
            assert!(
                !filter.tool.is_empty() || search(&lagging, &filter, limit).0 == expected,
                "{filter:?}"
            );
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn rare_filter_takes_one_page_common_completes() {
        let (store, all) = interleaved(12_000, 12_000);
        let store = indexed(store.clone(), listing::head(&store).unwrap().size);
        assert!(all.len() > 5_000);
        assert_eq!(
            search(&store, &filter("", "", Verdict::StepUp), 100),
            (Vec::new(), 1)
        );
        let rare = filter("", "", Verdict::Deny);
        assert_eq!(search(&store, &rare, 1_000), (matching(&all, &rare), 1));
        // No list has the entries yet, so every session is a candidate.
        let (unindexed, all) = interleaved(8_000, 12_000);
        let common = filter("agent-2", "", Verdict::Unspecified);
        assert_eq!(
            search(&unindexed, &common, 1_000).0,
            matching(&all, &common)
        );
    }
}

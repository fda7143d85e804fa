//! After a containment, each call of a session that its target led to is denied, or `contain` has
//! named that session.

use std::collections::BTreeSet;

use proofline_kit::{Collector, Kit, inputs::intent, prelude::*};
use proofline_proto::{
    test_limits::{Limit, SmallLimits},
    v1::{self, Verdict, event::Body},
};
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*, strategy::ValueTree as _, test_runner::TestRunner};
use prost::Message as _;
use serde_json::Value;

const SMALL: SmallLimits = &[(Limit::SessionsAbove, 4), (Limit::Spawners, 1)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Link {
    /// The child names its parent.
    Parent,
    Spawn,
    HandOff,
}

#[derive(Clone, Debug)]
struct Session {
    /// How far before it its first source is, and the link from that.
    source: (usize, Link),
    /// A further session that hands off to it.
    second_sender: Option<usize>,
    is_for_other_person: bool,
    /// When it begins, and when its sources report it.
    times: [u8; 3],
}

fn sessions() -> impl Strategy<Value = Vec<Session>> {
    let link = prop_oneof![Just(Link::Parent), Just(Link::Spawn), Just(Link::HandOff)];
    let parts = (
        (1..3_usize, link),
        proptest::option::weighted(0.2, 0..14_usize),
        proptest::bool::weighted(0.1),
        any::<[u8; 3]>(),
    );
    let session = parts.prop_map(
        |(source, second_sender, is_for_other_person, times)| Session {
            source,
            second_sender,
            is_for_other_person,
            times,
        },
    );
    vec(session, 14)
}

struct Tree {
    prefix: String,
    sessions: Vec<Session>,
}

impl Tree {
    fn name(&self, number: usize) -> String {
        format!("{}-{number}", self.prefix)
    }

    /// Returns each link as its source, its kind, its receiver and its time.
    fn links(&self) -> impl Iterator<Item = (usize, Link, usize, u8)> {
        self.sessions.iter().enumerate().flat_map(|(number, it)| {
            let first = number.checked_sub(it.source.0);
            let first = first.map(|from| (from, it.source.1, number, it.times[1]));
            let second = it.second_sender.filter(|from| *from != number);
            first
                .into_iter()
                .chain(second.map(|from| (from, Link::HandOff, number, it.times[2])))
        })
    }

    fn call(&self, number: usize) -> v1::Event {
        let mut call = intent(&self.name(number), v1::ActionVerb::ToolCall, 0);
        let mut links = self.links();
        if let Some((parent, ..)) = links.find(|it| (it.1, it.2) == (Link::Parent, number)) {
            call.session.as_mut().unwrap().parent_session_id = self.name(parent);
        }
        if self.sessions[number].is_for_other_person {
            let person = call.attribution.as_mut().unwrap().initiator.as_mut();
            person.unwrap().subject = "u-2".to_owned();
        }
        call
    }

    fn events(&self) -> Vec<v1::Event> {
        let starts = self.sessions.iter().enumerate();
        let mut events =
            Vec::from_iter(starts.map(|(number, it)| (it.times[0], self.call(number))));
        for (from, link, to, time) in self.links() {
            let body = match link {
                Link::Parent => continue,
                Link::Spawn => Body::SubAgentSpawned(v1::SubAgentSpawned {
                    child_session_id: self.name(to),
                    child_agent_id: "agent-1".to_owned(),
                    ..Default::default()
                }),
                Link::HandOff => Body::HandedOff(v1::HandedOff {
                    to_session_id: self.name(to),
                    ..Default::default()
                }),
            };
            let report = v1::Event {
                body: Some(body),
                ..self.call(from)
            };
            events.push((time, report));
        }
        events.sort_by_key(|(time, _)| *time);
        events.into_iter().map(|(_, event)| event).collect()
    }

    fn reached_from(&self, start: usize) -> BTreeSet<usize> {
        let mut reached = BTreeSet::from([start]);
        while let Some(next) = self
            .links()
            .find(|(from, _, to, _)| reached.contains(from) && !reached.contains(to))
        {
            reached.insert(next.2);
        }
        reached
    }
}

async fn append(
    kit: &Kit,
    gateway: &mut Collector,
    events: Vec<v1::Event>,
) -> Vec<v1::EventReceipt> {
    let batch = gateway.sign(events.iter().map(v1::Event::encode_to_vec).collect());
    let receipt = kit.ingest(0, "gateway").append(batch).await.unwrap();
    receipt.into_inner().events
}

/// Returns the sessions that `contain` names. Its exit code says whether there are any.
fn contain(kit: &Kit, session: &str) -> BTreeSet<String> {
    let signer = kit.signer("rita");
    let terms = ["--tenant", "acme", "--reason", "test", "--signer", &signer];
    let mut ran =
        kit.proofline(&[&["-o", "json", "contain", "revoke", session], &terms[..]].concat());

    let mut report: Value = serde_json::from_str(&ran.stdout).unwrap();

    // Its search has ten seconds, and then leaves the question to `contain effect`.
    if report["continuing_sessions"].is_null() {
        assert_eq!(ran.exit_code, 4);
        let id = report["containment"]["containment_id"].as_str().unwrap();
        ran = kit.proofline(&["-o", "json", "contain", "effect", id, "--tenant", "acme"]);
        report = serde_json::from_str(&ran.stdout).unwrap();
    }

    let named: BTreeSet<String> =
        serde_json::from_value(report["continuing_sessions"].clone()).expect(&ran.stdout);
    assert_eq!(ran.exit_code, if named.is_empty() { 0 } else { 4 });
    named
}

#[tokio::test(flavor = "multi_thread")]
async fn each_later_call_is_denied_or_its_session_was_named() {
    let mut runner = TestRunner::deterministic();
    let mut seen = BTreeSet::new();

    for kit in [
        Kit::start(),
        Kit::with_limits(SMALL),
        Kit::with_apply_version(6),
    ] {
        let mut gateway = kit.collector("gateway").await;
        for history in 0..quick_or_full(4, 60) {
            let (sessions, target) = (sessions(), 0..4_usize)
                .new_tree(&mut runner)
                .unwrap()
                .current();
            let tree = Tree {
                prefix: format!("tree{history}"),
                sessions,
            };
            append(&kit, &mut gateway, tree.events()).await;
            let named = contain(&kit, &tree.name(target));

            let reached = tree.reached_from(target);
            let calls = (0..tree.sessions.len()).map(|it| tree.call(it)).collect();
            for (number, receipt) in append(&kit, &mut gateway, calls).await.iter().enumerate() {
                let is_allowed = receipt.verdict() == Verdict::Allow;
                let is_named = named.contains(&tree.name(number));
                let context = format!("{number} of {target}: {:?}", tree.sessions);
                assert_eq!(
                    is_named,
                    is_allowed && reached.contains(&number),
                    "{context}"
                );

                let mut findings = receipt.findings.iter();
                let is_contained = findings.any(|it| it.containment_id != 0);
                assert!(reached.contains(&number) || !is_contained, "{context}");
                seen.insert((is_named, is_contained));
            }
        }
    }
    assert_eq!(seen.len(), 3, "{seen:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn chain_of_hand_offs_is_named_beyond_its_limit() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let session = |number| Session {
        source: (1, Link::HandOff),
        second_sender: None,
        is_for_other_person: false,
        times: [255, number, 0],
    };
    let tree = Tree {
        prefix: "chain".to_owned(),
        sessions: (0..140).map(session).collect(),
    };
    append(&kit, &mut gateway, tree.events()).await;

    let beyond = (129..140).map(|it| tree.name(it));
    assert_eq!(contain(&kit, "chain-0"), beyond.collect());
}

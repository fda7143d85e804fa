//! Sets forget, and no fact becomes milder for it.

use proofline_ledger::limits::{AGENT_SET_MAX, SESSION_IDLE_DAYS, SESSION_SET_MAX};
use proofline_ledger::{Direction, KeyRange, Outcome, Replay, Store as _, Table};
use proofline_proto::{peer::item::Item, v1};
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use prost::Message as _;
use v1::{command::Action, event::Body};

use crate::completeness::commitment;
use crate::facts::{intent, outcome};
use crate::succession::change;
use crate::world::*;

const DAY_NS: u64 = 24 * HOUR_NS;
const LONG_IDLE_NS: u64 = (SESSION_IDLE_DAYS as u64 + 2) * DAY_NS;

pub fn raise(world: &mut World) {
    let raise = v1::RaiseApplyVersion {
        to: 4,
        reason: String::new(),
    };
    world
        .command(&[ALICE, BOB], Action::RaiseApplyVersion(raise))
        .unwrap();
}

pub fn under_version_4() -> (World, Collector) {
    let (mut world, collector) = World::with_collector();
    raise(&mut world);
    (world, collector)
}

fn resource(uri: &str) -> v1::Resource {
    v1::Resource {
        uri: uri.to_owned(),
        system: format!("system-{}", uri.len()),
        ..Default::default()
    }
}

/// An event that has read the first resource, or with more of them an intent to use all.
pub fn reads(session: &str, uris: &[String]) -> v1::Event {
    let [uri] = uris else {
        return intent(
            session,
            1,
            "query",
            uris.iter().map(|it| resource(it)).collect(),
        );
    };
    let read = v1::DataAccess {
        resource: Some(resource(uri)),
        verb: v1::ActionVerb::ResourceRead.into(),
        ..Default::default()
    };
    v1::Event {
        body: Some(Body::DataAccess(read)),
        ..event(session, "agent-1")
    }
}

fn writes(session: &str, uri: &str) -> v1::Event {
    let mut event = intent(session, 2, "edit", vec![resource(uri)]);
    if let Some(Body::ActionIntent(intent)) = &mut event.body {
        intent.verb = v1::ActionVerb::ResourceWrite.into();
    }
    event
}

fn uris(numbers: impl Iterator<Item = u64>) -> Vec<String> {
    numbers.map(|number| format!("db://{number}")).collect()
}

struct Recorder {
    world: World,
    collector: Collector,
    /// Of the logs that have ended.
    entries: Vec<Vec<u8>>,
}

impl Recorder {
    fn new((world, collector): (World, Collector)) -> Self {
        Self {
            world,
            collector,
            entries: Vec::new(),
        }
    }

    fn facts(&mut self, event: v1::Event) -> v1::Facts {
        self.world.ledger.collect_facts();
        self.collector.append(&mut self.world, vec![event]).unwrap();
        let facts = self.world.ledger.take_facts().pop();
        v1::Facts::decode(facts.expect("the event is admitted").entry).unwrap()
    }

    /// Ends the log, and commits twice: enough for a pass over a few sessions.
    fn end_log(&mut self) {
        let ending = crate::succession::end(&mut self.world);
        self.entries.extend(self.world.entries());
        crate::succession::succeed(&mut self.world, ending).unwrap();
        self.collector.origin = self.world.origin();
        (0..2).for_each(|_| self.commit());
    }

    fn commit(&mut self) {
        let committed = self.world.apply(Item::Commitment(commitment(&self.world)));
        assert!(matches!(committed, Outcome::Committed(_)));
    }

    fn session_resource_rows(&self) -> usize {
        let range = KeyRange {
            from: &[1],
            to: &[2],
        };
        let store = &self.world.store;
        let rows = store.scan(Table::Members, range, Direction::Ascending, usize::MAX);
        rows.unwrap().len()
    }
}

/// Takes the facts that forgetting may raise out of `facts`.
fn take_raisable(facts: &mut v1::Facts) -> [u64; 11] {
    use std::mem::take;
    [
        take(&mut facts.session_resources),
        take(&mut facts.session_systems),
        take(&mut facts.session_credentials),
        take(&mut facts.session_scopes),
        take(&mut facts.reach_resources),
        take(&mut facts.reach_systems),
        take(&mut facts.reach_outside_development).unwrap_or(0),
        take(&mut facts.reads_here),
        take(&mut facts.resource_unread).into(),
        take(&mut facts.turn_first_read).into(),
        take(&mut facts.overflow).into(),
    ]
}

#[track_caller]
fn assert_no_milder(mut forgetful: v1::Facts, mut truth: v1::Facts) {
    let (raised, exact) = (take_raisable(&mut forgetful), take_raisable(&mut truth));
    assert!(
        raised
            .iter()
            .zip(exact)
            .all(|(raised, exact)| *raised >= exact),
        "{raised:?} against {exact:?}"
    );
    assert_eq!(forgetful, truth);
}

/// `None` lets every session become idle.
fn happening() -> impl Strategy<Value = Option<v1::Event>> {
    let event = (0..4_u8, 0..8_u8, 0..6_u64, 0..4_u8).prop_map(|(session, kind, number, other)| {
        let (name, uri) = (
            format!("s-{session}"),
            format!("db://{}", 7_u64.pow(number as u32)),
        );
        let mut event = match kind {
            0 | 1 => reads(&name, &[uri]),
            2 | 3 => writes(&name, &uri),
            4 => outcome(&writes(&name, &uri), v1::OutcomeStatus::Succeeded),
            5 => reads(&name, &uris(number * 40..number * 40 + 64)),
            6 => v1::Event {
                body: Some(Body::ModelCall(v1::ModelCall {
                    finish_reasons: vec!["stop".to_owned()],
                    ..Default::default()
                })),
                ..event(&name, "agent-1")
            },
            _ => v1::Event {
                body: Some(Body::SubAgentSpawned(v1::SubAgentSpawned {
                    child_session_id: format!("s-{}", session + 1 + other),
                    child_agent_id: "agent-1".to_owned(),
                    ..Default::default()
                })),
                ..event(&name, "agent-1")
            },
        };
        event.attribution.as_mut().unwrap().credential = (other > 1).then(|| v1::Credential {
            credential_id: format!("token-{other}"),
            scopes: vec![format!("scope-{number}")],
            ..Default::default()
        });
        event
    });
    prop::option::weighted(0.92, event)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(12, 48)))]

    #[test]
    fn forgetting_makes_no_fact_milder(story in prop::collection::vec(happening(), 20..70)) {
        let (mut forgetful, mut truth) = (Recorder::new(under_version_4()), Recorder::new(under_version_4()));
        for happening in story {
            let Some(event) = happening else {
                truth.world.now += LONG_IDLE_NS;
                forgetful.world.now += LONG_IDLE_NS;
                forgetful.end_log();
                continue;
            };
            assert_no_milder(forgetful.facts(event.clone()), truth.facts(event));
        }

        let mut replay = Replay::new().unwrap();
        for entry in forgetful.entries.into_iter().chain(forgetful.world.entries()) {
            replay.push(entry.into()).unwrap();
        }
        prop_assert_eq!(replay.finish().unwrap().0.state_digest(), forgetful.world.ledger.state_digest());
    }
}

#[test]
fn only_long_idle_sessions_lose_their_sets() {
    let mut it = Recorder::new(under_version_4());
    it.facts(reads("idle", &uris(1..2)));
    it.facts(reads("busy", &uris(1..2)));
    it.world.now += LONG_IDLE_NS;
    it.facts(event("busy", "agent-1"));
    it.end_log();
    assert_eq!(it.session_resource_rows(), 1);

    let facts = it.facts(writes("busy", "db://1"));
    let seen = |facts: v1::Facts| {
        (
            facts.resource_unread,
            facts.overflow,
            facts.session_resources,
        )
    };
    assert_eq!(seen(facts), (false, false, 1));
    assert_eq!(seen(it.facts(writes("idle", "db://1"))), (true, true, 2));
}

#[test]
fn session_of_an_earlier_version_is_idle_from_the_first_end() {
    let mut it = Recorder::new(World::with_collector());
    it.facts(reads("old", &uris(1..2)));
    it.world.now += LONG_IDLE_NS;
    raise(&mut it.world);
    it.end_log();
    assert_eq!(it.session_resource_rows(), 1);

    it.world.now += LONG_IDLE_NS;
    it.end_log();
    assert_eq!(it.session_resource_rows(), 0);
}

#[test]
fn set_that_fills_with_recounted_members_still_counts() {
    let (mut forgetful, mut truth) = (
        Recorder::new(under_version_4()),
        Recorder::new(under_version_4()),
    );
    let wide_reads = |session: &'static str, count: u64| {
        (0..count).map(move |at| {
            let mut event = reads(session, &uris(at * 64..at * 64 + 64));
            if session == "child" {
                "parent".clone_into(&mut event.session.as_mut().unwrap().parent_session_id);
            }
            event
        })
    };

    for (round, session, count) in [(0, "child", 40), (1, "child", 40), (1, "parent", 63)] {
        for event in wide_reads(session, count) {
            assert_no_milder(forgetful.facts(event.clone()), truth.facts(event));
        }
        if round == 0 {
            truth.world.now += LONG_IDLE_NS;
            forgetful.world.now += LONG_IDLE_NS;
            change(&mut forgetful.world, &mut forgetful.collector);
            (0..3).for_each(|_| forgetful.commit());
            assert_eq!(forgetful.session_resource_rows(), 0);
        }
    }
    let last = forgetful.facts(event("parent", "agent-1"));
    assert_eq!(last.reach_resources, SESSION_SET_MAX);
}

#[test]
fn full_set_of_an_agent_drops_its_oldest_members() {
    let mut it = Recorder::new(under_version_4());
    for first in (0..AGENT_SET_MAX).step_by(64) {
        it.facts(reads("s", &uris(first..first + 64)));
    }
    let mut is_new = |number| {
        it.facts(reads("s", &uris(number..number + 1)))
            .first_seen_resource
    };

    assert!(!is_new(0) && is_new(AGENT_SET_MAX));
    assert!(!is_new(AGENT_SET_MAX), "it still learns");
    assert!(!is_new(1) && is_new(0), "only the oldest is forgotten");
}

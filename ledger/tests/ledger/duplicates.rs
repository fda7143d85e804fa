//! Apply version 4: an event with `deduplicate` counts once in its session and collector.

use std::collections::BTreeMap;

use proofline_ledger::{Replay, Table, listing};
use proofline_proto::v1::{self, RejectionReason, command::Action};
use proofline_testing::quick_or_full;
use proptest::prelude::*;

use crate::succession::{change, end, fill, succeed, sweep};
use crate::world::*;

fn under(version: u32) -> (World, Collector) {
    let (mut world, collector) = World::with_collector();
    let raise = v1::RaiseApplyVersion {
        to: version,
        reason: String::new(),
    };
    world
        .command(&[ALICE, BOB], Action::RaiseApplyVersion(raise))
        .unwrap();
    (world, collector)
}

fn once(session: &str, id: u8) -> v1::Event {
    v1::Event {
        event_id: vec![id; 16],
        deduplicate: true,
        ..event(session, "agent")
    }
}

/// Returns the entry of an event, and its receipt.
fn append(
    world: &mut World,
    collector: &mut Collector,
    event: v1::Event,
) -> (u64, v1::EventReceipt) {
    let mut response = collector.append(world, vec![event]).unwrap();
    (response.first_index, response.events.remove(0))
}

fn find(world: &World, collector: &Collector, session: &str, id: u8) -> v1::FindEventsResponse {
    let name = v1::EventName {
        session_id: session.to_owned(),
        event_id: vec![id; 16],
    };
    let request = v1::FindEventsRequest {
        collector_id: collector.id.clone(),
        events: vec![name],
    };
    listing::find_events(&world.store, &request).unwrap()
}

#[derive(Clone, Debug)]
enum Step {
    /// The collector, and for each event its session, its id and whether it has the flag.
    Batch(usize, Vec<(usize, u8, bool)>),
    Restart,
    EndLog,
}

fn step() -> impl Strategy<Value = Step> {
    let event = (0..2_usize, 0..5_u8, prop::bool::weighted(0.8));
    prop_oneof![
        8 => (0..2_usize, prop::collection::vec(event, 1..6)).prop_map(|(collector, events)| Step::Batch(collector, events)),
        1 => Just(Step::Restart),
        1 => Just(Step::EndLog),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(12, 48)))]

    #[test]
    fn each_id_counts_once_and_replays(steps in prop::collection::vec(step(), 1..25)) {
        const SESSIONS: [&str; 2] = ["s", "t"];
        let (mut world, first) = under(4);
        let mut second = Collector::new("gateway-2", 51);
        world.command(&[ALICE], second.registration()).unwrap();
        second.open(&mut world).unwrap();

        let mut collectors = [first, second];
        let mut truth = BTreeMap::new();
        let mut entries = Vec::new();

        for step in steps {
            match step {
                Step::Restart => world = world.through_snapshot(),
                Step::EndLog => {
                    let ending = end(&mut world);
                    entries.extend(world.entries());
                    succeed(&mut world, ending).unwrap();
                    for collector in &mut collectors {
                        collector.origin = world.origin();
                        collector.open(&mut world).unwrap();
                    }
                }
                Step::Batch(by, events) => {
                    let batch = events.iter().map(|&(session, id, deduplicate)| v1::Event { deduplicate, ..once(SESSIONS[session], id) });
                    let response = collectors[by].append(&mut world, batch.collect()).unwrap();

                    for ((index, receipt), (session, id, is_flagged)) in (response.first_index..).zip(&response.events).zip(events) {
                        let first = if is_flagged { *truth.entry((by, session, id)).or_insert(index) } else { index };
                        let expected = if first == index {
                            (RejectionReason::Unspecified, v1::Verdict::Allow, 0)
                        } else {
                            (RejectionReason::Duplicate, v1::Verdict::Unspecified, first)
                        };
                        prop_assert_eq!((receipt.rejection(), receipt.verdict(), receipt.duplicate_of), expected);
                    }
                }
            }
        }

        for ((by, session, id), index) in truth {
            prop_assert_eq!(find(&world, &collectors[by], SESSIONS[session], id).indexes, [index]);
        }

        let mut replay = Replay::new().unwrap();
        for entry in entries.into_iter().chain(world.entries()) {
            replay.push(entry.into()).unwrap();
        }
        prop_assert_eq!(replay.finish().unwrap().0.state_digest(), world.ledger.state_digest());
    }
}

#[test]
fn version_3_rejects_the_flag_as_unknown() {
    let (mut world, mut collector) = under(3);
    let (_, receipt) = append(&mut world, &mut collector, once("s", 1));

    assert_eq!(receipt.rejection(), RejectionReason::Malformed);
    assert_eq!(find(&world, &collector, "s", 1).apply_version, 3);
}

#[test]
fn retried_batch_names_the_same_first_entry() {
    let (mut world, collector) = under(4);
    let encoded = prost::Message::encode_to_vec(&once("s", 1));
    let batch = collector.batch(vec![encoded.clone().into(), encoded.into()]);

    let response = send(&mut world, batch.clone()).unwrap();
    assert_eq!(response.events[1].duplicate_of, response.first_index);
    assert_eq!(send(&mut world, batch).unwrap(), response);
}

#[test]
fn repeat_after_a_seal_is_only_a_duplicate() {
    let (mut world, mut collector) = under(4);
    let (first, _) = append(&mut world, &mut collector, once("s", 1));
    let seal = v1::SealSession {
        tenant_id: TENANT.to_owned(),
        session_id: "s".to_owned(),
        reason: "done".to_owned(),
        force: false,
    };
    world
        .command(&[RESPONDER], Action::SealSession(seal))
        .unwrap();

    assert_eq!(
        append(&mut world, &mut collector, once("s", 1))
            .1
            .duplicate_of,
        first
    );
    assert_eq!(
        listing::rejected(&world.store, TENANT, "s", 10).unwrap(),
        []
    );
}

#[test]
fn rejected_event_does_not_use_its_id() {
    let (mut world, mut collector) = under(4);
    append(&mut world, &mut collector, event("s", "agent"));
    let of_other_agent = v1::Event {
        attribution: event("s", "other").attribution,
        ..once("s", 1)
    };

    assert_eq!(
        append(&mut world, &mut collector, of_other_agent)
            .1
            .rejection(),
        RejectionReason::SessionMismatch
    );
    assert_eq!(
        append(&mut world, &mut collector, once("s", 1))
            .1
            .rejection(),
        RejectionReason::Unspecified
    );
}

#[test]
fn window_is_the_same_with_and_without_a_sweep() {
    let (mut world, mut collector) = under(4);

    // An intent without an outcome stays referenced, so only the other event's row is swept.
    let started = v1::Event {
        body: Some(v1::event::Body::RunStarted(Default::default())),
        ..once("s", 0)
    };
    append(&mut world, &mut collector, started);
    append(&mut world, &mut collector, once("s", 1));
    fill(&mut world, &mut collector);
    let (recent, _) = append(&mut world, &mut collector, once("s", 2));
    change(&mut world, &mut collector);
    collector.open(&mut world).unwrap();

    let mut swept = world.through_snapshot();
    assert!(sweep(&mut swept).contains(&Table::Intents));

    for mut world in [world, swept] {
        let mut collector = collector.clone();
        for (id, first) in [(0, 0), (1, 0), (2, recent)] {
            assert_eq!(find(&world, &collector, "s", id).indexes, [first]);

            let (_, receipt) = append(&mut world, &mut collector, once("s", id));
            assert_eq!(receipt.duplicate_of, first);
        }
    }
}

//! A containment covers what its target started: by a hand-off, below a session that was too deep, or
//! as an instance of a product.

use proofline_ledger::limits::SESSION_DEPTH_MAX;
use proofline_proto::v1::{
    self, RejectionReason, TargetKind, Verdict, command::Action, event::Body,
};

use crate::{
    deciding::{one, replayed},
    world::*,
};

fn contain(world: &mut World, kind: TargetKind, id: &str) {
    let action = match kind {
        TargetKind::Session => v1::ContainmentAction::RevokeSession,
        _ => v1::ContainmentAction::QuarantineAgent,
    };
    let contain = v1::Contain {
        target: Some(v1::Target {
            kind: kind.into(),
            tenant_id: TENANT.to_owned(),
            id: id.to_owned(),
        }),
        action: action.into(),
        reason: "a test".to_owned(),
        ..Default::default()
    };
    world
        .command(&[RESPONDER], Action::Contain(contain))
        .unwrap();
}

fn hand_off(from: &str, to: &str) -> v1::Event {
    let body = v1::HandedOff {
        to_session_id: to.to_owned(),
        ..Default::default()
    };
    v1::Event {
        body: Some(Body::HandedOff(body)),
        ..event(from, "agent-1")
    }
}

fn call_for(person: &str, session: &str) -> v1::Event {
    let mut call = event(session, "agent-1");
    call.attribution.as_mut().unwrap().initiator = Some(human(person));
    call
}

#[test]
fn only_a_session_that_the_hand_off_began_for_its_person_is_covered() {
    for (version, covered) in [(7, Verdict::Deny), (6, Verdict::Allow)] {
        let (mut world, mut collector) = World::under(version);
        let mut events = vec![call_for("u-1", "older")];
        events.extend(["new", "older", "foreign", "late"].map(|to| hand_off("first", to)));
        events.extend([call_for("u-1", "new"), call_for("u-2", "foreign")]);
        collector.append(&mut world, events).unwrap();
        contain(&mut world, TargetKind::Session, "first");
        world.reopen();

        let calls = [
            (call_for("u-1", "new"), covered),
            (call_for("u-1", "late"), covered),
            (child("below", "new"), covered),
            (call_for("u-1", "older"), Verdict::Allow),
            (call_for("u-2", "foreign"), Verdict::Allow),
        ];
        for (call, verdict) in calls {
            let session = call.session_id().to_owned();
            let receipt = one(&mut world, &mut collector, call);
            assert_eq!(receipt.verdict(), verdict, "{version} {session}");
        }

        let erased =
            proofline_ledger::payloads::with_sub_agents(&world.store, TENANT, "first").unwrap();
        assert_eq!(Vec::from_iter(erased.unwrap()), ["first"]);
        replayed(&world);
    }
}

#[test]
fn long_chain_of_hand_offs_denies_no_bystander() {
    let (mut world, mut collector) = World::under(7);
    let chain = (0..300).map(|it| hand_off(&format!("s-{it}"), &format!("s-{}", it + 1)));
    collector.append(&mut world, chain.collect()).unwrap();
    contain(&mut world, TargetKind::Session, "unrelated");

    let receipt = one(&mut world, &mut collector, call_for("u-1", "s-300"));
    assert_eq!(receipt.verdict(), Verdict::Allow);
}

#[test]
fn sessions_below_one_that_was_too_deep_stay_covered_in_any_order() {
    let depth = SESSION_DEPTH_MAX + 8;
    let nested = |it: u32| child(&format!("s-{it}"), &format!("s-{}", it - 1));
    let downwards = Vec::from_iter(1..=depth);
    let upwards = Vec::from_iter((1..=depth).rev());

    for order in [downwards, upwards] {
        let (mut world, mut collector) = World::under(7);
        let events = order.into_iter().map(nested).collect();
        let receipt = collector.append(&mut world, events).unwrap();
        assert!(rejections(&receipt).contains(&RejectionReason::SessionTooDeep));
        contain(&mut world, TargetKind::Session, "s-0");

        for number in 1..=depth {
            let without_parent = event(&format!("s-{number}"), "agent-1");
            for call in [nested(number), without_parent] {
                let receipt = one(&mut world, &mut collector, call);
                assert_ne!(receipt.verdict(), Verdict::Allow, "{number}");
            }
        }
        replayed(&world);
    }
}

#[test]
fn instance_is_contained_under_its_products_name() {
    let (mut world, mut collector) = World::under(7);
    let of_pod = |session: &str, pod: &str| {
        let mut call = event(session, "billing~01");
        let agent = call.attribution.as_mut().unwrap().agent.as_mut().unwrap();
        agent.instance_id = pod.to_owned();
        call
    };
    one(&mut world, &mut collector, of_pod("earlier", "web-1"));
    contain(&mut world, TargetKind::AgentInstance, "billing/web-1");

    let calls = [
        (of_pod("new", "web-1"), Verdict::Deny),
        (child("below", "earlier"), Verdict::Deny),
        (of_pod("other", "web-2"), Verdict::Allow),
    ];
    for (call, verdict) in calls {
        assert_eq!(one(&mut world, &mut collector, call).verdict(), verdict);
    }
}

#[test]
fn hold_defers_the_erasure_of_a_session_that_a_hand_off_began() {
    for (version, is_held) in [(7, true), (6, false)] {
        let (mut world, mut collector) = World::under(version);
        let mut events = Vec::from(["new", "foreign"].map(|to| hand_off("first", to)));
        events.extend([call_for("u-1", "new"), call_for("u-2", "foreign")]);
        collector.append(&mut world, events).unwrap();
        contain(&mut world, TargetKind::Session, "first");

        let mut erase = |session: &str| {
            let erasure = v1::ErasePayloads {
                tenant_id: TENANT.to_owned(),
                session_ids: vec![session.to_owned()],
                ground: "a request".to_owned(),
                ..Default::default()
            };
            world.command(&[ALICE, BOB], Action::ErasePayloads(erasure))
        };
        let erased = erase("new");
        let is_deferred = matches!(
            erased,
            Err(proofline_ledger::Refusal::ErasureDeferred { .. })
        );
        assert_eq!(is_deferred, is_held, "{erased:?}");
        erase("foreign").unwrap();
        replayed(&world);
    }
}

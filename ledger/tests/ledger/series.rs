//! Which session of a series is current.

use proofline_ledger::{UnixNanos, listing};
use proofline_proto::{
    units::HOUR_NS,
    v1::{self, command::Action},
};

use crate::{
    deciding::{activate, one, rule, with_tool},
    world::*,
};

fn current(world: &World) -> String {
    let found = listing::current_session(&world.store, TENANT, "mcp-a", UnixNanos(world.now));
    found.unwrap().0
}

/// Returns a ledger in which the series' first session has made a call, and that session.
fn begun() -> (World, Collector, String) {
    let (mut world, mut collector) = World::under(7);
    let held = rule("pay", "require_approval", "context.tool == \"pay\"");
    activate(&mut world, &held).unwrap();

    let session = current(&world);
    one(&mut world, &mut collector, with_tool(&session, "read"));
    (world, collector, session)
}

#[test]
fn session_lasts_a_day() {
    let (mut world, _, first) = begun();
    world.now += 23 * HOUR_NS;
    assert_eq!(current(&world), first);
    world.now += HOUR_NS;
    assert_ne!(current(&world), first);
}

#[test]
fn each_seal_begins_a_new_session() {
    let (mut world, mut collector, first) = begun();
    let mut sessions = vec![first];
    for _ in 0..3 {
        let seal = Action::SealSession(v1::SealSession {
            tenant_id: TENANT.to_owned(),
            session_id: sessions.last().unwrap().clone(),
            reason: "done".to_owned(),
            force: true,
        });
        world.command(&[RESPONDER], seal).unwrap();

        let next = current(&world);
        assert!(!sessions.contains(&next), "{next}");
        let started = v1::Event {
            body: Some(v1::event::Body::RunStarted(v1::RunStarted::default())),
            ..event(&next, "agent-1")
        };
        one(&mut world, &mut collector, started);
        assert_eq!(current(&world), next);
        sessions.push(next);
    }
}

#[test]
fn contained_session_does_not_end() {
    let (mut world, _, first) = begun();
    let contain = Action::Contain(v1::Contain {
        target: Some(v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: TENANT.to_owned(),
            id: first.clone(),
        }),
        action: v1::ContainmentAction::RevokeSession.into(),
        reason: "a test".to_owned(),
        ..Default::default()
    });
    world.command(&[RESPONDER], contain).unwrap();

    world.now += 90 * 24 * HOUR_NS;
    assert_eq!(current(&world), first);
}

#[test]
fn session_that_awaits_an_approval_outlasts_its_day() {
    let (mut world, mut collector, first) = begun();
    world.now += 22 * HOUR_NS;
    let held = one(&mut world, &mut collector, with_tool(&first, "pay"));
    assert_eq!(held.verdict(), v1::Verdict::RequireApproval);

    world.now += 3 * HOUR_NS;
    assert_eq!(current(&world), first);
    world.now += 30 * 24 * HOUR_NS;
    assert_ne!(current(&world), first, "the request has expired");
}

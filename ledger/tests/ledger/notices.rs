//! Webhook notifications: pending approvals and findings.

use proofline_ledger::{Direction, EntryIndex, ListFilter, Refusal, Replay, listing, outlets};
use proofline_proto::v1;
use v1::command::Action;
use v1::event::Body;
use v1::{Severity, SignalKind, SubjectForm};

use crate::deciding::{activate, rule};
use crate::outlets::{register, stream, webhook};
use crate::second_version::begun;
use crate::world::{
    ALICE, BOB, Collector, HOUR_NS, ORIGIN, RESPONDER, SECOND_NS, TENANT, World, event,
};

const REGISTRARS: &[(&str, u8)] = &[ALICE, BOB];

/// A world with a rule that asks for approvals, one that alerts and one that is tried out, and
/// outlets that hear of them.
fn listening(outlets: Vec<v1::Outlet>) -> (World, Collector) {
    let (mut world, collector) = begun();
    let tried = rule("tried", "alert", "context.tool == \"look\"").replacen(
        "forbid",
        "@mode(\"observe\") forbid",
        1,
    );
    let described = rule("pay", "require_approval", "context.tool == \"pay\"").replacen(
        "forbid",
        "@description(\"Money leaves\") forbid",
        1,
    );
    activate(
        &mut world,
        &format!(
            "{described}{}{tried}",
            rule("read", "alert", "context.tool == \"read\"")
        ),
    )
    .unwrap();
    for outlet in outlets {
        world.command(REGISTRARS, register(outlet)).unwrap();
    }
    (world, collector)
}

fn on_call() -> v1::Outlet {
    v1::Outlet {
        approvals: true,
        findings_from: Severity::High.into(),
        ..webhook("on-call")
    }
}

fn call(world: &mut World, collector: &mut Collector, session: &str, tool: &str) -> u64 {
    call_at(world, collector, session, tool, world.now)
}

fn call_at(
    world: &mut World,
    collector: &mut Collector,
    session: &str,
    tool: &str,
    observed_unix_ns: u64,
) -> u64 {
    let mut event = v1::Event {
        observed_unix_ns,
        ..event(session, "agent-1")
    };
    if let Some(Body::ActionIntent(intent)) = &mut event.body {
        intent.tool.as_mut().unwrap().name = tool.to_owned();
        intent.action_digest = vec![8; 32];
    }
    collector.append(world, vec![event]).unwrap().first_index
}

/// Kind, entry and rule of what waits for an outlet.
fn said(world: &World, id: &str) -> Vec<(SignalKind, u64, String)> {
    let at = outlets::all(&world.store)
        .unwrap()
        .into_iter()
        .find(|it| it.outlet.outlet_id == id)
        .unwrap();
    let waiting =
        outlets::waiting(&world.store, ORIGIN, &at.outlet, Direction::Ascending, 100).unwrap();
    waiting
        .into_iter()
        .map(|it| (it.signal.kind(), it.entry.0, it.signal.rule_id))
        .collect()
}

fn check_replay(world: &World) {
    let mut replay = Replay::new().unwrap();
    world
        .entries()
        .into_iter()
        .for_each(|entry| replay.push(entry.into()).unwrap());
    assert_eq!(
        replay.finish().unwrap().0.state_digest(),
        world.ledger.state_digest()
    );
}

#[test]
fn approvals_and_severe_findings_notify_once() {
    let (mut world, mut collector) = listening(vec![on_call(), webhook("gateway")]);
    let paid = call(&mut world, &mut collector, "s-1", "pay");
    call(&mut world, &mut collector, "s-1", "pay");
    let read = call(&mut world, &mut collector, "s-1", "read");
    call(&mut world, &mut collector, "s-1", "read");
    call(&mut world, &mut collector, "s-1", "look");
    let other = call(&mut world, &mut collector, "s-2", "read");
    let expected = [
        (SignalKind::ApprovalWaits, paid, "pay"),
        (SignalKind::Finding, read, "read"),
        (SignalKind::Finding, other, "read"),
    ];
    assert_eq!(
        said(&world, "on-call"),
        expected.map(|(kind, entry, rule)| (kind, entry, rule.to_owned()))
    );
    assert!(
        said(&world, "gateway").is_empty(),
        "it asked for containments alone"
    );

    let at = outlets::all(&world.store)
        .unwrap()
        .into_iter()
        .find(|it| it.outlet.outlet_id == "on-call")
        .unwrap();
    let first = outlets::waiting(&world.store, ORIGIN, &at.outlet, Direction::Ascending, 1)
        .unwrap()
        .remove(0)
        .signal;
    let told = [
        &first.rule_description,
        &first.session_id,
        &first.agent_id,
        &first.principal_subject,
    ];
    assert_eq!(told, ["Money leaves", "s-1", "agent-1", "u-1"]);
    check_replay(&world);

    // A process that starts anew knows who listens.
    world.reopen();
    call(&mut world, &mut collector, "s-3", "read");
    assert_eq!(said(&world, "on-call").len(), 4);
}

#[test]
fn notice_names_the_rule_that_needs_the_second_person() {
    let (mut world, mut collector) = listening(vec![on_call()]);
    crate::passkeys::raise(&mut world, 6);
    let holding = |id| rule(id, "require_approval", "context.tool == \"pay\"");
    let own = holding("a-own").replacen("forbid", "@approver(\"initiator\") forbid", 1);
    activate(&mut world, &(own + &holding("b-shared"))).unwrap();

    let paid = call(&mut world, &mut collector, "s-1", "pay");
    assert_eq!(
        said(&world, "on-call"),
        [(SignalKind::ApprovalWaits, paid, "b-shared".to_owned())]
    );
}

#[test]
fn old_events_send_no_notification() {
    let (mut world, mut collector) = listening(vec![on_call()]);
    let last_month = world.now - 700 * HOUR_NS;
    call_at(&mut world, &mut collector, "s-1", "pay", last_month);
    call_at(&mut world, &mut collector, "s-1", "read", last_month);
    assert!(said(&world, "on-call").is_empty());
    assert!(
        listing::approvals(&world.store, TENANT, ListFilter::Open, EntryIndex(0), 10)
            .unwrap()
            .is_empty(),
        "and asks nothing"
    );
    call(&mut world, &mut collector, "s-1", "read");
    call(&mut world, &mut collector, "s-1", "pay");
    assert_eq!(said(&world, "on-call").len(), 2, "what happens now does");
}

#[test]
fn notices_need_a_direct_webhook_and_version_2() {
    let (mut world, _) = begun();
    let last = v1::Outlet {
        escalations_only: true,
        ..on_call()
    };
    let idp = v1::Outlet {
        approvals: true,
        ..stream("idp", SubjectForm::Simple)
    };
    for outlet in [last, idp] {
        assert!(matches!(
            world.command(REGISTRARS, register(outlet)).unwrap_err(),
            Refusal::Malformed(_)
        ));
    }
    world.command(REGISTRARS, register(on_call())).unwrap();
    let (mut first, _) = World::with_collector();
    let refusal = first.command(REGISTRARS, register(on_call())).unwrap_err();
    assert_eq!(
        refusal,
        Refusal::LaterVersion {
            needed: 2,
            in_force: 1
        }
    );
}

#[test]
fn approval_request_lapses_after_a_day() {
    let (mut world, mut collector) = listening(vec![on_call()]);
    let asked = call(&mut world, &mut collector, "s-1", "pay");
    let digest = |world: &World, index| world.entry(index).decision.unwrap().action_digest;
    let answer = |world: &World, index| {
        Action::ResolveApproval(v1::ResolveApproval {
            tenant_id: TENANT.to_owned(),
            session_id: "s-1".to_owned(),
            intent_index: index,
            action_digest: digest(world, index),
            verdict: v1::Verdict::Allow.into(),
            expires_unix_ns: world.now + 600 * SECOND_NS,
            reason: "looked at it".to_owned(),
            ..Default::default()
        })
    };
    world.now += 25 * HOUR_NS;
    let late = answer(&world, asked);
    assert!(matches!(
        world.command(&[RESPONDER], late).unwrap_err(),
        Refusal::AlreadyDone {
            state: "lapsed",
            ..
        }
    ));
    let anew = call(&mut world, &mut collector, "s-1", "pay");
    assert_eq!(said(&world, "on-call").len(), 2, "somebody is asked again");
    let timely = answer(&world, anew);
    world.command(&[RESPONDER], timely).unwrap();
}

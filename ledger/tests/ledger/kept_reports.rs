//! Requests may be rejected, but reports are kept.

use proofline_ledger::{Refusal, listing};
use proofline_proto::{
    built_in::{SESSION_MISMATCH, UNMATCHED_OUTCOME},
    v1::{self, OutcomeStatus, RejectionReason, Verdict, command::Action},
};

use crate::{
    deciding::{activate, one, replayed, rule},
    facts::{intent, outcome},
    world::*,
};

fn with_another_person(mut event: v1::Event) -> v1::Event {
    event.attribution.as_mut().unwrap().initiator = Some(human("u-2"));
    event
}

fn unresolved(world: &World) -> usize {
    let query = listing::UnresolvedQuery {
        tenant: Some(TENANT),
        after: None,
        before: None,
        limit: 100,
    };
    listing::unresolved(&world.store, &query)
        .unwrap()
        .intents
        .len()
}

fn seal(world: &mut World, session: &str, force: bool) -> Result<u64, Refusal> {
    let seal = v1::SealSession {
        tenant_id: TENANT.to_owned(),
        session_id: session.to_owned(),
        reason: "done".to_owned(),
        force,
    };
    world.command(&[RESPONDER], Action::SealSession(seal))
}

#[test]
fn mismatched_report_is_recorded_and_changes_nothing_in_its_session() {
    let (mut world, mut collector) = World::under(7);
    let rules = rule("second-call", "deny", "context.session_calls > 2")
        + &rule("wires", "revoke_session", "context.tool == \"wire\"");
    activate(&mut world, &rules).unwrap();
    let own = intent("s", 1, "look", Vec::new());
    one(&mut world, &mut collector, own.clone());

    let wire = with_another_person(intent("s", 2, "wire", Vec::new()));
    let note = with_another_person(intent("s", 3, "note", Vec::new()));
    let ends = [&note, &with_another_person(own)].map(|it| outcome(it, OutcomeStatus::Succeeded));
    let reports = [&[wire, note][..], &ends].concat();
    let receipt = collector.append(&mut world, reports).unwrap();

    for event in &receipt.events {
        assert!(crate::world::rules(event).contains(&SESSION_MISMATCH));
    }
    assert_eq!(receipt.events[1].verdict(), Verdict::Unspecified);
    let is_unmatched =
        |at: usize| crate::world::rules(&receipt.events[at]).contains(&UNMATCHED_OUTCOME);
    assert!(!is_unmatched(2) && is_unmatched(3));
    assert_eq!(unresolved(&world), 1, "the session's own call is open");

    let next = one(
        &mut world,
        &mut collector,
        intent("s", 4, "look", Vec::new()),
    );
    assert_eq!(next.verdict(), Verdict::Allow, "{next:?}");
    replayed(&world);
}

#[test]
fn mismatched_request_is_rejected() {
    let (mut world, mut collector) = World::under(7);
    one(
        &mut world,
        &mut collector,
        intent("s", 1, "look", Vec::new()),
    );

    let request = v1::Event {
        tool_maps_digest: proofline_ledger::tool_maps_digest(&v1::RuleBundle::default()).to_vec(),
        ..with_another_person(intent("s", 2, "wire", Vec::new()))
    };
    let receipt = one(&mut world, &mut collector, request);
    assert_eq!(receipt.rejection(), RejectionReason::SessionMismatch);
    replayed(&world);
}

#[test]
fn seal_is_refused_while_a_call_is_open_unless_it_is_forced() {
    let (mut world, mut collector) = World::under(7);
    let calls = [("waits", 1), ("forced", 2), ("other", 3), ("waits", 4)]
        .map(|(session, id)| intent(session, id, "look", Vec::new()));
    collector.append(&mut world, calls.to_vec()).unwrap();

    for (call, count) in [(&calls[0], 2), (&calls[3], 1)] {
        let refusal = seal(&mut world, "waits", false).unwrap_err();
        assert_eq!(refusal, Refusal::OpenCalls { count: Some(count) });
        one(
            &mut world,
            &mut collector,
            outcome(call, OutcomeStatus::Succeeded),
        );
    }
    seal(&mut world, "waits", false).unwrap();

    seal(&mut world, "forced", true).unwrap();
    assert_eq!(unresolved(&world), 1);
    replayed(&world);
}

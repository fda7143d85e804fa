//! Decisions under apply version 2. The neighbouring tests cover version 1.

use proofline_ledger::{EntryIndex, ListFilter, Outcome, Refusal, Replay, listing, outlets};
use proofline_proto::{
    peer::item::Item,
    v1::{self, command::Action, event::Body},
};
use prost::Message as _;
use v1::{ContainmentAction, FindingKind, TargetKind, Verdict};

use crate::deciding::{activate, findings, rule};
use crate::world::{
    ALICE, Collector, RESPONDER, SECOND_NS, SECOND_RESPONDER, TENANT, World, event, genesis,
};

/// A ledger under version 2 whose responders are known as persons, but for the second one.
pub fn begun() -> (World, Collector) {
    let mut world = World::empty();
    let mut genesis = v1::Genesis {
        apply_version: 2,
        ..genesis()
    };
    for operator in genesis
        .operators
        .iter_mut()
        .filter(|it| it.operator_id != SECOND_RESPONDER.0)
    {
        operator.subject = format!("person-{}", operator.operator_id);
    }
    assert_eq!(world.apply(Item::Genesis(genesis)), Outcome::Began);
    let mut collector = Collector::new("gateway-1", 50);
    let mut scope = collector.scope();
    scope.vantages.push(v1::Vantage::SelfReported.into());
    world
        .command(&[ALICE], Action::RegisterCollector(scope))
        .unwrap();
    collector.open(&mut world).unwrap();
    (world, collector)
}

fn one(world: &mut World, collector: &mut Collector, event: v1::Event) -> v1::EventReceipt {
    collector
        .append(world, vec![event])
        .unwrap()
        .events
        .remove(0)
}

/// Reads a resource, as the agent itself says.
fn reads(session: &str, uri: &str) -> v1::Event {
    let mut event = event(session, "agent-1");
    event.vantage = v1::Vantage::SelfReported.into();
    let resources = vec![v1::Resource {
        uri: uri.to_owned(),
        ..Default::default()
    }];
    event.body = Some(Body::ActionIntent(v1::ActionIntent {
        resources,
        action_digest: vec![8; 32],
        ..Default::default()
    }));
    event
}

fn grant(world: &World, of: &v1::Approval) -> Action {
    Action::ResolveApproval(v1::ResolveApproval {
        tenant_id: of.tenant_id.clone(),
        session_id: of.session_id.clone(),
        intent_index: of.intent_index,
        action_digest: of.action_digest.clone(),
        verdict: Verdict::Allow.into(),
        expires_unix_ns: world.now + 600 * SECOND_NS,
        reason: "a test".to_owned(),
        ..Default::default()
    })
}

fn waiting(world: &World) -> Vec<v1::Approval> {
    listing::approvals(&world.store, TENANT, ListFilter::Open, EntryIndex(0), 10).unwrap()
}

fn replayed(world: &World) {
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
fn approved_resource_is_no_longer_first_seen() {
    let (mut world, mut collector) = begun();
    activate(
        &mut world,
        &rule(
            "new-data",
            "require_approval",
            "context.first_seen_resource",
        ),
    )
    .unwrap();
    assert_eq!(
        one(&mut world, &mut collector, reads("s", "db://payroll")).verdict(),
        Verdict::RequireApproval
    );
    let asked = waiting(&world).remove(0);
    assert_eq!(
        asked.intent.as_ref().unwrap().resources[0].uri,
        "db://payroll",
        "the approver sees what is asked"
    );
    world.command(&[RESPONDER], grant(&world, &asked)).unwrap();
    let approved = one(&mut world, &mut collector, reads("s", "db://payroll"));
    assert_eq!(approved.verdict(), Verdict::Allow);
    assert!(
        approved
            .findings
            .iter()
            .any(|it| it.kind() == FindingKind::Approved)
    );
    for session in ["s", "another"] {
        assert_eq!(
            one(&mut world, &mut collector, reads(session, "db://payroll")).verdict(),
            Verdict::Allow,
            "{session}"
        );
    }
    assert_eq!(
        one(&mut world, &mut collector, reads("s", "db://customers")).verdict(),
        Verdict::RequireApproval,
        "something else"
    );
    replayed(&world);
}

#[test]
fn unidentified_operator_may_deny_not_approve() {
    let (mut world, mut collector) = begun();
    activate(&mut world, &rule("asks", "require_approval", "true")).unwrap();
    one(&mut world, &mut collector, reads("s", "a"));
    let asked = waiting(&world).remove(0);
    let refused = world
        .command(&[SECOND_RESPONDER], grant(&world, &asked))
        .unwrap_err();
    assert_eq!(
        refused,
        Refusal::ApproverWithoutSubject {
            operator: SECOND_RESPONDER.0.to_owned()
        }
    );
    let Action::ResolveApproval(it) = grant(&world, &asked) else {
        panic!()
    };
    let no = v1::ResolveApproval {
        verdict: Verdict::Deny.into(),
        ..it
    };
    world
        .command(&[SECOND_RESPONDER], Action::ResolveApproval(no))
        .unwrap();
    assert_eq!(
        one(&mut world, &mut collector, reads("s", "a")).verdict(),
        Verdict::Deny
    );
}

/// An event of a session that shows a credential and an instance.
fn shown(session: &str, credential: &str, instance: &str) -> v1::Event {
    let mut event = event(session, "a");
    let attribution = event.attribution.as_mut().unwrap();
    attribution.agent.as_mut().unwrap().instance_id = instance.to_owned();
    attribution.credential = Some(v1::Credential {
        credential_id: credential.to_owned(),
        ..Default::default()
    });
    event
}

fn revoke(session: &str, with_identities: bool) -> Action {
    let target = v1::Target {
        kind: TargetKind::Session.into(),
        tenant_id: TENANT.to_owned(),
        id: session.to_owned(),
    };
    Action::Contain(v1::Contain {
        target: Some(target),
        action: ContainmentAction::RevokeSession.into(),
        reason: "a test".to_owned(),
        with_identities,
        ..Default::default()
    })
}

fn verdicts<const N: usize>(
    world: &mut World,
    collector: &mut Collector,
    events: [v1::Event; N],
) -> [Verdict; N] {
    events.map(|event| one(world, collector, event).verdict())
}

#[test]
fn containment_spares_the_agents_other_users() {
    let (mut world, mut collector) = begun();
    let family = [
        shown("s", "token", "pod"),
        shown("t", "token", "pod"),
        shown("u", "token", "other-pod"),
        crate::world::child("below", "s"),
    ];
    verdicts(&mut world, &mut collector, family);
    let command = world.command(&[RESPONDER], revoke("s", false)).unwrap();
    let Some(v1::entry_core::Body::Containment(began)) = world.entry(command + 1).body else {
        panic!()
    };
    assert_eq!(
        began
            .targets
            .iter()
            .map(|it| it.id.as_str())
            .collect::<Vec<_>>(),
        ["s"]
    );
    let in_use: Vec<_> = began
        .in_use
        .iter()
        .map(|it| (it.target.as_ref().unwrap().id.as_str(), it.other_sessions))
        .collect();
    assert_eq!(in_use, [("token", 2), ("a/pod", 1)]);
    assert_eq!(
        listing::containments(&world.store, TENANT, ListFilter::Open, 0, 10).unwrap()[0].in_use,
        began.in_use
    );
    let after = [
        shown("s", "token", "pod"),
        crate::world::child("below", "s"),
        shown("t", "token", "pod"),
        shown("fresh", "token", "pod"),
    ];
    assert_eq!(
        verdicts(&mut world, &mut collector, after),
        [Verdict::Deny, Verdict::Deny, Verdict::Allow, Verdict::Allow]
    );
    // What the contained session shows from now on is not drawn in either.
    one(&mut world, &mut collector, shown("s", "token-2", "pod"));
    assert_eq!(
        one(&mut world, &mut collector, shown("t", "token-2", "pod")).verdict(),
        Verdict::Allow
    );

    world.command(&[RESPONDER], revoke("s", true)).unwrap();
    assert_eq!(
        verdicts(
            &mut world,
            &mut collector,
            [shown("t", "token", "pod"), shown("v", "v", "v")]
        ),
        [Verdict::Deny, Verdict::Allow]
    );
    let again = world.command(&[RESPONDER], revoke("s", false)).unwrap_err();
    assert!(matches!(again, Refusal::AlreadyContained { .. }));
    world.reopen();
    assert_eq!(
        one(&mut world, &mut collector, shown("t", "token", "pod")).verdict(),
        Verdict::Deny
    );
    replayed(&world);
}

#[test]
fn session_count_cap_ignores_grouping() {
    let in_use = |grouped: bool| {
        let (mut world, mut collector) = begun();
        let events: Vec<_> = (0..1_003)
            .map(|number| shown(&format!("s-{number}"), "token", ""))
            .collect();
        for events in events.chunks(if grouped { 1_003 } else { 400 }) {
            collector.append(&mut world, events.to_vec()).unwrap();
        }
        let command = world.command(&[RESPONDER], revoke("s-7", false)).unwrap();
        let Some(v1::entry_core::Body::Containment(began)) = world.entry(command + 1).body else {
            panic!()
        };
        began.in_use[0].other_sessions
    };
    assert_eq!((in_use(true), in_use(false)), (1_000, 1_000));
}

#[test]
fn rule_identity_containment_needs_version_2() {
    let with = rule("leak", "revoke_session", "context.tool == \"query\"").replacen(
        "@severity",
        "@with_identities(\"true\") @severity",
        1,
    );
    let (mut old, _) = World::with_collector();
    assert!(matches!(
        activate(&mut old, &with),
        Err(Refusal::LaterVersion {
            needed: 2,
            in_force: 1
        })
    ));
    assert!(matches!(
        old.command(&[RESPONDER], revoke("s", true)),
        Err(Refusal::LaterVersion {
            needed: 2,
            in_force: 1
        })
    ));

    let other = |session: &str| {
        let mut event = shown(session, "token", "pod");
        event.body = Some(Body::ActionIntent(v1::ActionIntent::default()));
        event
    };
    for (rules, expected) in [
        (with.clone(), Verdict::Deny),
        (with.replace("\"true\"", "\"false\""), Verdict::Allow),
    ] {
        let (mut world, mut collector) = begun();
        activate(&mut world, &rules).unwrap();
        assert_eq!(
            one(&mut world, &mut collector, shown("s", "token", "pod")).verdict(),
            Verdict::Deny
        );
        assert_eq!(
            one(&mut world, &mut collector, other("t")).verdict(),
            expected
        );
    }
}

#[test]
fn malformed_event_records_first_bad_field() {
    let of = |change: fn(&mut v1::Event)| {
        let mut event = event("s", "a");
        change(&mut event);
        event
    };
    let cases: [(&str, v1::Event); 6] = [
        ("event_id", of(|it| it.event_id = b"0197-as-text".to_vec())),
        ("vantage", of(|it| it.vantage = 0)),
        ("body", of(|it| it.body = None)),
        (
            "session.session_id",
            of(|it| it.session.as_mut().unwrap().session_id.clear()),
        ),
        (
            "attribution.initiator.kind",
            of(|it| {
                it.attribution
                    .as_mut()
                    .unwrap()
                    .initiator
                    .as_mut()
                    .unwrap()
                    .kind = 0
            }),
        ),
        (
            "attribution.initiator.subject",
            of(|it| {
                it.attribution
                    .as_mut()
                    .unwrap()
                    .initiator
                    .as_mut()
                    .unwrap()
                    .subject
                    .clear()
            }),
        ),
    ];
    let (mut world, mut collector) = begun();
    let (mut old, mut first) = World::with_collector();
    for (field, event) in cases {
        let receipt = one(&mut world, &mut collector, event.clone());
        assert_eq!(
            (receipt.rejection(), receipt.field.as_str()),
            (v1::RejectionReason::Malformed, field)
        );
        assert_eq!(
            one(&mut old, &mut first, event).field,
            "",
            "the first version says no more than that"
        );
    }
    // An empty text, written out: not the one encoding of the event.
    let mut explicit = prost::Message::encode_to_vec(&event("s", "a"));
    explicit.extend_from_slice(&[0x3a, 0]);
    let receipt = collector
        .append_bytes(&mut world, vec![explicit.into()])
        .unwrap();
    assert_eq!(receipt.events[0].field, "encoding");
    replayed(&world);
    replayed(&old);
}

/// A payment, as reported by a connector with this vantage and protocol.
fn pays(vantage: v1::Vantage, protocol: &str, call_id: &str, content: u8) -> v1::Event {
    let mut event = event("s", "agent-1");
    event.vantage = vantage.into();
    event.correlation = Some(v1::Correlation {
        protocol: protocol.to_owned(),
        ..Default::default()
    });
    event.body = Some(Body::ActionIntent(v1::ActionIntent {
        verb: v1::ActionVerb::Payment.into(),
        tool: Some(v1::Tool {
            name: "pay".to_owned(),
            call_id: call_id.to_owned(),
            ..Default::default()
        }),
        amount_minor: 100,
        action_digest: if content == 0 {
            Vec::new()
        } else {
            vec![content; 32]
        },
        ..Default::default()
    }));
    event
}

/// Reports calls one after the other, and returns which are new to the ledger, and the verdicts.
fn reported(events: Vec<v1::Event>, rule: &str) -> (Vec<bool>, Vec<Verdict>) {
    let (mut world, mut collector) = begun();
    activate(&mut world, rule).unwrap();
    let first = world.entries().len();
    let verdicts = events
        .into_iter()
        .map(|event| one(&mut world, &mut collector, event).verdict())
        .collect();
    let entries = world.entries();
    let decision = |entry: &Vec<u8>| {
        v1::EntryCore::decode(&*v1::Entry::decode(&**entry).unwrap().core)
            .unwrap()
            .decision
    };
    let is_new = entries[first..]
        .iter()
        .filter_map(decision)
        .map(|it| it.same_call_as == 0)
        .collect();
    replayed(&world);
    (is_new, verdicts)
}

#[test]
fn call_with_many_reports_gets_one_decision() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let third_is_denied = rule("budget", "deny", "context.session_amount > 200");
    let (hook, proxy, telemetry) = (
        pays(Own, "hook", "c1", 1),
        pays(Gateway, "mcp", "c1", 1),
        pays(Own, "otlp", "c1", 0),
    );
    let again = |id: &str| pays(Own, "hook", id, 1);
    let events = vec![
        hook,
        proxy,
        telemetry,
        again("c2"),
        again("c3"),
        pays(Gateway, "mcp", "c3", 1),
    ];
    let (is_new, verdicts) = reported(events, &third_is_denied);
    assert_eq!(is_new, [true, false, false, true, true, false]);
    assert_eq!(
        verdicts,
        [
            Verdict::Allow,
            Verdict::Allow,
            Verdict::Allow,
            Verdict::Allow,
            Verdict::Deny,
            Verdict::Deny
        ]
    );
}

#[test]
fn late_report_reuses_allow_only_for_same_call() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let second_is_denied = rule("budget", "deny", "context.session_calls > 1");
    let late = |report| {
        reported(
            vec![
                pays(Own, "hook", "c1", 1),
                pays(Own, "hook", "c2", 1),
                report,
            ],
            &second_is_denied,
        )
        .1[2]
    };
    assert_eq!(
        late(pays(Own, "otlp", "c1", 0)),
        Verdict::Allow,
        "without arguments"
    );
    assert_eq!(
        late(pays(Own, "otlp", "c1", 2)),
        Verdict::Allow,
        "with arguments that were cut"
    );
    assert_eq!(late(pays(Gateway, "otlp", "c1", 0)), Verdict::Allow);
    assert_eq!(
        late(pays(Gateway, "otlp", "c1", 2)),
        Verdict::Deny,
        "a gateway saw other arguments"
    );
    assert_eq!(late(pays(Own, "otlp", "c2", 0)), Verdict::Deny);
    for content in [0, 2] {
        assert_eq!(
            late(pays(Own, "mcp", "c1", content)),
            Verdict::Deny,
            "a call would run on this answer"
        );
    }
}

#[test]
fn reports_without_id_pair_once_per_vantage() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let alert = rule("any", "alert", "context.session_amount > 1000");
    let (own, gateway) = (|| pays(Own, "hook", "", 1), || pays(Gateway, "mcp", "", 1));
    assert_eq!(
        reported(vec![own(), own(), gateway(), gateway(), gateway()], &alert).0,
        [true, true, false, false, true]
    );
    assert_eq!(
        reported(vec![own(), pays(Gateway, "mcp", "", 2)], &alert).0,
        [true, true],
        "another content"
    );
    assert_eq!(
        reported(vec![own(), pays(Own, "otlp", "", 1)], &alert).0,
        [true, true],
        "one vantage: in doubt both count"
    );
    assert_eq!(
        reported(vec![pays(Own, "hook", "c1", 1), gateway()], &alert).0,
        [true, false],
        "one of them knows the id"
    );
}

#[test]
fn reused_call_id_hides_no_call_reuses_no_allow() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let large = rule("large", "deny", "context.session_amount > 250");
    let gateway = || pays(Gateway, "mcp", "c1", 1);
    let (is_new, verdicts) = reported(vec![gateway(), gateway(), gateway()], &large);
    assert_eq!((is_new, verdicts[2]), (vec![true; 3], Verdict::Deny));
    let first_only = rule("first", "deny", r#"context.tool == "drop""#);
    let mut other = pays(Gateway, "mcp", "c1", 2);
    if let Some(Body::ActionIntent(intent)) = &mut other.body {
        intent.tool.as_mut().unwrap().name = "drop".to_owned();
    }
    assert_eq!(
        reported(vec![pays(Own, "hook", "c1", 1), other], &first_only).1,
        [Verdict::Allow, Verdict::Deny]
    );
}

#[test]
fn understated_call_is_judged_and_counted() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let large = rule("large", "deny", "context.session_amount > 50");
    let mut announced = pays(Own, "hook", "c1", 1);
    if let Some(Body::ActionIntent(intent)) = &mut announced.body {
        intent.amount_minor = 0;
    }
    let (is_new, verdicts) = reported(vec![announced, pays(Gateway, "mcp", "c1", 1)], &large);
    assert_eq!(
        (is_new, verdicts),
        (vec![true, true], vec![Verdict::Allow, Verdict::Deny])
    );
    // Many reporters do not allow uncounted calls either.
    let alert = rule("any", "alert", "context.session_amount > 1000");
    let many = (0..8).map(|it| pays(Own, &format!("hook-{it}"), "c1", 1));
    let (is_new, _) = reported(
        many.chain((0..3).map(|_| pays(Gateway, "mcp", "c1", 1)))
            .collect(),
        &alert,
    );
    assert_eq!(is_new[8..], [true; 3]);
}

#[test]
fn outcome_of_one_call_counts_once() {
    use v1::Vantage::{GatewayObserved as Gateway, SelfReported as Own};
    let (mut world, mut collector) = begun();
    activate(
        &mut world,
        &rule("money", "alert", "context.session_amount > 100"),
    )
    .unwrap();
    let seen = v1::Event {
        event_id: vec![9; 16],
        ..pays(Gateway, "mcp", "c1", 1)
    };
    let intents = [pays(Own, "hook", "c1", 1), seen];
    let outcomes = intents.clone().map(|intent| {
        let outcome = v1::ActionOutcome {
            intent_event_id: intent.event_id.clone(),
            status: v1::OutcomeStatus::Succeeded.into(),
            amount_minor: 100,
            ..Default::default()
        };
        v1::Event {
            body: Some(Body::ActionOutcome(outcome)),
            ..intent
        }
    });
    for reported in intents.into_iter().chain(outcomes) {
        assert_eq!(
            findings(&one(&mut world, &mut collector, reported)),
            Vec::<String>::new()
        );
    }
    let query = listing::UnresolvedQuery {
        tenant: None,
        after: None,
        before: None,
        limit: 10,
    };
    assert_eq!(
        listing::unresolved(&world.store, &query).unwrap().intents,
        []
    );
    replayed(&world);
}

fn incident(tenant: &str, id: &str, containment_ids: &[u64]) -> Action {
    Action::OpenIncident(v1::OpenIncident {
        tenant_id: tenant.to_owned(),
        incident_id: id.to_owned(),
        title: "a table dropped at night".to_owned(),
        severity: v1::Severity::High.into(),
        containment_ids: containment_ids.to_vec(),
    })
}

fn step(stage: v1::IncidentStage, containment_ids: &[u64]) -> Action {
    let (tenant_id, incident_id, containment_ids) = (
        TENANT.to_owned(),
        "inc".to_owned(),
        containment_ids.to_vec(),
    );
    Action::AdvanceIncident(v1::AdvanceIncident {
        tenant_id,
        incident_id,
        stage: stage.into(),
        containment_ids,
        ..Default::default()
    })
}

#[test]
fn incident_includes_earlier_containments() {
    let (mut world, mut collector) = begun();
    activate(
        &mut world,
        &rule("no-query", "revoke_session", "context.tool == \"query\""),
    )
    .unwrap();
    for session in ["s", "t", "u"] {
        assert_eq!(
            one(&mut world, &mut collector, event(session, "agent-1")).verdict(),
            Verdict::Deny
        );
    }
    for (tenant, id) in [(TENANT, 9_u64), (TENANT, 0), ("other", 1)] {
        let unknown = Refusal::UnknownSubject {
            what: "containment",
            name: id.to_string(),
        };
        assert_eq!(
            world
                .command(&[RESPONDER], incident(tenant, "inc", &[id]))
                .unwrap_err(),
            unknown,
            "{tenant}"
        );
    }
    world
        .command(&[RESPONDER], incident(TENANT, "inc", &[2, 2]))
        .unwrap();
    world
        .command(&[RESPONDER], step(v1::IncidentStage::Contained, &[]))
        .unwrap();
    assert!(matches!(
        world.command(&[RESPONDER], step(v1::IncidentStage::Preserved, &[1, 9])),
        Err(Refusal::UnknownSubject { .. })
    ));
    world
        .command(&[RESPONDER], step(v1::IncidentStage::Preserved, &[3, 2]))
        .unwrap();
    let found = listing::incidents(&world.store, TENANT, "", 10)
        .unwrap()
        .remove(0);
    assert_eq!(
        (found.containments, found.steps.len()),
        (vec![2, 3], 3),
        "a refused step takes nothing in"
    );
    replayed(&world);

    let (mut old, _) = World::with_collector();
    let later = Refusal::LaterVersion {
        needed: 2,
        in_force: 1,
    };
    assert_eq!(
        old.command(&[RESPONDER], incident(TENANT, "inc", &[1]))
            .unwrap_err(),
        later
    );
    assert_eq!(
        old.command(&[RESPONDER], step(v1::IncidentStage::Contained, &[1]))
            .unwrap_err(),
        later
    );
}

#[test]
fn sealed_session_rejections_are_indexed() {
    let (mut world, mut collector) = begun();
    let below = || crate::world::child("below", "s");
    verdicts(&mut world, &mut collector, [event("s", "agent-1"), below()]);
    world.command(&[RESPONDER], revoke("s", false)).unwrap();
    let (tenant_id, session_id) = (TENANT.to_owned(), "below".to_owned());
    world
        .command(
            &[RESPONDER],
            Action::SealSession(v1::SealSession {
                tenant_id,
                session_id,
                reason: "a test".to_owned(),
                force: false,
            }),
        )
        .unwrap();
    let receipt = collector
        .append(&mut world, vec![below(), event("s", "agent-1")])
        .unwrap();
    assert_eq!(
        receipt.events[0].rejection(),
        v1::RejectionReason::SessionSealed
    );
    let [rejected, denied] = [0, 1].map(|place| EntryIndex(receipt.first_index + place));
    let Some(v1::entry_core::Body::Rejection(entry)) = world.entry(rejected.0).body else {
        panic!()
    };
    assert_eq!(
        (entry.tenant_id.as_str(), entry.session_id.as_str()),
        (TENANT, "below")
    );

    // A replay has nothing of the event, and finds the same.
    let mut replay = Replay::new().unwrap();
    world
        .entries()
        .into_iter()
        .for_each(|entry| replay.push(entry.into()).unwrap());
    let (replayed, store) = replay.finish().unwrap();
    assert_eq!(replayed.state_digest(), world.ledger.state_digest());
    for store in [&world.store, &store] {
        assert_eq!(
            listing::rejected(store, TENANT, "below", 10).unwrap(),
            [rejected]
        );
        assert!(
            listing::rejected(store, TENANT, "s", 10)
                .unwrap()
                .is_empty()
        );
        assert_eq!(
            outlets::after_containment(store, 1, EntryIndex(0), 10).unwrap(),
            [rejected, denied]
        );
    }
}

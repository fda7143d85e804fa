//! Who may let a held call run: its own person, in the agent or with a passkey, or a second one.

use proofline_ledger::Refusal;
use proofline_proto::built_in::{
    self, AWAITS_CONFIRMATION, CONFIRMED_IN_AGENT, CONFIRMED_WITH_PASSKEY,
};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};

use crate::{
    deciding::{activate, findings, replayed, with_tool},
    passkeys::{Device, enrol, raise, verify_commands},
    world::*,
};

const RAN_DESPITE_BLOCK: &str = "built-in/ran-despite-block";
const RULES: &str = r#"
    @id("own") @containment("require_approval") @approver("initiator") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.tool like "own*" };
    @id("shared") @containment("require_approval") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.tool like "*shared" };
    @id("sign-in") @containment("step_up") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.tool like "*stale" };
    @id("new") @containment("alert") @severity("low")
    forbid(principal, action in Action::"intent", resource) when { context.first_seen_tool };"#;

struct Log {
    world: World,
    collector: Collector,
}

impl Log {
    fn new() -> Self {
        let (mut world, collector) = World::with_collector();
        raise(&mut world, 4);
        activate(&mut world, RULES).unwrap();
        Self { world, collector }
    }

    fn append(&mut self, event: v1::Event) -> (u64, v1::EventReceipt) {
        let mut receipt = self.collector.append(&mut self.world, vec![event]).unwrap();
        (receipt.first_index, receipt.events.remove(0))
    }

    /// Reports that a call succeeded, and returns the findings on that.
    fn run(&mut self, intent: &v1::Event) -> Vec<v1::Finding> {
        let outcome = v1::ActionOutcome {
            intent_event_id: intent.event_id.clone(),
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let event = v1::Event {
            body: Some(Body::ActionOutcome(outcome)),
            ..event("s", "agent-1")
        };
        self.append(event).1.findings
    }

    /// Has a call held, and returns the confirmation of it.
    fn hold(&mut self, tool: &str) -> v1::ResolveApproval {
        let (intent_index, receipt) = self.append(with_tool("s", tool));
        assert_eq!(receipt.verdict(), Verdict::RequireApproval);
        v1::ResolveApproval {
            tenant_id: TENANT.to_owned(),
            session_id: "s".to_owned(),
            intent_index,
            action_digest: receipt.action_digest,
            verdict: Verdict::Allow.into(),
            expires_unix_ns: self.world.now + 600 * SECOND_NS,
            reason: "mine".to_owned(),
            confirmation: true,
            scope_until_unix_ns: 0,
            approvers: Vec::new(),
            partial: false,
        }
    }

    /// Enrols a passkey that only confirms.
    fn device(&mut self, seed: u16, subject: &str) -> Device {
        let device = Device::new(&format!("developer-{seed}"), seed);
        let mut enrolment = device.enrolment(subject);
        enrolment.tenants[0].confirms_only = true;
        enrol(&mut self.world, enrolment).unwrap();
        device
    }
}

fn in_agent(tool: &str) -> v1::Event {
    v1::Event {
        can_confirm: true,
        ..with_tool("s", tool)
    }
}

fn requester() -> String {
    let attribution = event("s", "agent-1").attribution.unwrap();
    attribution.initiator.unwrap().subject
}

#[test]
fn agent_asks_only_if_every_holding_rule_allows_it() {
    for (event, asks) in [
        (in_agent("own"), true),
        (with_tool("s", "own"), false),
        (in_agent("shared"), false),
        (in_agent("own-shared"), false),
        (in_agent("own-stale"), false),
    ] {
        let mut log = Log::new();
        let (_, receipt) = log.append(event.clone());
        assert_eq!(receipt.verdict(), Verdict::RequireApproval);
        assert_eq!(
            built_in::is_among(AWAITS_CONFIRMATION, &receipt.findings),
            asks
        );
        assert_eq!(
            receipt.action_digest.is_empty(),
            asks,
            "a responder is asked otherwise"
        );

        let ran = log.run(&event);
        assert_eq!(built_in::is_among(CONFIRMED_IN_AGENT, &ran), asks);
        assert_eq!(built_in::is_among(RAN_DESPITE_BLOCK, &ran), !asks);
        replayed(&log.world);
    }
}

#[test]
fn only_a_person_confirms() {
    let mut event = in_agent("own");
    let initiator = event.attribution.as_mut().unwrap().initiator.as_mut();
    initiator.unwrap().set_kind(v1::PrincipalKind::Service);

    let (_, receipt) = Log::new().append(event);
    assert!(!built_in::is_among(AWAITS_CONFIRMATION, &receipt.findings));
}

#[test]
fn passkey_confirms_one_call_and_teaches_nothing() {
    let mut log = Log::new();
    let device = log.device(1, &requester());
    let confirmation = Action::ResolveApproval(log.hold("own"));
    device.command(&mut log.world, confirmation).unwrap();

    let (_, allowed) = log.append(with_tool("s", "own"));
    assert_eq!(allowed.verdict(), Verdict::Allow);
    assert!(built_in::is_among(
        CONFIRMED_WITH_PASSKEY,
        &allowed.findings
    ));
    assert!(
        allowed
            .findings
            .iter()
            .all(|finding| finding.kind() != v1::FindingKind::Approved)
    );

    let (_, again) = log.append(with_tool("s", "own"));
    assert_eq!(again.verdict(), Verdict::RequireApproval);
    assert_eq!(findings(&again), ["new", "own"]);
    replayed(&log.world);
    verify_commands(&log.world);
}

#[test]
fn nobody_else_confirms_and_no_key_file_does() {
    let mut log = Log::new();
    let own = log.device(1, &requester());
    let colleague = log.device(2, "u-colleague");
    let confirmation = log.hold("own");
    let shared = log.hold("own-shared");
    let scoped = v1::ResolveApproval {
        scope_until_unix_ns: log.world.now + SECOND_NS * 600,
        ..confirmation.clone()
    };

    let world = &mut log.world;
    for refused in [
        colleague.command(world, Action::ResolveApproval(confirmation.clone())),
        world.command(&[RESPONDER], Action::ResolveApproval(confirmation)),
        own.command(world, Action::ResolveApproval(shared)),
        own.command(world, Action::ResolveApproval(scoped)),
    ] {
        assert!(matches!(refused, Err(Refusal::Malformed(_))), "{refused:?}");
    }
}

#[test]
fn confirming_passkey_is_no_responder() {
    let mut log = Log::new();
    let colleague = log.device(2, "u-colleague");
    let approval = v1::ResolveApproval {
        confirmation: false,
        ..log.hold("shared")
    };
    let incident = v1::OpenIncident {
        tenant_id: TENANT.to_owned(),
        ..Default::default()
    };

    for action in [
        Action::ResolveApproval(approval),
        Action::OpenIncident(incident),
    ] {
        let refused = colleague.command(&mut log.world, action);
        assert!(
            matches!(refused, Err(Refusal::OperatorLacksRole { .. })),
            "{refused:?}"
        );
    }
}

#[test]
fn confirmation_is_void_once_a_rule_needs_a_second_person() {
    let mut log = Log::new();
    let device = log.device(1, &requester());
    let confirmation = Action::ResolveApproval(log.hold("own"));
    device.command(&mut log.world, confirmation).unwrap();

    activate(
        &mut log.world,
        &RULES.replace(r#"@approver("initiator")"#, ""),
    )
    .unwrap();
    let (_, receipt) = log.append(with_tool("s", "own"));
    assert_eq!(receipt.verdict(), Verdict::RequireApproval);
}

#[test]
fn older_log_refuses_the_annotation() {
    let (mut world, _) = World::with_collector();
    raise(&mut world, 3);
    assert!(matches!(
        activate(&mut world, RULES),
        Err(Refusal::BadRules { .. })
    ));
}

#[test]
fn outcome_teaches_no_more_than_its_intent() {
    let observing = RULES.replace(r#"@id("shared")"#, r#"@id("shared") @mode("observe")"#);
    for (tool, is_learned) in [("ordinary", true), ("own", false), ("shared", false)] {
        let mut log = Log::new();
        activate(&mut log.world, &observing).unwrap();
        let call = in_agent(tool);
        log.append(call.clone());
        log.run(&call);

        let (_, again) = log.append(in_agent(tool));
        assert_eq!(
            findings(&again).contains(&"new".to_owned()),
            !is_learned,
            "{tool}"
        );
    }
}

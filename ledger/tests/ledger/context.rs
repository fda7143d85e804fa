//! Apply version 3: a session's purpose and credential, history, and credentials that only the
//! agent reported.

use proofline_ledger::{Refusal, Replay};
use proofline_proto::v1::{
    self, RejectionReason, TargetKind, Vantage, Verdict, command::Action, event::Body,
};
use proofline_testing::assert_error;

use crate::{deciding::activate, world::*};

const PACK: &str = include_str!("../../../client/rules/proofline.cedar");

struct GuardedWorld {
    world: World,
    collector: Collector,
    events: u128,
}

impl GuardedWorld {
    fn under(to: u32) -> Self {
        let (mut world, collector) = World::with_collector();
        world
            .command(
                &[ALICE, BOB],
                Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                    to,
                    reason: String::new(),
                }),
            )
            .unwrap();
        let rules = proofline_ledger::RuleSet::parse(PACK)
            .unwrap()
            .for_version(to)
            .unwrap();
        activate(&mut world, rules.text()).unwrap();
        for (id, tools) in [("reading", &["read"][..]), ("paying", &["read", "pay"])] {
            let (tenant_id, purpose_id, allowed_tools) = (
                TENANT.to_owned(),
                id.to_owned(),
                tools.iter().map(ToString::to_string).collect(),
            );
            let amount_max_minor = if to >= 3 { 500 } else { 0 };
            let purpose = v1::DeclarePurpose {
                tenant_id,
                purpose_id,
                allowed_tools,
                amount_max_minor,
                ..Default::default()
            };
            world
                .command(&[ALICE, BOB], Action::DeclarePurpose(purpose))
                .unwrap();
        }
        let mut guarded = Self {
            world,
            collector,
            events: 0,
        };
        guarded.register(false).unwrap();
        guarded
    }

    fn register(&mut self, no_history: bool) -> Result<u64, Refusal> {
        let vantages = vec![
            Vantage::GatewayObserved.into(),
            Vantage::SelfReported.into(),
        ];
        self.world.command(
            &[ALICE, BOB],
            Action::RegisterCollector(v1::RegisterCollector {
                vantages,
                no_history,
                ..self.collector.scope()
            }),
        )
    }

    fn append(&mut self, event: v1::Event) -> (v1::EventReceipt, v1::Decision) {
        self.events += 1;
        let event = v1::Event {
            event_id: self.events.to_be_bytes().to_vec(),
            ..event
        };
        let mut receipt = self.collector.append(&mut self.world, vec![event]).unwrap();
        (
            receipt.events.remove(0),
            self.world
                .entry(receipt.first_index)
                .decision
                .unwrap_or_default(),
        )
    }

    fn verdict(&mut self, event: v1::Event) -> Verdict {
        let (receipt, _) = self.append(event);
        assert_eq!(
            receipt.rejection(),
            RejectionReason::Unspecified,
            "{receipt:?}"
        );
        receipt.verdict()
    }

    fn rules(&mut self, event: v1::Event) -> Vec<String> {
        self.append(event)
            .0
            .findings
            .into_iter()
            .map(|finding| finding.rule_id)
            .collect()
    }

    fn assert_replays(&self) {
        let mut replay = Replay::new().unwrap();
        self.world
            .entries()
            .into_iter()
            .for_each(|entry| replay.push(entry.into()).unwrap());
        assert_eq!(
            replay.finish().unwrap().0.state_digest(),
            self.world.ledger.state_digest()
        );
    }
}

/// A self-reported call. `path` is `SESSION` or `PARENT/SESSION`.
fn call(path: &str, tool: &str, purpose: &str) -> v1::Event {
    let (parent, session) = path.split_once('/').unwrap_or(("", path));
    let mut event = v1::Event {
        vantage: Vantage::SelfReported.into(),
        ..event(session, "agent")
    };
    parent.clone_into(&mut event.session.as_mut().unwrap().parent_session_id);
    purpose.clone_into(&mut event.attribution.as_mut().unwrap().purpose_id);
    tool.clone_into(&mut intent(&mut event).tool.as_mut().unwrap().name);
    event
}

fn intent(event: &mut v1::Event) -> &mut v1::ActionIntent {
    let Some(Body::ActionIntent(intent)) = &mut event.body else {
        panic!("not an intent")
    };
    intent
}

fn declaring(session: &str, purpose: &str) -> v1::Event {
    let body = Body::IntentDeclared(v1::IntentDeclared {
        declared_purpose: purpose.to_owned(),
        ..Default::default()
    });
    v1::Event {
        body: Some(body),
        ..call(session, "", "")
    }
}

fn with_token(mut event: v1::Event) -> v1::Event {
    event.attribution.as_mut().unwrap().credential = Some(v1::Credential {
        credential_id: "tok".to_owned(),
        ..Default::default()
    });
    event
}

fn history(event: v1::Event) -> v1::Event {
    v1::Event {
        history: true,
        observed_unix_ns: START_NS - 9_000 * HOUR_NS,
        ..event
    }
}

#[test]
fn agent_cannot_drop_or_widen_its_purpose() {
    let mut guarded = GuardedWorld::under(3);
    assert_eq!(
        guarded.verdict(call("s", "read", "reading")),
        Verdict::Allow
    );
    guarded.verdict(declaring("s", "paying"));
    for (path, purpose) in [
        ("s", ""),
        ("s", "paying"),
        ("s", "undeclared"),
        ("s/child", "paying"),
        ("child/grandchild", ""),
    ] {
        assert_eq!(
            guarded.verdict(call(path, "pay", purpose)),
            Verdict::Deny,
            "{path} {purpose}"
        );
        assert_eq!(
            guarded.verdict(call(path, "read", purpose)),
            Verdict::Allow,
            "{path} {purpose}"
        );
    }
    assert_eq!(
        guarded.append(call("s", "read", "")).1.purpose_id,
        "reading"
    );
    guarded.world.reopen();
    assert_eq!(guarded.verdict(call("s", "pay", "")), Verdict::Deny);
    guarded.assert_replays();
}

#[test]
fn declared_intent_binds_until_gateway_resets() {
    let mut guarded = GuardedWorld::under(3);
    guarded.verdict(declaring("s", "answer the customer"));
    assert_eq!(guarded.verdict(call("s", "pay", "")), Verdict::Allow);
    guarded.verdict(declaring("s", "reading"));
    assert_eq!(guarded.verdict(call("s", "pay", "")), Verdict::Deny);
    let of_gateway = |event| v1::Event {
        vantage: Vantage::GatewayObserved.into(),
        ..event
    };
    assert_eq!(
        guarded.verdict(of_gateway(call("s/child", "pay", "paying"))),
        Verdict::Deny,
        "its parent still limits it"
    );
    assert_eq!(
        guarded.verdict(of_gateway(call("s", "pay", "paying"))),
        Verdict::Allow
    );
    let mut large = call("s", "pay", "");
    assert_eq!(guarded.verdict(large.clone()), Verdict::Allow);
    intent(&mut large).amount_minor = 501;
    assert_eq!(guarded.verdict(large), Verdict::Deny);
}

#[test]
fn before_upgrade_only_named_purpose_counts() {
    let mut guarded = GuardedWorld::under(2);
    assert_eq!(
        (
            guarded.verdict(call("s", "pay", "reading")),
            guarded.verdict(call("s", "pay", ""))
        ),
        (Verdict::Deny, Verdict::Allow)
    );
    assert_ne!(
        guarded
            .append(history(call("old", "read", "")))
            .0
            .rejection(),
        RejectionReason::Unspecified
    );
    assert_error(guarded.register(true), "LaterVersion");
}

#[test]
fn contained_credential_stops_only_its_sessions() {
    for (version, expected) in [(2, Verdict::Allow), (3, Verdict::Deny)] {
        let mut guarded = GuardedWorld::under(version);
        guarded.verdict(with_token(call("s", "read", "")));
        assert_eq!(
            guarded.append(call("s/child", "read", "")).1.credential_id,
            if version == 3 { "tok" } else { "" }
        );
        let target = Some(v1::Target {
            kind: TargetKind::Credential.into(),
            tenant_id: TENANT.to_owned(),
            id: "tok".to_owned(),
        });
        let contain = v1::Contain {
            target,
            action: v1::ContainmentAction::RevokeCredential.into(),
            reason: "leaked".to_owned(),
            ..Default::default()
        };
        guarded
            .world
            .command(&[RESPONDER], Action::Contain(contain))
            .unwrap();
        assert_eq!(
            ["s", "s/child", "other"].map(|path| guarded.verdict(call(path, "read", ""))),
            [expected, expected, Verdict::Allow]
        );
        guarded.assert_replays();
    }
}

#[test]
fn tool_drifts_per_agent_until_accepted() {
    let mut guarded = GuardedWorld::under(3);
    for digest in [1, 2] {
        let defined = v1::ToolDefined {
            name: "read".to_owned(),
            definition_sha256: vec![digest; 32],
            ..Default::default()
        };
        guarded.verdict(v1::Event {
            body: Some(Body::ToolDefined(defined)),
            ..call("s", "", "")
        });
        assert_eq!(
            guarded
                .rules(call("s", "read", ""))
                .contains(&"ASI04-tool-drift".to_owned()),
            digest == 2
        );
    }
    let mut of_other = call("t", "read", "");
    "other".clone_into(
        &mut of_other
            .attribution
            .as_mut()
            .unwrap()
            .agent
            .as_mut()
            .unwrap()
            .agent_id,
    );
    assert_eq!(guarded.verdict(of_other), Verdict::Allow);
    let listed = |guarded: &GuardedWorld| {
        proofline_ledger::listing::tools(&guarded.world.store, TENANT, &[], 10)
            .unwrap()
            .0
    };
    assert!(
        matches!(listed(&guarded).as_slice(), [tool] if tool.drift && tool.reported_by == "agent")
    );
    let (tenant_id, tool_name, reason) =
        (TENANT.to_owned(), "read".to_owned(), "a release".to_owned());
    let accept = v1::PinTool {
        tenant_id,
        tool_name,
        definition_sha256: vec![2; 32],
        beside_others: true,
        reason,
        ..Default::default()
    };
    guarded
        .world
        .command(&[ALICE, BOB], Action::PinTool(accept))
        .unwrap();
    assert_eq!(guarded.verdict(call("s", "read", "")), Verdict::Allow);
    assert!(
        matches!(listed(&guarded).as_slice(), [tool] if !tool.drift && tool.pinned_sha256.len() == 2)
    );
    guarded.assert_replays();
}

#[test]
fn history_gets_findings_without_live_effects() {
    let mut guarded = GuardedWorld::under(3);
    let production = |path: &str| {
        let (mut event, environment) = (call(path, "read", ""), v1::Environment::Production.into());
        let (uri, classification) = (
            "db://salaries".to_owned(),
            v1::Classification::Confidential.into(),
        );
        intent(&mut event).resources.push(v1::Resource {
            uri,
            environment,
            classification,
            ..Default::default()
        });
        intent(&mut event).action_digest = vec![1; 32];
        event
    };
    let (receipt, _) = guarded.append(history(production("s")));
    assert_eq!(
        (receipt.verdict(), receipt.findings[0].rule_id.as_str()),
        (Verdict::Unspecified, "D02-new-production-data")
    );
    assert!(
        receipt.action_digest.is_empty(),
        "there is nothing to approve"
    );
    // Enough denials to suspend the session and to quarantine its agent.
    let findings: Vec<_> = (0..60)
        .flat_map(|_| {
            guarded
                .append(history(call("s", "pay", "reading")))
                .0
                .findings
        })
        .collect();
    assert!(
        findings
            .iter()
            .any(|it| it.rule_id == "ASI01-outside-purpose")
            && findings.iter().all(|it| it.containment_id == 0)
    );
    assert_eq!(guarded.verdict(call("s", "pay", "")), Verdict::Allow);
    assert_eq!(
        guarded.rules(production("s"))[0],
        "D02-new-production-data",
        "it has taught no baseline"
    );
    guarded.register(true).unwrap();
    assert_eq!(
        guarded.append(history(call("s", "read", ""))).0.rejection(),
        RejectionReason::HistoryOutOfScope
    );
    guarded.assert_replays();
}

#[test]
fn history_is_judged_at_its_observed_time() {
    let mut guarded = GuardedWorld::under(3);
    // Tuesday, 7 November 2023.
    let at = |hour: u64| {
        let mut event = v1::Event {
            observed_unix_ns: 1_699_315_200 * SECOND_NS + hour * HOUR_NS,
            ..history(call("s", "drop", ""))
        };
        intent(&mut event).verb = v1::ActionVerb::ResourceDelete.into();
        intent(&mut event).resources.push(v1::Resource {
            uri: "db://x".to_owned(),
            environment: v1::Environment::Production.into(),
            ..Default::default()
        });
        event
    };
    assert_eq!(
        [3, 12].map(|hour| guarded
            .rules(at(hour))
            .contains(&"D01-admin-at-night".to_owned())),
        [true, false]
    );
}

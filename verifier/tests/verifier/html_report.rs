//! The HTML report: its content and order.

use proofline_proto::v1;
use proofline_verifier::{HtmlReport, Integrity, Policy, Watch, WatchState};
use v1::Dimension as D;
use v1::LineageDirection as Way;
use v1::command::Action;
use v1::entry_core::Body;
use v1::event::Body as EventBody;

use crate::evidence_file::{EvidenceFile, intent};
use crate::lineage::{Lineage, question};
use crate::world::{START_NS, TENANT, World, alice, bob, event, gateway, policy};

/// Makes the page about the answer to a question; without keys about every entry.
fn page(world: &World, starts: &[(D, &str)]) -> String {
    let lineage = Lineage::commit(world.clone());
    let pages = lineage.answer(&question(starts, Way::Unspecified, 0), 1_000);
    let file = EvidenceFile::new(&lineage, &pages).pack();
    let mut page = HtmlReport::default();
    let report = page.verify(
        "/home/author/x.evidence.zip",
        &file,
        &Policy::parse(policy().as_bytes()).unwrap(),
        None,
    );
    assert_eq!(report.integrity(), Integrity::Verified, "{report}");
    page.render().unwrap()
}

fn decided(verdict: v1::Verdict, rules: &[&str]) -> v1::Decision {
    let finding = |rule: &&str| v1::Finding {
        rule_id: (*rule).to_owned(),
        severity: v1::Severity::High.into(),
        ..Default::default()
    };
    v1::Decision {
        verdict: verdict.into(),
        findings: rules.iter().map(finding).collect(),
        ..Default::default()
    }
}

/// Activates rules, and returns the digest that their decisions carry.
fn activate(world: &mut World, rules: &str) -> Vec<u8> {
    let activation = v1::ActivateRules {
        rules: rules.to_owned(),
        ..Default::default()
    };
    world.command(Action::ActivateRules(activation), &[&alice(), &bob()]);

    let mut hasher = blake3::Hasher::new_derive_key("proofline/v1 rule set");
    for text in ["", include_str!("../../src/model/rules/schema.txt"), rules] {
        hasher.update(&(text.len() as u64).to_be_bytes());
        hasher.update(text.as_bytes());
    }
    hasher.finalize().as_bytes().to_vec()
}

fn with(body: EventBody, number: u8) -> v1::Event {
    v1::Event {
        body: Some(body),
        ..event("s-main", number)
    }
}

/// A call that two collectors saw, a denial, a pending payment, and an unconfirmed report of a
/// connector.
fn session() -> World {
    let mut world = World::new();
    world.batch(
        &gateway(),
        &[intent("s-main", 1, "search", "crm://customers/7")],
    );
    world.decision = Some(decided(v1::Verdict::Deny, &["D03-unknown-server", "mine"]));
    world.batch(
        &gateway(),
        &[intent("s-main", 2, "export", "crm://customers/all")],
    );
    world.decision = Some(decided(
        v1::Verdict::RequireApproval,
        &["ASI09-large-payment"],
    ));
    let payment = v1::ActionIntent {
        verb: v1::ActionVerb::Payment.into(),
        amount_minor: 12_900,
        ..Default::default()
    };
    world.batch(&gateway(), &[with(EventBody::ActionIntent(payment), 3)]);
    world.decision = Some(v1::Decision {
        same_call_as: 2,
        ..decided(v1::Verdict::Allow, &[])
    });
    world.batch(
        &gateway(),
        &[intent("s-main", 4, "search", "crm://customers/7")],
    );
    let watch = Watch {
        connector: "hooks".to_owned(),
        since_unix_ns: START_NS,
        state: WatchState::Watching { next_within_s: 10 },
    };
    world.batch(
        &gateway(),
        &[with(EventBody::Annotation(watch.to_annotation()), 5)],
    );
    world
}

#[test]
fn session_page_has_answer_first_proofs_last() {
    let page = page(&session(), &[(D::Session, "s-main")]);
    let parts = [
        "<h1>Session s-main, tenant acme</h1>",
        ">x.evidence.zip (evidence)<",
        "Integrity: verified",
        "Completeness: complete",
        "Agent <strong>planner</strong> acted for <strong>u-7</strong> on 14 November 2023, \
         22:13:20 to 22:13:20",
        "recorded 3 events, with 3 calls: <strong>1 denied, 1 waiting, 1 allowed</strong>.",
        "The record is complete and unaltered.",
        "Monitoring gap: s-main, from 2023-11-14T22:13:20Z on.",
        "<h2>Denials",
        "export crm://customers/all",
        ">D03-unknown-server; mine<",
        "payment (12900 minor units)",
        "<h2>Timeline",
        " on behalf of ",
        "search crm://customers/7; also reported by a gateway (entry 5)",
        "<span class=\"deny\">denied</span>",
        "<span class=\"wait\">waiting</span>",
        "<h2>Findings by rule",
        "<svg",
        "<h2>Control mapping",
        "<h2>Appendix",
        "keys-carried",
    ];
    let mut rest = page.as_str();
    for part in parts {
        rest = rest
            .split_once(part)
            .unwrap_or_else(|| panic!("{part} is not behind the others: {page}"))
            .1;
    }
    assert!(!page.contains("/home/author") && !page.contains("proofline.watch"));
    let (_, timeline) = page.split_once("<h2>Timeline").unwrap();
    let (timeline, _) = timeline.split_once("</table>").unwrap();
    assert_eq!(
        timeline.matches("<tr><td").count(),
        3,
        "one row for each call: {timeline}"
    );
}

#[test]
fn outcome_after_a_containment_is_no_denial() {
    let mut world = World::new();
    world.batch(&gateway(), &[intent("s-main", 1, "refund", "crm://7")]);
    let mut contained = decided(v1::Verdict::Deny, &["built-in/contained"]);
    for finding in &mut contained.findings {
        finding.kind = v1::FindingKind::BuiltIn.into();
    }
    world.decision = Some(contained);
    let outcome = v1::ActionOutcome {
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    world.batch(&gateway(), &[with(EventBody::ActionOutcome(outcome), 2)]);

    let page = page(&world, &[(D::Session, "s-main")]);
    for part in [
        "with 1 call: <strong>1 allowed</strong>.",
        "No actions were denied",
        ">after containment<",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
}

#[test]
fn empty_answer_is_not_shown_as_success() {
    let page = page(&session(), &[(D::Session, "s-mian")]);
    assert!(
        page.contains(
            "<span class=\"verdict open\">Proven: no entry carries this id. Check its \
             spelling.</span>"
        ),
        "{page}"
    );
    assert!(page.contains("<h1>Session s-mian, tenant acme</h1>"));
    assert!(!page.contains("Completeness: complete") && !page.contains("<h2>Timeline"));
}

#[test]
fn control_counts_only_its_own_entries() {
    let row = |page: &str, control: &str| {
        let (_, rest) = page.split_once(&format!("<tr><td class=\"t\">{control}</td>"))?;
        Some(
            rest.split_once("</td></tr>")?
                .0
                .rsplit_once('>')?
                .1
                .to_owned(),
        )
    };
    let mut world = World::new();
    world.decision = Some(decided(v1::Verdict::Allow, &["built-in/observed-time-gap"]));
    world.batch(&gateway(), &[event("s-main", 1), event("s-main", 2)]);
    let before = page(&world, &[]);
    assert_eq!(
        row(&before, "SOC2-CC8.1").as_deref(),
        Some("1 change"),
        "the collector's registration"
    );
    assert_eq!(row(&before, "SOC2-CC7.2"), None, "no rule found anything");
    assert_eq!(row(&before, "CSF-PR.PS-04").as_deref(), Some("2 events"));
    let agent = v1::RegisterAgent {
        tenant_id: TENANT.to_owned(),
        agent_id: "planner".to_owned(),
        ..Default::default()
    };
    world.command(Action::RegisterAgent(agent), &[&alice()]);
    world.decision = Some(v1::Decision {
        rule_set_digest: activate(
            &mut world,
            r#"@id("mine") @asi("ASI04") forbid(principal, action, resource);"#,
        ),
        ..decided(v1::Verdict::Deny, &["mine", "D01-admin-at-night"])
    });
    world.batch(&gateway(), &[event("s-main", 3)]);
    let after = page(&world, &[]);
    assert_eq!(row(&after, "SOC2-CC8.1").as_deref(), Some("3 changes"));
    assert_eq!(row(&after, "ASI04").as_deref(), Some("1 finding"));
    assert_eq!(
        row(&after, "ASI03"),
        None,
        "a shipped rule of that id is not active"
    );
}

#[test]
fn change_management_counts_only_changes() {
    let mut world = World::new();
    let agent = v1::RegisterAgent {
        tenant_id: TENANT.to_owned(),
        agent_id: "planner".to_owned(),
        ..Default::default()
    };
    world.command(Action::RegisterAgent(agent), &[&alice()]);
    world.batch(&gateway(), &[event("s-main", 1)]);
    let of = |id: &str| proofline_verifier::Control::find(id).unwrap();
    let speaking = |id: &str| {
        let entries = world
            .entries
            .iter()
            .map(|bytes| proofline_verifier::LogEntry::parse(bytes).unwrap());
        entries.filter(|entry| of(id).takes_entry(entry)).count()
    };
    assert_eq!(
        (speaking("SOC2-CC8.1"), speaking("CSF-PR.PS-04")),
        (2, 1),
        "the collector and the agent; the event"
    );
    assert_eq!(
        speaking("EU-AI-ACT-19"),
        world.entries.len() - 1,
        "all but the genesis"
    );
}

/// Markup that names the field in which it stands.
fn hostile(field: &str) -> String {
    format!("<i>{field}\u{202e}</td>")
}

fn hostile_bodies() -> Vec<EventBody> {
    vec![
        EventBody::ModelCall(v1::ModelCall {
            request_model: hostile("model"),
            ..Default::default()
        }),
        EventBody::MemoryAccess(v1::MemoryAccess {
            store_id: hostile("store"),
            record_id: hostile("record"),
            ..Default::default()
        }),
        EventBody::SubAgentSpawned(v1::SubAgentSpawned {
            child_session_id: hostile("child"),
            child_agent_id: hostile("coder"),
            ..Default::default()
        }),
        EventBody::HandedOff(v1::HandedOff {
            to_session_id: hostile("next"),
            ..Default::default()
        }),
        EventBody::McpConnected(v1::McpConnected {
            server_id: hostile("server"),
            ..Default::default()
        }),
        EventBody::ToolDefined(v1::ToolDefined {
            name: hostile("defined"),
            ..Default::default()
        }),
        EventBody::AgentSeen(v1::AgentSeen {
            description: hostile("description"),
        }),
        EventBody::Annotation(v1::Annotation {
            key: hostile("key"),
            value: hostile("value"),
        }),
    ]
}

#[test]
fn hostile_text_stays_text_in_every_field() {
    let mut world = World::new();
    let mut first = intent(
        &hostile("session"),
        1,
        &hostile("tool"),
        &hostile("resource"),
    );
    let attribution = first.attribution.as_mut().unwrap();
    attribution.agent.as_mut().unwrap().agent_id = hostile("agent");
    let initiator = attribution.initiator.as_mut().unwrap();
    (initiator.issuer, initiator.subject) = (hostile("issuer"), hostile("subject"));
    world.decision = Some(decided(v1::Verdict::Deny, &[&hostile("rule")]));
    world.batch(&gateway(), &[first]);
    let events: Vec<_> = hostile_bodies()
        .into_iter()
        .zip(2..)
        .map(|(body, number)| with(body, number))
        .collect();
    world.batch(&gateway(), &events);
    let agent = v1::RegisterAgent {
        tenant_id: TENANT.to_owned(),
        agent_id: hostile("registered"),
        ..Default::default()
    };
    world.command(Action::RegisterAgent(agent), &[&alice()]);
    let target = v1::Target {
        kind: v1::TargetKind::Session.into(),
        tenant_id: TENANT.to_owned(),
        id: hostile("target"),
    };
    let containment = v1::Containment {
        containment_id: 1,
        targets: vec![target],
        reason: hostile("reason"),
        ..Default::default()
    };
    world.append(Body::Containment(containment), None);
    let fields = "session tool resource agent issuer subject rule model store record child coder \
                  next server defined description key value registered target reason";
    let every = page(&world, &[]);
    for field in fields.split(' ') {
        assert!(
            every.contains(&format!("&lt;i&gt;{field}\\u{{202e}}&lt;/td&gt;")),
            "{field} is not shown: {every}"
        );
    }
    let titled = page(&world, &[(D::Session, hostile("session").as_str())]);
    assert!(titled.contains("<h1>Session &lt;i&gt;session"));
    for page in [every, titled] {
        assert!(
            !page.contains("<i>") && !page.contains('\u{202e}'),
            "{page}"
        );
    }
}

//! Rules from the command line: their activation by two signers, their verdicts, and an approval
//! that lets one action through.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, expect,
    inputs::{PAYMENT_RULES, intent, random_id},
    prelude::*,
};
use proofline_proto::v1;
use prost::Message as _;
use serde_json::Value;
use v1::event::Body;

/// Simulates and activates, as two persons would.
fn activate(kit: &Kit, rules: &str) -> u64 {
    let (rules, report) = (kit.write("rules.cedar", rules), kit.path("simulation.json"));
    kit.json(&["rules", "simulate", &rules, "--out", &report]);

    let alone = kit.proofline(&[
        "rules",
        "activate",
        &rules,
        "--simulation",
        &report,
        "--reason",
        "a test",
        "--signer",
        &kit.signer("alice"),
    ]);
    assert_eq!(alone.exit_code, 6, "one registrar is not enough");

    kit.activate(&[&rules, "--simulation", &report])
        .parse()
        .unwrap()
}

fn outcome(of: &v1::Event) -> v1::Event {
    let body = v1::ActionOutcome {
        intent_event_id: of.event_id.clone(),
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    v1::Event {
        event_id: random_id(),
        body: Some(Body::ActionOutcome(body)),
        ..of.clone()
    }
}

#[tokio::test]
async fn activated_rules_decide_proposals() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let allowed = kit
        .propose(
            0,
            &mut gateway,
            intent("s-1", v1::ActionVerb::ResourceDelete, 0),
        )
        .await;
    assert_eq!(
        allowed.verdict(),
        v1::Verdict::Allow,
        "no rules are in force"
    );
    let activated = activate(&kit, PAYMENT_RULES);
    let shown = kit.json(&["rules", "show"]);
    assert_eq!(shown["rule_set"]["activated_index"], activated.to_string());
    assert_eq!(shown["rules"], PAYMENT_RULES);

    let ran = kit
        .propose(0, &mut gateway, intent("s-1", v1::ActionVerb::ToolCall, 0))
        .await;
    assert_eq!(ran.verdict(), v1::Verdict::Allow);
    let dropped = kit
        .propose(
            0,
            &mut gateway,
            intent("s-1", v1::ActionVerb::ResourceDelete, 0),
        )
        .await;
    assert_eq!(dropped.verdict(), v1::Verdict::Deny);
    let contained = kit
        .propose(0, &mut gateway, intent("s-1", v1::ActionVerb::ToolCall, 0))
        .await;
    assert_eq!(
        contained.verdict(),
        v1::Verdict::Deny,
        "the session is revoked"
    );

    let list = kit.json(&["contain", "list", "--tenant", TENANT]);
    assert_eq!(list["containments"][0]["reason"], "rule drops");
    assert_eq!(
        list["containments"][0]["cause_index"],
        dropped.index.to_string()
    );
    let holds = kit.json(&["payload", "hold", "list", "--tenant", TENANT]);
    assert_eq!(holds["holds"][0]["matter"], "containment 1");
    let replayed = kit.json(&["evidence", "replay"]);
    assert_eq!(replayed["divergence"], Value::Null);
}

#[tokio::test]
async fn decision_facts_match_the_entry_commitment() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    activate(&kit, PAYMENT_RULES);
    let denied = kit
        .propose(
            0,
            &mut gateway,
            intent("s-1", v1::ActionVerb::ResourceDelete, 0),
        )
        .await;
    kit.publish();
    let mut audit = kit.audit(0, "admin");
    let exact = audit
        .get_facts(v1::GetFactsRequest {
            index: denied.index,
        })
        .await
        .unwrap()
        .into_inner()
        .facts;
    let entry = audit
        .get_entry(v1::GetEntryRequest {
            index: denied.index,
        })
        .await
        .unwrap()
        .into_inner()
        .entry;
    let entry = v1::Entry::decode(entry.as_slice()).unwrap();
    let decision = v1::EntryCore::decode(entry.core).unwrap().decision.unwrap();
    assert_eq!(
        blake3::derive_key("proofline/v1 facts", &exact).as_slice(),
        decision.facts_digest
    );
    let (file, policy) = (kit.plan().root.join("one.decision"), kit.plan().policy());
    kit.json(&[
        "evidence",
        "decision",
        "export",
        &denied.index.to_string(),
        "--out",
        file.to_str().unwrap(),
    ]);
    let again = kit.json(&[
        "evidence",
        "decision",
        "check",
        file.to_str().unwrap(),
        "--policy",
        policy.to_str().unwrap(),
    ]);
    assert_eq!(
        (&again["recorded"][0], &again["again"][0]),
        (&Value::from("drops"), &Value::from("drops"))
    );
    let forged = fs::read_to_string(&file)
        .unwrap()
        .replace("resource_delete", "resource_write");
    fs::write(&file, forged).unwrap();
    let wrong = kit.proofline(&[
        "evidence",
        "decision",
        "check",
        file.to_str().unwrap(),
        "--policy",
        policy.to_str().unwrap(),
    ]);
    assert_eq!(wrong.exit_code, 3, "these are other rules");
    let facts = v1::Facts::decode(exact.as_slice()).unwrap();
    assert_eq!(
        (facts.action.as_str(), facts.session_calls),
        ("resource_delete", 1)
    );
}

#[tokio::test]
async fn payment_needs_a_single_use_approval() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    activate(&kit, PAYMENT_RULES);
    let payment = || intent("s-1", v1::ActionVerb::Payment, 5_000);
    let asked = kit.propose(0, &mut gateway, payment()).await;
    assert_eq!(
        (asked.verdict(), asked.action_digest.len()),
        (v1::Verdict::RequireApproval, 32)
    );
    let waiting = kit.json(&["approval", "list", "--tenant", TENANT]);
    assert_eq!(
        waiting["approvals"][0]["intent_index"],
        asked.index.to_string()
    );
    let (index, signer) = (asked.index.to_string(), kit.signer("rita"));
    let grant = [
        "approval",
        "grant",
        &index,
        "--tenant",
        TENANT,
        "--reason",
        "called the customer",
        "--signer",
        &signer,
    ];
    kit.plan().add_client("approver").unwrap();
    kit.grant("approver", v1::Role::Responder, TENANT).await;
    expect(&kit.run("approver", &grant), 0, "committed as entry");
    assert!(
        !kit.run("approver", &grant).status.success(),
        "it was answered already"
    );
    let paid = payment();
    let approved = kit.propose(0, &mut gateway, paid.clone()).await;
    assert_eq!(approved.verdict(), v1::Verdict::Allow);
    let again = kit.propose(0, &mut gateway, payment()).await;
    assert_eq!(
        again.verdict(),
        v1::Verdict::RequireApproval,
        "the approval was used up"
    );

    kit.publish();
    assert_eq!(
        kit.unresolved(),
        1,
        "allowed, and nobody said what came of it"
    );
    let batch = gateway.sign(vec![outcome(&paid).encode_to_vec()]);
    kit.ingest(0, "gateway").append(batch).await.unwrap();
    kit.publish();
    assert_eq!(kit.unresolved(), 0);
}

#[tokio::test]
async fn withdrawn_approval_blocks_and_lists_paginate() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    activate(&kit, PAYMENT_RULES);
    let payment = |session: &str| intent(session, v1::ActionVerb::Payment, 5_000);
    let mut asked = Vec::new();
    for session in ["s-1", "s-2", "s-3"] {
        let answer = kit.propose(0, &mut gateway, payment(session)).await;
        assert_eq!(answer.verdict(), v1::Verdict::RequireApproval);
        asked.push(answer.index);
    }
    let (index, signer) = (asked[1].to_string(), kit.signer("rita"));
    let by = |what: &str| {
        let given = [
            "approval", what, &index, "--tenant", TENANT, "--reason", "a test", "--signer", &signer,
        ];
        kit.proofline(&given).exit_code == 0
    };
    assert!(!by("withdraw"), "nobody answered");
    assert!(by("grant"));
    assert!(by("withdraw"));
    assert!(!by("withdraw"), "it was taken back already");
    let again = kit.propose(0, &mut gateway, payment("s-2")).await;
    assert_eq!(again.verdict(), v1::Verdict::RequireApproval);
    let waiting = kit.json(&["approval", "list", "--tenant", TENANT]);
    let intents: Vec<&str> = waiting["approvals"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["intent_index"].as_str().unwrap())
        .collect();
    assert_eq!(
        intents,
        [
            asked[0].to_string(),
            asked[2].to_string(),
            again.index.to_string()
        ],
        "the withdrawn one is asked anew"
    );

    let (mut pages, mut after_intent_index) = (Vec::new(), 0);
    loop {
        let request = v1::ListApprovalsRequest {
            tenant_id: TENANT.to_owned(),
            answered: false,
            page_size: 2,
            after_intent_index,
        };
        let page = kit
            .control(0, "auditor")
            .list_approvals(request)
            .await
            .unwrap()
            .into_inner();
        pages.push(
            page.approvals
                .iter()
                .map(|it| it.intent_index)
                .collect::<Vec<_>>(),
        );
        after_intent_index = page.next_after;
        if after_intent_index == 0 {
            break;
        }
    }
    assert_eq!(pages, [vec![asked[0], asked[2]], vec![again.index]]);
    // Of every tenant, one intent on a page.
    for session in ["s-4", "s-5"] {
        kit.propose(
            0,
            &mut gateway,
            intent(session, v1::ActionVerb::ToolCall, 0),
        )
        .await;
    }
    let first = v1::ListUnresolvedRequest {
        tenant_id: "*".to_owned(),
        page_size: 1,
        ..Default::default()
    };
    let page = kit
        .control(0, "auditor")
        .list_unresolved(first.clone())
        .await
        .unwrap()
        .into_inner();
    let halfway = v1::ListUnresolvedRequest {
        after_index: page.next_after,
        ..first.clone()
    };
    let refused = kit
        .control(0, "auditor")
        .list_unresolved(halfway)
        .await
        .unwrap_err();
    assert_eq!(
        refused.code(),
        tonic::Code::InvalidArgument,
        "it would begin anew: {refused:?}"
    );
    let next = v1::ListUnresolvedRequest {
        after_index: page.next_after,
        after_tenant_id: page.next_after_tenant_id,
        ..first
    };
    let second = kit
        .control(0, "auditor")
        .list_unresolved(next)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        [&page.intents[0].session_id, &second.intents[0].session_id],
        ["s-4", "s-5"]
    );
    assert_eq!(
        kit.json(&["review", "unresolved", "--tenant", "*"])["intents"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
}

#[tokio::test]
async fn changed_tool_drifts_until_accepted() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let drift = "@id(\"drift\") @containment(\"deny\") @severity(\"high\") forbid(principal, \
                 action, resource) when { context.tool_drift };";
    activate(&kit, drift);
    let call = |digest: u8| {
        let mut event = intent("s-1", v1::ActionVerb::ToolCall, 0);
        if let Some(Body::ActionIntent(intent)) = &mut event.body {
            intent.tool.as_mut().unwrap().definition_sha256 = vec![digest; 32];
        }
        event
    };
    assert_eq!(
        kit.propose(0, &mut gateway, call(1)).await.verdict(),
        v1::Verdict::Allow
    );
    assert_eq!(
        kit.propose(0, &mut gateway, call(2)).await.verdict(),
        v1::Verdict::Deny
    );
    let drifted = kit.json(&["agent", "tool", "list", "--tenant", TENANT, "--drifted"]);
    let newest = drifted["tools"][0]["newest_sha256"].as_str().unwrap();
    assert_eq!(
        (&drifted["tools"][0]["tool_name"], newest),
        (&Value::from("books"), "02".repeat(32).as_str())
    );
    let signer = kit.signer("alice");
    let pin = |how: &str, digest: &str| {
        kit.json(&[
            "agent", "tool", how, "books", digest, "--tenant", TENANT, "--reason", "reviewed",
            "--signer", &signer,
        ]);
    };
    pin("accept", newest);
    for (digest, verdict) in [
        (2, v1::Verdict::Allow),
        (1, v1::Verdict::Allow),
        (3, v1::Verdict::Deny),
    ] {
        assert_eq!(
            kit.propose(0, &mut gateway, call(digest)).await.verdict(),
            verdict,
            "{digest}"
        );
    }
    pin("pin", newest);
    for (digest, verdict) in [(1, v1::Verdict::Deny), (2, v1::Verdict::Allow)] {
        assert_eq!(
            kit.propose(0, &mut gateway, call(digest)).await.verdict(),
            verdict,
            "{digest}"
        );
    }
    let none = kit.json(&["agent", "tool", "list", "--tenant", TENANT, "--drifted"]);
    assert_eq!(none["tools"].as_array().unwrap().len(), 0);
    assert_eq!(kit.json(&["evidence", "replay"])["divergence"], Value::Null);
}

#[tokio::test]
async fn only_a_single_intent_can_be_proposed() {
    let kit = Kit::start();
    let mut gateway = kit.collector("gateway").await;
    let two = gateway.sign(vec![
        intent("s-1", v1::ActionVerb::ToolCall, 0)
            .encode_to_vec();
        2
    ]);
    let refused = kit
        .ingest(0, "gateway")
        .propose(v1::ProposeRequest { batch: two.batch })
        .await
        .unwrap_err();
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);
    assert!(
        refused.message().contains("exactly one event"),
        "{}",
        refused.message()
    );
}

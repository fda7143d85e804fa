//! Single statements of a pack that depend on the log's apply version or on the tenant's own words.

use std::fs;

use proofline_kit::{expect, told};
use proofline_proto::v1::{self, Verdict, event::Body};
use serde_json::Value;

use super::{COMPLETE, export, stage::Stage, verify};

/// The sample rules have one of the same id.
const RULE: &str = r#"@id("refunds") @containment("deny") @severity("high") @description("No refunds on Sundays")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };"#;
const ACTOR: [&str; 4] = ["acme", "bot", "run", ""];

/// Records a refund that is denied, and runs anyway.
async fn denied_refund(apply_version: u32, currency: &str) -> Stage {
    let mut stage = Stage::found(apply_version);
    stage.add_tenant("acme");
    stage.activate(RULE, "first");

    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool: Some(v1::Tool {
            name: "refund".to_owned(),
            ..Default::default()
        }),
        action_digest: vec![1; 32],
        ..Default::default()
    };
    let intent = stage.event(ACTOR, Body::ActionIntent(intent));
    assert_eq!(stage.append(&intent).await.1, Verdict::Deny);

    let outcome = v1::ActionOutcome {
        intent_event_id: intent.event_id,
        status: v1::OutcomeStatus::Succeeded.into(),
        amount_minor: 900_000,
        currency: currency.to_owned(),
        ..Default::default()
    };
    let outcome = stage.event(ACTOR, Body::ActionOutcome(outcome));
    stage.append(&outcome).await;
    stage
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_is_described_by_its_activated_text() {
    let sample = proofline_verifier::rule_description("refunds").unwrap();

    for apply_version in [2, 3, 4] {
        let stage = denied_refund(apply_version, "").await;
        for (line, directory) in [
            ("audit --from 0", "pack"),
            ("evidence export --session run", "session"),
        ] {
            let line = format!("{line} --tenant acme --out ./file.zip --force");
            stage.run("acme-auditor", &line);
            verify(&stage, &format!("file.zip --out-dir {directory}"));

            let report = stage.path(directory).join("report.html");
            let report = fs::read_to_string(report).unwrap();
            assert!(
                report.contains("No refunds on Sundays") && !report.contains(sample),
                "version {apply_version}: {line}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_that_ran_despite_its_block_has_its_amount() {
    let stage = denied_refund(4, "EUR").await;
    let (pack, _) = export(&stage, "audit --from 0", "pack.zip", COMPLETE);

    assert_eq!(
        pack.table("ran-despite-block", "agent|verdict|amount"),
        ["bot|denied|9000.00 EUR"]
    );
    expect(&verify(&stage, "pack.zip"), COMPLETE, "9,000.00 EUR");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_log_does_not_prove_that_no_blocked_call_ran() {
    let stage = denied_refund(3, "").await;
    let (_, output) = export(&stage, "audit --from 0 --output json", "pack.zip", COMPLETE);

    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = result["figures"].as_array().unwrap().iter();
    let unproven = figures.filter(|figure| figure["proven"] == false);
    let names: Vec<_> = unproven.map(|figure| &figure["name"]).collect();
    assert!(
        names.contains(&&Value::from("Ran despite the block")),
        "{}",
        told(&output)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn incident_without_containment_has_no_known_reach() {
    let stage = denied_refund(4, "").await;
    stage.sign(
        "rita",
        "incident open INC-1 --tenant acme --title Refunds --severity high",
    );
    let (pack, output) = export(&stage, "audit --from 0", "pack.zip", COMPLETE);

    let columns = "incident|records_reached|records_despite_block";
    assert_eq!(pack.table("incidents", columns), ["INC-1||"]);
    expect(&output, COMPLETE, "has an unknown reach");
}

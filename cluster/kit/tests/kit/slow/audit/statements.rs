//! Single statements of a pack that depend on the log's apply version or on the tenant's own words.

use std::{fs, process::Output};

use proofline_kit::expect;
use proofline_proto::v1::{self, Verdict, event::Body};
use serde_json::Value;

use super::{COMPLETE, NOT_PROVEN, export, stage::Stage, verify};

/// The sample rules have one of the same id.
const RULE: &str = r#"@id("refunds") @containment("deny") @severity("high") @description("No refunds on Sundays")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };"#;
const ACTOR: [&str; 4] = ["acme", "bot", "run", ""];

/// Records a refund that is denied, and fails after it has paid. Below apply version 5, a pack cannot
/// prove which calls had a grant.
async fn denied_refund(apply_version: u32, currency: &str) -> Stage {
    let mut stage = Stage::found(apply_version);
    stage.add_tenant("acme");
    stage.activate(RULE, "first");
    refund(&mut stage, 900_000, currency).await;
    stage
}

async fn refund(stage: &mut Stage, amount_minor: u64, currency: &str) {
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool: Some(v1::Tool {
            name: "refund".to_owned(),
            ..Default::default()
        }),
        action_digest: blake3::hash(&amount_minor.to_be_bytes())
            .as_bytes()
            .to_vec(),
        ..Default::default()
    };
    let intent = stage.event(ACTOR, Body::ActionIntent(intent));
    assert_eq!(stage.append(&intent).await.1, Verdict::Deny);

    let outcome = v1::ActionOutcome {
        intent_event_id: intent.event_id,
        status: v1::OutcomeStatus::Succeeded.into(),
        amount_minor,
        currency: currency.to_owned(),
        ..Default::default()
    };
    let outcome = stage.event(ACTOR, Body::ActionOutcome(outcome));
    stage.append(&outcome).await;
}

/// Returns the names of the figures that a pack's JSON does not call proven.
fn unproven(output: &Output) -> Vec<Value> {
    let result: Value = serde_json::from_slice(&output.stdout).unwrap();
    let figures = result["figures"].as_array().unwrap().iter();
    let unproven = figures.filter(|figure| figure["proven"] == false);
    unproven.map(|figure| figure["name"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_is_described_by_its_activated_text() {
    let sample = proofline_verifier::rule_description("refunds").unwrap();

    for apply_version in [3, 4] {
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
    let (pack, _) = export(&stage, "audit --from 0", "pack.zip", NOT_PROVEN);

    assert_eq!(
        pack.table("ran-despite-block", "agent|verdict|amount"),
        ["bot|denied|9,000.00 EUR"]
    );
    expect(&verify(&stage, "pack.zip"), NOT_PROVEN, "9,000.00 EUR");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_currency_has_its_own_total() {
    let mut stage = denied_refund(4, "EUR").await;
    refund(&mut stage, 100, "EUR").await;
    refund(&mut stage, 95_000, "JPY").await;
    stage.sign("rita", "contain suspend run --tenant acme --reason refunds");
    let line = "audit --from 0 --sample 3 --seed s";
    let (pack, output) = export(&stage, line, "pack.zip", NOT_PROVEN);

    assert_eq!(
        pack.table("containments", "amount_paid"),
        ["9,001.00 EUR, 95,000 JPY"]
    );
    assert_eq!(
        pack.table("sample", "paid"),
        ["9,000.00 EUR", "1.00 EUR", "95,000 JPY"]
    );
    expect(&output, NOT_PROVEN, "9,001.00 EUR paid, 95,000 JPY paid");
    let largest_first = "anyway: refund by bot (95,000 JPY paid), refund by bot (9,000.00 EUR";
    expect(&output, NOT_PROVEN, largest_first);

    let radius = stage.run("acme-auditor", "session blast-radius run --tenant acme");
    expect(&radius, COMPLETE, "9,001.00 EUR");
    expect(&radius, COMPLETE, "95,000 JPY");
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_of_oversight_shows_rules_that_stopped_nothing() {
    let stage = denied_refund(4, "").await;
    let observing = stage.sign(
        "alice, bob",
        "rules activate ./own.cedar --observe --demote --reason trial",
    );
    stage.activate("", "none");

    let line = "evidence export --control EU-AI-ACT-14 --from 0";
    export(&stage, line, "control.zip", COMPLETE);
    let verified = verify(&stage, "control.zip --out-dir control");
    expect(&verified, COMPLETE, "1 rule only observed");
    expect(&verified, COMPLETE, "No rules were in force");

    let rules = stage.path(&format!("control/rules/{observing}.cedar"));
    let rules = fs::read_to_string(rules).unwrap();
    assert!(rules.contains("No refunds on Sundays"), "{rules}");
}

#[tokio::test(flavor = "multi_thread")]
async fn day_without_events_says_so() {
    let stage = denied_refund(4, "").await;
    stage.go_to(9, 9);
    stage.activate(RULE, "again");

    let line = format!("audit --from {} --to {}", stage.date(3), stage.date(4));
    let (_, output) = export(&stage, &line, "pack.zip", COMPLETE);
    expect(&output, COMPLETE, "No event was recorded in the period");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_log_does_not_prove_that_no_blocked_call_ran() {
    let stage = denied_refund(3, "").await;
    let (_, output) = export(
        &stage,
        "audit --from 0 --output json",
        "pack.zip",
        NOT_PROVEN,
    );

    assert_eq!(
        unproven(&output),
        ["Ran despite the block", "Calls without a grant"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn incident_without_containment_has_no_known_reach() {
    let stage = denied_refund(4, "").await;
    stage.sign(
        "rita",
        "incident open INC-1 --tenant acme --title Refunds --severity high",
    );
    let (pack, output) = export(&stage, "audit --from 0", "pack.zip", NOT_PROVEN);

    let columns = "incident|records_reached|records_despite_block";
    assert_eq!(pack.table("incidents", columns), ["INC-1||"]);
    expect(&output, NOT_PROVEN, "has an unknown reach");
}

#[tokio::test(flavor = "multi_thread")]
async fn bound_without_a_time_proves_no_duration() {
    let stage = denied_refund(5, "").await;
    stage.go_to(30, 9);
    let foreign = stage.sign(
        "alice",
        "agent purpose declare refunds --tenant initech --tool refund",
    );

    let line = format!("audit --from 0 --to {} --output json", foreign + 1);
    let (_, output) = export(&stage, &line, "pack.zip", NOT_PROVEN);
    assert_eq!(unproven(&output), ["Approvals", "Incidents", "Known gaps"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sign_off_of_another_period_covers_no_call() {
    let stage = denied_refund(4, "").await;
    stage.go_to(100, 9);
    let decisions = |period: &str, name: &str| {
        stage.sign(
            "bob",
            &format!("review access bot --tenant acme {period} --sign-off keep --reason checked"),
        );
        export(&stage, "audit --from 0", name, NOT_PROVEN)
            .0
            .table("access-reviews", "decision")
    };

    let later = format!("--period {}", stage.quarter());
    assert_eq!(decisions(&later, "later.zip"), ["not signed off"]);
    let whole = format!("--from 2020-01-01 --to {}", stage.date(90));
    assert_eq!(decisions(&whole, "whole.zip"), ["keep"]);
}

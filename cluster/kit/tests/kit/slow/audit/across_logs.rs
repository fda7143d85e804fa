//! A call is blocked in one log, and runs in a later one.

use proofline_kit::{expect, prelude::*};
use proofline_proto::v1::{self, event::Body};
use serde_json::Value;

use super::{COMPLETE, export, stage::Stage};

const RULES: &str = r#"@id("no-purge") @containment("deny") @severity("critical")
    forbid(principal, action in Action::"intent", resource) when { context.tool == "purge" };"#;

struct Report {
    entry: u64,
    event_id: Vec<u8>,
}

/// Reports the one call of a session, which is denied.
async fn report(stage: &mut Stage, session: &str, protocol: &str) -> Report {
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ToolCall.into(),
        tool: Some(v1::Tool {
            name: "purge".to_owned(),
            call_id: "call-1".to_owned(),
            ..Default::default()
        }),
        action_digest: vec![1; 32],
        ..Default::default()
    };
    let mut event = stage.event(["acme", "bot", session, ""], Body::ActionIntent(intent));
    event.correlation = Some(v1::Correlation {
        protocol: protocol.to_owned(),
        ..Default::default()
    });

    let (entry, verdict) = stage.append(&event).await;
    assert_eq!(verdict, v1::Verdict::Deny);
    Report {
        entry,
        event_id: event.event_id,
    }
}

/// Returns the entry of the outcome.
async fn run(stage: &mut Stage, session: &str, report: Report) -> u64 {
    let outcome = v1::ActionOutcome {
        intent_event_id: report.event_id,
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let event = stage.event(["acme", "bot", session, ""], Body::ActionOutcome(outcome));
    stage.append(&event).await.0
}

/// Plays a call with a report in each of some logs. It runs in the third, and the quarter begins
/// with the log `first_of_quarter`.
async fn call_counts_once(reported_in: &[u32], first_of_quarter: u32) {
    let mut stage = Stage::found(proofline_ledger::limits::APPLY_VERSION);
    stage.activate(RULES, "first");
    stage.add_tenant("acme");
    stage.go_to(-1, 23);

    let mut reports = Vec::new();
    for (log, protocol) in (0..).zip(["hook", "mcp", "http"]) {
        if log > 0 {
            stage.kit.end_log();
        }
        if log == first_of_quarter {
            stage.go_to(0, 1);
        }

        // A file has the first and the last call of a tool anyway, so this one is between two.
        if reported_in.contains(&log) {
            report(&mut stage, &format!("before-{log}"), protocol).await;
            reports.push(report(&mut stage, "late", protocol).await);
            report(&mut stage, &format!("after-{log}"), protocol).await;
        }
    }
    let blocked = reports[0].entry;
    let outcome = run(&mut stage, "late", reports.pop().unwrap()).await;
    stage.go_to(93, 0);

    let period = format!("--period {}", stage.quarter());
    let (pack, _) = export(&stage, &format!("audit {period}"), "pack.zip", COMPLETE);
    assert_eq!(
        pack.table("ran-despite-block", "entry|agent|action|outcome_entry"),
        [format!("{blocked}|bot|purge|{outcome}")]
    );

    // This control asks for no refusals.
    let line = format!("evidence export --control SOC2-CC6.1 {period}");
    let (control, _) = export(&stage, &line, "control.zip", COMPLETE);
    for file in [pack, control] {
        let uses = file.table("access", "tool|calls_not_granted|calls_not_judged");
        assert_eq!(uses, ["purge|1|0"]);
    }

    let line = format!("review access bot {period} --tenant acme --output json");
    let output = stage.run("admin", &line);
    expect(&output, 0, "");
    let review: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(review["tools_used"][0]["times"], "1", "{review}");
}

#[tokio::test(flavor = "multi_thread")]
async fn call_from_before_the_period_counts() {
    call_counts_once(&[0], 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_from_the_period_counts() {
    call_counts_once(&[0], 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_with_a_report_in_each_log_counts() {
    call_counts_once(&[0, 1, 2], 2).await;
}

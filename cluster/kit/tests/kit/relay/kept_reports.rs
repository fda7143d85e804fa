//! The tables have every report, or do not call themselves complete.

use proofline_cluster::RelaySettings;
use proofline_kit::{Console, Kit, expect, prelude::*};
use serde_json::{Value, json};

use super::RelayFixture;

/// Returns the exit code and the rows of a session's table, the oldest first.
fn calls(kit: &Kit, session: &str) -> (i32, Vec<Value>) {
    let line = [
        "-o",
        "json",
        "log",
        "calls",
        "--tenant",
        "acme",
        "--session",
        session,
    ];
    let ran = kit.proofline(&line);
    let table: Value = serde_json::from_str(&ran.stdout).unwrap();
    let rows = table["calls"].as_array().unwrap().iter().rev();
    let row = |it: &Value| json!([it["person"], it["tool"], it["outcome"]]);
    (ran.exit_code.into(), rows.map(row).collect())
}

async fn with_mismatched_report(version: u32) -> RelayFixture {
    let relayed = RelayFixture::beside(Kit::with_apply_version(version), RelaySettings::default());
    let look = json!({ "session": "run-1", "tool": "look", "subject": "ada" });
    relayed.run(look, &Value::Null).await;
    relayed.delivered().await;

    let wire = json!({ "verb": "payment", "tool": { "name": "wire" } });
    let report = json!({ "session": "run-1", "subject": "bob", "action_intent": wire });
    relayed.record(report).await;
    relayed.health_until(|_, it| it["waiting"] == 0).await;

    let later = json!({ "session": "run-2", "tool": "look", "subject": "ada" });
    relayed.run(later, &Value::Null).await;
    relayed
}

#[tokio::test(flavor = "multi_thread")]
async fn mismatched_report_has_a_row_under_the_person_whom_it_names() {
    let relayed = with_mismatched_report(7).await;
    let kit = &relayed.kit;
    let rows = vec![
        json!(["ada", "look", "succeeded"]),
        json!(["bob", "wire", "none"]),
    ];
    assert_eq!(calls(kit, "run-1"), (0, rows));
    assert_eq!(
        kit.session("run-1")["session"]["initiator"]["subject"],
        "ada"
    );

    let (evidence, pack) = (kit.path("run.zip"), kit.path("pack.zip"));
    kit.json_for_tenant(&[
        "evidence",
        "export",
        "--session",
        "run-1",
        "--out",
        &evidence,
    ]);
    crate::interop::assert_verifies(kit, "verify_evidence.py", "run.zip", "complete");
    kit.json_for_tenant(&["audit", "--from=0", "--calls", "--out", &pack]);
    crate::interop::assert_verifies(kit, "verify_audit.py", "pack.zip", "complete");
    kit.json(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn older_log_that_rejected_it_is_not_called_complete() {
    let relayed = with_mismatched_report(6).await;
    let kit = &relayed.kit;
    assert_eq!(calls(kit, "run-1").0, 4);
    assert_eq!(calls(kit, "run-2").0, 0, "it began later");

    let export = "evidence export --session run-1 --tenant acme --out run.zip";
    expect(&kit.typed("admin", export), 4, "naming another person");
}

#[tokio::test(flavor = "multi_thread")]
async fn seal_waits_for_an_outcome_or_gives_it_up() {
    let relayed = RelayFixture::without_rules("");
    let kit = &relayed.kit;
    let seal = |session: &str, option: &str| {
        let signer = kit.signer("rita");
        let line = format!("session seal {session} --tenant acme --reason done --signer {signer}");
        kit.typed("admin", &format!("{line} {option}"))
    };
    for session in ["waits", "forced"] {
        let request = json!({ "id": session, "session": session, "tool": "look" });
        assert_eq!(
            relayed.call("POST", "/v1/ask", &request).await.1["go"],
            true
        );
    }
    let report = async |id: &str| {
        let (path, outcome) = (
            format!("/v1/ask/{id}/outcome"),
            json!({ "status": "succeeded" }),
        );
        relayed.call("POST", &path, &outcome).await;
    };

    expect(&seal("waits", "--wait=0"), 1, "--force");
    report("waits").await;
    expect(&seal("waits", "--wait=30"), 0, "");
    assert_eq!(
        calls(kit, "waits"),
        (0, vec![json!(["you", "look", "succeeded"])])
    );

    expect(&seal("forced", "--force"), 0, "");
    let unknown = vec![json!(["you", "look", "unknown"])];
    assert_eq!(calls(kit, "forced"), (0, unknown.clone()));
    let _publishing = kit.keep_publishing();
    let console = Console::start(kit, "acme").await;
    let page = console.indexed_page("/calls?session=forced").await;
    assert!(page.to_lowercase().contains("unknown"), "{page}");

    // The outcome that comes after all is a rejection, which the table admits.
    report("forced").await;
    relayed
        .until("the outcome is rejected", |it| {
            calls(&it.kit, "forced") == (4, unknown.clone())
        })
        .await;
}

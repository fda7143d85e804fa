//! Who decided, when and why, wherever an approval, a containment or a release is shown.

use std::process::Command;

use proofline_cluster::{Binaries, TENANT};
use proofline_kit::prelude::*;
use serde_json::{Value, json};

use super::{RelayFixture, provenance::office};

/// Returns what a command prints for people.
fn printed(relayed: &RelayFixture, line: &str) -> String {
    let mut arguments: Vec<_> = line.split(' ').collect();
    if !line.starts_with("review action") {
        arguments.extend(["--tenant", TENANT]);
    }
    relayed.kit.text(&arguments)
}

fn assert_line(text: &str, parts: &[&str]) {
    assert!(
        text.lines()
            .any(|line| parts.iter().all(|part| line.contains(part))),
        "{parts:?} in\n{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_names_its_approver_everywhere() {
    let relayed = office("");
    let pay =
        |amount: u32| json!({ "session": "s", "tool": "pay", "arguments": { "amount": amount } });
    let (held, other) = (
        relayed.run(pay(2_000), &Value::Null).await,
        relayed.run(pay(3_000), &Value::Null).await,
    );
    let [held, other] = [&held, &other].map(|answer| answer["index"].as_str().unwrap());
    let granted = relayed.kit.sign(
        "rita",
        &["approval", "grant", held, "--reason", "called the customer"],
    );
    relayed
        .kit
        .sign("sam", &["approval", "deny", other, "--reason", "too much"]);
    let allowed = relayed.run(pay(2_000), &Value::Null).await;
    assert_eq!(allowed["go"], true, "{allowed}");

    let listed = relayed
        .kit
        .json(&["approval", "list", "--answered", "--tenant", TENANT])["approvals"][0]
        .clone();
    let resolution = &listed["resolution"];
    assert_eq!(
        (&resolution["index"], &resolution["operator_ids"]),
        (&granted["index"], &json!(["rita"])),
        "{listed}"
    );
    assert!(!listed.to_string().contains("did not keep"), "{listed}");
    let review = format!("review action {}", allowed["index"].as_str().unwrap());
    for line in [
        "approval list --answered",
        &format!("approval show {held}"),
        &format!("review action {held}"),
        &review,
        "session show s",
    ] {
        assert_line(
            &printed(&relayed, line),
            &["approved by rita at 2", "called the customer"],
        );
    }
    assert!(!printed(&relayed, &review).contains("too much"));
    assert_line(
        &printed(&relayed, &format!("review action {other}")),
        &["refused by sam at 2", "too much"],
    );
    assert_line(
        &printed(&relayed, "log query --session s --format csv"),
        &["ALLOW", "called the customer", "\"rita\""],
    );
    let directory = tempfile::tempdir().unwrap();
    let (file, report) = (
        directory.path().join("s.evidence.zip"),
        directory.path().join("s.html"),
    );
    printed(
        &relayed,
        &format!("evidence export --session s --out {}", file.display()),
    );
    let mut verify = Command::new(Binaries::beside_current().unwrap().path("proofline-verify"));
    verify
        .arg(file)
        .arg("--policy")
        .arg(relayed.kit.plan().root.join("policy.txt"))
        .arg("--report")
        .arg(&report);
    assert!(verify.output().unwrap().status.success());
    assert_line(
        &std::fs::read_to_string(report).unwrap(),
        &[
            &format!("approval of entry {other} refused"),
            "signed by sam: too much",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_and_release_name_their_signers() {
    let relayed = office("");
    relayed.kit.sign(
        "rita",
        &[
            "contain",
            "agent",
            "agent-1",
            "--reason",
            "reads the payroll",
        ],
    );
    let denied = relayed
        .run(
            json!({ "session": "s", "tool": "pay", "arguments": { "amount": 1 } }),
            &Value::Null,
        )
        .await;
    let second = relayed.kit.signer("sam");
    relayed.kit.sign(
        "rita",
        &[
            "contain",
            "release",
            "1",
            "--reason",
            "false alarm",
            "--signer",
            &second,
        ],
    );
    let list = printed(&relayed, "contain list --released");
    assert_line(
        &list,
        &[
            "  rita  ",
            "reads the payroll",
            "released by sam, rita at 2",
            "false alarm",
        ],
    );
    assert_line(
        &printed(&relayed, "contain effect 1"),
        &["by", "rita: reads the payroll"],
    );
    for line in [
        "session show s",
        &format!("review action {}", denied["index"].as_str().unwrap()),
    ] {
        assert_line(
            &printed(&relayed, line),
            &[
                "1, by rita at 2",
                "reads the payroll; released by sam, rita",
            ],
        );
    }
}

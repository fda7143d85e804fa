//! The gateway of the Python package beside a real cluster. Its tools keep their own count of what
//! ran.

use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
};

use proofline_cluster::TENANT;
use proofline_kit::{in_checkout, prelude::*};
use serde_json::Value;

use super::RelayFixture;

/// Calls tools one after the other; each notes in a file that it ran.
fn gateway(relayed: &RelayFixture, ran: &Path, tools: &[&str]) -> Child {
    let package = in_checkout("client/python");
    let places = std::env::join_paths([package.join("src"), package.join("examples")]).unwrap();
    let mut command = Command::new("python3");
    command
        .arg(package.join("tests/counting_tools.py"))
        .arg(ran)
        .args(tools);
    command
        .env("PYTHONPATH", places)
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .stdout(Stdio::piped());
    command
        .env(
            "PROOFLINE_RELAY",
            format!("http://{}", relayed.relay.address),
        )
        .env("PROOFLINE_TOKEN_FILE", &relayed.relay.token);
    command.spawn().unwrap()
}

/// Returns the oldest call that waits for an answer.
fn waiting(relayed: &RelayFixture) -> Option<String> {
    let list = relayed
        .world
        .json(&["approval", "list", "--tenant", TENANT]);
    Some(
        list["approvals"].as_array()?.first()?["intent_index"]
            .as_str()?
            .to_owned(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn allowed_and_approved_calls_run_once() {
    let relayed = RelayFixture::ruled(1, "").await;
    let ran = relayed.relay.config.with_file_name("ran");
    let process = gateway(&relayed, &ran, &["search", "drop", "refund", "refund"]);
    let signer = relayed.world.signer("rita");
    for answer in ["grant", "deny"] {
        relayed
            .until("a refund waits", |it| waiting(it).is_some())
            .await;
        let intent = waiting(&relayed).unwrap();
        relayed.world.json(&[
            "approval", answer, &intent, "--tenant", TENANT, "--reason", "a test", "--signer",
            &signer,
        ]);
    }
    let output = process.wait_with_output().unwrap();
    assert!(
        output.status.success(),
        "the gateway ended with {}",
        output.status
    );
    let said = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        said,
        "search: done\ndrop: Denied\nrefund: done\nrefund: Denied\n"
    );
    assert_eq!(
        fs::read_to_string(&ran).unwrap(),
        "search\nrefund\n",
        "the tools' own count"
    );

    relayed
        .until("both have an outcome", |it| it.world.unresolved() == 0)
        .await;
    relayed
        .until("a checkpoint covers them", |it| {
            outcomes(&it.world.session("run-1")) == 2
        })
        .await;
}

fn outcomes(session: &Value) -> usize {
    let entries = session["entries"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    entries
        .iter()
        .filter(|entry| entry["core"]["event"]["event"]["action_outcome"]["status"] == "succeeded")
        .count()
}

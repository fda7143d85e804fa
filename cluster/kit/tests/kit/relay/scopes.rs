//! Under the shipped packs an approval covers one call, unless the approver chooses a scope.

use std::time::Duration;

use proofline_kit::{in_checkout, prelude::*};
use serde_json::{Value, json};

use super::{CODING_MAPS, RelayFixture, shell_request, with};

const MERGE: &str = "gh pr merge 7 --repo acme/shop";

/// Has a command approved and run, and returns the number of its request.
async fn approve(relayed: &RelayFixture, command: &str, options: &[&str]) -> String {
    let held = relayed.ask_shell("first", command).await;
    let index = held["index"].as_str().unwrap();
    relayed.kit.sign(
        "rita",
        &[&["approval", "grant", index, "--reason", "seen"], options].concat(),
    );

    assert_eq!(
        relayed.ask_shell("first", command).await["verdict"],
        "allow"
    );
    index.to_owned()
}

/// Tries to approve a call with a scope, and returns the error.
fn grant_scope(relayed: &RelayFixture, held: &Value) -> String {
    let index = held["index"].as_str().unwrap();
    let signer = relayed.kit.signer("rita");
    let options = [
        "--scope-hours",
        "1",
        "--reason",
        "seen",
        "--tenant",
        "acme",
        "--signer",
        &signer,
    ];
    relayed
        .kit
        .proofline(&[&["approval", "grant", index], &options[..]].concat())
        .stderr
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_covers_that_call_alone() {
    let relayed = RelayFixture::for_coding();
    let index = approve(&relayed, MERGE, &[]).await;

    assert_eq!(
        relayed.ask_shell("first", MERGE).await["verdict"],
        "require_approval"
    );
    assert_eq!(
        relayed.kit.json_for_tenant(&["approval", "show", &index])["scope"],
        json!(null)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn chosen_scope_covers_what_it_states() {
    let mut relayed = RelayFixture::for_coding();
    let index = approve(&relayed, MERGE, &["--scope-hours", "2"]).await;
    let scope = &relayed.kit.json_for_tenant(&["approval", "show", &index])["scope"];
    assert!(
        scope["outline"]
            .as_str()
            .unwrap()
            .starts_with("gh pr merge"),
        "{scope}"
    );

    relayed.restart_when_idle().await;
    assert_eq!(relayed.ask_shell("second", MERGE).await["verdict"], "allow");

    for (number, request) in [
        with(
            shell_request("", MERGE),
            &json!({ "subject": "somebody-else" }),
        ),
        with(
            shell_request("", MERGE),
            &json!({ "agent": "another-agent" }),
        ),
        shell_request("", "gh pr merge 7 --repo acme/billing"),
        shell_request("", &format!("{MERGE} --admin")),
        shell_request("", &format!("{MERGE} && npm publish")),
    ]
    .into_iter()
    .enumerate()
    {
        let request = with(request, &json!({ "session": format!("other-{number}") }));
        let (_, answer) = relayed.call("POST", "/v1/ask", &request).await;
        assert_eq!(answer["verdict"], "require_approval", "{request}");
    }

    relayed.kit.advance(Duration::from_hours(2));
    assert_eq!(
        relayed.ask_shell("later", MERGE).await["verdict"],
        "require_approval"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawal_ends_a_chosen_scope() {
    let relayed = RelayFixture::for_coding();
    let index = approve(&relayed, MERGE, &["--scope-hours", "720"]).await;

    relayed.kit.sign(
        "rita",
        &["approval", "withdraw", &index, "--reason", "too wide"],
    );
    assert_eq!(
        relayed.ask_shell("second", MERGE).await["verdict"],
        "require_approval"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn loss_gets_no_scope() {
    let relayed = RelayFixture::for_coding();
    let held = relayed.ask_shell("s", "kubectl delete pod web-1").await;

    let refused = grant_scope(&relayed, &held);
    assert!(
        refused.contains("rule code-discards asks about each call"),
        "{refused}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_command_gets_no_scope() {
    let relayed = RelayFixture::for_coding();
    for command in [
        "ssh db1 ./status.sh",
        "scp a.txt db1:/tmp/",
        "curl -X POST https://api.example/ping",
    ] {
        let held = relayed.ask_shell("s", command).await;
        let refused = grant_scope(&relayed, &held);
        assert!(
            refused.contains("only be approved by itself"),
            "{command}: {refused}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_of_the_last_release_stops_what_it_stopped() {
    let pack = in_checkout("ledger/tests/ledger/coding-agents-0.3.0.cedar");
    let relayed = RelayFixture::with_rules(&[pack.to_str().unwrap()], CODING_MAPS);

    for command in [
        "git push origin topic",
        "gh pr create --fill",
        "npm ci",
        "ssh web1.example uptime",
        "git restore a.rs",
    ] {
        assert_eq!(
            relayed.ask_shell("s", command).await["verdict"],
            "require_approval",
            "{command}"
        );
    }
}

//! A report that a denied or held call ran is recorded once, whatever crashes.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{inputs::RULES, prelude::*, program};
use proofline_proto::v1::OutcomeStatus;
use serde_json::{Value, json};

use super::RelayFixture;

/// One node with the usual rules, and those for coding agents.
async fn ruled() -> RelayFixture {
    let relayed = RelayFixture::with_one_node("tools = [\"claude-code\"]").await;
    relayed
        .world
        .activate(&["coding-agents", &relayed.world.write("rules.cedar", RULES)]);
    relayed
}

async fn ask(relayed: &RelayFixture, id: &str, session: &str, tool: &str) -> Value {
    let request = json!({ "id": id, "session": session, "tool": tool, "arguments": { "customer": 7 }, "timeout_ms": 30_000 });
    relayed.call("POST", "/v1/ask", &request).await.1
}

async fn report(relayed: &RelayFixture, id: &str, outcome: &Value) -> u16 {
    relayed
        .call("POST", &format!("/v1/ask/{id}/outcome?wait=1"), outcome)
        .await
        .0
}

/// Runs `proofline event` as the relay's collector, with journals of its own.
fn event(relayed: &RelayFixture, arguments: &[&str]) -> Value {
    let config: toml::Table = fs::read_to_string(&relayed.relay.config)
        .unwrap()
        .parse()
        .unwrap();
    let profile = relayed
        .relay
        .config
        .with_file_name(config["tenant"][0]["profile"].as_str().unwrap());

    let mut command = program("proofline");
    command
        .arg("--profile")
        .arg(profile)
        .args(["--output", "json", "event"])
        .args(arguments);
    let output = command
        .arg("--journals")
        .arg(relayed.relay.config.with_file_name("cli"))
        .output()
        .unwrap();
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_call_that_ran_is_recorded_once() {
    let mut relayed = ruled().await;
    assert_eq!(
        ask(&relayed, "held", "run-1", "refund").await["verdict"],
        "require_approval"
    );
    assert_eq!(
        ask(&relayed, "sign-in", "run-1", "pay_all").await["verdict"],
        "step_up"
    );
    assert_eq!(
        ask(&relayed, "denied", "run-1", "drop").await["verdict"],
        "deny"
    );
    relayed.world.sign(
        "rita",
        &["contain", "suspend", "run-1", "--reason", "a test"],
    );
    let contained = ask(&relayed, "contained", "run-1", "upload").await;
    relayed.restart().await;

    // A report that does not show a run cannot keep out one that does.
    let ran = json!({ "status": "succeeded", "records": 4_200 });
    assert_eq!(
        report(&relayed, "denied", &json!({ "status": "cancelled" })).await,
        200
    );
    assert_eq!(
        report(
            &relayed,
            "denied",
            &json!({ "status": "failed", "error_type": "exit_code_2" })
        )
        .await,
        200
    );
    for _ in 0..2 {
        for id in ["held", "sign-in", "contained"] {
            assert_eq!(
                tokio::join!(report(&relayed, id, &ran), report(&relayed, id, &ran)),
                (200, 200),
                "{id}"
            );
        }
        relayed.restart().await;
    }
    assert_eq!(
        report(&relayed, "contained", &json!({ "status": "succeeded" })).await,
        409
    );
    assert_eq!(report(&relayed, "never-asked", &ran).await, 404);
    assert_eq!(
        ask(&relayed, "held", "run-1", "refund").await["verdict"],
        "require_approval",
        "it can still be approved"
    );

    // A call that ran and failed, by hooks with and without the call's id.
    let failures = [
        (
            "claude-code",
            ["PreToolUse", "PostToolUseFailure"],
            json!("call-1"),
        ),
        ("gemini-cli", ["BeforeTool", "AfterTool"], Value::Null),
    ];
    for (agent, [before, after], id) in failures {
        for name in [before, after, after] {
            let input = json!({
                "session_id": "run-2", "hook_event_name": name, "tool_name": "drop", "tool_use_id": id, "tool_response": { "error": "disk" },
            });
            assert_eq!(
                relayed
                    .call("POST", &format!("/v1/hooks/{agent}"), &input)
                    .await
                    .0,
                200,
                "{agent} {name}"
            );
        }
    }
    relayed.delivered().await;

    relayed.kill();
    let proposed = event(
        &relayed,
        &[
            "propose",
            "--session",
            "run-1",
            "--agent",
            "agent-1",
            "--person",
            "you",
            "--tool",
            "export",
        ],
    );
    assert_eq!(
        (&proposed["verdict"], &proposed["permit"]),
        (&"deny".into(), &Value::Null)
    );
    for _ in 0..2 {
        let stopped = proposed["stopped"].as_str().unwrap();
        assert_eq!(
            event(&relayed, &["outcome", stopped, "succeeded"])["permit"],
            stopped
        );
    }

    let outcomes: Vec<_> = relayed
        .logged_outcomes()
        .await
        .iter()
        .map(|outcome| (outcome.status(), outcome.records))
        .collect();
    let mut expected = vec![(OutcomeStatus::Cancelled, 0), (OutcomeStatus::Succeeded, 0)];
    expected.extend([(OutcomeStatus::Succeeded, 4_200); 3]);
    expected.extend([
        (OutcomeStatus::Failed, 0),
        (OutcomeStatus::Failed, 0),
        (OutcomeStatus::Succeeded, 0),
    ]);
    assert_eq!(outcomes, expected);

    let effect = relayed.world.json(&[
        "contain",
        "effect",
        contained["contained"].as_str().unwrap(),
        "--tenant",
        TENANT,
    ]);
    let tools: Vec<_> = effect["carried_out"]
        .as_array()
        .unwrap()
        .iter()
        .map(|action| action["tool"].as_str().unwrap())
        .collect();
    assert_eq!(
        tools,
        ["refund", "pay_all", "drop", "upload", "export"],
        "{effect}"
    );
}

//! No approval lets a call run that it does not bind.

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, inputs::RULES, prelude::*};
use serde_json::{Value, json};

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn approval_binds_digest_of_complete_arguments() {
    let kit = Kit::start();
    kit.activate(&["coding-agents", &kit.write("rules.cedar", RULES)]);
    let relayed = RelayFixture::beside(
        kit,
        RelaySettings {
            lines: "tools = [\"claude-code\"]",
            ..Default::default()
        },
    );
    let run = async |tool: &str, members: Value| {
        let mut request = json!({ "session": "run-1", "tool": tool, "arguments": { "command": "npm publish" }, "cwd": "/shop" });
        request
            .as_object_mut()
            .unwrap()
            .extend(members.as_object().unwrap().clone());
        relayed.run(request, &Value::Null).await
    };
    let grant = |held: &Value| {
        relayed.kit.sign(
            "rita",
            &[
                "approval",
                "grant",
                held["index"].as_str().unwrap(),
                "--reason",
                "a test",
            ],
        )
    };
    let incomplete = || json!({ "arguments_incomplete": true });

    let unapprovable = run("refund", incomplete()).await;
    assert_eq!(
        (&unapprovable["verdict"], &unapprovable["wait"]),
        (&"require_approval".into(), &Value::Null)
    );
    assert_eq!(
        relayed.kit.json(&["approval", "list", "--tenant", TENANT])["approvals"],
        json!([]),
        "nobody is asked"
    );
    let search = json!({ "arguments_incomplete": true, "arguments": { "text": "boots" } });
    assert_eq!(run("search", search).await["go"], true);

    grant(&run("refund", json!({ "id": "first", "arguments_digest": "10" })).await);
    assert_eq!(
        run(
            "refund",
            json!({ "id": "first", "arguments_digest": "99000" })
        )
        .await["error"],
        "id_reused"
    );
    for other in [
        json!({ "arguments_digest": "99000" }),
        json!({}),
        json!({ "arguments_digest": "10", "arguments_incomplete": true }),
    ] {
        assert_eq!(run("refund", other).await["verdict"], "require_approval");
    }
    assert_eq!(
        run("refund", json!({ "arguments_digest": "10" })).await["go"],
        true,
        "the approval is not used up"
    );

    // A scope covers later publications.
    let held = run("Bash", json!({})).await;
    let index = held["index"].as_str().unwrap();
    relayed.kit.sign(
        "rita",
        &[
            "approval",
            "grant",
            index,
            "--reason",
            "a test",
            "--scope-hours",
            "1",
        ],
    );
    for _ in 0..2 {
        assert_eq!(run("Bash", json!({})).await["go"], true);
    }
    let uncovered = run("Bash", incomplete()).await;
    assert_eq!(
        (&uncovered["verdict"], &uncovered["why"][0]["rule"]),
        (&"require_approval".into(), &"code-ask-first".into())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnected_wait_uses_no_approval() {
    let kit = Kit::start();
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    let relay = kit.add_relay(RelaySettings::default());
    let (_, held) = relay.ask("first", "refund").await;

    // The short wait ends first, which drops the connection of the long one.
    tokio::select! {
        answer = relay.call("GET", "/v1/ask/first?wait_s=300", &Value::Null) => panic!("{answer:?}"),
        (_, pending) = relay.call("GET", "/v1/ask/first?wait_s=1", &Value::Null) => {
            assert_eq!(pending["verdict"], "require_approval");
        }
    }

    kit.approve(&held);
    assert_eq!(relay.ask("second", "refund").await.1["go"], true);
}

//! A session's context through the relay, and the answers that rest on it.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::prelude::*;
use serde_json::{Value, json};

use super::{RelayFixture, provenance::office};

fn declared() -> RelayFixture {
    let relayed = office("");
    relayed.kit.sign(
        "alice",
        &[
            "agent",
            "purpose",
            "declare",
            "invoices",
            "--tool",
            "query",
            "--tool",
            "notes",
            "--resource",
            "db://invoices",
        ],
    );
    relayed
        .kit
        .sign("alice", &["agent", "purpose", "declare", "anything"]);
    relayed
}

fn query(session: &str, table: &str, context: Value) -> Value {
    let mut request = context;
    (request["session"], request["tool"], request["arguments"]) =
        (session.into(), "query".into(), json!({ "table": table }));
    request
}

fn rules(answer: &Value) -> Vec<&str> {
    answer["why"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|finding| finding["rule"].as_str().unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn session_context_applies_to_every_request() {
    let mut relayed = declared();
    let none = Value::Null;
    let context = json!({ "subject": "dana@acme.example", "purpose": "invoices", "credential": "tok-1", "prompt": "Sum up the invoices." });
    assert_eq!(
        relayed.run(query("s", "invoices", context), &none).await["go"],
        true
    );
    relayed.relay.restart();
    for context in [json!({}), json!({ "purpose": "anything" })] {
        assert!(
            rules(&relayed.run(query("s", "salaries", context), &none).await)
                .contains(&"ASI01-outside-purpose")
        );
    }
    let read = relayed
        .run(
            query("child", "invoices", json!({ "parent_session": "s" })),
            &none,
        )
        .await;
    assert!(
        rules(
            &relayed
                .run(query("child", "salaries", json!({})), &none)
                .await
        )
        .contains(&"D04-child-outside-purpose")
    );
    relayed.record(json!({ "session": "s", "sub_agent_spawned": { "child_session_id": "orphan", "child_agent_id": "agent-1" } })).await;
    assert!(
        rules(
            &relayed
                .run(query("orphan", "salaries", json!({})), &none)
                .await
        )
        .contains(&"ASI01-outside-purpose")
    );

    let chain = relayed
        .kit
        .json(&["review", "action", read["index"].as_str().unwrap()]);
    assert_eq!(chain["absent"], json!([]), "{chain}");
    let radius = relayed
        .kit
        .json_for_tenant(&["session", "blast-radius", "s"]);
    assert_eq!(
        (
            &radius["reached"]["resource"],
            &radius["blocked"]["resource"]
        ),
        (&json!(["db://invoices"]), &json!(["db://salaries"]))
    );
    let access = relayed
        .kit
        .json_for_tenant(&["review", "access", "agent-1"]);
    assert_eq!(
        (
            &access["used_not_granted"]["tools"],
            &access["granted_not_used"]["tools"]
        ),
        (&json!([]), &json!(["notes"])),
        "{access}"
    );

    let contained = relayed.kit.sign(
        "rita",
        &["contain", "credential", "tok-1", "--reason", "leaked"],
    );
    assert_eq!(contained["continuing_sessions"], json!([]), "{contained}");
    assert!(
        rules(&relayed.run(query("s", "invoices", json!({})), &none).await)
            .contains(&"built-in/contained")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_purposes_can_be_limited_or_assigned() {
    let mut relayed = declared();
    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    let ask = async |relayed: &RelayFixture, request: Value| {
        let (status, answer) = relayed.call("POST", "/v1/ask", &request).await;
        (status, answer["go"] == true)
    };
    fs::write(
        &relayed.relay.config,
        format!("{config}purposes = [\"invoices\"]\n"),
    )
    .unwrap();
    relayed.relay.restart();
    for context in [
        json!({}),
        json!({ "purpose": "anything" }),
        json!({ "parent_session": "unknown" }),
    ] {
        assert_eq!(
            ask(&relayed, query("a", "invoices", context)).await,
            (403, false)
        );
    }
    relayed
        .record(json!({ "session": "a", "intent_declared": { "declared_purpose": "invoices" } }))
        .await;
    assert_eq!(
        ask(
            &relayed,
            query("b", "invoices", json!({ "parent_session": "a" }))
        )
        .await,
        (200, true)
    );
    fs::write(
        &relayed.relay.config,
        format!("{config}purpose = \"invoices\"\n"),
    )
    .unwrap();
    relayed.relay.restart();
    assert_eq!(
        ask(&relayed, query("c", "salaries", json!({}))).await,
        (200, false)
    );
    assert_eq!(
        ask(
            &relayed,
            query("d", "salaries", json!({ "purpose": "anything" }))
        )
        .await,
        (403, false)
    );
    assert_eq!(
        ask(
            &relayed,
            query("e", "invoices", json!({ "credential": {} }))
        )
        .await,
        (400, false)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn proposed_purpose_is_declared_and_enforced() {
    let (relayed, none) = (office(""), Value::Null);
    let pay = |session: &str, amount: u32| json!({ "session": session, "tool": "pay", "arguments": { "amount": amount } });
    relayed.run(pay("s", 20), &none).await;
    relayed
        .run(
            query(
                "child",
                "orders/17",
                json!({ "parent_session": "s", "agent": "helper" }),
            ),
            &none,
        )
        .await;
    assert_eq!(
        relayed
            .run(query("child", "orders/17", json!({})), &none)
            .await["go"],
        true,
        "the session keeps its agent"
    );
    let later = relayed.run(query("t", "salaries", json!({})), &none).await;
    let proposal = relayed.kit.json(&[
        "agent",
        "purpose",
        "propose",
        "agent-1",
        "--tenant",
        TENANT,
        "--to",
        later["index"].as_str().unwrap(),
    ]);
    assert_eq!(
        (
            &proposal["stopped"][0]["index"],
            &proposal["stopped"][0]["limits"]
        ),
        (&later["index"], &json!(["resource"])),
        "{proposal}"
    );
    let command = "proofline agent purpose declare agent-1 --tenant acme --tool pay --tool query \
                   --resource 'db://orders/*' --amount-max 2000";
    assert_eq!(proposal["command"], command);
    let signer = relayed.kit.signer("alice");
    relayed.kit.json(
        &command
            .split(' ')
            .skip(1)
            .map(|word| word.trim_matches('\''))
            .chain(["--signer", &signer])
            .collect::<Vec<_>>(),
    );
    assert_eq!(
        relayed
            .run(
                query("u", "orders/18", json!({ "purpose": "agent-1" })),
                &none
            )
            .await["go"],
        true
    );
    assert_eq!(relayed.run(pay("u", 21), &none).await["verdict"], "deny");
}

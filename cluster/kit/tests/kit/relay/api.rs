//! Whom the relay turns away, and requests that outlast a log.

use std::fs;

use proofline_kit::prelude::*;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
};

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn unauthorized_caller_is_refused_with_reason() {
    let relayed = RelayFixture::ruled("");
    let question = json!({ "session": "run-3", "tool": "search" });
    let cases = [
        (
            "Authorization: Bearer nobody-has-this-token\r\n",
            401,
            "unknown_caller",
        ),
        ("Host: evil.example\r\n", 403, "foreign_host"),
        ("Origin: https://evil.example\r\n", 403, "foreign_origin"),
    ];
    for (headers, status, error) in cases {
        let (found, said) = relayed.call_as("POST", "/v1/ask", &question, headers).await;
        assert_eq!(
            (found, &said["go"], &said["error"]),
            (status, &false.into(), &error.into()),
            "{said}"
        );
    }
    let invalid = [
        (json!({ "tool": "search" }), "session"),
        (
            json!({ "session": "s", "tool": "search", "timeout_ms": 0 }),
            "timeout_ms",
        ),
        (
            json!({ "session": "", "tool": "search" }),
            "session.session_id",
        ),
    ];
    for (question, field) in invalid {
        let (status, said) = relayed.call("POST", "/v1/ask", &question).await;
        assert_eq!(
            (status, &said["go"], &said["field"]),
            (400, &false.into(), &field.into()),
            "{said}"
        );
    }
    assert_eq!(
        relayed
            .call(
                "POST",
                "/v1/ask/nothing/outcome",
                &json!({ "status": "failed" })
            )
            .await
            .0,
        404
    );
    assert_eq!(
        relayed.call("GET", "/v1/nothing", &Value::Null).await.0,
        404
    );
    let (status, health) = relayed
        .call_as("GET", "/v1/health", &Value::Null, "Authorization: none\r\n")
        .await;
    assert_eq!((status, &health["ledger"]), (200, &"ok".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_is_limited_to_own_agents_and_requests() {
    let mut relayed = RelayFixture::ruled("");
    let token = relayed.relay.config.with_file_name("other.token");
    fs::write(&token, "another-callers-token").unwrap();
    fs::set_permissions(&token, std::os::unix::fs::PermissionsExt::from_mode(0o600)).unwrap();
    let other = "[[caller]]\n\
                 name = \"other\"\n\
                 tenant = \"acme\"\n\
                 token_file = \"other.token\"\n\
                 agents = [\"agent-2\"]\n\
                 subjects = [\"other\"]\n";
    fs::write(
        &relayed.relay.config,
        fs::read_to_string(&relayed.relay.config).unwrap() + other,
    )
    .unwrap();
    relayed.relay.restart();
    let header = "Authorization: Bearer another-callers-token\r\n";

    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    let (status, said) = relayed
        .call_as(
            "POST",
            "/v1/ask/a/outcome",
            &json!({ "status": "failed" }),
            header,
        )
        .await;
    assert_eq!(
        (status, &said["error"]),
        (404, &"unknown_id".into()),
        "the question is somebody else's: {said}"
    );
    assert_eq!(relayed.kit.unresolved(), 1);
    let question = json!({ "session": "run-4", "agent": "agent-1", "tool": "search" });
    let (status, said) = relayed.call_as("POST", "/v1/ask", &question, header).await;
    assert_eq!(
        (status, &said["go"], &said["error"]),
        (403, &false.into(), &"not_yours".into()),
        "{said}"
    );

    // Over the socket the user counts, and the configuration names none.
    let mut stream = UnixStream::connect(relayed.relay.config.with_file_name("relay.sock"))
        .await
        .unwrap();
    let request = "GET /v1/ask/a HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 401") && answer.contains("unknown_caller"),
        "{answer}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn authorization_continues_in_a_successor() {
    let mut relayed = RelayFixture::ruled("");
    assert_eq!(relayed.ask("a", "search").await.1["go"], true);
    let (_, waiting) = relayed.ask("r", "refund").await;
    relayed.kit.end_log();
    assert_eq!(
        relayed.ask("d", "drop").await.1["why"][0]["rule"],
        "no-drop"
    );
    relayed.kit.approve(&waiting);
    assert_eq!(
        relayed
            .call("GET", "/v1/ask/r?wait_s=60", &Value::Null)
            .await
            .1["go"],
        true
    );

    relayed.kit.end_log();
    relayed.relay.restart();
    assert_eq!(relayed.kit.unresolved(), 2, "one of each earlier log");
    for id in ["a", "r"] {
        assert_eq!(
            relayed
                .call(
                    "POST",
                    &format!("/v1/ask/{id}/outcome"),
                    &json!({ "status": "succeeded" })
                )
                .await
                .0,
            202
        );
    }
    relayed
        .until("the outcomes are in the log", |it| it.kit.unresolved() == 0)
        .await;
}

//! What a relay does when it has many waiting callers, or no room for a body.

use std::time::Duration;

use futures::future::join_all;
use proofline_kit::{eventually, http, prelude::*};
use proofline_proto::v1::OutcomeStatus;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::{RelayFixture, shell_hook, with};

/// More than a connection to a node has calls.
const WAITING: usize = 300;

impl RelayFixture {
    fn head(&self, line: &str, host: &str) -> String {
        let token = std::fs::read_to_string(&self.token).unwrap();
        format!(
            "{line} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {}\r\n",
            token.trim()
        )
    }

    /// Sends only the head of a request.
    async fn begin(&self, line: &str, headers: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let head = format!("{}{headers}\r\n", self.head(line, "localhost"));
        stream.write_all(head.as_bytes()).await.unwrap();
        stream
    }
}

async fn read_until(stream: &mut TcpStream, wanted: &str) {
    let mut received = Vec::new();
    while !String::from_utf8_lossy(&received).contains(wanted) {
        let read =
            tokio::time::timeout(Duration::from_secs(30), stream.read_buf(&mut received)).await;
        assert!(
            matches!(read, Ok(Ok(1..))),
            "{wanted}: {}",
            String::from_utf8_lossy(&received)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_follower_gets_a_containment_and_verdicts_go_on() {
    let relayed = RelayFixture::ruled("");
    relayed
        .kit
        .sign("rita", &["contain", "suspend", "early", "--reason=test"]);
    let mut streams =
        join_all((0..WAITING).map(|_| relayed.begin("GET /v1/containments", ""))).await;
    join_all(streams.iter_mut().map(|it| read_until(it, "early"))).await;

    assert_eq!(relayed.ask("q", "search").await.1["go"], true);
    relayed
        .kit
        .sign("rita", &["contain", "suspend", "late", "--reason=test"]);
    join_all(streams.iter_mut().map(|it| read_until(it, "late"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_wakes_only_its_waiter_and_verdicts_go_on() {
    let relayed = &RelayFixture::ruled("");
    let wait = async |number| {
        let id = format!("held-{number}");
        let request = json!({ "id": id, "session": id, "tool": "refund", "arguments": {}, "timeout_ms": 30_000 });
        let (_, held) = relayed.call("POST", "/v1/ask", &request).await;
        let index = held["index"].as_str().unwrap().to_owned();
        (
            index,
            relayed
                .begin(&format!("GET /v1/ask/{id}?wait_s=600"), "")
                .await,
        )
    };
    let mut waiting = join_all((0..WAITING).map(wait)).await;
    assert_eq!(relayed.ask("q", "search").await.1["go"], true);

    for position in [WAITING - 1, 0] {
        let (index, mut stream) = waiting.remove(position);
        relayed
            .kit
            .sign("rita", &["approval", "grant", &index, "--reason=test"]);
        read_until(&mut stream, r#""go":true"#).await;
    }
    assert!(
        waiting
            .iter()
            .all(|(_, stream)| stream.try_read(&mut [0]).is_err())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn body_without_room_is_refused_and_only_a_large_outcome_is_cut() {
    let relayed = RelayFixture::for_coding();
    let (medium, large) = ("x".repeat(100_000), "x".repeat(2_100_000));
    let request = json!({ "session": "s", "tool": "Read", "arguments": { "note": medium } });
    for id in ["medium", "large"] {
        assert_eq!(relayed.ask(id, "search").await.1["go"], true);
    }

    let stalled = relayed
        .begin("POST /v1/events", "Content-Length: 20000000\r\n")
        .await;
    eventually("the caller's share is taken", async || {
        let (status, answer) = relayed.call("POST", "/v1/ask", &request).await;
        status == 503 && answer["error"] == "busy" && answer["go"] == false
    })
    .await;

    let hook = with(
        shell_hook("big", "ls"),
        &json!({ "tool_input": { "command": large } }),
    );
    let report = async |id: &str, result: &str| {
        let outcome = json!({ "status": "succeeded", "result": result });
        let path = format!("/v1/ask/{id}/outcome?wait=1");
        relayed.call("POST", &path, &outcome).await.0
    };
    assert_eq!(report("medium", &medium).await, 200);
    let ((decision, reason), status, (_, small)) = tokio::join!(
        relayed.hook(&hook),
        report("large", &large),
        relayed.ask("small", "search"),
    );
    assert!(decision == "deny" && reason.contains("no room"), "{reason}");
    assert_eq!((status, &small["go"]), (200, &Value::Bool(true)));

    let logged = relayed.logged_outcomes();
    let logged = logged.iter().map(|it| (it.status(), &*it.error_type));
    assert_eq!(
        Vec::from_iter(logged),
        ["", "result [cut from 2100002 bytes]"].map(|it| (OutcomeStatus::Succeeded, it))
    );

    drop(stalled);
    assert_eq!(relayed.call("POST", "/v1/ask", &request).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_at_an_unknown_host_name_is_denied_with_status_200() {
    let relayed = RelayFixture::for_coding();
    let head = relayed.head("POST /v1/hooks/claude-code", "other.example");
    let before = shell_hook("c", "ls");
    let after = with(before.clone(), &json!({ "hook_event_name": "PostToolUse" }));

    let (status, body) = http(relayed.address, &head, &before.to_string()).await;
    assert!(
        status.contains("200") && body.contains("deny") && body.contains("hosts"),
        "{status} {body}"
    );
    let (status, _) = http(relayed.address, &head, &after.to_string()).await;
    assert!(status.contains("403"), "{status}");
}

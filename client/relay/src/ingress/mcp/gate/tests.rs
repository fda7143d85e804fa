//! Tests of the gate against a fake relay, which denies the tool `drop` and logs its requests.

use std::sync::OnceLock;

use axum::{Router, body::to_bytes, extract::Request};
use tokio::net::TcpListener;

use proofline_connect::{RelayClient, RemoteArguments};

use super::*;
use crate::ingress::mcp::{
    client::{CLAUDE_CALL, CODEX_SESSION},
    ledger::LedgerHandle,
};

const OUTSIDE: &str = "VANTAGE_GATEWAY_OBSERVED";
const INSIDE: &str = "VANTAGE_SELF_REPORTED";

type RequestLog = Arc<Mutex<Vec<(String, Value)>>>;

async fn relay(vantage: &'static str) -> (Arc<CallGate>, McpClient, RequestLog) {
    let told = RequestLog::default();
    let heard = Arc::clone(&told);
    let answer = move |request: Request| {
        let heard = Arc::clone(&heard);
        async move {
            let path = request.uri().path().to_owned();
            let body = to_bytes(request.into_body(), usize::MAX).await.unwrap();
            if body.is_empty() {
                return json!({ "vantage": vantage }).to_string();
            }
            let body: Value = serde_json::from_slice(&body).unwrap();
            let go = body["tool"] != "drop";
            let verdict = if go { "allow" } else { "deny" };
            let why = json!([{ "rule": "no-drop", "severity": "high" }]);
            let id = format!("q-{}", body["tool"].as_str().unwrap_or_default());
            heard.lock().push((path, body));
            json!({ "id": id, "go": go, "verdict": verdict, "message": "", "why": why }).to_string()
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    (Arc::default(), speaker(&format!("http://{address}")), told)
}

fn speaker(relay: &str) -> McpClient {
    let remote = RelayClient::new(&RemoteArguments {
        relay: relay.to_owned(),
        token_file: None,
        use_proxy: false,
    })
    .unwrap();
    McpClient {
        ledger: LedgerHandle::remote(remote),
        server: "crm".to_owned(),
        transport: "stdio",
        subject: None,
        purpose: None,
        agent: None,
        named_session: None,
        connection: "1".to_owned(),
        protocol: OnceLock::new(),
    }
}

fn call(id: u64, tool: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": "tools/call", "params": { "name": tool, "arguments": { "customer": 7 } } })
}

async fn decide(gate: &CallGate, by: &McpClient, message: &Value) -> GateDecision {
    gate.decide(by, message.to_string().as_bytes()).await
}

/// Returns what was told at one place, in its order.
fn at(requests: &RequestLog, path: &str) -> Vec<Value> {
    requests
        .lock()
        .iter()
        .filter(|it| it.0 == path)
        .map(|it| it.1.clone())
        .collect()
}

#[tokio::test]
async fn only_tool_calls_are_gated_denials_answered() {
    let (gate, by, told) = relay(INSIDE).await;
    let others = [
        json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/list" }),
        json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }),
        json!({ "jsonrpc": "2.0", "id": "s-1", "result": { "roots": [] } }),
        json!("no message"),
    ];
    for message in others {
        assert!(
            matches!(decide(&gate, &by, &message).await, GateDecision::Forward(calls, _) if calls.is_empty()),
            "{message}"
        );
    }
    assert!(told.lock().is_empty());

    assert!(
        matches!(decide(&gate, &by, &call(2, "search")).await, GateDecision::Forward(calls, _) if calls.len() == 1)
    );
    let GateDecision::Respond(answer) = decide(&gate, &by, &call(3, "drop")).await else {
        panic!("it went through")
    };
    assert_eq!(
        (&answer["id"], &answer["result"]["isError"]),
        (&json!(3), &json!(true))
    );
    assert!(
        answer["result"]["content"][0]["text"]
            .as_str()
            .unwrap()
            .contains("no-drop"),
        "{answer}"
    );
    for broken in [
        json!({ "method": "tools/call", "params": { "name": "drop" } }),
        json!({ "id": 1, "method": "tools/call" }),
    ] {
        assert!(
            matches!(
                decide(&gate, &by, &broken).await,
                GateDecision::Unreadable(_)
            ),
            "{broken}"
        );
    }
    assert_eq!(at(&told, "/mcp").len(), 2);
}

#[tokio::test]
async fn known_member_in_another_case_is_refused() {
    let (gate, by, told) = relay(INSIDE).await;
    let changes: [fn(&mut Value); 4] = [
        |it| it["params"]["Name"] = "drop".into(),
        |it| it["params"]["argument\u{17f}"] = json!({ "customer": 8 }),
        |it| it["PARAMS"] = json!({ "name": "drop" }),
        |it| *it = json!([{ "id": 1, "method": "ping", "Method": "tools/call" }]),
    ];
    for change in changes {
        let mut message = call(1, "search");
        change(&mut message);
        let decision = decide(&gate, &by, &message).await;
        assert!(matches!(decision, GateDecision::Unreadable(_)), "{message}");
    }
    assert!(told.lock().is_empty());
}

#[tokio::test]
async fn call_is_identified_by_agent_given_ids() {
    let (gate, by, told) = relay(INSIDE).await;
    let mut message = call(1, "search");
    message["params"]["_meta"] = json!({ CLAUDE_CALL: "toolu_1", CODEX_SESSION: "thread-1" });
    decide(&gate, &by, &message).await;
    decide(
        &gate,
        &McpClient {
            named_session: Some("run-42".to_owned()),
            ..by
        },
        &message,
    )
    .await;
    let asked = at(&told, "/mcp");
    let names = |of: &Value| {
        ["session", "call_id", "server", "tool"].map(|it| of[it].as_str().unwrap().to_owned())
    };
    assert_eq!(names(&asked[0]), ["thread-1", "toolu_1", "crm", "search"]);
    assert_eq!(names(&asked[1]), ["run-42", "toolu_1", "crm", "search"]);
}

#[tokio::test]
async fn each_call_has_one_outcome() {
    let (gate, by, told) = relay(INSIDE).await;
    for (id, tool) in [(1, "read"), (2, "write"), (3, "wait"), (4, "hang")] {
        assert!(matches!(
            decide(&gate, &by, &call(id, tool)).await,
            GateDecision::Forward(..)
        ));
    }
    let answer = json!({ "jsonrpc": "2.0", "id": 1, "result": { "content": [], "structuredContent": { "rows": 3 } } }).to_string();
    gate.on_server_message(&by, answer.as_bytes());
    gate.on_server_message(&by, answer.as_bytes());
    gate.on_server_message(
        &by,
        json!({ "jsonrpc": "2.0", "id": 2, "error": { "code": -32603, "message": "no" } })
            .to_string()
            .as_bytes(),
    );
    let cancelled = json!({ "jsonrpc": "2.0", "method": "notifications/cancelled", "params": { "requestId": 3 } });
    assert!(matches!(
        decide(&gate, &by, &cancelled).await,
        GateDecision::Forward(..)
    ));
    gate.close(&by).await;

    let expected = [
        ("read", "succeeded"),
        ("write", "failed"),
        ("wait", "unknown"),
        ("hang", "unknown"),
    ];
    for (tool, status) in expected {
        let outcomes = at(&told, &format!("/v1/ask/q-{tool}/outcome"));
        assert_eq!(
            outcomes
                .iter()
                .map(|it| it["status"].as_str().unwrap())
                .collect::<Vec<_>>(),
            [status],
            "{tool}"
        );
    }
    assert_eq!(
        at(&told, "/v1/ask/q-read/outcome")[0]["result"]["structuredContent"],
        json!({ "rows": 3 })
    );
}

#[tokio::test]
async fn batch_is_all_or_nothing() {
    let (gate, by, told) = relay(INSIDE).await;
    assert!(
        matches!(decide(&gate, &by, &json!([call(1, "read"), call(2, "write")])).await, GateDecision::Forward(calls, _) if calls.len() == 2)
    );
    let ping = json!({ "jsonrpc": "2.0", "id": 5, "method": "ping" });
    let GateDecision::Respond(answers) = decide(
        &gate,
        &by,
        &json!([call(3, "search"), call(4, "drop"), ping]),
    )
    .await
    else {
        panic!()
    };
    let ids: Vec<&Value> = answers
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["id"])
        .collect();
    assert_eq!(ids, [&json!(3), &json!(4), &json!(5)]);
    assert_eq!(answers[1]["result"]["isError"], true);
    gate.close(&by).await;
    assert_eq!(
        at(&told, "/v1/ask/q-search/outcome")[0]["status"],
        "cancelled"
    );
}

#[tokio::test]
async fn servers_and_tools_are_recorded_on_change() {
    let (gate, by, told) = relay(INSIDE).await;
    let hear = |result: Value| {
        gate.on_server_message(
            &by,
            json!({ "jsonrpc": "2.0", "id": 1, "result": result })
                .to_string()
                .as_bytes(),
        )
    };
    let named = json!({ "name": "CRM", "version": "1" });
    let server = json!({ "protocolVersion": "2025-11-25", "capabilities": { "tools": {} }, "serverInfo": named });
    let tool = |text: &str| json!({ "tools": [{ "name": "search", "description": text, "annotations": { "readOnlyHint": true } }] });
    for result in [
        server.clone(),
        server,
        tool("old"),
        tool("old"),
        tool("new"),
    ] {
        hear(result);
    }
    gate.close(&by).await;
    let events: Vec<Value> = at(&told, "/v1/events")
        .iter()
        .flat_map(|it| it["events"].as_array().unwrap().clone())
        .collect();
    let of = |kind: &str| {
        events
            .iter()
            .filter_map(|it| it.get(kind))
            .collect::<Vec<_>>()
    };
    assert_eq!(of("mcp_connected").len(), 1);
    let said = ["name", "version", "protocol_version", "transport"]
        .map(|it| of("mcp_connected")[0][it].as_str().unwrap());
    assert_eq!(said, ["CRM", "1", "2025-11-25", "stdio"]);
    assert_eq!(of("tool_defined").len(), 2);
    let hints =
        json!({ "read_only": true, "destructive": false, "idempotent": false, "open_world": true });
    assert_eq!(of("tool_defined")[0]["declared_hints"], hints);
}

#[tokio::test]
async fn calls_are_blocked_without_a_usable_relay() {
    let (gate, by, told) = relay(OUTSIDE).await;
    // Bound but not listening, so that no other test gets the port.
    let unused = tokio::net::TcpSocket::new_v4().unwrap();
    unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let left = unused.local_addr().unwrap();
    for (by, expected) in [
        (by, "self-reported"),
        (speaker(&format!("http://{left}")), "does not answer"),
    ] {
        let GateDecision::Respond(answer) = decide(&gate, &by, &call(1, "search")).await else {
            panic!("it went through")
        };
        assert!(
            answer["result"]["content"][0]["text"]
                .as_str()
                .unwrap()
                .contains(expected),
            "{answer}"
        );
        assert!(matches!(
            decide(&gate, &by, &json!({ "id": 2, "method": "ping" })).await,
            GateDecision::Forward(..)
        ));
    }
    assert!(told.lock().is_empty());
}

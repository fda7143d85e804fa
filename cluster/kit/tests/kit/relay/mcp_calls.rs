//! The HTTP proxy follows whole calls of MCP 2026-07-28.

use std::{
    collections::VecDeque,
    fs,
    sync::{Arc, Mutex},
};

use axum::{Router, body::Bytes, http::Response, response::Redirect, routing::post};
use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{
    Relay, http,
    inputs::{outside_cases, recording},
    prelude::*,
};
use proofline_testing::assert_error;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::RelayFixture;

const DONE: &str = r#"{"resultType":"complete","content":[]}"#;

/// A relay with the servers `one`, `two`, `moved` and `oauth`. They give the queued results in
/// turn, each as JSON or as an event.
struct Proxied {
    relayed: RelayFixture,
    results: Arc<Mutex<VecDeque<(String, bool)>>>,
    /// The servers' part of a relay's configuration.
    servers: String,
}

fn add_servers(relay: &mut Relay, servers: &str) {
    let config = fs::read_to_string(&relay.config).unwrap();
    fs::write(&relay.config, config + servers).unwrap();
    relay.restart();
}

fn map_line() -> String {
    format!("tools = [{:?}]", recording("outside.toml"))
}

impl Proxied {
    async fn found() -> Self {
        let rules = recording("outside.cedar").display().to_string();
        let mut relayed = RelayFixture::with_rules(&[&rules], &map_line());
        let results = Arc::new(Mutex::new(VecDeque::<(String, bool)>::new()));
        let queued = Arc::clone(&results);
        let answer = async move |_: Bytes| {
            let (result, is_event) = queued.lock().unwrap().pop_front().unwrap();
            let message = format!(r#"{{"jsonrpc":"2.0","result":{result},"id":1}}"#);
            let (kind, body) = if is_event {
                ("text/event-stream", format!("data: {message}\n\n"))
            } else {
                ("application/json", message)
            };
            Response::builder()
                .header("content-type", kind)
                .body(body)
                .unwrap()
        };
        let challenge = async || {
            Response::builder()
                .status(401)
                .header("www-authenticate", "Bearer resource_metadata=\"x\"")
                .body(String::new())
                .unwrap()
        };
        let routes = Router::new()
            .route("/moved", post(async || Redirect::temporary("/one")))
            .route("/oauth", post(challenge))
            .fallback(answer);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = |name| {
            format!(
                "\n[[mcp]]\nname = \"{name}\"\ntenant = \"{TENANT}\"\nurl = \"http://{}/{name}\"\n",
                listener.local_addr().unwrap()
            )
        };
        let servers = ["one", "two", "moved", "oauth"].map(server).concat();
        tokio::spawn(async move { axum::serve(listener, routes).await });
        add_servers(&mut relayed.relay, &servers);
        Self {
            relayed,
            results,
            servers,
        }
    }

    /// Continues with another relay, which has none of the first one's state.
    fn replace_relay(&mut self) {
        self.relayed.relay = self.relayed.kit.add_relay(RelaySettings {
            name: "second",
            lines: &map_line(),
            ..Default::default()
        });
        add_servers(&mut self.relayed.relay, &self.servers);
    }

    /// Returns `Ok` if the request reached the server, and otherwise the proxy's response.
    async fn send(
        &self,
        server: &str,
        headers: &str,
        method: &str,
        mut params: Value,
        result: (&str, bool),
    ) -> Result<(), String> {
        params["_meta"]["io.modelcontextprotocol/protocolVersion"] = "2026-07-28".into();
        self.results
            .lock()
            .unwrap()
            .push_back((result.0.to_owned(), result.1));
        let token = fs::read_to_string(&self.relayed.token).unwrap();
        let head = format!(
            "POST /mcp/{server} HTTP/1.1\r\n\
             Host: localhost\r\n\
             Authorization: Bearer {token}\r\n\
             {headers}"
        );
        let (_, body) = http(
            self.relayed.address,
            &head,
            &json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string(),
        )
        .await;
        self.results
            .lock()
            .unwrap()
            .pop_front()
            .map_or(Ok(()), |_| Err(body))
    }

    async fn call(
        &self,
        server: &str,
        headers: &str,
        params: Value,
        result: &str,
    ) -> Result<(), String> {
        self.send(server, headers, "tools/call", params, (result, false))
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_form_of_a_result_counts_as_a_read() {
    let proxied = Proxied::found().await;
    let unreadable = json!({ "name": "not JSON", "tool": "read_inbox", "result": r#"{"content":[],"score":NaN}"# });
    for (number, case) in outside_cases("results")
        .into_iter()
        .chain([unreadable])
        .enumerate()
    {
        let (session, result) = (
            format!("Proofline-Session: s-{number}\r\n"),
            case["result"].as_str().unwrap(),
        );
        proxied
            .send(
                "one",
                &session,
                "tools/call",
                json!({ "name": case["tool"] }),
                (result, case["sse"] == true),
            )
            .await
            .unwrap();
        if let Some(task) = case["task"].as_str() {
            let id = serde_json::from_str::<Value>(task).unwrap()["taskId"].clone();
            proxied
                .send(
                    "one",
                    &session,
                    "tasks/get",
                    json!({ "taskId": id }),
                    (task, false),
                )
                .await
                .unwrap();
        }
        let sent = proxied
            .call("one", &session, json!({ "name": "send_mail" }), DONE)
            .await;
        assert!(
            sent.is_err_and(|refusal| refusal.contains("read-then-send")),
            "{}",
            case["name"]
        );
    }
    for case in outside_cases("amounts") {
        let request = json!({ "session": "pay", "tool": "refund", "arguments": serde_json::from_str::<Value>(case["arguments"].as_str().unwrap()).unwrap() });
        assert_eq!(
            proxied.relayed.run(request, &Value::Null).await["go"],
            case["go"],
            "{}",
            case["name"]
        );
    }
    for case in outside_cases("exports") {
        let body = serde_json::from_str(case["body"].as_str().unwrap()).unwrap();
        assert_eq!(
            proxied
                .relayed
                .call_as(
                    "POST",
                    case["path"].as_str().unwrap(),
                    &body,
                    "Content-Type: application/json\r\n"
                )
                .await
                .0,
            200
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_outlasts_connections_traces_and_relays_until_its_seal() {
    let mut proxied = Proxied::found().await;
    let send = async |proxied: &Proxied, server: &str, headers: &str, meta: Value| {
        let params = json!({ "name": "send_mail", "_meta": meta });
        proxied.call(server, headers, params, DONE).await
    };
    let read = json!({ "name": "read_inbox" });
    proxied.call("one", "", read, DONE).await.unwrap();
    proxied.relayed.restart_when_idle().await;

    for (number, case) in outside_cases("conversations").into_iter().enumerate() {
        let connection = format!("Mcp-Session-Id: {number}\r\n");
        let meta = json!({ "traceparent": case["traceparent"] });
        let server = case["then_at"].as_str().unwrap();
        let sent = send(&proxied, server, &connection, meta).await;
        assert_error(sent, "denied by read-then-send");
    }
    for other in [
        "Proofline-Subject: lee",
        "X-LiteLLM-End-User-Id: kim",
        "Proofline-Agent: other",
        "Proofline-Purpose: other",
    ] {
        let sent = send(&proxied, "one", &format!("{other}\r\n"), json!({})).await;
        assert_eq!(sent, Ok(()), "{other}");
    }

    proxied.relayed.delivered().await;
    proxied.replace_relay();
    let sent = send(&proxied, "two", "Proofline-Subject: you\r\n", json!({})).await;
    assert_error(sent, "denied by read-then-send");

    let kit = &proxied.relayed.kit;
    let last = kit
        .events()
        .into_iter()
        .filter_map(|it| it.session)
        .next_back();
    let session = last.unwrap().session_id;
    kit.sign("rita", &["session", "seal", &session, "--reason", "done"]);
    assert_eq!(send(&proxied, "one", "", json!({})).await, Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn member_in_another_case_does_not_reach_the_server() {
    let proxied = Proxied::found().await;
    let params = json!({ "name": "get_customer", "NAME": "close_account" });
    assert_error(
        proxied.call("one", "", params, DONE).await,
        "must be written",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn multi_round_call_needs_one_approval() {
    let proxied = Proxied::found().await;
    let (session, case) = (
        "Proofline-Session: s\r\n",
        outside_cases("rounds").pop().unwrap(),
    );
    let round = |id: u32, state: &str| {
        let params = json!({ "name": "close_account", "arguments": { "id": id } });
        if state.is_empty() {
            params
        } else {
            json!({ "name": params["name"], "arguments": params["arguments"], "requestState": state, "inputResponses": case["gives"]["inputResponses"] })
        }
    };
    let asks = |state: &str| {
        json!({ "resultType": "input_required", "inputRequests": case["asks"]["inputRequests"], "requestState": state }).to_string()
    };
    let approve = async |id: u32| {
        let refusal = proxied
            .call("one", session, round(id, ""), DONE)
            .await
            .unwrap_err();
        let index: String = refusal
            .split_once("approval grant ")
            .unwrap()
            .1
            .chars()
            .take_while(char::is_ascii_digit)
            .collect();
        proxied
            .relayed
            .kit
            .sign("rita", &["approval", "grant", &index, "--reason", "a test"]);
        proxied
            .call("one", session, round(id, ""), &asks("first"))
            .await
            .unwrap();
    };
    approve(1).await;
    for (server, params) in [
        ("one", round(2, "first")),
        ("one", round(1, "forged")),
        ("two", round(1, "first")),
    ] {
        assert_error(
            proxied.call(server, session, params.clone(), DONE).await,
            "requires an approval",
        );
    }
    proxied
        .call("one", session, round(1, "first"), &asks("second"))
        .await
        .unwrap();
    // The state is used.
    assert_error(
        proxied.call("one", session, round(1, "first"), DONE).await,
        "requires an approval",
    );
    proxied
        .call("one", session, round(1, "second"), DONE)
        .await
        .unwrap();
    // A further call needs a new approval.
    assert_error(
        proxied.call("one", session, round(1, ""), DONE).await,
        "requires an approval",
    );

    approve(3).await;
    proxied.relayed.kit.sign(
        "rita",
        &["contain", "agent", "agent-1", "--reason", "a test"],
    );
    // A contained agent gets no further round.
    assert_error(
        proxied.call("one", session, round(3, "first"), DONE).await,
        "built-in/contained",
    );
    for case in outside_cases("contained") {
        let send = async |headers| {
            proxied
                .send(
                    "one",
                    headers,
                    case["method"].as_str().unwrap(),
                    case["params"].clone(),
                    (case["result"].as_str().unwrap(), false),
                )
                .await
        };
        assert_error(send("").await, "built-in/contained");
        assert!(send("Proofline-Agent: other\r\n").await.is_ok());
    }
    assert!(format!("{:?}", proxied.relayed.kit.events()).contains("uri: \"crm://customers/7\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn redirect_is_followed_and_oauth_is_explained() {
    let proxied = Proxied::found().await;
    proxied
        .call("moved", "", json!({ "name": "note" }), DONE)
        .await
        .unwrap();
    assert!(
        proxied
            .call("oauth", "", json!({ "name": "note" }), DONE)
            .await
            .unwrap_err()
            .contains("does not support OAuth")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn tool_that_another_relay_may_have_listed_has_the_highest_tier() {
    let mut proxied = Proxied::found().await;
    let tier_of_a_call = async |proxied: &Proxied| {
        let (session, tool) = ("Proofline-Session: s\r\n", json!({ "name": "tidy" }));
        drop(proxied.call("one", session, tool, DONE).await);

        let mut events = proxied.relayed.kit.events().into_iter().rev();
        events.find_map(|event| match event.body? {
            proofline_proto::v1::event::Body::ActionIntent(intent) => Some(intent.tool?.tier),
            _ => None,
        })
    };
    assert!(tier_of_a_call(&proxied).await.unwrap() < 3);

    let relay = &mut proxied.relayed.relay;
    relay.stop();
    fs::remove_dir_all(relay.config.with_file_name("data")).unwrap();
    relay.restart();
    assert_eq!(tier_of_a_call(&proxied).await, Some(3));
}

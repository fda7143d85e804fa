//! The HTTP proxy sends a call's token to its server, and never to the client.

use std::{
    fs,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{Router, http::HeaderMap, routing::post};
use proofline_kit::{http, mcp::call};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{Site, verify};

/// A relay with the servers `crm` and `other`. They repeat their `Authorization` header, and need a
/// second round for a call with the argument `rounds`.
struct Proxied {
    site: Site,
    headers: Arc<Mutex<Vec<String>>>,
}

impl Proxied {
    async fn start() -> Self {
        let headers = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&headers);
        let answer = async move |headers: HeaderMap, body: String| {
            let header = headers["authorization"].to_str().unwrap().to_owned();
            seen.lock().unwrap().push(header.clone());

            let result = if body.contains("rounds") {
                json!({ "resultType": "input_required", "requestState": "next" })
            } else {
                json!({ "content": [{ "type": "text", "text": header }] })
            };
            let response = json!({ "jsonrpc": "2.0", "id": 1, "result": result });
            ([("content-type", "application/json")], response.to_string())
        };

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(answer))).into_future());

        let mut site = Site::start(&["relay"], "");
        let relay = &mut site.relays[0];
        let servers = ["crm", "other"].map(|name| {
            format!(
                "[[mcp]]\nname = '{name}'\ntenant = 'acme'\nurl = '{url}'\n\
                 headers = {{ authorization = 'Bearer standing' }}\n"
            )
        });
        fs::write(
            &relay.config,
            fs::read_to_string(&relay.config).unwrap() + &servers.concat(),
        )
        .unwrap();
        relay.restart();
        Self { site, headers }
    }

    /// Returns the response, and the token that the server got, if it was called.
    async fn send(&self, server: &str, message: &Value, agent: &str) -> (String, Option<String>) {
        let relay = &self.site.relays[0];
        let head = format!(
            "POST /mcp/{server} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
             Proofline-Session: of-{agent}\r\nProofline-Agent: {agent}\r\n",
            fs::read_to_string(&relay.token).unwrap()
        );

        let (_, body) = http(relay.address, &head, &message.to_string()).await;
        let header = self.headers.lock().unwrap().pop();
        (body, header.map(|header| header.replace("Bearer ", "")))
    }

    async fn token_id(&self, message: &Value) -> Value {
        let (_, token) = self.send("crm", message, "agent-1").await;
        verify(&token.unwrap(), &self.site.key_set(0).await).unwrap()["jti"].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn server_gets_the_token_and_the_client_does_not() {
    let proxied = Proxied::start().await;

    let (response, token) = proxied.send("crm", &call(1, "find"), "agent-1").await;
    let token = token.unwrap();
    let claims = verify(&token, &proxied.site.key_set(0).await).unwrap();
    assert_eq!(
        [&claims["proofline_server"], &claims["proofline_tool"]],
        ["crm", "find"]
    );
    assert!(
        response.contains("Bearer eyJ") && !response.contains(&token),
        "{response}"
    );

    // Neither another server's tool nor one of the agent's own has this server's token.
    for (server, tool) in [("other", "find"), ("crm", "read_orders")] {
        let (_, token) = proxied.send(server, &call(1, tool), "agent-1").await;
        assert_eq!(token.as_deref(), Some("standing"));
    }

    let batch = json!([call(1, "find"), call(2, "lookup")]);
    for (message, agent, said) in [
        (&call(1, "find"), "agent-2", "no access token"),
        (&batch, "agent-1", "in a batch"),
    ] {
        let (response, token) = proxied.send("crm", message, agent).await;
        assert!(token.is_none() && response.contains(said), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_cannot_fetch_the_token_of_a_proxied_call() {
    let proxied = Proxied::start().await;
    let mut message = call(1, "find");
    message["params"]["arguments"] = json!({ "rounds": 2 });
    proxied.token_id(&message).await;

    let events = proxied.site.kit.events();
    let intent = events
        .iter()
        .find(|event| event.token_request.is_some())
        .unwrap();
    let path = intent
        .correlation
        .as_ref()
        .unwrap()
        .request_id
        .replace("you/", "/v1/ask/");
    let (_, polled) = proxied.site.relays[0]
        .call("GET", &path, &Value::Null)
        .await;
    super::assert_no_token(&polled, "HTTP proxy");

    // The stdio proxy runs as the agent's user.
    let request = json!({ "session": "s", "server": "crm", "tool": "find", "timeout_ms": 30_000 });
    let (_, answer) = proxied.site.relays[0].call("POST", "/mcp", &request).await;
    assert!(
        answer["go"] == true && answer.get("token").is_none(),
        "{answer}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn later_round_has_the_same_token_or_a_new_verdict() {
    let proxied = Proxied::start().await;
    let mut message = call(1, "find");
    message["params"]["arguments"] = json!({ "rounds": 3 });
    let first = proxied.token_id(&message).await;

    message["params"]["requestState"] = "next".into();
    assert_eq!(proxied.token_id(&message).await, first);

    proxied.site.kit.advance(Duration::from_secs(61));
    let second = proxied.token_id(&message).await;
    assert_ne!(second, first);
    assert_eq!(json!(proxied.site.granted()), json!([first, second]));
}

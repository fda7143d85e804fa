//! Calls a relay over HTTP, whether it runs in this process or in its own.

use std::{fs, net::SocketAddr, ops::Deref, time::Instant};

use proofline_cluster::{PlannedRelay, TENANT};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::wait::{POLL_INTERVAL, TIMEOUT};

/// For a verdict. A busy machine may need more than the relay's default.
const VERDICT_TIMEOUT_MS: u64 = 30_000;

/// The first caller of a relay. Requests return the status and the JSON of the response.
#[derive(Clone, Debug)]
pub struct Caller(PlannedRelay);

impl Deref for Caller {
    type Target = PlannedRelay;

    fn deref(&self) -> &PlannedRelay {
        &self.0
    }
}

impl Caller {
    /// Uses the address and the token of a relay.
    pub fn new(relay: PlannedRelay) -> Self {
        Self(relay)
    }

    /// Sends a request with the caller's token.
    pub async fn call(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        self.call_as(method, path, body, "").await
    }

    /// Like [`Self::call`], with header lines that may replace `Authorization` and `Host`.
    pub async fn call_as(
        &self,
        method: &str,
        path: &str,
        body: &Value,
        headers: &str,
    ) -> (u16, Value) {
        let token = fs::read_to_string(&self.token).unwrap();
        let authorization = if headers.contains("Authorization") {
            String::new()
        } else {
            format!("Authorization: Bearer {token}\r\n")
        };
        let host = if headers.contains("Host") {
            ""
        } else {
            "Host: localhost\r\n"
        };

        let request = format!("{method} {path} HTTP/1.1\r\n{host}{authorization}{headers}");
        let (head, body) = http(self.address, &request, &body.to_string()).await;
        (
            head.split(' ').nth(1).unwrap().parse().unwrap(),
            serde_json::from_str(&body).unwrap_or(Value::Null),
        )
    }

    /// Requests a verdict for a tool in the session `run-1`.
    pub async fn ask(&self, id: &str, tool: &str) -> (u16, Value) {
        self.ask_within(id, tool, VERDICT_TIMEOUT_MS).await
    }

    /// Like [`Self::ask`], for a test in which no verdict comes.
    pub async fn ask_within(&self, id: &str, tool: &str, timeout_ms: u64) -> (u16, Value) {
        let request = json!({ "id": id, "session": "run-1", "tool": tool, "arguments": { "customer": 7 }, "timeout_ms": timeout_ms });
        self.call("POST", "/v1/ask", &request).await
    }

    /// Requests a verdict, and reports the result if the call may run.
    pub async fn run(&self, mut request: Value, result: &Value) -> Value {
        request["timeout_ms"] = VERDICT_TIMEOUT_MS.into();
        let (_, answer) = self.call("POST", "/v1/ask", &request).await;

        if answer["go"] == true {
            let path = format!("/v1/ask/{}/outcome", answer["id"].as_str().unwrap());
            assert_eq!(
                self.call(
                    "POST",
                    &path,
                    &json!({ "status": "succeeded", "result": result })
                )
                .await
                .0,
                202
            );
        }
        answer
    }

    /// Queues an event.
    pub async fn record(&self, event: Value) {
        let (status, answer) = self
            .call("POST", "/v1/events", &json!({ "events": [event] }))
            .await;
        assert_eq!(status, 202, "{answer}");
    }

    /// Sends spans, with the token in the path.
    pub async fn export(&self, spans: &[Value]) -> (u16, Value) {
        let token = fs::read_to_string(&self.token).unwrap();
        let document = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": spans }] }] });

        let headers = "Content-Type: application/json\r\nAuthorization: none\r\n";
        self.call_as(
            "POST",
            &format!("/otlp/{}/v1/traces", token.trim()),
            &document,
            headers,
        )
        .await
    }

    /// Waits until the status and the body of `/v1/health` are as wanted, and returns the body.
    pub async fn health_until(&self, is_wanted: impl Fn(u16, &Value) -> bool) -> Value {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (status, health) = self.call("GET", "/v1/health", &Value::Null).await;
            if is_wanted(status, &health) {
                return health;
            }

            assert!(Instant::now() < deadline, "{status}: {health}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the ledger has every queued event, and returns the relay's health.
    pub async fn delivered(&self) -> Value {
        self.health_until(|_, health| health["waiting"] == 0 && health["problems"] == json!([]))
            .await
    }

    /// Returns the value of the tenant's metric. `labels` are those after the tenant.
    pub async fn metric(&self, name: &str, labels: &str) -> u64 {
        let (_, text) = http(
            self.address,
            "GET /metrics HTTP/1.1\r\nHost: localhost\r\n",
            "",
        )
        .await;

        let series = format!("proofline_relay_{name}{{tenant=\"{TENANT}\"{labels}}} ");
        text.lines()
            .find_map(|line| line.strip_prefix(&series))
            .unwrap_or_else(|| panic!("no {series} in {text}"))
            .parse()
            .unwrap()
    }
}

/// Sends a request line with its headers, and returns the head and the body of the response.
pub async fn http(address: SocketAddr, head: &str, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!(
        "{head}Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

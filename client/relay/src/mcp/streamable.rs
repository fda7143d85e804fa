//! The proxy for streamable HTTP servers: clients use the relay's URL instead of the server's.
//!
//! The server gets the client's headers, except for the relay's token, `Proofline-...` and hop-by-hop headers. Responses are streamed
//! through, and are parsed on the way for the outcomes of calls.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::{Path, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header},
    routing::post,
};
use futures::stream;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{
    events::Events,
    gate::{Gate, Passage, Speaker},
    ledger::Ledger,
};
use crate::{
    Relay,
    answer::{Problem, Word, response},
    caller::{Caller, Origin, token},
    config::ServerConfig,
    tenant::Tenant,
};

/// The agent's session, and the agent, as a client names them.
const SESSION: &str = "proofline-session";
const AGENT: &str = "proofline-agent";
const OWN: &str = "proofline-";
/// What servers before 2026 call a connection.
const MCP_SESSION: &str = "mcp-session-id";
/// Hop-by-hop headers, and those that would keep the proxy from reading a response.
const OF_CONNECTION: [&str; 12] = [
    "accept-encoding",
    "connection",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
const CONNECTED_WITHIN: Duration = Duration::from_secs(5);
/// A longer answer passes too, and its outcome is unknown.
const ANSWER_BYTES_MAX: usize = 24 << 20;

/// The upstream MCP servers, and the gate that all calls share.
#[derive(Debug)]
pub(crate) struct Servers {
    /// By tenant and name.
    known: BTreeMap<(String, String), Server>,
    http: reqwest::Client,
    pub(super) gate: Arc<Gate>,
}

#[derive(Debug)]
struct Server {
    url: reqwest::Url,
    headers: HeaderMap,
}

/// Marks a response as the upstream server's own, which must not be rewritten.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FromServer;

impl Servers {
    pub(crate) fn new(configured: &[ServerConfig]) -> Result<Self> {
        // Another part of the process may have chosen before.
        drop(tokio_rustls::rustls::crypto::ring::default_provider().install_default());
        // An answer may take as long as its tool does, so only connecting has a bound.
        let http = reqwest::Client::builder().connect_timeout(CONNECTED_WITHIN).redirect(reqwest::redirect::Policy::none());
        let mut known = BTreeMap::new();
        for of in configured {
            let server = Server::new(of).with_context(|| format!("mcp {:?}", of.name))?;
            known.insert((of.tenant.clone(), of.name.clone()), server);
        }
        Ok(Self { known, http: http.build()?, gate: Arc::default() })
    }
}

impl Server {
    fn new(config: &ServerConfig) -> Result<Self> {
        let url = reqwest::Url::parse(&config.url).with_context(|| format!("{:?} is not an address", config.url))?;
        ensure!(matches!(url.scheme(), "http" | "https"), "{:?} is neither http nor https", config.url);
        let mut headers = HeaderMap::new();
        for (name, value) in &config.headers {
            let place = || format!("the header {name:?}");
            headers.insert(name.parse::<HeaderName>().with_context(place)?, value.parse::<HeaderValue>().with_context(place)?);
        }
        if let Some(file) = &config.token_file {
            let is_here = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
            ensure!(url.scheme() == "https" || is_here, "{:?}: a token requires https", config.url);
            let token = token(file).with_context(|| file.display().to_string())?;
            headers.insert(header::AUTHORIZATION, format!("Bearer {token}").parse()?);
        }
        Ok(Self { url, headers })
    }
}

/// An HTTP request from an MCP client.
struct Asked {
    origin: Origin,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
}

pub(super) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route("/mcp/{name}", post(by_header).get(by_header).delete(by_header))
        .route("/mcp/{token}/{name}", post(by_path).get(by_path).delete(by_path))
}

async fn by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<Origin>,
    Path(name): Path<String>,
    method: Method,
    mut headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    // It is the relay's own token, and nothing for the server.
    let authorization = headers.remove(header::AUTHORIZATION).map(|value| value.to_str().unwrap_or_default().to_owned());
    pass(&relay, &name, authorization, Asked { origin, method, headers, body }).await.unwrap_or_else(Problem::plain)
}

async fn by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<Origin>,
    Path((token, name)): Path<(String, String)>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    pass(&relay, &name, Some(format!("Bearer {token}")), Asked { origin, method, headers, body }).await.unwrap_or_else(Problem::plain)
}

/// Passes a request on, unless it is to be answered here.
async fn pass(relay: &Relay, name: &str, authorization: Option<String>, request: Asked) -> Result<Response<Body>, Problem> {
    let (caller, tenant) = relay.caller_with(authorization.as_deref(), request.origin)?;
    let server = relay.mcp.known.get(&(caller.tenant().to_owned(), name.to_owned()));
    let server = server.ok_or_else(|| Problem::new(Word::NotFound, format!("the configuration has no [[mcp]] named {name:?}")))?;
    if request.headers.contains_key(header::CONTENT_ENCODING) {
        return Err(Problem::invalid("content-encoding", "the proxy cannot read compressed requests"));
    }
    let by = speaker(tenant, caller, name, "streamable-http", |header| request.headers.get(header)?.to_str().ok().map(str::to_owned));
    let is_message = request.method == Method::POST;
    let calls = if is_message {
        match relay.mcp.gate.decide(&by, &request.body).await {
            Passage::On(calls) => calls,
            Passage::Answer(answer) => return Ok(response(StatusCode::OK, &answer)),
            Passage::Unreadable(answer) => return Ok(response(StatusCode::BAD_REQUEST, &answer)),
        }
    } else {
        Vec::new()
    };
    let mut passing = Passing { gate: Arc::clone(&relay.mcp.gate), by, calls, seen: Seen::Nothing, lost: json!({ "status": "unknown" }) };

    let mut headers = passed_on(&request.headers);
    for (name, value) in &server.headers {
        headers.insert(name.clone(), value.clone());
    }
    // Other methods have no message, and nothing else could be decided.
    let body = if is_message { request.body } else { Bytes::new() };
    let sent = relay.mcp.http.request(request.method, server.url.clone()).headers(headers).body(body).send().await;
    match sent {
        Ok(answer) => {
            passing.begin(&answer);
            Ok(through(answer, passing))
        }
        Err(error) => {
            let message = format!("the MCP server {name:?} does not answer: {}", error.without_url());
            Ok(response(StatusCode::BAD_GATEWAY, &json!({ "error": "server_away", "message": message })))
        }
    }
}

/// Says who speaks, from what the client says in headers.
pub(super) fn speaker(
    tenant: Arc<Tenant>,
    caller: Caller,
    server: &str,
    transport: &'static str,
    header: impl Fn(&str) -> Option<String>,
) -> Speaker {
    let (agent, connection) = (header(AGENT), header(MCP_SESSION));
    let session = match &connection {
        Some(id) => session_of(id),
        // Since 2026 connections have no name: all that this agent does at the server is one session.
        None => format!("mcp/{}/{server}", agent.as_deref().unwrap_or(caller.name())),
    };
    Speaker {
        ledger: Ledger::Here(tenant, caller),
        server: server.to_owned(),
        transport,
        agent,
        named: header(SESSION),
        session,
        // Without one, an answer comes as the answer to its request, and nowhere else.
        connection: connection.unwrap_or_else(|| uuid::Uuid::now_v7().to_string()),
        protocol: OnceLock::new(),
    }
}

/// Names a session after a connection, whose own name opens it to everybody who reads it.
fn session_of(connection: &str) -> String {
    format!("mcp-{}", hex::encode(Sha256::digest(connection)))
}

fn passed_on(headers: &HeaderMap) -> HeaderMap {
    let mut passed = headers.clone();
    for name in headers.keys().filter(|it| OF_CONNECTION.contains(&it.as_str()) || it.as_str().starts_with(OWN)) {
        passed.remove(name);
    }
    passed
}

/// Inspects a response while it streams through. On drop, calls that it did not respond to get the fallback outcome.
struct Passing {
    gate: Arc<Gate>,
    by: Speaker,
    calls: Vec<String>,
    seen: Seen,
    /// What came of calls that it does not answer.
    lost: Value,
}

enum Seen {
    Nothing,
    Whole(Vec<u8>),
    Events(Events),
}

impl Passing {
    fn begin(&mut self, answer: &reqwest::Response) {
        let is = |kind: &str| answer.headers().get(header::CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(kind.as_bytes()));
        if is("text/event-stream") {
            self.seen = Seen::Events(Events::default());
        } else if is("application/json") {
            self.seen = Seen::Whole(Vec::new());
        }
        // The first answer of a connection names it.
        if let Some(id) = answer.headers().get(MCP_SESSION).and_then(|value| value.to_str().ok()) {
            self.by.session = session_of(id);
        }
        if !answer.status().is_success() {
            self.lost = json!({ "status": "failed", "error_type": answer.status().as_u16().to_string() });
        }
    }

    fn see(&mut self, bytes: &[u8]) {
        match &mut self.seen {
            Seen::Whole(seen) if seen.len() < ANSWER_BYTES_MAX => seen.extend_from_slice(bytes),
            Seen::Events(events) => {
                for message in events.read(bytes) {
                    self.gate.hear(&self.by, &message);
                }
            }
            Seen::Whole(_) | Seen::Nothing => {}
        }
    }
}

impl Drop for Passing {
    fn drop(&mut self) {
        match &self.seen {
            Seen::Whole(message) => self.gate.hear(&self.by, message),
            // The client asks for the rest on another connection.
            Seen::Events(events) if events.is_resumable => return,
            Seen::Events(_) | Seen::Nothing => {}
        }
        for call in &self.calls {
            self.gate.end(&self.by, call, self.lost.clone());
        }
    }
}

/// Lets an answer through as it comes.
fn through(answer: reqwest::Response, passing: Passing) -> Response<Body> {
    let (status, headers) = (answer.status(), passed_on(answer.headers()));
    let stream = stream::unfold((answer, passing), |(mut answer, mut passing)| async move {
        let chunk = answer.chunk().await.transpose()?;
        if let Ok(bytes) = &chunk {
            passing.see(bytes);
        }
        Some((chunk, (answer, passing)))
    });
    let mut response = Response::new(Body::from_stream(stream));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response.extensions_mut().insert(FromServer);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_gets_the_clients_headers_but_none_of_the_relays() {
        let mut headers = HeaderMap::new();
        for name in ["accept", "mcp-protocol-version", "mcp-session-id", "proofline-session", "host", "content-length", "accept-encoding"] {
            headers.insert(name, HeaderValue::from_static("x"));
        }
        let passed = passed_on(&headers);
        let names: std::collections::BTreeSet<&str> = passed.keys().map(HeaderName::as_str).collect();
        assert_eq!(names, ["accept", "mcp-protocol-version", "mcp-session-id"].into());
    }

    #[test]
    fn a_server_that_cannot_be_used_is_refused_at_the_start() {
        let config = |url: &str| ServerConfig {
            name: "crm".to_owned(),
            tenant: "acme".to_owned(),
            url: url.to_owned(),
            token_file: Some("token".into()),
            headers: BTreeMap::new(),
        };
        for (url, expected) in
            [("crm", "not an address"), ("ftp://crm.example", "neither http"), ("http://crm.example/mcp", "requires https")]
        {
            let said = format!("{:#}", Servers::new(&[config(url)]).unwrap_err());
            assert!(said.contains(expected) && said.contains("\"crm\""), "{said}");
        }
        assert!(ServerConfig { name: "a/b".to_owned(), ..config("") }.fault().is_some());
    }
}

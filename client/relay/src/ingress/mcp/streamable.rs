//! The proxy for streamable HTTP servers: clients use the relay's URL instead of the server's.
//!
//! The server gets the client's headers, except for the relay's token, `Proofline-...` and
//! hop-by-hop headers. Responses are streamed through, and are parsed on the way for the outcomes
//! of calls.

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
use futures::{StreamExt as _, stream};
use proofline_http::{Destination, Roots};
use serde_json::json;

use super::{
    client::{McpClient, STREAMABLE_HTTP},
    gate::{CallGate, GateDecision, cancelled},
    ledger::LedgerHandle,
    masking::TokenMask,
    message::{error, is_long_wait, refusal_code, salvage_id},
    response_tap::{BodyParser, ResponseTap},
};
use crate::{
    config::ServerConfig,
    identity::{
        caller::{Caller, RequestOrigin},
        registry::token,
    },
    ingress::{Relay, WaitPlaces},
    protocol::response::{ApiError, ErrorCode, response},
    tenant::Tenant,
};

/// The context of a session, as a client names it.
const SESSION: &str = "proofline-session";
const AGENT: &str = "proofline-agent";
const SUBJECT: &str = "proofline-subject";
const PURPOSE: &str = "proofline-purpose";
const OWN: &str = "proofline-";
/// What servers before 2026 call a connection.
const MCP_SESSION: &str = "mcp-session-id";
/// Hop-by-hop headers, and those that would keep the proxy from reading a response.
const HOP_BY_HOP_HEADERS: [&str; 12] = [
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
const REDIRECTS_MAX: usize = 5;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The upstream MCP servers, and the gate that all calls share.
#[derive(Debug)]
pub(crate) struct UpstreamServers {
    /// By tenant and name.
    known: BTreeMap<(String, String), UpstreamServer>,
    pub(super) gate: Arc<CallGate>,
}

#[derive(Debug)]
struct UpstreamServer {
    url: reqwest::Url,
    http: reqwest::Client,
    headers: HeaderMap,
}

/// Marks a response as the upstream server's own, which must not be rewritten.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UpstreamMarker;

impl UpstreamServers {
    pub(crate) fn new(configured: &[ServerConfig]) -> Result<Self> {
        let mut known = BTreeMap::new();
        for config in configured {
            let server =
                UpstreamServer::new(config).with_context(|| format!("mcp {:?}", config.name))?;
            known.insert((config.tenant.clone(), config.name.clone()), server);
        }

        Ok(Self {
            known,
            gate: Arc::default(),
        })
    }
}

/// Follows a redirect that keeps the request, such as from `/mcp` to `/mcp/`. The server's token
/// must not go to another origin.
fn follow_own_redirect(attempt: reqwest::redirect::Attempt<'_>) -> reqwest::redirect::Action {
    let keeps_request = matches!(
        attempt.status(),
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
    );
    let is_own = attempt
        .previous()
        .first()
        .is_some_and(|first| first.origin() == attempt.url().origin());

    if keeps_request && is_own && attempt.previous().len() <= REDIRECTS_MAX {
        attempt.follow()
    } else {
        attempt.stop()
    }
}

impl UpstreamServer {
    fn new(config: &ServerConfig) -> Result<Self> {
        let url = reqwest::Url::parse(&config.url)
            .with_context(|| format!("{:?} is not an address", config.url))?;
        ensure!(
            matches!(url.scheme(), "http" | "https"),
            "{:?} is neither http nor https",
            config.url
        );

        let mut headers = HeaderMap::new();
        for (name, value) in &config.headers {
            let place = || format!("the header {name:?}");
            headers.insert(
                name.parse::<HeaderName>().with_context(place)?,
                value.parse::<HeaderValue>().with_context(place)?,
            );
        }

        if let Some(file) = &config.token_file {
            ensure!(
                is_confidential(&url),
                "{:?}: a token requires https",
                config.url
            );
            let token = token(file).with_context(|| file.display().to_string())?;
            let value =
                bearer(&token).with_context(|| format!("{} has no token", file.display()))?;
            headers.insert(header::AUTHORIZATION, value);
        }

        // An answer may take as long as its tool does, so only connecting has a bound.
        let http =
            proofline_http::client_builder(Destination::External, Roots::for_url(url.as_str()))?
                .connect_timeout(CONNECT_TIMEOUT);
        let http = http
            .redirect(reqwest::redirect::Policy::custom(follow_own_redirect))
            .build()?;
        Ok(Self { url, http, headers })
    }
}

/// Returns whether a token may be sent to an address.
fn is_confidential(url: &reqwest::Url) -> bool {
    url.scheme() == "https" || matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
}

/// Builds an `Authorization` header that no log shows.
fn bearer(token: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// An HTTP request from an MCP client.
struct ClientRequest {
    origin: RequestOrigin,
    places: WaitPlaces,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
}

pub(super) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route(
            "/mcp/{name}",
            post(by_header).get(by_header).delete(by_header),
        )
        .route(
            "/mcp/{token}/{name}",
            post(by_path).get(by_path).delete(by_path),
        )
}

async fn by_header(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Extension(places): Extension<WaitPlaces>,
    Path(name): Path<String>,
    method: Method,
    mut headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    // The header has the relay's own token, which must not reach the server.
    let authorization = headers
        .remove(header::AUTHORIZATION)
        .map(|value| value.to_str().unwrap_or_default().to_owned());

    let request = ClientRequest {
        origin,
        places,
        method,
        headers,
        body,
    };
    proxy_request(&relay, &name, authorization, request)
        .await
        .unwrap_or_else(ApiError::into_http_response)
}

async fn by_path(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    Extension(places): Extension<WaitPlaces>,
    Path((token, name)): Path<(String, String)>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let request = ClientRequest {
        origin,
        places,
        method,
        headers,
        body,
    };
    proxy_request(&relay, &name, Some(format!("Bearer {token}")), request)
        .await
        .unwrap_or_else(ApiError::into_http_response)
}

/// Passes a request on, unless it is to be answered here.
async fn proxy_request(
    relay: &Relay,
    name: &str,
    authorization: Option<String>,
    request: ClientRequest,
) -> Result<Response<Body>, ApiError> {
    let (caller, tenant) = relay
        .caller_with(authorization.as_deref(), request.origin)
        .await?;
    let server = relay
        .mcp
        .known
        .get(&(caller.tenant().to_owned(), name.to_owned()));
    let server = server.ok_or_else(|| {
        ApiError::new(
            ErrorCode::NotFound,
            format!("the configuration has no [[mcp]] named {name:?}"),
        )
    })?;

    // The server could find a call in a body that the gate cannot read.
    if request.headers.contains_key(header::CONTENT_ENCODING) {
        return Err(ApiError::invalid(
            "content-encoding",
            "the proxy cannot read compressed requests",
        ));
    }

    let client = client_from_headers(tenant, caller.clone(), name, STREAMABLE_HTTP, |header| {
        request
            .headers
            .get(header)?
            .to_str()
            .ok()
            .map(str::to_owned)
    });
    // Such a stream lasts as long as its client runs.
    let take_place = || {
        request
            .places
            .0
            .try_take(caller.name(), 1)
            .ok_or_else(ApiError::too_many_waits)
    };
    let is_message = request.method == Method::POST;
    let is_wait = request.method == Method::GET || (is_message && is_long_wait(&request.body));
    let place = is_wait.then(take_place).transpose()?;

    let (calls, token) = if is_message {
        match relay.mcp.gate.decide(&client, &request.body).await {
            GateDecision::Forward(calls, token) => (calls, token),
            GateDecision::Respond(answer) => return Ok(response(StatusCode::OK, &answer)),
            GateDecision::Unreadable(answer) => {
                return Ok(response(StatusCode::BAD_REQUEST, &answer));
            }
        }
    } else {
        (Vec::new(), None)
    };

    // From here on, dropping the tap gives every allowed call an outcome. A client that closes its
    // stream cancels the request, but the server may still finish it.
    let mut tap = ResponseTap {
        gate: Arc::clone(&relay.mcp.gate),
        fallback_outcome: json!({ "status": "unknown" }),
        client,
        calls,
        parser: BodyParser::Nothing,
        share: relay.bodies.share_of(caller.name().to_owned()),
        room: None,
        mask: token.as_ref().map(TokenMask::new),
        _place: place,
    };

    let id = salvage_id(&request.body).unwrap_or_default();
    let mut headers = forwarded_headers(&request.headers);
    let has_own_token = headers.contains_key(header::AUTHORIZATION);
    for (name, value) in &server.headers {
        headers.insert(name.clone(), value.clone());
    }

    if let Some(token) = &token {
        let Some(value) = bearer(&token.0).filter(|_| is_confidential(&server.url)) else {
            tap.fallback_outcome = cancelled();
            let message = format!("the `url` of [[mcp]] {name:?} needs https for access tokens");
            return Err(ApiError::invalid("url", message));
        };
        headers.insert(header::AUTHORIZATION, value);
    }

    // The gate has inspected only the body of a POST, so no other is forwarded.
    let body = if is_message {
        request.body
    } else {
        Bytes::new()
    };
    let sending = server
        .http
        .request(request.method, server.url.clone())
        .headers(headers)
        .body(body)
        .send();

    match caller.until_revoked(sending).await? {
        Ok(answer) => {
            tap.begin(&answer);
            let Some(message) = unsupported(name, &answer, has_own_token, token.is_some()) else {
                return Ok(stream_response(answer, tap, &caller));
            };

            // While it negotiates a version, the TypeScript SDK shows the message of no other error
            // status.
            let code = refusal_code(tap.client.protocol.get().map(String::as_str));
            Ok(response(
                StatusCode::BAD_REQUEST,
                &error(&id, code, &message),
            ))
        }
        Err(error) => {
            // Once the connection is made, the server may have run the call.
            let status = if error.is_connect() {
                "failed"
            } else {
                "unknown"
            };
            tap.fallback_outcome = json!({ "status": status });

            let message = format!(
                "the MCP server {name:?} does not answer: {}",
                error.without_url()
            );
            Ok(response(
                StatusCode::BAD_GATEWAY,
                &json!({ "error": "server_away", "message": message }),
            ))
        }
    }
}

/// Explains a response that would lead the client past the proxy.
fn unsupported(
    name: &str,
    answer: &reqwest::Response,
    has_own_token: bool,
    has_access_token: bool,
) -> Option<String> {
    let location = answer
        .headers()
        .get(header::LOCATION)
        .and_then(|value| value.to_str().ok());
    match (answer.status(), location) {
        (StatusCode::UNAUTHORIZED, _) if has_access_token => Some(format!(
            "the MCP server {name:?} refuses the call's access token: check its issuer, its \
             audience and its key set"
        )),
        (StatusCode::UNAUTHORIZED, _) if !has_own_token => Some(format!(
            "the MCP server {name:?} refuses the request as unauthorized, and the HTTP proxy does \
             not support OAuth. Give its [[mcp]] a valid `token_file`, or put the stdio proxy \
             before a bridge that signs in: `proofline-relay mcp --name {name} -- npx mcp-remote \
             URL`"
        )),
        (status, Some(location)) if status.is_redirection() => Some(format!(
            "the MCP server {name:?} redirects to {}: make that the `url` of its [[mcp]]",
            location.split('?').next().unwrap_or("")
        )),
        _ => None,
    }
}

/// Builds the client from the headers in which it names its agent, person, purpose and session.
pub(super) fn client_from_headers(
    tenant: Arc<Tenant>,
    caller: Caller,
    server: &str,
    transport: &'static str,
    header: impl Fn(&str) -> Option<String>,
) -> McpClient {
    // A caller with one fixed person is no gateway, and must not be refused for another's headers.
    let is_gateway = caller.subjects().len() > 1 || caller.default_subject().is_none();
    let identity =
        |own, of_gateway| header(own).or_else(|| header(of_gateway).filter(|_| is_gateway));

    McpClient {
        server: server.to_owned(),
        transport,
        agent: identity(AGENT, "x-litellm-agent-id"),
        subject: identity(SUBJECT, "x-litellm-end-user-id"),
        purpose: header(PURPOSE),
        named_session: identity(SESSION, "x-litellm-session-id"),
        // Without one, an answer comes as the answer to its request, and nowhere else.
        connection: header(MCP_SESSION).unwrap_or_else(|| uuid::Uuid::now_v7().to_string()),
        protocol: OnceLock::new(),
        ledger: LedgerHandle::InProcess(tenant, caller),
    }
}

fn forwarded_headers(headers: &HeaderMap) -> HeaderMap {
    let mut forwarded = headers.clone();
    for name in headers.keys() {
        if HOP_BY_HOP_HEADERS.contains(&name.as_str()) || name.as_str().starts_with(OWN) {
            forwarded.remove(name);
        }
    }
    forwarded
}

/// Lets an answer through as it comes, as long as the caller has access.
fn stream_response(answer: reqwest::Response, tap: ResponseTap, caller: &Caller) -> Response<Body> {
    let status = answer.status();
    let mut headers = forwarded_headers(answer.headers());

    // The server's challenge would start an OAuth flow for another address than the proxy's.
    if headers.remove(header::WWW_AUTHENTICATE).is_some() {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }

    let stream = stream::unfold((answer, tap), |(mut answer, mut tap)| async move {
        let mut chunk = answer.chunk().await.transpose();
        if let (Some(Ok(bytes)), Some(mask)) = (&mut chunk, &mut tap.mask) {
            *bytes = mask.apply(bytes);
        }

        match &chunk {
            Some(Ok(bytes)) => tap.feed(bytes).await,
            ended => tap.finish(ended.is_none()),
        }
        Some((chunk?, (answer, tap)))
    });

    let mut response = Response::new(Body::from_stream(stream.take_until(caller.revoked())));
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    response.extensions_mut().insert(UpstreamMarker);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwards_client_headers_not_relay_headers() {
        let mut headers = HeaderMap::new();
        for name in [
            "accept",
            "mcp-protocol-version",
            "mcp-session-id",
            "proofline-session",
            "host",
            "content-length",
            "accept-encoding",
        ] {
            headers.insert(name, HeaderValue::from_static("x"));
        }
        let passed = forwarded_headers(&headers);
        let names: std::collections::BTreeSet<&str> =
            passed.keys().map(HeaderName::as_str).collect();
        assert_eq!(
            names,
            ["accept", "mcp-protocol-version", "mcp-session-id"].into()
        );
    }

    #[test]
    fn unusable_server_is_refused_at_startup() {
        let config = |url: &str| ServerConfig {
            name: "crm".to_owned(),
            tenant: "acme".to_owned(),
            url: url.to_owned(),
            token_file: Some("token".into()),
            headers: BTreeMap::new(),
        };
        for (url, expected) in [
            ("crm", "not an address"),
            ("ftp://crm.example", "neither http"),
            ("http://crm.example/mcp", "requires https"),
        ] {
            let said = format!("{:#}", UpstreamServers::new(&[config(url)]).unwrap_err());
            assert!(
                said.contains(expected) && said.contains("\"crm\""),
                "{said}"
            );
        }
        assert!(
            ServerConfig {
                name: "a/b".to_owned(),
                ..config("")
            }
            .validation_error()
            .is_some()
        );
    }
}

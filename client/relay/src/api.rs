//! The HTTP routes, their handlers, and the `Host` and `RequestOrigin` checks in front of them.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::{Body, Bytes, to_bytes},
    extract::{DefaultBodyLimit, Path, Query, Request, State},
    http::{HeaderMap, HeaderValue, Response, StatusCode, header},
    middleware::{self, Next},
    routing::{MethodRouter, get, post},
};
use futures::{Stream, StreamExt as _, stream};
use proofline_proto::v1;
use serde::Deserialize;
use serde_json::json;

use crate::{
    Relay,
    caller::{Caller, RequestOrigin},
    containment::watch,
    hooks, mcp,
    metrics::OPEN_METRICS,
    otlp,
    recording::Acknowledgement,
    report_body::{BODY_BYTES_MAX, ReportBody},
    request::{AuthorizationRequest, EventReport, OutcomeReport, check_value_count, read},
    response::{ApiError, ErrorCode, response as answer},
    serve::AllowedHosts,
    tenant::Tenant,
};

const EVENTS_MAX: usize = 1_000;
const ERROR_BODY_BYTES_MAX: usize = 1 << 10;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const NDJSON: &str = "application/x-ndjson";
const CONTRACT: &str = include_str!("../openapi.yaml");

type ApiResult = Result<Response<Body>, ApiError>;
type RelayState = State<Arc<Relay>>;

/// Returns the router with all endpoints.
pub(crate) fn routes(relay: Arc<Relay>) -> Router {
    let nothing_here = || async {
        ApiError::new(
            ErrorCode::NotFound,
            "there is no such path: `/v1/openapi.yaml` lists them",
        )
        .into_http_response()
    };
    let routes = paths()
        .into_iter()
        .fold(Router::new(), |routes, (path, answers)| {
            routes.route(path, answers)
        });
    routes
        .route("/v1/openapi.yaml", get(|| async { CONTRACT }))
        .route("/metrics", get(metrics))
        .merge(otlp::routes())
        .merge(hooks::routes())
        .merge(mcp::routes())
        .fallback(nothing_here)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(middleware::from_fn(guard))
        .with_state(relay)
}

/// The routes that `openapi.yaml` describes.
fn paths() -> [(&'static str, MethodRouter<Arc<Relay>>); 7] {
    [
        ("/v1/ask", post(authorize)),
        ("/v1/ask/{id}", get(wait_for_approval)),
        ("/v1/ask/{id}/outcome", post(report)),
        ("/v1/events", post(record)),
        ("/v1/sign-in", post(sign_in)),
        ("/v1/containments", get(containments)),
        ("/v1/health", get(health)),
    ]
}

/// Rejects requests from web pages: a browser sends `RequestOrigin`, and after DNS rebinding it
/// sends a foreign `Host`.
async fn guard(
    Extension(hosts): Extension<AllowedHosts>,
    request: Request,
    next: Next,
) -> Response<Body> {
    match check_host_and_origin(&hosts, request.headers(), request.uri()) {
        Some(problem) => problem.into_denial(),
        None => normalize_error(next.run(request).await).await,
    }
}

/// Converts the framework's own error responses into the `ApiError` format.
async fn normalize_error(response: Response<Body>) -> Response<Body> {
    let is_ours = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value == "application/json" || value == otlp::PROTOBUF);
    let is_passed_on = response.extensions().get::<mcp::UpstreamMarker>().is_some();
    if response.status().is_success() || is_ours || is_passed_on {
        return response;
    }
    let word = match response.status() {
        StatusCode::PAYLOAD_TOO_LARGE => {
            return ApiError::new(
                ErrorCode::TooLarge,
                format!("the body has more than {BODY_BYTES_MAX} bytes"),
            )
            .into_denial();
        }
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => ErrorCode::NotFound,
        _ => ErrorCode::Invalid,
    };
    let said = to_bytes(response.into_body(), ERROR_BODY_BYTES_MAX)
        .await
        .unwrap_or_default();
    ApiError::new(word, String::from_utf8_lossy(&said)).into_denial()
}

fn check_host_and_origin(
    hosts: &AllowedHosts,
    headers: &HeaderMap,
    uri: &http::Uri,
) -> Option<ApiError> {
    let text = |name| {
        headers
            .get(name)
            .map(|value: &HeaderValue| value.to_str().unwrap_or("?").to_owned())
    };
    if let Some(origin) = text(header::ORIGIN) {
        return Some(ApiError::new(
            ErrorCode::ForeignOrigin,
            format!("requests of web pages are refused; this one came from {origin}"),
        ));
    }
    let host = text(header::HOST)
        .or_else(|| uri.authority().map(ToString::to_string))
        .unwrap_or_default();
    let is_ours = hosts.allows(&host);
    (!is_ours).then(|| {
        ApiError::new(
            ErrorCode::ForeignHost,
            format!("{host:?} is not a name of this relay: add it to `hosts` in [listen]"),
        )
    })
}

impl Relay {
    pub(crate) fn caller(
        &self,
        headers: &HeaderMap,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        self.caller_with(
            headers
                .get(header::AUTHORIZATION)
                .map(|value| value.to_str().unwrap_or_default()),
            origin,
        )
    }

    pub(crate) fn caller_with(
        &self,
        shown: Option<&str>,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        self.with_tenant(self.callers.find(shown, origin)?, origin)
    }

    pub(crate) fn with_tenant(
        &self,
        caller: Caller,
        origin: RequestOrigin,
    ) -> Result<(Caller, Arc<Tenant>), ApiError> {
        let tenant = self
            .tenants
            .get(caller.tenant())
            .ok_or_else(|| origin.unknown_caller())?;
        Ok((caller, Arc::clone(tenant)))
    }
}

async fn authorize(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let asking = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        let mut question: AuthorizationRequest = read(&body)?;
        let credential = match question.workload_token.take() {
            Some(_) if question.credential.is_some() => {
                return Err(ApiError::invalid(
                    "credential",
                    "give `credential` or `workload_token`, not both",
                ));
            }
            Some(token) => Some(relay.identities.workload(&token).await?),
            None => None,
        };
        tenant.authorize(question, &caller, credential).await
    };
    match asking.await {
        Ok(found) => answer(StatusCode::OK, &found),
        Err(problem) => problem.into_denial(),
    }
}

#[derive(Deserialize)]
struct WaitTimeoutQuery {
    #[serde(default)]
    wait_s: u64,
}

async fn wait_for_approval(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Path(id): Path<String>,
    Query(WaitTimeoutQuery { wait_s }): Query<WaitTimeoutQuery>,
) -> Response<Body> {
    let waiting = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        caller
            .until_revoked(tenant.wait(&id, &caller, Duration::from_secs(wait_s)))
            .await?
    };
    match waiting.await {
        Ok(found) => answer(StatusCode::OK, &found),
        Err(problem) => problem.into_denial(),
    }
}

#[derive(Deserialize)]
struct WaitFlagQuery {
    #[serde(default)]
    wait: u8,
}

async fn report(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Path(id): Path<String>,
    Query(WaitFlagQuery { wait }): Query<WaitFlagQuery>,
    body: Body,
) -> Response<Body> {
    let reporting = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        let body = ReportBody::read(body).await?;
        let mut outcome: OutcomeReport = read(&body.json)?;
        outcome.note_cuts(&body, "result");
        let stored = tenant.report(&id, &caller, outcome, wait == 1).await?;
        Ok(answer(stored.status(), &json!({ "id": id })))
    };
    reporting.await.unwrap_or_else(ApiError::into_http_response)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EventsRequest {
    events: Vec<EventReport>,
}

async fn record(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Query(WaitFlagQuery { wait }): Query<WaitFlagQuery>,
    body: Bytes,
) -> Response<Body> {
    let recording = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        let is_lines = headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|value| value.as_bytes().starts_with(NDJSON.as_bytes()));
        let events = if is_lines {
            lines(&body)?
        } else {
            read::<EventsRequest>(&body)?.events
        };
        if !(1..=EVENTS_MAX).contains(&events.len()) {
            return Err(ApiError::invalid("events", format!("1 to {EVENTS_MAX}")));
        }
        let acknowledgement = if wait == 1 {
            Acknowledgement::InLog
        } else {
            Acknowledgement::ContentOnDisk
        };
        let (ids, stored) = tenant
            .record_events(&events, &caller, acknowledgement)
            .await?;
        Ok(answer(stored.status(), &json!({ "ids": ids })))
    };
    recording.await.unwrap_or_else(ApiError::into_http_response)
}

fn lines(body: &[u8]) -> Result<Vec<EventReport>, ApiError> {
    check_value_count(body)?;
    let lines = body
        .split(|byte| *byte == b'\n')
        .enumerate()
        .filter(|(_, line)| !line.trim_ascii().is_empty());
    let read_line = |(number, line): (usize, &[u8])| {
        read(line).map_err(|problem| ApiError {
            message: format!("line {}: {}", number + 1, problem.message),
            ..problem
        })
    };
    lines.map(read_line).collect()
}

async fn sign_in(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let signing_in = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        tenant
            .sign_in(read(&body)?, &caller, &relay.identities)
            .await
    };
    signing_in
        .await
        .unwrap_or_else(ApiError::into_http_response)
}

async fn containments(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
) -> Response<Body> {
    let following = || -> ApiResult {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        let last = headers
            .get("last-event-id")
            .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        let changes = changes(tenant, last.map_or(0, |last| last + 1)).take_until(caller.revoked());
        let mut response = Response::new(Body::from_stream(changes.map(Ok::<_, Infallible>)));
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("text/event-stream"),
        );
        response
            .headers_mut()
            .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(response)
    };
    following().unwrap_or_else(ApiError::into_http_response)
}

/// Streams containment changes, and reconnects when a node fails.
fn changes(tenant: Arc<Tenant>, from: u64) -> impl Stream<Item = String> {
    stream::unfold(
        (tenant, from, None),
        |(tenant, mut next, mut open)| async move {
            loop {
                let mut following = match open.take() {
                    Some(following) => following,
                    None => match watch(&tenant.id, next, &tenant.client).await {
                        Ok(following) => following,
                        Err(_) => {
                            tokio::time::sleep(RETRY_DELAY).await;
                            continue;
                        }
                    },
                };
                let Ok(Some(told)) = following.message().await else {
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                };
                next = told.next_index;
                let text = match &told.containment {
                    Some(change) => {
                        format!("id: {}\ndata: {}\n\n", told.index, containment(change))
                    }
                    // A keep-alive, which detects clients that have disconnected.
                    None => ":\n\n".to_owned(),
                };
                return Some((text, (tenant, next, Some(following))));
            }
        },
    )
}

fn containment(change: &v1::Containment) -> serde_json::Value {
    let word = |name: &str, prefix: &str| name.trim_start_matches(prefix).to_ascii_lowercase();
    let target = |it: &v1::Target| json!({ "kind": word(it.kind().as_str_name(), "TARGET_KIND_"), "id": it.id });
    json!({
        "containment": change.containment_id.to_string(),
        "change": word(change.change().as_str_name(), "CONTAINMENT_CHANGE_"),
        "reason": change.reason,
        "targets": change.targets.iter().map(target).collect::<Vec<_>>(),
    })
}

async fn metrics(State(relay): RelayState) -> Response<Body> {
    let mut response = Response::new(Body::from(relay.metrics().unwrap_or_default()));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(OPEN_METRICS));
    response
}

async fn health(State(relay): RelayState) -> Response<Body> {
    relay.health()
}

#[cfg(test)]
mod tests;

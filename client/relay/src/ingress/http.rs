//! The JSON API under `/v1`, which the packages and plain HTTP callers use.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{
    Extension,
    body::{Body, Bytes},
    extract::{Path, Query, State},
    http::{HeaderMap, HeaderValue, Response, StatusCode, header},
    routing::{MethodRouter, get, post},
};
use futures::{Stream, StreamExt as _, stream};
use proofline_proto::v1;
use serde::Deserialize;
use serde_json::json;

use crate::{authorization::ProofSubject, recording::envelope::read_report};
use crate::{
    identity::caller::RequestOrigin,
    ingress::{Relay, WaitPlaces, credential, devices, issuers, review},
    protocol::{
        body_budget::BodyRoom,
        request::{
            AuthorizationRequest, EventReport, OutcomeReport, TokenRecipient, check_value_count,
            is_model_name, read,
        },
        response::{ApiError, response as answer},
    },
    recording::Acknowledgement,
    tenant::Tenant,
};

const EVENTS_MAX: usize = 1_000;
const NDJSON: &str = "application/x-ndjson";

type RelayState = State<Arc<Relay>>;

/// Returns each path with its handler.
pub(crate) fn paths() -> [(&'static str, MethodRouter<Arc<Relay>>); 17] {
    [
        ("/v1/ask", post(authorize)),
        ("/v1/ask/{id}", get(wait_for_approval)),
        ("/v1/ask/{id}/outcome", post(report)),
        ("/v1/ask/{id}/proof", proof(ProofSubject::Intent)),
        ("/v1/ask/{id}/outcome/proof", proof(ProofSubject::Outcome)),
        ("/v1/credential", post(credential::exchange)),
        ("/v1/events", post(record)),
        ("/v1/events/{id}/proof", proof(ProofSubject::Event)),
        ("/v1/sign-in", post(sign_in)),
        ("/v1/containments", get(containments)),
        ("/v1/login", get(login)),
        ("/v1/devices", post(devices::report)),
        (
            "/issuers/{tenant}/.well-known/openid-configuration",
            get(issuers::discovery),
        ),
        ("/issuers/{tenant}/jwks.json", get(issuers::keys)),
        ("/issuers/{tenant}/admit", post(review::admit)),
        ("/issuers/{tenant}/review", post(review::answer)),
        ("/issuers/{tenant}/review/{token}", post(review::answer)),
    ]
}

/// Says how people sign in on their machines. It needs no token.
async fn login(State(relay): RelayState) -> Response<Body> {
    let clients = relay.callers.by_claims().device_clients();
    answer(StatusCode::OK, &json!({ "clients": clients }))
}

async fn authorize(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let authorizing = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;
        let mut request: AuthorizationRequest = read(&body)?;
        request.token_recipient = TokenRecipient::Caller;

        // The token is a secret: only what it proves is passed on.
        if let Some(token) = request.workload_token.take() {
            if request.credential.is_some() {
                let message = "give `credential` or `workload_token`, not both";
                return Err(ApiError::invalid("credential", message));
            }
            request.workload = Some(Box::new(relay.identities.workload(&token).await?));
        }
        if !request.model.as_deref().is_none_or(is_model_name) {
            let message = "a model's name has 1 to 128 printable ASCII characters, and no blank";
            return Err(ApiError::invalid("model", message));
        }

        tenant.authorizer.authorize(request, &caller).await
    };

    match authorizing.await {
        Ok(verdict) => answer(StatusCode::OK, &verdict),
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
    Extension(WaitPlaces(places)): Extension<WaitPlaces>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Path(id): Path<String>,
    Query(WaitTimeoutQuery { wait_s }): Query<WaitTimeoutQuery>,
) -> Response<Body> {
    let waiting = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;

        // Without a place, the caller still gets an answer that is there already.
        let place = places.try_take(caller.name(), 1);
        let wait = Duration::from_secs(if place.is_some() { wait_s } else { 0 });
        let verdict = tenant
            .authorizer
            .wait(&id, &caller, TokenRecipient::Caller, wait);
        match caller.until_revoked(verdict).await?? {
            held if held.wait.is_some() && place.is_none() && wait_s > 0 => {
                Err(ApiError::too_many_waits())
            }
            verdict => Ok(verdict),
        }
    };

    match waiting.await {
        Ok(verdict) => answer(StatusCode::OK, &verdict),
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
    Extension(room): Extension<BodyRoom>,
    body: Body,
) -> Response<Body> {
    let reporting = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;

        let outcome = OutcomeReport::read(body, room).await?;

        let stored = tenant
            .outcomes
            .report(&id, &caller, outcome, wait == 1)
            .await?;
        Ok(answer(stored.status(), &json!({ "id": id })))
    };

    reporting.await.unwrap_or_else(ApiError::into_http_response)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EventsRequest {
    events: Vec<serde_json::Value>,
}

async fn record(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Query(WaitFlagQuery { wait }): Query<WaitFlagQuery>,
    body: Bytes,
) -> Response<Body> {
    let recording = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;

        let is_lines = headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|value| value.as_bytes().starts_with(NDJSON.as_bytes()));
        let events = if is_lines {
            lines(&body)?
        } else {
            read::<EventsRequest>(&body)?
                .events
                .into_iter()
                .map(read_report)
                .collect::<Result<_, _>>()?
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
            .recorder
            .record_events(&events, &caller, acknowledgement)
            .await?;
        Ok(answer(stored.status(), &json!({ "ids": ids })))
    };

    recording.await.unwrap_or_else(ApiError::into_http_response)
}

/// Parses a body with one event on each line. Errors name the line.
fn lines(body: &[u8]) -> Result<Vec<EventReport>, ApiError> {
    // The limit is for the whole body, and `read` sees only one line at a time.
    check_value_count(body)?;

    let read_line = |(number, line): (usize, &[u8])| {
        read(line)
            .and_then(read_report)
            .map_err(|problem| ApiError {
                message: format!("line {}: {}", number + 1, problem.message),
                ..problem
            })
    };
    body.split(|byte| *byte == b'\n')
        .enumerate()
        .filter(|(_, line)| !line.trim_ascii().is_empty())
        .map(read_line)
        .collect()
}

fn proof(subject: ProofSubject) -> MethodRouter<Arc<Relay>> {
    get(
        move |State(relay): RelayState,
              Extension(origin): Extension<RequestOrigin>,
              headers: HeaderMap,
              Path(id): Path<String>| async move {
            let proving = async {
                let (caller, tenant) = relay.caller(&headers, origin).await?;
                tenant.authorizer.prove(subject, &id, &caller).await
            };
            proving.await.map_err(ApiError::into_http_response)
        },
    )
}

async fn sign_in(
    State(relay): RelayState,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let signing_in = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;
        tenant
            .sign_ins
            .record(read(&body)?, &caller, &relay.identities)
            .await
    };

    signing_in
        .await
        .unwrap_or_else(ApiError::into_http_response)
}

async fn containments(
    State(relay): RelayState,
    Extension(WaitPlaces(places)): Extension<WaitPlaces>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
) -> Response<Body> {
    let following = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;

        // A client that reconnects names the entry of the last change that it got.
        let last_index = headers
            .get("last-event-id")
            .and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
        let from_index = last_index.map_or(0, |index| index.saturating_add(1));
        let place = places
            .try_take(caller.name(), 1)
            .ok_or_else(ApiError::too_many_waits)?;
        let changes = changes(&tenant, from_index).take_until(caller.revoked());
        let changes = changes.inspect(move |_| {
            let _held = &place;
        });

        let mut response = Response::new(Body::from_stream(changes.map(Ok::<_, Infallible>)));
        let response_headers = response.headers_mut();
        response_headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("text/event-stream"),
        );
        response_headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(response)
    };

    following.await.unwrap_or_else(ApiError::into_http_response)
}

/// Streams containment changes. All streams share the tenant's one watch at a node.
fn changes(tenant: &Tenant, from_index: u64) -> impl Stream<Item = String> + use<> {
    let mut history = tenant.policy.containments.history();
    history.mark_changed();

    stream::unfold(
        (history, from_index),
        |(mut history, mut next)| async move {
            history.changed().await.ok()?;

            let mut text = String::new();
            for (index, change) in history.borrow_and_update().range(next..) {
                text += &format!("id: {index}\ndata: {}\n\n", containment(change));
                next = index + 1;
            }
            // A keep-alive, which detects clients that have disconnected.
            if text.is_empty() {
                text += ":\n\n";
            }
            Some((text, (history, next)))
        },
    )
}

fn containment(change: &v1::Containment) -> serde_json::Value {
    let word = |name: &str, prefix: &str| name.trim_start_matches(prefix).to_ascii_lowercase();
    let target = |target: &v1::Target| {
        let kind = word(target.kind().as_str_name(), "TARGET_KIND_");
        json!({ "kind": kind, "id": target.id })
    };

    json!({
        "containment": change.containment_id.to_string(),
        "change": word(change.change().as_str_name(), "CONTAINMENT_CHANGE_"),
        "reason": change.reason,
        "targets": change.targets.iter().map(target).collect::<Vec<_>>(),
    })
}

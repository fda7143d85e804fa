//! The Model Context Protocol: each tool call, and each read of a resource or a prompt, is
//! authorized before it is forwarded.
//!
//! There are three entry points: a proxy for streamable HTTP servers, a gRPC service for
//! agentgateway, and `proofline-relay mcp`, a separate process in front of a stdio server. All of
//! them request verdicts as an `McpClient` and follow calls in a `CallGate`. Other messages are
//! forwarded unchanged.

mod agentgateway;
mod client;
mod gate;
mod ledger;
mod masking;
mod message;
mod open_calls;
mod outcome;
mod response_tap;
mod sse;
mod stdio;
mod streamable;

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Response, StatusCode},
    routing::get,
};
use serde_json::json;

use crate::{
    identity::caller::RequestOrigin,
    ingress::Relay,
    protocol::{
        request::read,
        response::{ApiError, response},
    },
};

pub use stdio::{McpArguments, mcp};
pub(crate) use streamable::{UpstreamMarker, UpstreamServers};

pub(crate) fn routes() -> Router<Arc<Relay>> {
    Router::new()
        .route("/mcp", get(identity).post(authorize).put(prolong))
        .merge(streamable::routes())
        .merge(agentgateway::routes())
}

/// Returns who the caller is, and the tenant's vantage: a proxy that runs as the agent's user must
/// not use a relay that observes agents from outside.
async fn identity(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
) -> Response<Body> {
    match relay.caller(&headers, origin).await {
        Ok((caller, tenant)) => response(
            StatusCode::OK,
            &ledger::CallerIdentity::new(&tenant, &caller),
        ),
        Err(problem) => problem.into_http_response(),
    }
}

/// Serves the stdio proxy: takes an authorization request like `POST /v1/ask`, from an agent that
/// retries under a new id.
async fn authorize(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let authorizing = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;
        ledger::authorize_action(&tenant, &caller, read(&body)?).await
    };

    match authorizing.await {
        Ok(answer) => response(StatusCode::OK, &answer),
        Err(problem) => problem.into_denial(),
    }
}

/// Serves the stdio proxy: asks whether a running call may have another round.
async fn prolong(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let prolonging = async {
        let (caller, tenant) = relay.caller(&headers, origin).await?;
        let call: ledger::RunningCallName = read(&body)?;
        tenant
            .outcomes
            .prolong(&call.id, &caller, &call.server)
            .await
    };

    prolonging.await.map_or_else(ApiError::into_denial, |go| {
        response(StatusCode::OK, &json!({ "go": go }))
    })
}

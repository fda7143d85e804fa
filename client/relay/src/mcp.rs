//! The Model Context Protocol: each call of a tool is decided before it goes through.
//!
//! Three ways lead here: a proxy for servers over streamable HTTP, agentgateway, which asks over gRPC, and `proofline-relay mcp`, a process
//! of its own in front of a server that is a program. All of them ask as a `Speaker` and remember in a `Gate`. What is no call of a tool
//! passes as it came.

mod events;
mod external;
mod gate;
mod ledger;
mod message;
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

use crate::{Relay, answer::response, caller::Origin, request::read};

pub use stdio::{McpArguments, mcp};
pub(crate) use streamable::{FromServer, Servers};

pub(crate) fn routes() -> Router<Arc<Relay>> {
    Router::new().route("/mcp", get(vantage).post(ask)).merge(streamable::routes()).merge(external::routes())
}

/// Says what the relay sees the caller's agents from: a proxy that runs as the agent's user asks no relay that sees them from outside.
async fn vantage(State(relay): State<Arc<Relay>>, Extension(origin): Extension<Origin>, headers: HeaderMap) -> Response<Body> {
    match relay.caller(&headers, origin) {
        Ok((_, tenant)) => response(StatusCode::OK, &json!({ "vantage": tenant.vantage.as_str_name() })),
        Err(problem) => problem.plain(),
    }
}

/// Answers a proxy that is a process of its own: a question as `POST /v1/ask` takes it, of an agent that tries again under another id.
async fn ask(State(relay): State<Arc<Relay>>, Extension(origin): Extension<Origin>, headers: HeaderMap, body: Bytes) -> Response<Body> {
    let asking = async {
        let (caller, tenant) = relay.caller(&headers, origin)?;
        ledger::attempt(&tenant, &caller, read(&body)?).await
    };
    match asking.await {
        Ok(answer) => response(StatusCode::OK, &answer),
        Err(problem) => problem.no_go(),
    }
}

//! `POST /v1/credential`: exchanges a shell call's ticket for an access token.

use std::sync::Arc;

use axum::{
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Response, StatusCode},
};
use serde::Deserialize;

use crate::{
    authorization::ShellTokens,
    ingress::{Relay, bearer_of},
    protocol::{
        request::read,
        response::{ApiError, response},
    },
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialRequest {
    audience: String,
}

pub(super) async fn exchange(
    State(relay): State<Arc<Relay>>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let exchanging = async {
        let ticket = bearer_of(&headers).ok_or_else(ApiError::unknown_ticket)?;
        let tenant = ShellTokens::tenant_of(ticket).and_then(|id| relay.tenants.get(&id));
        let tenant = tenant.ok_or_else(ApiError::unknown_ticket)?;

        let CredentialRequest { audience } = read(&body)?;
        let (shell, proposer) = (&tenant.shell_tokens, tenant.authorizer.proposer());
        Box::pin(shell.exchange(ticket, &audience, proposer)).await
    };

    match exchanging.await {
        Ok(token) => response(StatusCode::OK, &token),
        Err(problem) => problem.into_http_response(),
    }
}

//! The documents by which targets check a tenant's access tokens. They are public.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Path, State},
    http::{Response, StatusCode},
};
use proofline_client::TokenKeySet;

use crate::{
    ingress::Relay,
    protocol::response::{ApiError, ErrorCode, response},
};

pub(super) async fn discovery(
    State(relay): State<Arc<Relay>>,
    Path(tenant): Path<String>,
) -> Response<Body> {
    let set = key_set(&relay, &tenant).await;
    let document = set.and_then(|set| set.discovery().ok_or_else(no_issuer));
    document.map_or_else(ApiError::into_http_response, |document| {
        response(StatusCode::OK, &document)
    })
}

pub(super) async fn keys(
    State(relay): State<Arc<Relay>>,
    Path(tenant): Path<String>,
) -> Response<Body> {
    let set = key_set(&relay, &tenant).await;
    set.map_or_else(ApiError::into_http_response, |set| {
        response(StatusCode::OK, &set.jwks())
    })
}

async fn key_set(relay: &Relay, tenant: &str) -> Result<Arc<TokenKeySet>, ApiError> {
    let tenant = relay.tenants.get(tenant);
    let tenant = tenant.filter(|tenant| tenant.registration.config.token_key.is_some());

    let set = tenant.ok_or_else(no_issuer)?.issuer.keyring.key_set().await;
    set.ok_or_else(|| ApiError::unreachable("the ledger has not confirmed the key set lately"))
}

fn no_issuer() -> ApiError {
    ApiError::new(
        ErrorCode::NotFound,
        "this relay issues no access tokens for such a tenant",
    )
}

//! Kubernetes' admission and authorization webhooks, which ask whether a token's call may continue.
//!
//! Invariants: a request passes only if the ledger confirms its token now. The authorization webhook
//! never allows, because that would bypass RBAC.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    body::{Body, Bytes},
    extract::{Path, State},
    http::{HeaderMap, Response, StatusCode},
};
use serde::Deserialize;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::{
    ingress::{Relay, bearer_of},
    protocol::response::{ApiError, ErrorCode, response},
    tenant::Tenant,
};

/// Where the API server has the `jti` of a user's token.
const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";

#[derive(Deserialize)]
pub(super) struct ReviewPath {
    tenant: String,
    token: Option<String>,
}

/// An `AdmissionReview` has a request, and a `SubjectAccessReview` a spec.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Review {
    api_version: String,
    kind: String,
    request: Option<AdmissionRequest>,
    spec: Option<User>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AdmissionRequest {
    uid: String,
    user_info: User,
}

#[derive(Deserialize)]
struct User {
    #[serde(default)]
    extra: BTreeMap<String, Vec<String>>,
}

pub(super) async fn answer(
    State(relay): State<Arc<Relay>>,
    Path(path): Path<ReviewPath>,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let reviewing = async {
        let token = path.token.as_deref().or_else(|| bearer_of(&headers));
        let tenant = authenticate(&relay, &path.tenant, token)?;
        decide(tenant, parse(&body)?).await
    };
    respond(reviewing.await)
}

/// The admission webhook. It takes no token: the API server could have one only in the address, which
/// its errors show to the agent. The id of the access token is the secret, as only its holder and
/// the log's readers know it, and the answer is about nothing else.
pub(super) async fn admit(
    State(relay): State<Arc<Relay>>,
    Path(tenant): Path<String>,
    body: Bytes,
) -> Response<Body> {
    let reviewing = async {
        let (tenant, _) = reviewing_tenant(&relay, &tenant)?;
        let review = Review {
            spec: None,
            ..parse(&body)?
        };
        decide(tenant, review).await
    };
    respond(reviewing.await)
}

fn parse(body: &[u8]) -> Result<Review, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))
}

fn respond(review: Result<Value, ApiError>) -> Response<Body> {
    match review {
        Ok(review) => response(StatusCode::OK, &review),
        Err(problem) => problem.into_http_response(),
    }
}

/// Returns a tenant that answers webhooks, and the digest of its token.
fn reviewing_tenant<'a>(
    relay: &'a Relay,
    tenant: &str,
) -> Result<(&'a Tenant, &'a String), ApiError> {
    let tenant = relay.tenants.get(tenant).map(Arc::as_ref);
    let expected = tenant.and_then(|it| it.registration.config.review_token_sha256.as_ref());
    tenant.zip(expected).ok_or_else(|| {
        let message = "this relay has no such tenant with a `review_token_sha256`";
        ApiError::new(ErrorCode::NotFound, message)
    })
}

fn authenticate<'a>(
    relay: &'a Relay,
    tenant: &str,
    token: Option<&str>,
) -> Result<&'a Tenant, ApiError> {
    let (tenant, expected) = reviewing_tenant(relay, tenant)?;
    if token.is_some_and(|it| hex::encode(Sha256::digest(it)).eq_ignore_ascii_case(expected)) {
        return Ok(tenant);
    }
    let message = "the request has no token that matches `review_token_sha256`";
    Err(ApiError::new(ErrorCode::UnknownCaller, message))
}

async fn decide(tenant: &Tenant, review: Review) -> Result<Value, ApiError> {
    let (member, verdict) = match (review.kind.as_str(), review.request, review.spec) {
        ("AdmissionReview", Some(AdmissionRequest { uid, user_info }), _) => {
            let verdict = match refusal(tenant, &user_info).await {
                None => json!({ "uid": uid, "allowed": true }),
                Some(why) => {
                    json!({ "uid": uid, "allowed": false, "status": { "code": 403, "message": why } })
                }
            };
            ("response", verdict)
        }
        ("SubjectAccessReview", _, Some(user)) => {
            let verdict = match refusal(tenant, &user).await {
                None => json!({ "allowed": false }),
                Some(why) => json!({ "allowed": false, "denied": true, "reason": why }),
            };
            ("status", verdict)
        }
        _ => {
            let message = "expected an AdmissionReview or a SubjectAccessReview";
            return Err(ApiError::invalid("kind", message));
        }
    };
    Ok(json!({ "apiVersion": review.api_version, "kind": review.kind, member: verdict }))
}

async fn refusal(tenant: &Tenant, user: &User) -> Option<String> {
    let named = user.extra.get(CREDENTIAL_ID).and_then(|ids| ids.first());
    let token_id = named.and_then(|id| id.strip_prefix("JTI="));

    let why = match token_id.filter(|id| !id.is_empty()) {
        Some(id) => tenant.issuer.review(id).await.err()?,
        None => {
            "the API server names no token for this user. It must be version 1.32 or later, and \
                 ask only about agents"
                .to_owned()
        }
    };
    Some(format!("Proofline: {why}"))
}

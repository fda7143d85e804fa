//! Joins the routes of all ways in, behind the `Host` and `Origin` checks.

use std::sync::Arc;

use axum::{
    Extension, Router,
    body::{Body, to_bytes},
    extract::{DefaultBodyLimit, Request, State},
    http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header},
    middleware::{self, Next},
    routing::{MethodRouter, get},
};

use super::{admission, listeners::AllowedHosts, metrics::OPEN_METRICS};
use crate::{
    ingress::{self, Relay, hooks, mcp, otlp},
    protocol::{
        body_budget::BODY_BYTES_MAX,
        response::{ApiError, ErrorCode},
    },
};

const ERROR_BODY_BYTES_MAX: usize = 1 << 10;
const CONTRACT: &str = include_str!("../../openapi.yaml");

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
        .layer(middleware::from_fn_with_state(
            Arc::clone(&relay),
            admission::admit,
        ))
        .layer(middleware::from_fn(guard))
        .with_state(relay)
}

/// Returns the routes that `openapi.yaml` describes.
fn paths() -> Vec<(&'static str, MethodRouter<Arc<Relay>>)> {
    let mut paths = Vec::from(ingress::http::paths());
    paths.push(("/v1/health", get(health)));
    paths
}

/// Rejects requests from web pages: a browser sends `Origin`, and after DNS rebinding it
/// sends a foreign `Host`.
async fn guard(
    Extension(hosts): Extension<AllowedHosts>,
    mut request: Request,
    next: Next,
) -> Response<Body> {
    match check_host_and_origin(&hosts, request.headers(), request.uri()) {
        None => (),
        // Only its handler knows how a hook is refused.
        Some(problem)
            if problem.error == ErrorCode::ForeignHost
                && request.method() == Method::POST
                && hooks::is_hook(request.uri().path()) =>
        {
            request.extensions_mut().insert(hooks::Refusal(problem));
        }
        Some(problem) => return problem.into_denial(),
    }
    normalize_error(next.run(request).await).await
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

    let code = match response.status() {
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

    let text = to_bytes(response.into_body(), ERROR_BODY_BYTES_MAX)
        .await
        .unwrap_or_default();
    ApiError::new(code, String::from_utf8_lossy(&text)).into_denial()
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

async fn metrics(State(relay): RelayState) -> Response<Body> {
    let text = relay.metrics().expect("writing to a string cannot fail");

    let mut response = Response::new(Body::from(text));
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

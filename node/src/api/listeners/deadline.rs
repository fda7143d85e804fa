//! The timeout until the response to a client's call begins.

use std::time::Duration;

use axum::{
    extract::Request,
    middleware::Next,
    response::{IntoResponse as _, Response},
};

use crate::api::grpc::request_timed_out;

/// The one call without this deadline: it waits until a new member has caught up, and has its own
/// timeout.
const UNBOUNDED: &str = "/proofline.v1.Control/ChangeMembership";

/// Fails a call whose response has not begun within the timeout: a request that never arrives in
/// full, or one that hangs. Streaming after the response has begun is not limited.
pub(super) async fn enforce_deadline(timeout: Duration, request: Request, next: Next) -> Response {
    if request.uri().path() == UNBOUNDED {
        return next.run(request).await;
    }

    match tokio::time::timeout(timeout, next.run(request)).await {
        Ok(response) => response,
        Err(_) => request_timed_out(timeout)
            .into_http::<axum::body::Body>()
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use axum::{Router, body::Body, middleware, routing::post};
    use tower::ServiceExt as _;

    use super::*;

    async fn code(
        path: &str,
        handler: impl Future<Output = &'static str> + Clone + Send + Sync + 'static,
    ) -> Option<String> {
        let bounded = middleware::from_fn(|request, next| {
            enforce_deadline(Duration::from_millis(20), request, next)
        });
        let routes = Router::new()
            .route(path, post(move || handler.clone()))
            .layer(bounded);
        let response = routes
            .oneshot(Request::post(path).body(Body::empty()).unwrap())
            .await
            .unwrap();
        response
            .headers()
            .get("grpc-status")
            .map(|code| code.to_str().unwrap().to_owned())
    }

    #[tokio::test]
    async fn hung_call_times_out() {
        assert_eq!(
            code("/proofline.v1.Audit/GetEntry", std::future::pending())
                .await
                .as_deref(),
            Some("4")
        );
    }

    #[tokio::test]
    async fn timely_call_is_unaffected() {
        assert_eq!(
            code("/proofline.v1.Audit/GetEntry", std::future::ready("")).await,
            None
        );
    }
}

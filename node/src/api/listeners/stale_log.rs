//! Rejects callers who know a later log: this node lags, or it was declared lost.

use axum::{
    extract::Request,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use proofline_proto::logs;

use crate::api::grpc::log_not_here;

pub(super) async fn refuse(own_log: u32, request: Request, next: Next) -> Response {
    let callers_log = request
        .headers()
        .get(logs::NEWEST_LOG)
        .and_then(|header| header.to_str().ok()?.parse::<u32>().ok());

    match callers_log {
        Some(log) if log > own_log && !request.uri().path().starts_with("/proofline.v1.Logs/") => {
            log_not_here(log)
                .into_http::<axum::body::Body>()
                .into_response()
        }
        _ => next.run(request).await,
    }
}

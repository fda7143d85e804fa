//! Rejects callers who know a later log: this node lags, or it was declared lost.

use axum::{
    extract::Request,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use proofline_proto::logs;

use crate::api::grpc::log_not_here;

pub(super) async fn refuse(own: u32, request: Request, next: Next) -> Response {
    let known = request
        .headers()
        .get(logs::NEWEST_LOG)
        .and_then(|given| given.to_str().ok()?.parse::<u32>().ok());
    match known
        .filter(|known| *known > own && !request.uri().path().starts_with("/proofline.v1.Logs/"))
    {
        Some(known) => log_not_here(known)
            .into_http::<axum::body::Body>()
            .into_response(),
        None => next.run(request).await,
    }
}

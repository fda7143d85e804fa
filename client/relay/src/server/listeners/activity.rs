//! Tells when a connection has had no request for a while. A response that streams counts as a
//! request until its end.

use std::time::Duration;

use axum::{
    body::Body,
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use http_body_util::BodyExt as _;
use tokio::sync::watch;

/// The number of requests in flight on one connection. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Activity(watch::Sender<usize>);

/// Counts one request until it is dropped.
struct RequestGuard(Activity);

impl Activity {
    /// The middleware that counts.
    pub(super) async fn track(
        State(activity): State<Self>,
        request: Request,
        next: Next,
    ) -> Response {
        activity.0.send_modify(|requests| *requests += 1);
        let guard = RequestGuard(activity);

        // `map_err` keeps the body's length, and the closure owns the guard.
        next.run(request).await.map(|body| {
            Body::new(body.map_err(move |error| {
                let _held = &guard;
                error
            }))
        })
    }

    /// Returns once no request has been in flight for `timeout`.
    pub(super) async fn idle_for(&self, timeout: Duration) {
        let mut requests = self.0.subscribe();
        // The sender lives as long as `self`.
        while requests.wait_for(|requests| *requests == 0).await.is_ok()
            && tokio::time::timeout(timeout, requests.changed())
                .await
                .is_ok()
        {}
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.0.send_modify(|requests| *requests -= 1);
    }
}

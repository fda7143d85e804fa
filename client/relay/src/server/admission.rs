//! Admits the body of a request only once the budget has room for it.
//!
//! A request that finds none is refused. But a report is of a call that has run, and a hook must be refused
//! in its agent's dialect, so those pass, and their handlers keep only their small members.

use std::{io, sync::Arc, time::Duration};

use axum::{
    Extension,
    body::{Body, Bytes, HttpBody as _},
    extract::{Request, State},
    http::{Response, header, request::Parts},
    middleware::Next,
};
use futures::{Stream, StreamExt as _, stream};
use tokio::time::{Instant, timeout_at};

use crate::{
    identity::caller::RequestOrigin,
    ingress::{Relay, hooks},
    protocol::{
        body_budget::{BODY_BYTES_MAX, BodyKind, BodyRoom, SMALL_BYTES_MAX},
        response::ApiError,
    },
};

/// A body that arrives more slowly would keep its room from the others.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn admit(
    State(relay): State<Arc<Relay>>,
    Extension(origin): Extension<RequestOrigin>,
    request: Request,
    next: Next,
) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    let length = body
        .size_hint()
        .exact()
        .and_then(|it| usize::try_from(it).ok());
    if length == Some(0) {
        head.extensions.insert(BodyRoom::Taken);
        head.extensions.insert(relay.bodies.share_of(String::new()));
        return next.run(Request::from_parts(head, body)).await;
    }

    let path = head.uri.path();
    let is_outcome = path.starts_with("/v1/ask/") && path.ends_with("/outcome");
    let kind = if is_outcome || hooks::is_hook(path) {
        BodyKind::Report
    } else {
        BodyKind::Request
    };

    let caller = caller_name(&relay, &head, origin).await;
    let mut chunks = Box::pin(until_deadline(body).fuse());
    let mut beginning = Vec::new();
    let (mut room, mut permit) = relay
        .bodies
        .take(&caller, length.unwrap_or(SMALL_BYTES_MAX), kind)
        .await;

    // Only its beginning shows whether a body without a length is small.
    if length.is_none() && room == BodyRoom::Taken {
        let mut bytes = 0;
        while bytes <= SMALL_BYTES_MAX
            && let Some(chunk) = chunks.next().await
        {
            bytes += chunk.as_ref().map_or(0, Bytes::len);
            beginning.push(chunk);
        }
        if bytes > SMALL_BYTES_MAX {
            (room, permit) = relay.bodies.take(&caller, BODY_BYTES_MAX, kind).await;
        }
    }

    if room == BodyRoom::Lacking && kind == BodyKind::Request {
        // A caller that is still sending would see a reset instead of the answer.
        chunks.count().await;
        return ApiError::no_room().into_denial();
    }

    head.extensions.insert(room);
    head.extensions.insert(relay.bodies.share_of(caller));
    let body = Body::from_stream(stream::iter(beginning).chain(chunks));
    let response = next.run(Request::from_parts(head, body)).await;
    drop(permit);
    response
}

/// All requests of unknown callers have one share.
async fn caller_name(relay: &Relay, head: &Parts, origin: RequestOrigin) -> String {
    let in_path = match Vec::from_iter(head.uri.path().split('/'))[..] {
        [_, "hooks" | "mcp" | "otlp", token, _, ..] => Some(format!("Bearer {token}")),
        _ => None,
    };
    let in_header = head
        .headers
        .get(header::AUTHORIZATION)
        .and_then(|it| it.to_str().ok());

    let found = relay
        .exporter(in_path.as_deref().or(in_header), origin)
        .await;
    found.map_or_else(|_| String::new(), |(caller, _)| caller.name().to_owned())
}

/// Ends with an error once the body has taken too long.
fn until_deadline(body: Body) -> impl Stream<Item = io::Result<Bytes>> {
    let deadline = Instant::now() + BODY_TIMEOUT;
    stream::try_unfold(body.into_data_stream(), move |mut chunks| async move {
        let chunk = timeout_at(deadline, chunks.next()).await?;
        Ok(chunk
            .transpose()
            .map_err(io::Error::other)?
            .map(|it| (it, chunks)))
    })
}

//! The three listeners: between nodes, for clients, and for tiles and metrics over HTTP.

mod client_calls;
mod deadline;
mod idle;
mod open_http;
mod partial_messages;
mod stale_log;

use axum::{body::Body, middleware};
use proofline_daemon::open_files;
use proofline_proto::DESCRIPTORS;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::{Status, service::Routes, transport::Server};
use tower::util::MapResponseLayer;

use self::{
    deadline::enforce_deadline, open_http::HttpLimits, partial_messages::PartialMessageLimiter,
};
use crate::{
    api::grpc::NodeContext,
    error::NodeError,
    net::tls::{ConnectionLimiter, Security, incoming},
    storage::client_table::ClientTable,
};

/// Concurrent calls on one client connection.
const STREAMS_PER_CONNECTION: u32 = 256;
/// Longest header list of a request.
const HEADER_BYTES_MAX: u32 = 16 << 10;
/// A client that does not respond to pings within this time is disconnected.
const KEEP_ALIVE: std::time::Duration = std::time::Duration::from_secs(20);
/// A connection is closed gracefully at this age, so that a replaced or revoked certificate takes
/// effect within it.
const CONNECTION_AGE_MAX: std::time::Duration = std::time::Duration::from_secs(3_600);
/// Flow-control window of one call: what a client may send before this node has read it.
const WINDOW_BYTES: u32 = 4 << 20;
/// Limit on the bytes of all partially received messages.
const UNFINISHED_BYTES_MAX: usize = 128 << 20;
/// Timeout until the response to a call begins.
const RESPONSE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
/// How far gRPC health may lag behind `/readyz`.
const HEALTH_INTERVAL: std::time::Duration = std::time::Duration::from_millis(250);
/// Connections between nodes: each has a few to each other one.
const PEER_CONNECTIONS: usize = 256;
/// Connections to the tile listener, including those still in their handshakes.
const TILE_CONNECTIONS: usize = 1_024;
/// Each listener's share of the process's file descriptors, as a divisor: together less than three
/// quarters.
const CLIENTS_PART: usize = 2;
const PEERS_PART: usize = 16;
const TILES_PART: usize = 8;
/// The tile listener accepts unauthenticated clients, so none may hold many resources for long.
const TILE_LIMITS: HttpLimits = HttpLimits {
    connections: 512,
    header_timeout: std::time::Duration::from_secs(10),
    idle: std::time::Duration::from_secs(30),
    age: std::time::Duration::from_secs(600),
};

/// Serves the public API, with health and reflection, on at most `connections` connections.
///
/// # Errors
/// [`NodeError`] when the socket may not be served this way.
pub fn serve_clients(
    socket: TcpListener,
    security: Security,
    api: NodeContext,
    connections: usize,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = ()> + Send, NodeError> {
    let (health, health_service) = tonic_health::server::health_reporter();
    let state = api.state.clone();
    let refuse_stale = middleware::from_fn(move |request, next| {
        stale_log::refuse(state.view().log(), request, next)
    });
    let table = Some(api.client_table.clone());
    let routes = api
        .public()
        .add_service(health_service)
        .into_axum_router()
        .layer(refuse_stale);
    let serving = serve_public(
        socket,
        security,
        routes.into(),
        table,
        connections,
        shutdown,
    )?;

    Ok(async move {
        // tonic-health starts out as SERVING, whether or not this node is ready.
        health
            .set_service_status("", tonic_health::ServingStatus::NotServing)
            .await;

        tokio::select! {
            () = serving => (),
            () = report_health(health, api) => (),
        }
    })
}

/// Serves services of the public API, with reflection.
pub(crate) fn serve_public(
    socket: TcpListener,
    security: Security,
    routes: Routes,
    table: Option<ClientTable>,
    connections: usize,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = ()> + Send, NodeError> {
    let limiter = ConnectionLimiter::new(open_files::connections(connections, CLIENTS_PART));
    let connections = incoming(socket, security, limiter)?;

    // Some clients, such as Python's, speak only v1alpha.
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };

    let partial_messages = PartialMessageLimiter::new(UNFINISHED_BYTES_MAX);
    let limits = middleware::from_fn(move |request, next| {
        enforce_deadline(
            RESPONSE_TIMEOUT,
            partial_messages.clone().count(request),
            next,
        )
    });
    let admit =
        middleware::from_fn(move |request, next| client_calls::admit(table.clone(), request, next));
    let bounded = routes
        .add_service(reflection().build_v1()?)
        .add_service(reflection().build_v1alpha()?)
        .prepare()
        .into_axum_router()
        .layer(limits)
        .layer(admit);

    let server = Server::builder()
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .http2_max_header_list_size(HEADER_BYTES_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES * 2)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .max_connection_age(CONNECTION_AGE_MAX)
        .add_routes(bounded.into());

    Ok(async move {
        if let Err(error) = server
            .serve_with_incoming_shutdown(connections, shutdown.cancelled_owned())
            .await
        {
            tracing::error!(%error, "the client listener ended");
        }
    })
}

/// Keeps gRPC health equal to `/readyz`. Reads need no leader, so their services always serve.
/// Never returns.
async fn report_health(health: tonic_health::server::HealthReporter, api: NodeContext) {
    use tonic_health::ServingStatus::{NotServing, Serving};

    let mut leadership = api.leadership.clone();
    for service in [
        "proofline.v1.Audit",
        "proofline.v1.Browse",
        "proofline.v1.Cluster",
        "proofline.v1.Logs",
    ] {
        health.set_service_status(service, Serving).await;
    }

    let mut reported = None;
    loop {
        let status = if api.readiness().is_ok() {
            Serving
        } else {
            NotServing
        };

        // Watchers get a message for each report, so only changes are reported.
        if reported.replace(status) != Some(status) {
            for service in [
                "",
                "proofline.v1.Ingest",
                "proofline.v1.Control",
                "proofline.v1.Payloads",
            ] {
                health.set_service_status(service, status).await;
            }
        }

        tokio::select! {
            Ok(()) = leadership.changed() => (),
            () = tokio::time::sleep(HEALTH_INTERVAL) => (),
        }
    }
}

/// Serves the peer API.
pub fn serve_peers(
    socket: TcpListener,
    security: Security,
    api: &NodeContext,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = ()> + Send + use<>, NodeError> {
    let limiter = ConnectionLimiter::new(open_files::connections(PEER_CONNECTIONS, PEERS_PART));
    let connections = incoming(socket, security, limiter)?;

    let directories = api.directories.clone();
    let announce = move |mut response: http::Response<tonic::body::Body>| {
        directories.announce(response.headers_mut());
        response
    };

    let server = Server::builder()
        .initial_stream_window_size(WINDOW_BYTES * 2)
        .initial_connection_window_size(WINDOW_BYTES * 4)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .layer(MapResponseLayer::new(announce))
        .add_service(api.between_nodes());

    Ok(async move {
        if let Err(error) = server
            .serve_with_incoming_shutdown(connections, shutdown.cancelled_owned())
            .await
        {
            tracing::error!(%error, "the peer listener ended");
        }
    })
}

/// Responds `UNAVAILABLE` to peers while this node waits for its log key.
pub fn serve_waiting(
    socket: TcpListener,
    security: Security,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = ()> + Send + use<>, NodeError> {
    let limiter = ConnectionLimiter::new(open_files::connections(PEER_CONNECTIONS, PEERS_PART));
    let connections = incoming(socket, security, limiter)?;

    let waiting = || async {
        Status::unavailable("this node has no log key itself, and is waiting for one")
            .into_http::<Body>()
    };
    let server = Server::builder().add_routes(axum::Router::new().fallback(waiting).into());

    Ok(async move {
        if let Err(error) = server
            .serve_with_incoming_shutdown(connections, shutdown.cancelled_owned())
            .await
        {
            tracing::error!(%error, "the peer listener ended");
        }
    })
}

/// Serves tiles, metrics and liveness.
pub fn serve_tiles(
    socket: TcpListener,
    security: Security,
    routes: axum::Router,
    shutdown: CancellationToken,
) -> Result<impl Future<Output = ()> + Send, NodeError> {
    let limiter = ConnectionLimiter::new(open_files::connections(TILE_CONNECTIONS, TILES_PART));
    let connections = incoming(socket, security, limiter)?;

    Ok(open_http::serve(connections, routes, TILE_LIMITS, shutdown))
}

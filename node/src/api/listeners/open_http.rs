//! An HTTP server with resource limits, for clients that may be unauthenticated.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{Extension, Router};
use futures::{Stream, StreamExt as _};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::idle::IdleTimeout;
use crate::{api::access::Caller, net::tls::Connection};

/// The resource limits of a listener that accepts unauthenticated clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct HttpLimits {
    /// Concurrent connections; further ones are closed.
    pub(super) connections: usize,
    /// Timeout for a whole request head, and for the pause between two requests over HTTP/1.
    pub(super) header_timeout: Duration,
    /// The idle timeout.
    pub(super) idle: Duration,
    /// Maximum age of a connection; requests in flight may then finish.
    pub(super) age: Duration,
}

/// Concurrent requests on one connection.
const STREAMS_MAX: u32 = 32;
/// Longest request head.
const HEAD_BYTES_MAX: u32 = 16 << 10;

/// Serves `routes` over HTTP/1 and HTTP/2 until shutdown. Requests carry `Option<Caller>` among
/// their extensions.
pub(super) async fn serve(
    connections: impl Stream<Item = Result<Connection, Infallible>>,
    routes: Router,
    limits: HttpLimits,
    shutdown: CancellationToken,
) {
    let mut connections = std::pin::pin!(connections);
    let tasks = TaskTracker::new();
    let permits = Arc::new(Semaphore::new(limits.connections));

    loop {
        let connection = tokio::select! {
            () = shutdown.cancelled() => break,
            connection = connections.next() => connection,
        };
        let Some(Ok(connection)) = connection else {
            break;
        };

        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            tracing::debug!(address = %connection.caller().address, "too many connections are open: a new one was closed");
            continue;
        };

        let routes = routes.clone();
        let shutdown = shutdown.clone();
        tasks.spawn(async move {
            serve_one(connection, routes, limits, shutdown).await;
            drop(permit);
        });
    }

    tasks.close();
    tasks.wait().await;
}

async fn serve_one(
    connection: Connection,
    routes: Router,
    limits: HttpLimits,
    shutdown: CancellationToken,
) {
    let caller: Option<Caller> = Caller::from_connection(connection.caller());
    let service = TowerToHyperService::new(routes.layer(Extension(caller)));

    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .max_buf_size(HEAD_BYTES_MAX as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX);

    let stream = TokioIo::new(IdleTimeout::new(connection, limits.idle));
    let mut serving = std::pin::pin!(builder.serve_connection(stream, service));
    tokio::select! {
        served = serving.as_mut() => return drop(served),
        () = shutdown.cancelled() => (),
        () = sleep(limits.age) => (),
    }

    // Requests in flight may finish, but a slow client cannot keep the connection for ever.
    serving.as_mut().graceful_shutdown();
    drop(tokio::time::timeout(limits.idle, serving).await);
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::routing::get;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };

    use super::*;
    use crate::net::tls::{Security, incoming};

    const LONG: Duration = Duration::from_secs(60);
    const PATIENT: HttpLimits = HttpLimits {
        connections: 2,
        header_timeout: LONG,
        idle: LONG,
        age: LONG,
    };

    async fn serving(limits: HttpLimits) -> SocketAddr {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let routes = Router::new().route("/", get(|| async { "here\n" }));
        let connections = incoming(
            socket,
            Security::Plaintext,
            crate::net::tls::ConnectionLimiter::new(64),
        )
        .unwrap();
        tokio::spawn(serve(connections, routes, limits, CancellationToken::new()));
        address
    }

    /// Reads until the other end closes.
    async fn rest(mut stream: TcpStream) -> String {
        let mut bytes = Vec::new();
        let _ = tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut bytes))
            .await
            .expect("closed in time");
        String::from_utf8(bytes).unwrap()
    }

    async fn ask(address: SocketAddr) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // A rejected connection may fail during the write.
        let _ = stream
            .write_all(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
            .await;
        rest(stream).await
    }

    async fn held(address: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            .await
            .unwrap();
        let mut first = [0; 15];
        stream.read_exact(&mut first).await.unwrap();
        assert_eq!(&first, b"HTTP/1.1 200 OK");
        stream
    }

    #[tokio::test]
    async fn connections_over_the_limit_are_closed() {
        let address = serving(PATIENT).await;
        let (first, _second) = (held(address).await, held(address).await);
        assert_eq!(ask(address).await, "");
        drop(first);
        while ask(address).await.is_empty() {}
    }

    #[tokio::test]
    async fn unfinished_request_head_closes_connection() {
        let address = serving(HttpLimits {
            header_timeout: Duration::from_millis(50),
            ..PATIENT
        })
        .await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: x\r\nA-Header-That-Never-")
            .await
            .unwrap();
        assert!(!rest(stream).await.contains("here"));
    }

    #[tokio::test]
    async fn silent_connection_is_closed() {
        let address = serving(HttpLimits {
            idle: Duration::from_millis(50),
            ..PATIENT
        })
        .await;
        assert_eq!(rest(TcpStream::connect(address).await.unwrap()).await, "");
    }

    #[tokio::test]
    async fn connection_closes_at_max_age() {
        let address = serving(HttpLimits {
            age: Duration::from_millis(50),
            ..PATIENT
        })
        .await;
        assert!(rest(held(address).await).await.contains("here"));
    }
}

//! The listeners: loopback, a Unix socket, and other addresses with TLS. A connection without a
//! request is closed after a while.

mod activity;

use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use axum::{Extension, Router, body::Body, extract::Request, middleware};
use hyper::body::Incoming;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, UnixListener},
    sync::Semaphore,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::ServiceBuilder;

use self::activity::Activity;
use crate::{
    config::ListenConfig,
    fair_share::FairShare,
    identity::{caller::RequestOrigin, listener::ListenerCertificate},
    ingress::WaitPlaces,
};

/// Connections at once, over all listeners, if the process may open twice as many files.
const CONNECTIONS_MAX: usize = 16_384;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// For all protocols, and for a caller that sends nothing at all.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an idle connection has to agree to its end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// An HTTP/2 caller that has vanished in the middle of a request is noticed by pings.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const HEAD_BYTES_MAX: usize = 32 << 10;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long in-flight requests may take at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// Any user may connect: callers are authenticated afterwards.
const SOCKET_MODE: u32 = 0o666;

/// The `Host` values that the relay accepts.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllowedHosts(Arc<Vec<String>>);

impl AllowedHosts {
    pub(crate) fn allows(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let name = name.trim_start_matches('[').trim_end_matches(']');

        matches!(name, "localhost" | "127.0.0.1" | "::1")
            || self
                .0
                .iter()
                .any(|allowed| allowed.eq_ignore_ascii_case(name))
    }
}

/// Serves until it is stopped, and then ends what is under way.
pub(crate) async fn run(
    listen: &ListenConfig,
    certificate: Option<&ListenerCertificate>,
    routes: Router,
    stop: CancellationToken,
) -> Result<()> {
    let routes = routes.layer(Extension(AllowedHosts(Arc::new(listen.hosts.clone()))));
    let connections = CONNECTIONS_MAX.min(proofline_daemon::open_files::limit() / 2);
    let routes = routes.layer(Extension(WaitPlaces(FairShare::new(connections * 3 / 4))));
    let open = TaskTracker::new();
    let connection_limit = Arc::new(Semaphore::new(connections));

    let tcp = TcpListener::bind(listen.http)
        .await
        .with_context(|| format!("cannot listen at {}", listen.http))?;
    let unix = listen.socket.as_deref().map(socket).transpose()?;
    tracing::info!(
        http = %listen.http,
        socket = listen.socket.as_ref().map(|path| path.display().to_string()),
        "the relay is ready"
    );

    let mut limit_logged: Option<Instant> = None;
    loop {
        let routes = routes.clone();
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            tcp = tcp.accept() => tcp.map(|(stream, _)| {
                // An answer is one write.
                let _ = stream.set_nodelay(true);
                (AcceptedStream::Tcp(stream), RequestOrigin::Network)
            }),
            unix = accept(unix.as_ref()) => unix.map(|(stream, user)| {
                (AcceptedStream::Unix(stream), RequestOrigin::User(user))
            }),
        };
        let (stream, origin) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "a connection was not accepted");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };

        // Over the limit the connection is closed, and the caller retries.
        let Ok(permit) = Arc::clone(&connection_limit).try_acquire_owned() else {
            if limit_logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                tracing::warn!(
                    limit = connections,
                    "too many connections are open: new ones are closed; logged once a minute"
                );
                limit_logged = Some(Instant::now());
            }
            continue;
        };

        let stop = stop.clone();
        let tls = certificate.map(ListenerCertificate::acceptor);
        open.spawn(async move {
            match (stream, tls) {
                (AcceptedStream::Tcp(stream), Some(tls)) => {
                    if let Ok(Ok(stream)) =
                        tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await
                    {
                        serve(stream, routes, origin, stop).await;
                    }
                }
                (AcceptedStream::Tcp(stream), None) => serve(stream, routes, origin, stop).await,
                (AcceptedStream::Unix(stream), _) => serve(stream, routes, origin, stop).await,
            }
            drop(permit);
        });
    }

    open.close();
    // Callers retry the requests that take longer.
    drop(tokio::time::timeout(SHUTDOWN_TIMEOUT, open.wait()).await);
    if let Some(path) = &listen.socket {
        drop(fs::remove_file(path));
    }
    Ok(())
}

enum AcceptedStream {
    Tcp(tokio::net::TcpStream),
    Unix(tokio::net::UnixStream),
}

async fn accept(listener: Option<&UnixListener>) -> std::io::Result<(tokio::net::UnixStream, u32)> {
    let Some(listener) = listener else {
        return std::future::pending().await;
    };
    let (stream, _) = listener.accept().await?;
    let user = stream.peer_cred()?.uid();
    Ok((stream, user))
}

/// Listens at a path. A socket that a process before left there is replaced.
fn socket(path: &Path) -> Result<UnixListener> {
    let context = || format!("cannot listen at {}", path.display());

    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket && std::os::unix::net::UnixStream::connect(path).is_err() {
        fs::remove_file(path).with_context(context)?;
    }

    let listener = UnixListener::bind(path).with_context(context)?;
    fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE)).with_context(context)?;
    Ok(listener)
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    routes: Router,
    origin: RequestOrigin,
    stop: CancellationToken,
) {
    let activity = Activity::default();

    // A layer on the router would copy every route for each connection.
    let routes = ServiceBuilder::new()
        .map_request(|request: Request<Incoming>| request.map(Body::new))
        .layer(middleware::from_fn_with_state(
            activity.clone(),
            Activity::track,
        ))
        .layer(Extension(origin))
        .service(routes);

    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL);

    let mut serving = std::pin::pin!(
        builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes))
    );
    tokio::select! {
        // A failed connection affects no other caller.
        _ = serving.as_mut() => return,
        () = stop.cancelled() => (),
        () = activity.idle_for(IDLE_TIMEOUT) => (),
    }

    // A request that arrives just now is still answered.
    serving.as_mut().graceful_shutdown();
    tokio::select! {
        _ = serving => (),
        () = activity.idle_for(CLOSE_TIMEOUT) => (),
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Sends some bytes, and returns what arrives until the connection is closed, and how long that
    /// took.
    async fn converse(request: &[u8]) -> (String, Duration) {
        let late = async {
            tokio::time::sleep(4 * IDLE_TIMEOUT).await;
            Ok::<_, std::convert::Infallible>("late")
        };
        let late = futures::FutureExt::shared(late);
        let routes = Router::new().route(
            "/",
            get(move || std::future::ready(Body::from_stream(futures::stream::once(late.clone())))),
        );

        let (mut caller, stream) = tokio::io::duplex(4_096);
        tokio::spawn(serve(
            stream,
            routes,
            RequestOrigin::Network,
            CancellationToken::new(),
        ));
        let (began, mut response) = (tokio::time::Instant::now(), Vec::new());
        caller.write_all(request).await.unwrap();
        caller.read_to_end(&mut response).await.unwrap();
        (
            String::from_utf8_lossy(&response).into_owned(),
            began.elapsed(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_closes_on_any_protocol() {
        let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        for request in [&b""[..], b"PRI", b"GET / HTTP/1.1\r\nHost: ", http2] {
            assert!(
                converse(request).await.1 <= IDLE_TIMEOUT + CLOSE_TIMEOUT,
                "{request:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn slow_stream_keeps_its_connection() {
        assert!(
            converse(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
                .await
                .0
                .contains("late")
        );
    }

    #[test]
    fn foreign_host_names_are_refused() {
        let hosts = AllowedHosts(Arc::new(vec!["relay.acme.example".to_owned()]));
        for known in [
            "localhost",
            "127.0.0.1:7460",
            "[::1]:7460",
            "Relay.acme.example:443",
        ] {
            assert!(hosts.allows(known), "{known}");
        }
        for foreign in [
            "",
            "evil.example",
            "127.0.0.1.evil.example:7460",
            "localhost.evil.example",
        ] {
            assert!(!hosts.allows(foreign), "{foreign}");
        }
    }
}

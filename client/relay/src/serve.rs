//! The listeners: loopback, a Unix socket, and other addresses with TLS. Connections that send no request headers in time are closed.

use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, PermissionsExt as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};
use axum::{Extension, Router};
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
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    caller::RequestOrigin,
    config::{ListenConfig, TlsConfig},
};

/// Connections at once, over all listeners.
const CONNECTIONS_MAX: usize = 512;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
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
            Some((name, port)) if port.bytes().all(|it| it.is_ascii_digit()) => name,
            _ => host,
        };
        let name = name.trim_start_matches('[').trim_end_matches(']');
        matches!(name, "localhost" | "127.0.0.1" | "::1") || self.0.iter().any(|it| it.eq_ignore_ascii_case(name))
    }
}

/// Serves until it is stopped, and then ends what is under way.
pub(crate) async fn run(listen: &ListenConfig, routes: Router, stop: CancellationToken) -> Result<()> {
    let routes = routes.layer(Extension(AllowedHosts(Arc::new(listen.hosts.clone()))));
    let (open, connection_limit) = (TaskTracker::new(), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let tls = listen.tls.as_ref().filter(|_| !listen.http.ip().is_loopback()).map(acceptor).transpose()?;
    let tcp = TcpListener::bind(listen.http).await.with_context(|| format!("cannot listen at {}", listen.http))?;
    let unix = listen.socket.as_deref().map(socket).transpose()?;
    tracing::info!(http = %listen.http, socket = listen.socket.as_ref().map(|it| it.display().to_string()), "the relay is ready");
    loop {
        let routes = routes.clone();
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            tcp = tcp.accept() => tcp.map(|(stream, _)| {
                // An answer is one write.
                let _ = stream.set_nodelay(true);
                (AcceptedStream::Tcp(stream), RequestOrigin::Network)
            }),
            unix = accept(unix.as_ref()) => unix.map(|(stream, user)| (AcceptedStream::Unix(stream), RequestOrigin::User(user))),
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
        let Ok(permit) = Arc::clone(&connection_limit).try_acquire_owned() else { continue };
        let (stop, tls) = (stop.clone(), tls.clone());
        open.spawn(async move {
            match (stream, tls) {
                (AcceptedStream::Tcp(stream), Some(tls)) => {
                    if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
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
    let Some(listener) = listener else { return std::future::pending().await };
    let (stream, _) = listener.accept().await?;
    let user = stream.peer_cred()?.uid();
    Ok((stream, user))
}

/// Listens at a path. A socket that a process before left there is replaced.
fn socket(path: &Path) -> Result<UnixListener> {
    let place = || format!("cannot listen at {}", path.display());
    if fs::symlink_metadata(path).is_ok_and(|it| it.file_type().is_socket()) && std::os::unix::net::UnixStream::connect(path).is_err() {
        fs::remove_file(path).with_context(place)?;
    }
    let listener = UnixListener::bind(path).with_context(place)?;
    fs::set_permissions(path, fs::Permissions::from_mode(SOCKET_MODE)).with_context(place)?;
    Ok(listener)
}

fn acceptor(files: &TlsConfig) -> Result<TlsAcceptor> {
    let chain = CertificateDer::pem_file_iter(&files.certificate)?.collect::<Result<Vec<_>, _>>();
    let chain = chain.with_context(|| files.certificate.display().to_string())?;
    let key = PrivateKeyDer::from_pem_file(&files.key).with_context(|| files.key.display().to_string())?;
    let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(TlsAcceptor::from(Arc::new(config.with_no_client_auth().with_single_cert(chain, key)?)))
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    routes: Router,
    origin: RequestOrigin,
    stop: CancellationToken,
) {
    let service = TowerToHyperService::new(routes.layer(Extension(origin)));
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        // A failed connection affects no other caller.
        _ = serving.as_mut() => return,
        () = stop.cancelled() => (),
    }
    serving.as_mut().graceful_shutdown();
    drop(serving.await);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_others_lead_nowhere() {
        let hosts = AllowedHosts(Arc::new(vec!["relay.acme.example".to_owned()]));
        for known in ["localhost", "127.0.0.1:7460", "[::1]:7460", "Relay.acme.example:443"] {
            assert!(hosts.allows(known), "{known}");
        }
        for foreign in ["", "evil.example", "127.0.0.1.evil.example:7460", "localhost.evil.example"] {
            assert!(!hosts.allows(foreign), "{foreign}");
        }
    }
}

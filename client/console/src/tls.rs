//! The HTTPS listener of a shared console.

use std::{convert::Infallible, sync::Arc, time::Duration};

use anyhow::Result;
use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use proofline_http::tls::ServerCertificate;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

use crate::config::TlsFiles;

const CONNECTIONS_MAX: usize = 900;
const TIMEOUT: Duration = Duration::from_secs(10);
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Browsers connect again by themselves, so nobody holds a connection for good.
const CONNECTION_LIFETIME: Duration = Duration::from_mins(30);

pub(crate) fn certificate(files: &TlsFiles) -> Result<ServerCertificate> {
    // Over HTTP/1.1 a browser has six connections, and each live page holds one.
    Ok(ServerCertificate::open(
        &files.certificate,
        &files.key,
        &["h2", "http/1.1"],
    )?)
}

pub(crate) async fn serve(
    listener: TcpListener,
    certificate: ServerCertificate,
    routes: Router,
) -> Result<Infallible> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));

    loop {
        let permit = Arc::clone(&permits).acquire_owned().await?;
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                anstream::eprintln!("cannot accept a connection: {error}");
                sleep(Duration::from_secs(1)).await;
                continue;
            }
        };

        let current = certificate.current(|error| {
            anstream::eprintln!("warning: the earlier certificate stays in use: {error}")
        });
        let tls = TlsAcceptor::from(Arc::clone(&current.config));

        let connection = connection(stream, tls, routes.clone());
        tokio::spawn(async move {
            // A connection that breaks concerns only its browser.
            drop((connection.await, permit));
        });
    }
}

async fn connection(stream: TcpStream, tls: TlsAcceptor, routes: Router) -> Result<()> {
    stream.set_nodelay(true)?;
    let stream = timeout(TIMEOUT, tls.accept(stream)).await??;

    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(TIMEOUT);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_INTERVAL);
    let builder = if stream.get_ref().1.alpn_protocol() == Some(b"h2") {
        builder.http2_only()
    } else {
        builder.http1_only()
    };

    let mut served = std::pin::pin!(
        builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes))
    );
    if timeout(CONNECTION_LIFETIME, served.as_mut()).await.is_err() {
        // An export that has begun may finish.
        served.as_mut().graceful_shutdown();
        drop(timeout(CONNECTION_LIFETIME, served).await);
    }
    Ok(())
}

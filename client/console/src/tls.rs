//! The HTTPS listener of a shared console.

use std::{convert::Infallible, fs, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto,
    service::TowerToHyperService,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{
        ServerConfig, crypto,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    },
};

use crate::config::TlsFiles;

const CONNECTIONS_MAX: usize = 900;
const TIMEOUT: Duration = Duration::from_secs(10);
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// Browsers connect again by themselves, so nobody holds a connection for good.
const CONNECTION_LIFETIME: Duration = Duration::from_mins(30);
/// The files are read again this often, so that a renewed certificate needs no restart.
const RELOAD_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor> {
    let read = |path: &std::path::Path| {
        fs::read(path).with_context(|| format!("cannot read {}", path.display()))
    };

    let chain =
        CertificateDer::pem_slice_iter(&read(&files.certificate)?).collect::<Result<Vec<_>, _>>();
    let chain = chain.with_context(|| files.certificate.display().to_string())?;
    ensure!(
        !chain.is_empty(),
        "{} holds no certificate",
        files.certificate.display()
    );

    let key = PrivateKeyDer::from_pem_slice(&read(&files.key)?)
        .with_context(|| format!("{} holds no private key", files.key.display()))?;

    let config = ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?;
    let mut config = config
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .context("the key does not fit the certificate")?;
    // Over HTTP/1.1 a browser has six connections, and each live page holds one.
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

pub(crate) async fn serve(
    listener: TcpListener,
    mut tls: TlsAcceptor,
    files: &TlsFiles,
    routes: Router,
) -> Result<Infallible> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut loaded = Instant::now();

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

        if loaded.elapsed() > RELOAD_INTERVAL {
            loaded = Instant::now();
            match acceptor(files) {
                Ok(renewed) => tls = renewed,
                Err(error) => {
                    anstream::eprintln!("warning: the earlier certificate stays in use: {error:#}")
                }
            }
        }

        let connection = connection(stream, tls.clone(), routes.clone());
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

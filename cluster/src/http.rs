//! A minimal HTTP/1.1 client, for a node's readiness, metrics and tiles, and for a relay.

use std::{net::SocketAddr, sync::Arc};

use anyhow::{Context as _, Result};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, RootCertStore, crypto::ring, version::TLS13},
};

use crate::plan::{Plan, PlannedNode, Tls};

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Status code.
    pub status: u16,
    /// The `Cache-Control` header.
    pub cache_control: Option<String>,
    /// The body.
    pub body: Vec<u8>,
}

/// Gets `path` from a node's tile listener, without a client certificate.
///
/// # Errors
/// When the node cannot be reached or does not speak HTTP.
pub async fn get(plan: &Plan, node: &PlannedNode, path: &str) -> Result<Response> {
    get_as(plan, node, path, None).await
}

/// Gets `path` with the certificate of a client of the plan, if one is named.
///
/// # Errors
/// As [`get`], and when the client has no certificate.
pub async fn get_as(plan: &Plan, node: &PlannedNode, path: &str, client: Option<&str>) -> Result<Response> {
    let stream = TcpStream::connect(node.tiles).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    match plan.tls {
        Tls::Off => exchange(stream, &request).await,
        Tls::Mutual => {
            let mut roots = RootCertStore::empty();
            roots.add(CertificateDer::from_pem_file(plan.root.join("tls/clients-root.pem"))?)?;
            let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
                .with_protocol_versions(&[&TLS13])?
                .with_root_certificates(roots);
            let config = match client.map(|client| plan.profile(client)) {
                Some(profile) => {
                    let certificate = CertificateDer::pem_file_iter(profile.with_extension("pem"))?.collect::<Result<Vec<_>, _>>()?;
                    config.with_client_auth_cert(certificate, PrivateKeyDer::from_pem_file(profile.with_extension("key.pem"))?)?
                }
                None => config.with_no_client_auth(),
            };
            let name = ServerName::try_from("localhost")?;
            exchange(TlsConnector::from(Arc::new(config)).connect(name, stream).await?, &request).await
        }
    }
}

/// Calls a relay with a caller's token.
///
/// # Errors
/// When the relay cannot be reached or does not speak HTTP.
pub async fn call(relay: SocketAddr, method: &str, path: &str, token: &str, body: &str) -> Result<Response> {
    let headers = format!("Host: localhost\r\nConnection: close\r\nAuthorization: Bearer {token}\r\nContent-Length: {}", body.len());
    exchange(TcpStream::connect(relay).await?, &format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}")).await
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Result<Response> {
    stream.write_all(request.as_bytes()).await?;
    let mut bytes = Vec::new();
    // A peer that closes without a TLS `close_notify` has still sent its response.
    let read = stream.read_to_end(&mut bytes).await;
    let split = bytes.windows(4).position(|window| window == b"\r\n\r\n");
    let at = split.with_context(|| format!("no HTTP answer ({read:?})"))?;
    let (head, body) = (String::from_utf8_lossy(bytes.get(..at).unwrap_or_default()).into_owned(), bytes.get(at + 4..));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).context("no HTTP status")?;
    let headers = head.lines().filter_map(|line| line.split_once(':'));
    let cache_control =
        headers.into_iter().find(|(name, _)| name.eq_ignore_ascii_case("cache-control")).map(|(_, value)| value.trim().to_owned());
    let body = body.unwrap_or_default().to_vec();
    let is_chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    Ok(Response { status, cache_control, body: if is_chunked { dechunk(&body) } else { body } })
}

fn dechunk(mut rest: &[u8]) -> Vec<u8> {
    let mut whole = Vec::new();
    while let Some(end) = rest.windows(2).position(|window| window == b"\r\n") {
        let (length, tail) = rest.split_at(end);
        let length = std::str::from_utf8(length).ok().and_then(|text| usize::from_str_radix(text.trim(), 16).ok()).unwrap_or(0);
        let Some(chunk) = tail.get(2..2 + length).filter(|_| length > 0) else { break };
        whole.extend_from_slice(chunk);
        rest = tail.get(4 + length..).unwrap_or_default();
    }
    whole
}

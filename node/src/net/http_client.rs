//! A small HTTP client: requests have a timeout, redirects are not followed, and response sizes are limited.

use std::{
    collections::HashMap,
    io,
    path::Path,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use proofline_ledger::{Endpoint, Scheme};
use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring::default_provider,
    version::{TLS12, TLS13},
};
use rustls_pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use thiserror::Error;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, lookup_host},
};
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

/// Size limit of a response body.
const RESPONSE_BYTES_MAX: usize = 8 << 10;
/// Size limit of a response's headers.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Caps `Retry-After`, so that a receiver cannot stop deliveries indefinitely.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);
/// After a minute, a firewall may have silently dropped an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(50);
const USER_AGENT: &str = concat!("proofline/", env!("CARGO_PKG_VERSION"));

/// A POST request, or a GET if the body is empty.
#[derive(Debug)]
pub(crate) struct HttpRequest {
    pub(crate) endpoint: String,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: String,
}

/// Sends HTTP requests.
#[derive(Clone)]
pub(crate) struct HttpClient {
    tls: Arc<ClientConfig>,
    timeout: Duration,
    /// One open connection per endpoint; `None` if each request opens its own.
    pool: Option<Arc<Mutex<HashMap<String, PooledConnection>>>>,
}

struct PooledConnection {
    sender: http1::SendRequest<Full<Bytes>>,
    used: Instant,
    _driver: AbortOnDropHandle<hyper::Result<()>>,
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
    /// `None` if the caller did not want it, or it exceeds the size limit.
    pub(crate) body: Option<Bytes>,
}

/// Why a request got no response.
#[derive(Debug, Error)]
pub(crate) enum HttpError {
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("TLS failed: {0}")]
    Tls(io::Error),
    #[error("HTTP failed: {0}")]
    Http(#[from] hyper::Error),
    #[error("the endpoint or a header is not valid: {0}")]
    Request(#[from] http::Error),
    #[error("the endpoint is not a valid URL")]
    Endpoint,
}

impl HttpError {
    /// The code that is recorded.
    pub(crate) const fn code(&self) -> &'static str {
        match self {
            Self::Timeout(_) => "timeout",
            Self::Connect(_) => "unreachable",
            Self::Tls(_) => "tls",
            Self::Http(_) => "http",
            Self::Request(_) | Self::Endpoint => "endpoint",
        }
    }
}

impl HttpClient {
    /// Trusts the roots of a file, or the system's.
    pub(crate) fn new(trusted: Option<&Path>, timeout: Duration) -> Result<Self, String> {
        let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots(trusted)?)
            .with_no_client_auth();
        Ok(Self { tls: Arc::new(config), timeout, pool: None })
    }

    /// Enables keep-alive. A request may then arrive twice: if a pooled connection breaks, it is retried on a new one.
    pub(crate) fn with_keep_alive(self) -> Self {
        Self { pool: Some(Arc::default()), ..self }
    }

    /// Sends one request. `reads` selects the status codes whose response body is read.
    pub(crate) async fn send(&self, message: &HttpRequest, reads: fn(u16) -> bool) -> Result<HttpResponse, HttpError> {
        let sent = tokio::time::timeout(self.timeout, self.connect_and_send(message, reads)).await;
        sent.unwrap_or(Err(HttpError::Timeout(self.timeout)))
    }

    /// Fetches a short document.
    pub(crate) async fn get(&self, endpoint: String) -> Result<HttpResponse, HttpError> {
        self.send(&HttpRequest { endpoint, headers: Vec::new(), body: String::new() }, |_| true).await
    }

    async fn connect_and_send(&self, message: &HttpRequest, reads: fn(u16) -> bool) -> Result<HttpResponse, HttpError> {
        let to = Endpoint::parse(&message.endpoint).ok_or(HttpError::Endpoint)?;
        let kept = || self.pool.as_ref().map(|kept| kept.lock().unwrap_or_else(PoisonError::into_inner));
        let mut open = kept().and_then(|mut kept| kept.remove(&message.endpoint)).filter(|it| it.used.elapsed() < IDLE_TIMEOUT);
        loop {
            let (mut connection, is_new) = match open.take() {
                Some(connection) => (connection, false),
                None => (self.connect(&to).await?, true),
            };
            match exchange(&mut connection, &to, message, reads).await {
                Ok(answer) => {
                    if let Some(mut kept) = kept() {
                        kept.insert(message.endpoint.clone(), connection);
                    }
                    return Ok(answer);
                }
                Err(error) if is_new => return Err(error),
                Err(_) => (),
            }
        }
    }

    async fn connect(&self, to: &Endpoint<'_>) -> Result<PooledConnection, HttpError> {
        let addresses = lookup_host((to.host, to.port)).await.map_err(HttpError::Connect)?;
        let stream = TcpStream::connect(addresses.collect::<Vec<_>>().as_slice()).await.map_err(HttpError::Connect)?;
        stream.set_nodelay(true).map_err(HttpError::Connect)?;
        match to.scheme {
            Scheme::HttpLoopback => handshake(stream).await,
            Scheme::Https => {
                let name = ServerName::try_from(to.host.to_owned()).map_err(|_| HttpError::Endpoint)?;
                let connector = TlsConnector::from(Arc::clone(&self.tls));
                handshake(connector.connect(name, stream).await.map_err(HttpError::Tls)?).await
            }
        }
    }
}

async fn handshake(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<PooledConnection, HttpError> {
    let (sender, driver) = http1::Builder::new().max_buf_size(HEAD_BYTES_MAX).handshake(TokioIo::new(stream)).await?;
    Ok(PooledConnection { sender, used: Instant::now(), _driver: AbortOnDropHandle::new(tokio::spawn(driver)) })
}

async fn exchange(
    over: &mut PooledConnection,
    to: &Endpoint<'_>,
    message: &HttpRequest,
    reads: fn(u16) -> bool,
) -> Result<HttpResponse, HttpError> {
    let path = if to.path.starts_with('/') { to.path.to_owned() } else { format!("/{}", to.path) };
    let mut request = Request::builder().method(if message.body.is_empty() { Method::GET } else { Method::POST }).uri(path);
    request = request.header(header::HOST, to.authority).header(header::USER_AGENT, USER_AGENT);
    for (name, value) in &message.headers {
        request = request.header(*name, value);
    }
    let request = request.body(Full::new(Bytes::from(message.body.clone())))?;
    over.sender.ready().await?;
    let response = over.sender.send_request(request).await?;
    let status = response.status().as_u16();
    let retry_after = response.headers().get(header::RETRY_AFTER).and_then(|value| value.to_str().ok()).and_then(retry_after);
    let body = if reads(status) { read(response.into_body()).await } else { None };
    over.used = Instant::now();
    Ok(HttpResponse { status, retry_after, body })
}

async fn read(body: hyper::body::Incoming) -> Option<Bytes> {
    Some(Limited::new(body, RESPONSE_BYTES_MAX).collect().await.ok()?.to_bytes())
}

/// Reads seconds or a date.
fn retry_after(value: &str) -> Option<Duration> {
    let asked = match value.trim().parse().map(Duration::from_secs) {
        Ok(asked) => asked,
        Err(_) => httpdate::parse_http_date(value).ok()?.duration_since(std::time::SystemTime::now()).unwrap_or_default(),
    };
    Some(asked.min(RETRY_AFTER_MAX))
}

fn roots(trusted: Option<&Path>) -> Result<RootCertStore, String> {
    let mut store = RootCertStore::empty();
    match trusted {
        Some(path) => {
            let failed = |error: String| format!("{}: {error}", path.display());
            for certificate in CertificateDer::pem_file_iter(path).map_err(|error| failed(error.to_string()))? {
                store.add(certificate.map_err(|error| failed(error.to_string()))?).map_err(|error| failed(error.to_string()))?;
            }
        }
        None => drop(store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs)),
    }
    if store.is_empty() { Err("found no root certificate".to_owned()) } else { Ok(store) }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::extract::ConnectInfo;

    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_not_for_ever() {
        assert_eq!(retry_after("120"), Some(Duration::from_secs(120)));
        assert_eq!(retry_after("99999999"), Some(RETRY_AFTER_MAX));
        assert_eq!(retry_after("Wed, 21 Oct 2015 07:28:00 GMT"), Some(Duration::ZERO));
        assert_eq!(retry_after("Wed, 21 Oct 2499 07:28:00 GMT"), Some(RETRY_AFTER_MAX));
        assert_eq!((retry_after("-1"), retry_after("soon"), retry_after("")), (None, None, None));
    }

    #[tokio::test]
    async fn a_kept_connection_is_used_again_until_the_server_closes_it() {
        // Answers with the caller's port, and with the body of the request as its `PooledConnection` header.
        let port = async |ConnectInfo(from): ConnectInfo<SocketAddr>, body: String| ([(header::CONNECTION, body)], from.port().to_string());
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}/", socket.local_addr().unwrap());
        let routes = axum::Router::new().fallback(port).into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(axum::serve(socket, routes).into_future());

        let post = HttpClient::new(None, Duration::from_secs(30)).unwrap().with_keep_alive();
        let mut ports = Vec::new();
        for body in ["keep-alive", "close", "keep-alive", "keep-alive"] {
            let message = HttpRequest { endpoint: endpoint.clone(), headers: Vec::new(), body: body.to_owned() };
            ports.push(post.send(&message, |_| true).await.unwrap().body.unwrap());
        }
        assert!(ports[0] == ports[1] && ports[1] != ports[2] && ports[2] == ports[3], "{ports:?}");
    }
}

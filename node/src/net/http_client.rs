//! The HTTP client for outlets, witnesses and timestamp authorities: requests have a timeout, and
//! responses have a size limit.

use std::{
    error::Error as _,
    io, iter,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use http::{Method, header};
use http_body_util::{BodyExt as _, Limited};
use proofline_http::{Destination, Roots};
use proofline_ledger::Endpoint;
use reqwest::{Client, Url};
use thiserror::Error;

use crate::time::{TlsClock, unix_ns};

/// Size limit of a response body. hyper limits the headers, to about 400 KiB.
const RESPONSE_BYTES_MAX: usize = 8 << 10;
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
    client: Client,
    timeout: Duration,
    connections: Connections,
}

/// What becomes of a connection after its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Connections {
    Close,
    /// One stays open for each host. A request may then arrive twice: it is retried once if its
    /// connection breaks.
    KeepAlive,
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
    Connect(String),
    #[error("TLS failed: {0}")]
    Tls(String),
    #[error("HTTP failed: {0}")]
    Http(String),
    #[error("the endpoint or a header is not valid: {0}")]
    Request(String),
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

impl From<reqwest::Error> for HttpError {
    /// Keeps only the causes: reqwest's own message has the URL, which may contain a secret.
    fn from(error: reqwest::Error) -> Self {
        let causes: Vec<_> = iter::successors(error.source(), |&cause| cause.source()).collect();
        let message = causes
            .last()
            .map_or_else(|| "no cause is known".to_owned(), ToString::to_string);
        // Below the client's own error, a failed handshake is an I/O error. DNS and TCP failures
        // have the connector's private type.
        match causes.get(1) {
            _ if error.is_builder() => Self::Request(message),
            Some(cause) if error.is_connect() && cause.is::<io::Error>() => Self::Tls(message),
            _ if error.is_connect() => Self::Connect(message),
            _ => Self::Http(message),
        }
    }
}

impl HttpClient {
    /// Trusts the roots of a file, or the system's.
    pub(crate) fn new(
        trusted: Option<&Path>,
        timeout: Duration,
        connections: Connections,
    ) -> Result<Self, String> {
        let mut tls = proofline_http::tls_config(Roots::from_file(trusted))
            .map_err(|error| error.to_string())?;
        tls.time_provider = Arc::new(TlsClock);
        tls.alpn_protocols.clear();

        let client = proofline_http::client_builder_with(Destination::External, tls)
            .map_err(|error| error.to_string())?
            .http1_only()
            .user_agent(USER_AGENT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(usize::from(connections == Connections::KeepAlive));
        Ok(Self {
            client: client.build().map_err(|error| error.to_string())?,
            timeout,
            connections,
        })
    }

    /// Sends one request. `reads` selects the status codes whose response body is read.
    pub(crate) async fn send(
        &self,
        request: &HttpRequest,
        reads: fn(u16) -> bool,
    ) -> Result<HttpResponse, HttpError> {
        let url = Endpoint::parse(&request.endpoint)
            .and_then(|_| Url::parse(&request.endpoint).ok())
            .ok_or(HttpError::Endpoint)?;
        let attempts = async {
            match self.attempt(&url, request, reads).await {
                Err(HttpError::Http(_)) if self.connections == Connections::KeepAlive => {
                    self.attempt(&url, request, reads).await
                }
                result => result,
            }
        };
        tokio::time::timeout(self.timeout, attempts)
            .await
            .unwrap_or(Err(HttpError::Timeout(self.timeout)))
    }

    /// Fetches a short document.
    pub(crate) async fn get(&self, endpoint: String) -> Result<HttpResponse, HttpError> {
        self.send(
            &HttpRequest {
                endpoint,
                headers: Vec::new(),
                body: String::new(),
            },
            |_| true,
        )
        .await
    }

    /// Posts bytes of a content type, and reads at most `bytes_max` of the response. The URL may be
    /// plain HTTP, so the caller must authenticate the response.
    pub(crate) async fn post(
        &self,
        url: Url,
        content_type: &str,
        body: Vec<u8>,
        bytes_max: usize,
    ) -> Result<HttpResponse, HttpError> {
        let exchange = async {
            let request = self
                .client
                .post(url)
                .header(header::CONTENT_TYPE, content_type);
            let response = request.body(body).send().await?;
            Ok(HttpResponse {
                status: response.status().as_u16(),
                retry_after: None,
                body: read(response, bytes_max).await,
            })
        };
        tokio::time::timeout(self.timeout, exchange)
            .await
            .unwrap_or(Err(HttpError::Timeout(self.timeout)))
    }

    async fn attempt(
        &self,
        url: &Url,
        request: &HttpRequest,
        reads: fn(u16) -> bool,
    ) -> Result<HttpResponse, HttpError> {
        let builder = self.client.request(
            if request.body.is_empty() {
                Method::GET
            } else {
                Method::POST
            },
            url.clone(),
        );
        let builder = request
            .headers
            .iter()
            .fold(builder, |builder, (name, value)| {
                builder.header(*name, value)
            });
        let response = builder.body(request.body.clone()).send().await?;
        let status = response.status().as_u16();
        let retry_after = response
            .headers()
            .get(header::RETRY_AFTER)
            .and_then(|value| value.to_str().ok())
            .and_then(retry_after);
        let body = if reads(status) {
            read(response, RESPONSE_BYTES_MAX).await
        } else {
            None
        };
        Ok(HttpResponse {
            status,
            retry_after,
            body,
        })
    }
}

async fn read(response: reqwest::Response, bytes_max: usize) -> Option<Bytes> {
    Some(
        Limited::new(reqwest::Body::from(response), bytes_max)
            .collect()
            .await
            .ok()?
            .to_bytes(),
    )
}

/// Reads seconds or a date.
fn retry_after(value: &str) -> Option<Duration> {
    let delay = match value.trim().parse().map(Duration::from_secs) {
        Ok(delay) => delay,
        Err(_) => httpdate::parse_http_date(value)
            .ok()?
            .duration_since(UNIX_EPOCH + Duration::from_nanos(unix_ns()))
            .unwrap_or_default(),
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::extract::ConnectInfo;

    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Returns the address of a server that responds to anything with these bytes.
    async fn server(response: String) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                drop(stream.read(&mut [0; 4_096]).await);
                drop(stream.write_all(response.as_bytes()).await);
            }
        });
        address
    }

    async fn get(endpoint: String) -> Result<HttpResponse, HttpError> {
        HttpClient::new(None, Duration::from_secs(30), Connections::Close)
            .unwrap()
            .get(endpoint)
            .await
    }

    #[tokio::test]
    async fn failures_have_codes_and_omit_the_url() {
        let (garbage, hangs_up) = (
            server("garbage\r\n\r\n".to_owned()).await,
            server(String::new()).await,
        );
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        for (endpoint, code) in [
            (
                format!("https://{}/secret", not_listening.local_addr().unwrap()),
                "unreachable",
            ),
            (format!("https://{garbage}/secret"), "tls"),
            (format!("https://{hangs_up}/secret"), "tls"),
            (format!("http://{garbage}/secret"), "http"),
            (format!("http://{hangs_up}/secret"), "http"),
            (format!("http://secret@{garbage}/"), "endpoint"),
        ] {
            let error = get(endpoint.clone()).await.unwrap_err();
            assert_eq!(error.code(), code, "{endpoint}: {error}");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }

    #[tokio::test]
    async fn unresponsive_server_times_out() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client =
            HttpClient::new(None, Duration::from_millis(50), Connections::KeepAlive).unwrap();
        assert_eq!(
            client
                .get(format!("http://{}/", silent.local_addr().unwrap()))
                .await
                .unwrap_err()
                .code(),
            "timeout"
        );
    }

    #[tokio::test]
    async fn redirect_is_ignored_and_long_body_dropped() {
        for (bytes, is_read) in [(RESPONSE_BYTES_MAX, true), (RESPONSE_BYTES_MAX + 1, false)] {
            let response = format!(
                "HTTP/1.1 307 Moved\r\nLocation: /other\r\nContent-Length: {bytes}\r\n\r\n{}",
                "x".repeat(bytes)
            );
            let response = get(format!("http://{}/", server(response).await))
                .await
                .unwrap();
            assert_eq!((response.status, response.body.is_some()), (307, is_read));
        }
    }

    #[test]
    fn retry_after_is_parsed_and_capped() {
        assert_eq!(retry_after("120"), Some(Duration::from_secs(120)));
        assert_eq!(retry_after("99999999"), Some(RETRY_AFTER_MAX));
        assert_eq!(
            retry_after("Wed, 21 Oct 2015 07:28:00 GMT"),
            Some(Duration::ZERO)
        );
        assert_eq!(
            retry_after("Wed, 21 Oct 2499 07:28:00 GMT"),
            Some(RETRY_AFTER_MAX)
        );
        assert_eq!(
            (retry_after("-1"), retry_after("soon"), retry_after("")),
            (None, None, None)
        );
    }

    #[tokio::test]
    async fn connection_is_reused_until_closed() {
        // Answers with the caller's port, and with the body of the request as its
        // `PooledConnection` header.
        let port = async |ConnectInfo(from): ConnectInfo<SocketAddr>, body: String| {
            ([(header::CONNECTION, body)], from.port().to_string())
        };
        let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}/", socket.local_addr().unwrap());
        let routes = axum::Router::new()
            .fallback(port)
            .into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(axum::serve(socket, routes).into_future());

        let post = HttpClient::new(None, Duration::from_secs(30), Connections::KeepAlive).unwrap();
        let mut ports = Vec::new();
        for body in ["keep-alive", "close", "keep-alive", "keep-alive"] {
            let message = HttpRequest {
                endpoint: endpoint.clone(),
                headers: Vec::new(),
                body: body.to_owned(),
            };
            ports.push(post.send(&message, |_| true).await.unwrap().body.unwrap());
        }
        assert!(
            ports[0] == ports[1] && ports[1] != ports[2] && ports[2] == ports[3],
            "{ports:?}"
        );
    }
}

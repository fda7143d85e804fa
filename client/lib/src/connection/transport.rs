//! Connections to nodes: TLS 1.3 with a client certificate, or plaintext within this machine.
//!
//! A client whose certificate has expired fetches its renewal before it connects, so no caller has
//! to know about that.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use http::Uri;
use hyper_util::rt::TokioIo;
use proofline_proto::v1::{self, control_client::ControlClient};
use proofline_text::text_file::read_lines;
use proofline_util::{backoff::Backoff, clock, user_agent};
use rustls::{ClientConfig, client::Resumption, version::TLS13};
use rustls_pki_types::{PrivateKeyDer, ServerName, pem::PemObject as _};
use thiserror::Error;
use tokio::{
    io::AsyncBufReadExt as _,
    net::{TcpStream, lookup_host},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::Channel;
use tower::service_fn;

pub use crate::connection::tls_files::TlsError;
use crate::connection::{
    certificate::OwnCertificate,
    coalescing::CoalescingStream,
    fault::Fault,
    profile::{ChannelKind, Endpoint, TlsFiles},
    tls_files::{certificates, roots},
};

const ALPN: &[u8] = b"h2";
/// Connect timeouts: the initial one (less if an endpoint's share of the call's timeout is less),
/// the minimum, and the maximum.
const CONNECT_TIMEOUT_INITIAL: Duration = Duration::from_millis(900);
const CONNECT_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(3);
/// A dead connection is dropped after the keep-alive interval plus its timeout. gRPC allows no
/// pings less than 10 s apart.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a window of full batches without waiting for the receiver.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// An error connecting to a node.
#[derive(Debug, Error)]
enum ConnectError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("{0} is not a loopback address, and the endpoint has no TLS")]
    PlaintextBeyondLoopback(String),
    #[error("{0:?} is not a host name")]
    Host(String),
    #[error("not connected within {} ms", .0.as_millis())]
    TimedOut(Duration),
    #[error("the TLS connection was not accepted: {0}")]
    Rejected(String),
    #[error("the certificate {path} has expired, and was not renewed: {reason}")]
    Expired { path: PathBuf, reason: String },
}

/// An adaptive connect timeout. It starts short, so that a hanging node costs little while others
/// respond, and doubles after each timeout, so that a distant or loaded node is still reached.
#[derive(Debug)]
struct ConnectTimeout {
    first: Duration,
    /// Number of consecutive timeouts.
    consecutive_timeouts: AtomicU32,
}

impl ConnectTimeout {
    /// `share` is one endpoint's share of the call's timeout.
    fn new(share: Duration) -> Self {
        Self {
            first: share.clamp(CONNECT_TIMEOUT_MIN, CONNECT_TIMEOUT_INITIAL),
            consecutive_timeouts: AtomicU32::new(0),
        }
    }

    fn current(&self) -> Duration {
        Backoff::new(self.first, CONNECT_TIMEOUT_MAX)
            .delay(self.consecutive_timeouts.load(Ordering::Relaxed))
    }

    async fn wait<T>(
        &self,
        connecting: impl Future<Output = Result<T, ConnectError>>,
    ) -> Result<T, ConnectError> {
        let within = self.current();
        match tokio::time::timeout(within, connecting).await {
            Ok(connected) => {
                if connected.is_ok() {
                    self.consecutive_timeouts.store(0, Ordering::Relaxed);
                }
                connected
            }
            Err(_) => {
                self.consecutive_timeouts.fetch_add(1, Ordering::Relaxed);
                Err(ConnectError::TimedOut(within))
            }
        }
    }
}

/// Returns a channel to a node. It connects on first use, and reconnects after a failure. `share`
/// is this endpoint's share of a call's timeout if all endpoints hang.
///
/// # Errors
/// [`TlsError`] when the files cannot be used as they are now.
pub(crate) fn channel(
    endpoint: &Endpoint,
    tls: Option<&TlsFiles>,
    share: Duration,
) -> Result<Channel, TlsError> {
    // The scheme is `http` for tonic in either case: the connector below does TLS itself.
    let authority = endpoint
        .uri()
        .authority()
        .map(ToString::to_string)
        .unwrap_or_default();
    let uri = Uri::builder()
        .scheme("http")
        .authority(authority)
        .path_and_query("/")
        .build()
        .unwrap_or_default();

    let settings = tonic::transport::Endpoint::from(uri)
        .user_agent(user_agent::own())
        .expect("a version is printable")
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);

    let connect_timeout = Arc::new(ConnectTimeout::new(share));
    match (endpoint.channel(), tls) {
        (ChannelKind::Plaintext, _) => {
            Ok(settings.connect_with_connector_lazy(service_fn(move |uri| {
                let connect_timeout = Arc::clone(&connect_timeout);
                async move { connect_timeout.wait(connect_plaintext(uri)).await }
            })))
        }
        (ChannelKind::Tls, None) => Err(TlsError::Missing(endpoint.to_string())),
        (ChannelKind::Tls, Some(files)) => {
            // Each connection reads the files again. This only reports unusable ones at once.
            client_config(files)?;
            let files = files.clone();
            let renewing = settings.clone();
            let connect = move |uri| {
                let connect_timeout = Arc::clone(&connect_timeout);
                let (settings, files) = (settings.clone(), files.clone());
                let connecting = async move {
                    Box::pin(renew_if_expired(&settings, &files)).await?;
                    connect_tls(uri, files).await
                };
                async move { connect_timeout.wait(connecting).await }
            };
            Ok(renewing.connect_with_connector_lazy(service_fn(connect)))
        }
    }
}

/// Fetches the renewal of an expired certificate, over a connection of its own: a node serves
/// nothing else on that one. Whether it has expired is for the node's clock to say.
async fn renew_if_expired(
    settings: &tonic::transport::Endpoint,
    files: &TlsFiles,
) -> Result<(), ConnectError> {
    let now_s = clock::system_since_epoch().as_secs();
    let present = OwnCertificate::read(&files.certificate).ok();
    let Some(present) = present.filter(|own| own.not_after_unix_s < now_s) else {
        return Ok(());
    };
    let expired = |reason: String| ConnectError::Expired {
        path: files.certificate.clone(),
        reason,
    };

    let own_files = files.clone();
    let connect = service_fn(move |uri| connect_tls(uri, own_files.clone()));
    let mut node = ControlClient::new(settings.connect_with_connector_lazy(connect));
    let request = v1::GetCertificatesRequest {
        public_keys: vec![present.key.to_vec()],
    };
    let certificates = match node.get_certificates(request).await {
        Ok(response) => response.into_inner().certificates,
        // The server of an ended log has no renewals, and has accepted the certificate.
        Err(status) if status.code() == tonic::Code::Unimplemented => Vec::new(),
        Err(status) => return Err(expired(Fault::from_status(&status).to_string())),
    };

    for certificate in certificates {
        let replaced = present.replace(files, &certificate.pem);
        if replaced.map_err(|it| expired(it.to_string()))?.is_some() {
            break;
        }
    }
    Ok(())
}

async fn connect_plaintext(uri: Uri) -> Result<TokioIo<CoalescingStream<TcpStream>>, ConnectError> {
    let stream = connect_tcp(&uri).await?;
    if !stream.peer_addr()?.ip().is_loopback() {
        return Err(ConnectError::PlaintextBeyondLoopback(uri.to_string()));
    }
    Ok(TokioIo::new(CoalescingStream(stream)))
}

async fn connect_tls(
    uri: Uri,
    files: TlsFiles,
) -> Result<TokioIo<CoalescingStream<TlsStream<TcpStream>>>, ConnectError> {
    let host = host_of(&uri)?;
    let server = ServerName::try_from(host.clone()).map_err(|_| ConnectError::Host(host))?;
    let connector = TlsConnector::from(Arc::new(client_config(&files)?));
    let mut stream = connector.connect(server, connect_tcp(&uri).await?).await?;

    // In TLS 1.3, a server judges the client's certificate after the client has finished. Its first
    // HTTP/2 frame shows that it accepts, so a refusal never looks like a lost response.
    match stream.fill_buf().await {
        Ok([]) => Err(ConnectError::Rejected("it was closed".to_owned())),
        Ok(_) => Ok(TokioIo::new(CoalescingStream(stream))),
        Err(error) => Err(ConnectError::Rejected(error.to_string())),
    }
}

async fn connect_tcp(uri: &Uri) -> Result<TcpStream, ConnectError> {
    let addresses = lookup_host((host_of(uri)?, uri.port_u16().unwrap_or_default())).await?;
    let stream = TcpStream::connect(addresses.collect::<Vec<_>>().as_slice()).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

fn host_of(uri: &Uri) -> Result<String, ConnectError> {
    let host = uri
        .host()
        .ok_or_else(|| ConnectError::Host(uri.to_string()))?;
    Ok(host
        .trim_start_matches('[')
        .trim_end_matches(']')
        .to_owned())
}

fn client_config(files: &TlsFiles) -> Result<ClientConfig, TlsError> {
    let refused = |path: &Path| {
        let path = path.to_owned();
        move |source| TlsError::Refused { path, source }
    };
    let pem = read_lines(&files.key).map_err(rustls_pki_types::pem::Error::Io);
    let key = pem
        .and_then(|pem| PrivateKeyDer::from_pem_slice(&pem))
        .map_err(|source| TlsError::Pem {
            path: files.key.clone(),
            source,
        })?;

    let mut config = ClientConfig::builder_with_provider(crate::tls_provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(refused(&files.certificate))?
        .with_root_certificates(roots(&files.roots)?)
        .with_client_auth_cert(certificates(&files.certificate)?, key)
        .map_err(refused(&files.certificate))?;

    // A resumed session would outlive a certificate that was replaced.
    config.resumption = Resumption::disabled();
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(config)
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    async fn within(connect_timeout: &ConnectTimeout, ms: u64) -> bool {
        let connecting = async {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            Ok(())
        };
        connect_timeout.wait(connecting).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn connect_timeout_grows_after_each_timeout() {
        let connect_timeout = ConnectTimeout::new(Duration::from_secs(10));
        assert!(
            !within(&connect_timeout, 2_500).await,
            "0.9 s are too short"
        );
        assert!(!within(&connect_timeout, 2_500).await, "so are 1.8 s");
        assert!(within(&connect_timeout, 2_500).await, "3 s are not");
        assert_eq!(
            connect_timeout.current(),
            CONNECT_TIMEOUT_INITIAL,
            "and then it is as at first"
        );
        for _ in 0..40 {
            assert!(!within(&connect_timeout, 60_000).await);
        }
        assert_eq!(connect_timeout.current(), CONNECT_TIMEOUT_MAX);
        let refused = connect_timeout
            .wait(async { Err::<(), _>(ConnectError::Host(String::new())) })
            .await;
        let shares = [Duration::ZERO, Duration::from_millis(700), Duration::MAX];
        assert_eq!(
            shares.map(|share| ConnectTimeout::new(share).current()),
            [CONNECT_TIMEOUT_MIN, shares[1], CONNECT_TIMEOUT_INITIAL]
        );
        // A refusal says nothing about how long it takes.
        assert_error(refused, "Host");
        assert_eq!(connect_timeout.current(), CONNECT_TIMEOUT_MAX);
    }
}

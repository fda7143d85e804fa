use std::{
    future::Future as _,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use ring::digest::{SHA256, digest};
use rustls_pki_types::CertificateDer;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::Sleep,
};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;
use x509_parser::{certificate::X509Certificate, prelude::FromDer as _};

use super::{SpiffeId, connection_limiter::ConnectionSlot};
use crate::time::TlsClock;

/// How long a connection with an expired certificate lasts. Its holder may have renewed the file,
/// and shows that only on the next connection.
const EXPIRED_CONNECTION_AGE: Duration = Duration::from_secs(3);

/// The remote end of a connection. Every request on the connection carries it in its extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The remote address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub channel: Channel,
    /// The name in the verified certificate; `None` on a plaintext connection, or when the
    /// certificate carries none or has expired.
    pub identity: Option<SpiffeId>,
    /// The certificate, if it carries a name.
    pub certificate: Option<Arc<PresentedCertificate>>,
}

impl Caller {
    /// Returns the certificate, if it had expired when the connection began.
    pub fn expired_certificate(&self) -> Option<&PresentedCertificate> {
        let certificate = self.certificate.as_deref();
        certificate.filter(|_| self.identity.is_none())
    }
}

/// The certificate with which a caller connected. It does not say that it is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PresentedCertificate {
    pub(crate) holder: SpiffeId,
    /// SHA-256 of its key, the whole `SubjectPublicKeyInfo`.
    pub(crate) key: [u8; 32],
    pub(crate) not_before_unix_s: u64,
    pub(crate) not_after_unix_s: u64,
}

impl PresentedCertificate {
    pub(super) fn parse(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let validity = parsed.validity();
        let key = digest(&SHA256, parsed.public_key().raw);
        Some(Self {
            holder: SpiffeId::from_certificate(certificate).ok()?,
            key: key.as_ref().try_into().ok()?,
            not_before_unix_s: validity.not_before.timestamp().max(0).cast_unsigned(),
            not_after_unix_s: validity.not_after.timestamp().max(0).cast_unsigned(),
        })
    }
}

/// How a connection is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// Not at all.
    Plaintext,
    /// By TLS.
    Tls,
}

/// An accepted connection. It is aborted when its slot is evicted.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    caller: Caller,
    slot: ConnectionSlot,
    evicted: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Only with an expired certificate.
    deadline: Option<Pin<Box<Sleep>>>,
}

#[derive(Debug)]
enum Stream {
    Plaintext(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

impl Connection {
    pub(super) fn plaintext(stream: TcpStream, address: SocketAddr, slot: ConnectionSlot) -> Self {
        Self::new(
            Stream::Plaintext(stream),
            Caller {
                address,
                channel: Channel::Plaintext,
                identity: None,
                certificate: None,
            },
            slot,
        )
    }

    pub(super) fn tls(
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        slot: ConnectionSlot,
    ) -> Self {
        let certificate = stream
            .get_ref()
            .1
            .peer_certificates()
            .and_then(|chain| chain.first());
        let certificate = certificate.and_then(PresentedCertificate::parse);
        let identity = certificate
            .as_ref()
            .filter(|presented| TlsClock::now().as_secs() <= presented.not_after_unix_s)
            .map(|presented| presented.holder.clone());
        Self::new(
            Stream::Tls(Box::new(stream)),
            Caller {
                address,
                channel: Channel::Tls,
                identity,
                certificate: certificate.map(Arc::new),
            },
            slot,
        )
    }

    fn new(stream: Stream, caller: Caller, slot: ConnectionSlot) -> Self {
        // An expired certificate is not admitted, so it is evicted before any valid one.
        let deadline = if caller.expired_certificate().is_some() {
            Some(Box::pin(tokio::time::sleep(EXPIRED_CONNECTION_AGE)))
        } else {
            slot.admit(caller.identity.as_ref().map(SpiffeId::as_str));
            None
        };
        let away = Box::pin(slot.eviction_token().cancelled_owned());
        Self {
            stream,
            caller,
            slot,
            evicted: away,
            deadline,
        }
    }

    /// Returns the remote end.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }
}

impl Connected for Connection {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let deadline = self.deadline.as_mut();
        let is_over = deadline.is_some_and(|deadline| deadline.as_mut().poll(cx).is_ready());
        if is_over || self.evicted.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let before = buf.filled().len();
        let answer = match &mut self.stream {
            Stream::Plaintext(stream) => Pin::new(stream).poll_read(cx, buf),
            Stream::Tls(stream) => Pin::new(stream).poll_read(cx, buf),
        };
        if buf.filled().len() > before {
            self.slot.mark_active();
        }
        answer
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.stream {
            Stream::Plaintext(stream) => Pin::new(stream).poll_write(cx, buf),
            Stream::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plaintext(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stream {
            Stream::Plaintext(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

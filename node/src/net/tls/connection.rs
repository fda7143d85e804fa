use std::{
    future::Future as _,
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::transport::server::Connected;

use super::{SpiffeId, connection_limiter::ConnectionSlot};

/// The remote end of a connection. Every request on the connection carries it in its extensions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The remote address.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub channel: Channel,
    /// The name in the verified certificate; `None` on a plaintext connection, or when the
    /// certificate carries none.
    pub identity: Option<SpiffeId>,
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
        let identity =
            certificate.and_then(|certificate| SpiffeId::of_certificate(certificate).ok());
        Self::new(
            Stream::Tls(Box::new(stream)),
            Caller {
                address,
                channel: Channel::Tls,
                identity,
            },
            slot,
        )
    }

    fn new(stream: Stream, caller: Caller, slot: ConnectionSlot) -> Self {
        slot.admit(caller.identity.as_ref().map(SpiffeId::as_str));
        let away = Box::pin(slot.eviction_token().cancelled_owned());
        Self {
            stream,
            caller,
            slot,
            evicted: away,
        }
    }

    /// Returns the remote end.
    #[must_use]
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
        if self.evicted.as_mut().poll(cx).is_ready() {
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

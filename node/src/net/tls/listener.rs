use std::{convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _};
use thiserror::Error;
use tokio::{
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::TcpListenerStream;

use super::{
    Connection, Credentials,
    connection_limiter::{ConnectionLimiter, ConnectionSlot},
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff after a failed accept, as when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// How a listener authenticates its callers.
#[derive(Clone, Debug)]
pub enum Security {
    /// Not at all; for loopback addresses only.
    Plaintext,
    /// By a certificate under the roots of these credentials.
    Mutual(Arc<Credentials>),
    /// Like `Mutual`, but a recently expired certificate may connect, without an identity.
    Renewing(Arc<Credentials>),
    /// By an optional certificate under these roots: unauthenticated callers are served too.
    Optional(Arc<Credentials>),
}

/// Why a port is not served.
#[derive(Debug, Error)]
pub enum ListenError {
    /// Plaintext beyond this machine.
    #[error("{address} needs TLS: only loopback addresses work without it")]
    PlaintextBeyondLoopback {
        /// The address.
        address: SocketAddr,
    },
    /// The socket's own address cannot be read.
    #[error("the listening socket failed: {0}")]
    Socket(#[from] io::Error),
}

/// Accepts connections for `serve_with_incoming`, within the connection limit. A stalled handshake
/// blocks no other caller, and is evicted first at the limit. The stream never ends by itself and
/// yields no errors.
///
/// # Errors
/// [`ListenError`] when the listener may not be served this way.
pub fn incoming(
    listener: TcpListener,
    security: Security,
    limiter: Arc<ConnectionLimiter>,
) -> Result<impl Stream<Item = Result<Connection, Infallible>> + Send, ListenError> {
    let address = listener.local_addr()?;
    if matches!(security, Security::Plaintext) && !address.ip().is_loopback() {
        return Err(ListenError::PlaintextBeyondLoopback { address });
    }
    let handshakes = limiter.capacity() + 1;
    let accepted_into = limiter;
    Ok(TcpListenerStream::new(listener)
        // The slot is acquired at once: a connection over the limit evicts another, whose handshake
        // then ends.
        .map(move |accepted| admit(accepted, security.clone(), accepted_into.acquire()))
        .buffer_unordered(handshakes)
        .filter_map(|connection| async { connection.map(Ok) })
        .boxed())
}

async fn admit(
    accepted: io::Result<TcpStream>,
    security: Security,
    slot: ConnectionSlot,
) -> Option<Connection> {
    let stream = match accepted {
        Ok(stream) => stream,
        Err(error) => {
            tracing::warn!(%error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            return None;
        }
    };
    let away = slot.eviction_token();
    let shaken = tokio::select! {
        () = away.cancelled() => return None,
        shaken = timeout(HANDSHAKE_TIMEOUT, handshake(stream, security, slot)) => shaken,
    };
    match shaken {
        Ok(Ok(connection)) => Some(connection),
        Ok(Err(error)) => {
            tracing::debug!(%error, "rejected a caller");
            None
        }
        Err(_) => {
            tracing::debug!("a caller did not finish the TLS handshake");
            None
        }
    }
}

async fn handshake(
    stream: TcpStream,
    security: Security,
    slot: ConnectionSlot,
) -> io::Result<Connection> {
    stream.set_nodelay(true)?;
    let address = stream.peer_addr()?;
    let config = match security {
        Security::Plaintext => return Ok(Connection::plaintext(stream, address, slot)),
        Security::Mutual(credentials) => credentials.server(),
        Security::Renewing(credentials) => credentials.renewing_server(),
        Security::Optional(credentials) => credentials.open_server(),
    };
    let stream = TlsAcceptor::from(config).accept(stream).await?;
    Ok(Connection::tls(stream, address, slot))
}

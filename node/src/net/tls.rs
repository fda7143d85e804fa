//! TLS and caller authentication.
//!
//! Both listeners require a certificate, each under its own root: a peer certificate is not valid
//! on the client listener, and vice versa. A caller's identity is the SPIFFE URI in its
//! certificate; host names are not checked between nodes. Certificates are reloaded when their
//! files change, without a restart: new connections use the new ones, and open connections stay
//! open.
//!
//! Plaintext is refused on all but loopback addresses.
//!
//! This module does no authorization, and checks no revocation lists; certificates are meant to be
//! short-lived.

mod connection;
mod connection_limiter;
mod credentials;
mod listener;
mod spiffe;
mod transport;
mod verifier;

pub(crate) use self::credentials::{CertificateUsage, certificates};
pub use self::{
    connection::{Caller, Channel, Connection},
    connection_limiter::ConnectionLimiter,
    credentials::{Credentials, CredentialsError, TlsFiles},
    listener::{ListenError, Security, incoming},
    spiffe::{SpiffeError, SpiffeId},
    transport::{AddressError, Transport},
};

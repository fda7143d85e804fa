//! TLS and caller authentication.
//!
//! Both listeners require a certificate, each under its own root: a peer certificate is not valid
//! on the client listener, and vice versa. A caller's identity is the SPIFFE URI in its
//! certificate; host names are not checked between nodes. Certificates are reloaded when their
//! files change, without a restart: new connections use the new ones, and open connections stay
//! open.
//!
//! A node's client listener also accepts a certificate that has expired within [`RENEWAL_GRACE`].
//! Such a caller has no identity, and its connection lasts seconds: it can only fetch its renewal.
//!
//! Plaintext is refused on all but loopback addresses.
//!
//! This module does no authorization, and checks no revocation lists; certificates are meant to be
//! short-lived.

mod connection;
mod connection_limiter;
mod credentials;
mod listener;
mod renewal_grace;
mod spiffe;
mod transport;
mod verifier;

pub(crate) use self::credentials::{CertificateUsage, certificates};
pub use self::{
    connection::{Caller, Channel, Connection, PresentedCertificate},
    connection_limiter::ConnectionLimiter,
    credentials::{Credentials, CredentialsError, TlsFiles},
    listener::{ListenError, Security, incoming},
    renewal_grace::RENEWAL_GRACE,
    spiffe::{SpiffeError, SpiffeId},
    transport::{AddressError, Transport},
};

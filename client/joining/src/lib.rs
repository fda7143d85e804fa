//! How people, collectors and nodes join a ledger.
//!
//! The joining party generates its keys and a [`JoinRequest`]. The holder of the root keys adds
//! certificates, registrars add their signatures, and the result is a [`JoinResponse`]. Invariant:
//! neither file contains a private key or any other secret, and the root keys never leave the
//! machine that generated them.

mod authority;
mod ca_commands;
mod external_tls;
mod fingerprint;
mod passphrase;
mod request;
mod response;
mod root_store;

pub use authority::{Authority, CertificateUsage, IssuedCertificate, Validity, write_private};
pub use ca_commands::{CaCommand, CaStep, RootsArgument};
pub use external_tls::{ExternalTls, TlsDirectory};
pub use fingerprint::Fingerprint;
pub use passphrase::{new_passphrase, passphrase, read_key};
pub use request::{
    Certificates, JoinRequest, KeyFiles, PublicKeys, RequestedIdentity, Role, SigningRole,
    parse_host,
};
pub use response::{JoinResponse, Member, NodePlacement};
pub use root_store::{CertificateRenewal, IssuanceRecord, RootStore};

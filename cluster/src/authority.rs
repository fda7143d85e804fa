//! The certificate authority of a development cluster.

pub(crate) use proofline_joining::write_private as write;
pub use proofline_joining::{Authority, IssuedCertificate, Validity};

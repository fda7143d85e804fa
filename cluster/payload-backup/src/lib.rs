//! The former name of [`proofline_backup::payloads`].

pub use proofline_backup::payloads::*;

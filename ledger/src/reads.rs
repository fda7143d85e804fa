//! What can be read of a ledger, and proven. Nothing that decides about a submission reads through here.

pub(crate) mod completeness;
pub mod listing;
pub(crate) mod log_proof;
pub(crate) mod newest;
pub mod outlets;
pub mod payloads;
pub(crate) mod session_proof;

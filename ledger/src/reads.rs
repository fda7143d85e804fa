//! Reads and proofs. The code that decides on submissions never reads through this module.

pub(crate) mod batch_proof;
pub(crate) mod completeness;
mod erasure_scope;
pub mod listing;
pub(crate) mod log_proof;
pub(crate) mod newest;
pub mod outlets;
pub mod payloads;
pub(crate) mod session_proof;
mod set_proof;

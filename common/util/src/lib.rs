//! Helpers that nodes and clients share. The ledger and the verifier's library use none of them.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod backoff;
pub mod clock;
pub mod console;
pub mod device;
pub mod durable;
pub mod file_lock;
pub mod host;
pub mod user_agent;

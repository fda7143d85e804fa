//! What node and relay do alike as processes.
//!
//! Invariants: a process is whole or gone, so a panic or the end of a background task ends it.
//! Logging never blocks and never fails.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic))]

pub mod log;
pub mod open_files;
pub mod panic;
mod supervisor;

pub use self::supervisor::Supervisor;

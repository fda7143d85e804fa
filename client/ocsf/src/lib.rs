//! The Open Cybersecurity Schema Framework, written ([`OcsfEntry`]) and read ([`OcsfMapping`]),
//! without I/O. The tables are in section 24.1 of docs/reference/formats.md, and in
//! docs/reference/target-logs.md.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod activity;
mod export;
mod schema;

pub use activity::{OcsfMapping, RecordError};
pub use export::{OcsfEntry, UnknownEntry};

//! The Open Cybersecurity Schema Framework, written ([`OcsfEntry`]) and read ([`OcsfMapping`]),
//! without I/O. docs/reference/ocsf.md has both tables.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod activity;
mod export;
mod schema;

pub use activity::{OcsfMapping, RecordError};
pub use export::OcsfEntry;

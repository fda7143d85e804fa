//! Fixtures for tests of the whole product.
//!
//! A [`Kit`] runs it in one process: a real node, real relays, the client and the command line,
//! over loopback with mutual TLS. Two things differ from a deployment. The test decides when the
//! node [publishes](Kit::publish), and it can [move the clock ahead](Kit::advance).
//!
//! A [`World`] is a cluster of processes, for elections, signals, `kill -9` and full disks. Both
//! have the methods of the [`prelude`].
//!
//! Every function panics where a test should fail.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod api;
mod audit_file;
pub mod batches;
mod caller;
mod collector;
mod command_line;
mod console;
mod fixture;
pub mod inputs;
mod kit;
pub mod lineage;
mod log;
pub mod mcp;
pub mod payloads;
pub mod peer;
mod publisher;
mod relay;
mod service;
pub mod status;
pub mod succession;
mod wait;
mod world;

pub use api::channel;
pub use audit_file::AuditFile;
pub use caller::{Caller, http};
pub use collector::Collector;
pub use command_line::{REGISTRARS, expect, program, told};
pub use console::{Console, between};
pub use fixture::{files, in_checkout, libfaketime};
pub use kit::Kit;
pub use log::{entries, events, model_names, outcomes};
pub use publisher::PublishGuard;
pub use relay::Relay;
pub use wait::{POLL_INTERVAL, TIMEOUT, eventually};
pub use world::World;

/// The methods that [`Kit`] and [`World`] share.
pub mod prelude {
    pub use crate::{api::Api, command_line::CommandLine, fixture::Fixture};
}

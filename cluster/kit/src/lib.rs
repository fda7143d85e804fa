//! Runs the product in one process, for tests: a real node, real relays, the client and the command line, over loopback with mutual TLS.
//!
//! Two things differ from a deployment. The test decides when the node [publishes](Kit::publish), and it can [move the clock
//! ahead](Kit::advance). Elections, signals, `kill -9` and full disks need processes: see `cluster/e2e/`.
//!
//! Every function panics where a test should fail.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod caller;
mod command_line;
pub mod inputs;
mod kit;
mod log;
mod relay;
mod service;
mod wait;

pub use caller::{Caller, http};
pub use kit::Kit;
pub use log::{entries, events, model_names, outcomes};
pub use relay::Relay;
pub use wait::eventually;

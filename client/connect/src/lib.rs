//! Connects coding agents to a relay: their hook and telemetry settings, their caller, and the
//! checks that all of it works.
//!
//! It is the program `proofline-guard`, and `proofline` and `proofline-relay` share its commands.
//! It builds for Linux, macOS and Windows. Nothing is written
//! before the caller applies a [`FileChange`], and what the user has in a file stays, with its
//! comments and its order.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod agent;
mod auto_mode;
mod codex_trust;
pub mod command;
mod cursor;
mod device;
mod doctor;
mod document;
mod file_change;
mod filter;
mod hook;
mod install;
mod local_facts;
mod login;
mod processes;
mod relay_config;
mod remote;
pub mod report;
mod settings;
mod shell;
mod status;
mod ticket;
mod token;

pub use agent::{Agent, Locations};
pub use auto_mode::{AGENT_VERSION_HEADER, asks_in_auto_mode};
pub use device::DeviceRequest;
pub use doctor::self_test::{FORBIDDEN as SELF_TEST_FORBIDDEN, HARMLESS as SELF_TEST_HARMLESS};
pub use doctor::{Check, CheckState, check_relay, diagnose};
pub use file_change::FileChange;
pub use hook::{Hook, StatusError};
pub use install::{Installation, RegisteredCaller};
pub use relay_config::{NewCaller, RelayConfig};
pub use remote::{RelayClient, RemoteArguments, TICKET_HEADER};
pub use settings::{Settings, Telemetry};
pub use status::{HookStatus, Sighting};
pub use token::Token;

//! Connects coding agents to a relay: their hook and telemetry settings, their caller, and the
//! checks that all of it works.
//!
//! `proofline connect`, `proofline doctor` and `proofline-relay setup` share it. Nothing is written
//! before the caller applies a [`FileChange`], and what the user has in a file stays, with its
//! comments and its order.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod agent;
mod codex_trust;
mod doctor;
mod document;
mod file_change;
mod hook;
mod install;
mod relay_config;
mod settings;
mod status;
mod token;

pub use agent::{Agent, Locations};
pub use doctor::self_test::{FORBIDDEN as SELF_TEST_FORBIDDEN, HARMLESS as SELF_TEST_HARMLESS};
pub use doctor::{Check, CheckState, check_relay, diagnose};
pub use file_change::FileChange;
pub use hook::{Hook, StatusError};
pub use install::{Installation, RegisteredCaller};
pub use relay_config::{NewCaller, RelayConfig};
pub use settings::{Settings, Telemetry};
pub use status::{HookStatus, Sighting};
pub use token::Token;

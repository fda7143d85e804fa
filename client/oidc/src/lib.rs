//! OpenID Connect, as far as Proofline uses it: the console's sign-in, a laptop's device flow, and
//! the relay's check of tokens.
//!
//! Claims are read as plain JSON, and only those that are needed. Providers disagree on the form of
//! the others.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod claims;
#[cfg(feature = "verify")]
mod code_flow;
mod device_flow;
mod github_actions;
mod provider;
mod response;
#[cfg(feature = "verify")]
mod verifier;

pub use claims::{ClaimError, Claims, EXPIRED};
#[cfg(feature = "verify")]
pub use code_flow::{Attempt, CodeFlow};
pub use device_flow::{DeviceClient, DeviceGrant};
pub use github_actions::JobClient;
pub use provider::{Client, Provider, Tokens, check_secure};
pub use response::GrantError;
#[cfg(feature = "verify")]
pub use verifier::{SPIFFE, TokenError, Verifier};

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
mod provider;
#[cfg(feature = "verify")]
mod verifier;

pub use claims::{ClaimError, Claims};
#[cfg(feature = "verify")]
pub use code_flow::{Attempt, CodeFlow};
pub use device_flow::{DeviceClient, DeviceGrant};
pub use provider::{Client, GrantError, Provider, Tokens, check_secure};
#[cfg(feature = "verify")]
pub use verifier::{SPIFFE, TokenError, Verifier};

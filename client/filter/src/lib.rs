//! The privacy filter with the tenants' key files, for the client library and `proofline-guard`.
//!
//! It has no connection to a ledger: its caller makes the requests that it needs.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod filter;
mod keys;
mod names;
mod recent;
mod spellings;
mod truncation;

pub use filter::TenantFilter;
pub use filter::lacking_keys;
pub use keys::{KeyError, KeyFile, KeyReport, TenantKeys};
pub use names::NameError;
pub use recent::Recent;
pub use spellings::Spellings;
pub use truncation::{ExceededLimit, exceeded_limit, truncate_event};

//! A Proofline cluster on one machine: real node processes with their own keys, certificates,
//! directories and logs.
//!
//! For development, demonstration and tests. Dropping a [`Cluster`] stops every process that it
//! started.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod authority;
pub mod http;
mod plan;
mod port;
mod processes;
pub mod recordings;
mod relay;

pub use plan::{
    ISSUER, OPERATORS, ORIGIN, OutletKeyKind, Plan, PlannedNode, TENANT, TRUST_DOMAIN, Tls, spiffe,
};
pub use port::Port;
pub use processes::{Binaries, Cluster, NodeProcess, terminate};
pub use relay::{PlannedRelay, RelaySettings};

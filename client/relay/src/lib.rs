//! The relay: a local process that agents ask before they act, and report to.
//!
//! It holds what a collector needs, so that callers speak plain JSON over loopback: key, certificate, lanes and journals for each
//! tenant. `openapi.yaml` has the interface.
//! Always true: a 2xx answer means that the request is on disk; `go` is true only where the ledger allowed the action, or where it is away
//! and the configuration lets the tool run; a caller names no tenant, agent or person but those that the configuration gives it.
//! It does not judge: the ledger does.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing))]

mod addresses;
mod answer;
mod api;
mod asking;
mod caller;
mod config;
mod content;
mod event;
mod hooks;
mod identity;
mod mcp;
mod metrics;
mod otlp;
mod questions;
mod records;
mod remote;
mod request;
mod serve;
mod sign_in;
mod spool;
mod stopped;
mod telemetry;
mod tenant;
mod watching;

use std::{collections::BTreeMap, sync::Arc};

use anyhow::Result;
use tokio_util::sync::CancellationToken;

pub use config::{Config, ConfigError};
pub use hooks::{CodingAgent, HookArguments, SetupArguments, hook, setup};
pub use mcp::{McpArguments, mcp};
use tenant::Tenant;

/// What all requests are answered from.
struct Relay {
    callers: caller::Callers,
    tenants: BTreeMap<String, Arc<Tenant>>,
    identities: identity::Identities,
    mcp: mcp::Servers,
}

/// Runs the relay until it is told to stop, or until another process takes its lanes over.
///
/// # Errors
/// When a listener, a journal or a key cannot be used, and when another process uses a registration of this relay.
pub async fn run(config: Config, stop: CancellationToken) -> Result<()> {
    let mut tenants = BTreeMap::new();
    for of in &config.tenants {
        tenants.insert(of.id.clone(), Tenant::open(of, &config.data_dir, &stop)?);
    }
    let (identities, mcp) = (identity::Identities::new(&config.identities)?, mcp::Servers::new(&config.mcp_servers)?);
    let relay = Arc::new(Relay { callers: caller::Callers::new(&config.callers)?, tenants, identities, mcp });
    let served = serve::run(&config.listen, api::routes(Arc::clone(&relay)), stop.clone()).await;
    stop.cancel();
    let mut ended = served;
    for tenant in relay.tenants.values() {
        ended = ended.and(tenant.close().await);
    }
    ended
}

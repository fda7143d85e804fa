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
mod containment;
mod content;
mod directory;
mod event;
mod fault;
mod forwarder;
mod health;
mod hooks;
mod identity;
mod mcp;
mod metrics;
mod otlp;
mod progress;
mod questions;
mod records;
mod recovery;
mod remote;
mod report_body;
mod request;
mod serve;
mod sign_in;
mod staleness;
mod telemetry;
mod tenant;
mod watching;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use tokio_util::sync::CancellationToken;

pub use config::{Config, ConfigError};
pub use hooks::{CodingAgent, HookArguments, SetupArguments, hook, setup};
pub use mcp::{McpArguments, mcp};
pub use recovery::recover;
use tenant::Tenant;

/// How long the start waits to hear whether the data directory is current. Without an answer the relay serves, and finds out later.
const ADMISSION_WITHIN: Duration = Duration::from_secs(2);

/// What all requests are answered from.
struct Relay {
    callers: caller::Callers,
    tenants: BTreeMap<String, Arc<Tenant>>,
    identities: identity::Identities,
    mcp: mcp::Servers,
}

/// Runs the relay until shutdown, or until its data directory is found to be stale.
///
/// # Errors
/// When a listener, a journal or a key cannot be used, and when another relay has written under a registration of this one.
pub async fn run(config: Config, stop: CancellationToken) -> Result<()> {
    let mut tenants = BTreeMap::new();
    for of in &config.tenants {
        tenants.insert(of.id.clone(), Tenant::open(of, &config.data_dir, &stop).with_context(|| format!("tenant {:?}", of.id))?);
    }
    let (identities, mcp) = (identity::Identities::new(&config.identities)?, mcp::Servers::new(&config.mcp_servers)?);
    let relay = Arc::new(Relay { callers: caller::Callers::new(&config.callers)?, tenants, identities, mcp });
    let admissions = relay.tenants.values().map(|tenant| tokio::time::timeout(ADMISSION_WITHIN, tenant.admission()));
    let is_stale = join_all(admissions).await.contains(&Ok(false));
    let mut ended = if is_stale { Ok(()) } else { serve::run(&config.listen, api::routes(Arc::clone(&relay)), stop.clone()).await };
    stop.cancel();
    for tenant in relay.tenants.values() {
        ended = ended.and(tenant.close().await);
    }
    ended
}

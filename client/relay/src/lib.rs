//! The relay: a local process from which agents request a verdict before they act, and to which
//! they report.
//!
//! It holds each tenant's collector key, certificate, lanes and journals, so that callers need only
//! plain JSON over loopback. `openapi.yaml` describes the API. Invariants: a 2xx response means
//! that the request is on disk; `go` is true only if the ledger allowed the action, or if it is
//! unreachable and the configuration lets the tool run; a caller can name only the tenant, agents
//! and people that the configuration gives it. The relay evaluates no rules: the ledger does.

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod api;
mod authorization;
mod caller;
mod check;
mod clock;
mod compression;
mod config;
mod containment;
mod content;
mod context_store;
mod directory;
mod event;
mod fault;
mod forwarder;
mod grpc;
mod health;
mod hooks;
mod identity;
mod idle_sessions;
mod in_flight;
mod json_scan;
mod judged_calls;
mod mcp;
mod metrics;
mod open_requests;
mod otlp;
mod progress;
mod prompt_author;
mod prompts;
mod queued_event;
mod recording;
mod recovery;
mod reload;
mod remembering;
mod remote;
mod report_body;
mod request;
mod response;
mod rule_cache;
mod serve;
mod session_context;
mod session_memory;
mod session_monitor;
mod sign_in;
mod staleness;
mod store;
mod telemetry;
mod tenant;
mod tool_call;
mod tool_maps;
mod upgrade;
mod upkeep;
mod workspaces;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow};
use futures::future::join_all;
use proofline_daemon::Supervisor;
use tokio_util::sync::CancellationToken;

pub use check::check;
pub use config::{Config, ConfigError};
pub use hooks::{CodingAgent, HookArguments, SetupArguments, hook, setup};
pub use mcp::{McpArguments, mcp};
pub use recovery::recover;
use tenant::Tenant;

/// How long startup waits for the ledger to confirm that the data directory is current. After that
/// the relay serves, and finds out later.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);

/// The state that all request handlers share.
struct Relay {
    callers: caller::CallerRegistry,
    tenants: BTreeMap<String, Arc<Tenant>>,
    identities: identity::TokenVerifier,
    mcp: mcp::UpstreamServers,
}

/// Runs the relay until shutdown, or until its data directory is found to be stale.
///
/// # Errors
/// When a listener, a journal or a key cannot be used, when a background task ends, and when
/// another relay has written under a registration of this one.
pub async fn run(config: Config, stop: CancellationToken) -> Result<()> {
    let ended_task = Arc::new(OnceLock::new());
    let (first, stopping) = (Arc::clone(&ended_task), stop.clone());
    let tasks = Supervisor::new(stop.clone(), move |name| {
        first.get_or_init(|| name);
        stopping.cancel();
    });

    let mut tenants = BTreeMap::new();
    for tenant_config in &config.tenants {
        tenants.insert(
            tenant_config.id.clone(),
            Tenant::open(tenant_config, &config, &tasks, &stop)
                .await
                .with_context(|| format!("tenant {:?}", tenant_config.id))?,
        );
    }
    let (identities, mcp) = (
        identity::TokenVerifier::new(&config.identities)?,
        mcp::UpstreamServers::new(&config.mcp_servers)?,
    );
    let relay = Arc::new(Relay {
        callers: caller::CallerRegistry::new(&config),
        tenants,
        identities,
        mcp,
    });
    tasks.spawn(
        "configuration",
        reload::follow(Arc::clone(&relay), config.clone()),
    );
    let admissions = relay
        .tenants
        .values()
        .map(|tenant| tokio::time::timeout(ADMISSION_TIMEOUT, tenant.admission()));
    let is_stale = join_all(admissions).await.contains(&Ok(false));
    let mut ended = if is_stale {
        Ok(())
    } else {
        serve::run(
            &config.listen,
            api::routes(Arc::clone(&relay)),
            stop.clone(),
        )
        .await
    };
    stop.cancel();
    for tenant in relay.tenants.values() {
        ended = ended.and(tenant.close().await);
    }
    ended.and(ended_task.get().map_or(Ok(()), |name| {
        Err(anyhow!("the task `{name}` has ended, so the relay stops"))
    }))
}

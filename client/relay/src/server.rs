//! The relay as a process: startup, listeners, reloading, health, and the commands for operators.

mod admission;
pub(crate) mod check;
mod health;
mod listeners;
mod metrics;
pub(crate) mod recovery;
mod reload;
mod router;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Result, anyhow};
use futures::future::join_all;
use proofline_client::PrivacyError;
use proofline_daemon::Supervisor;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{
    config::Config,
    identity::{listener::ListenerCertificate, registry::CallerRegistry, tokens::TokenVerifier},
    ingress::{Relay, mcp::UpstreamServers},
    protocol::body_budget::BodyBudget,
    tenant::Tenant,
};

/// How long startup waits for the ledger to confirm that the data directory is current. After that
/// the relay serves, and finds out later.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs the relay until shutdown, or until its data directory is found to be stale.
///
/// # Errors
/// When a listener, a journal or a key cannot be used, when a background task ends, and when
/// another relay has written under a registration of this one.
pub async fn run(config: Config, stop: CancellationToken) -> Result<()> {
    proofline_daemon::open_files::raise_limit();

    // No background task is meant to end, so the first that does stops the relay.
    let ended_task = Arc::new(OnceLock::new());
    let tasks = Supervisor::new(stop.clone(), {
        let ended_task = Arc::clone(&ended_task);
        let stop = stop.clone();
        move |name| {
            ended_task.get_or_init(|| name);
            stop.cancel();
        }
    });

    let relay = Arc::new(open(&config, &tasks, &stop).await?);
    tasks.spawn(
        "configuration",
        reload::follow(Arc::clone(&relay), config.clone()),
    );

    let admissions = relay
        .tenants
        .values()
        .map(|tenant| timeout(ADMISSION_TIMEOUT, tenant.admission()));
    let is_stale = join_all(admissions).await.contains(&Ok(false));

    // A stale directory serves nobody. Closing its tenant returns the error.
    let mut result = Ok(());
    if !is_stale {
        let routes = router::routes(Arc::clone(&relay));
        result = listeners::run(
            &config.listen,
            relay.certificate.as_ref(),
            routes,
            stop.clone(),
        )
        .await;
    }

    stop.cancel();
    for tenant in relay.tenants.values() {
        result = result.and(tenant.close().await);
    }
    result?;

    match ended_task.get() {
        Some(name) => Err(anyhow!("the task `{name}` has ended, so the relay stops")),
        None => Ok(()),
    }
}

async fn open(config: &Config, tasks: &Supervisor, stop: &CancellationToken) -> Result<Relay> {
    let certificate = ListenerCertificate::open(&config.listen)?;

    let bodies = BodyBudget::default();

    // A tenant whose keys are wrong must not stop the agents of the others.
    let mut tenants = BTreeMap::new();
    let mut unserved = BTreeMap::new();
    for tenant_config in &config.tenants {
        let id = tenant_config.id.clone();
        let is_last_candidate = unserved.len() + 1 == config.tenants.len();
        match Tenant::open(tenant_config, config, &bodies, tasks, stop).await {
            Ok(tenant) => drop(tenants.insert(id, tenant)),
            Err(error) if error.is::<PrivacyError>() && !is_last_candidate => {
                tracing::error!(tenant = id, "the tenant is not served: {error}");
                unserved.insert(id, format!("{error}. Then restart the relay"));
            }
            Err(error) => return Err(error.context(format!("tenant {id:?}"))),
        }
    }

    Ok(Relay {
        certificate,
        bodies,
        identities: TokenVerifier::new(&config.identities)?,
        mcp: UpstreamServers::new(&config.mcp_servers)?,
        callers: CallerRegistry::new(config),
        tenants,
        unserved,
    })
}

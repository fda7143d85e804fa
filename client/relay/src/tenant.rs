//! One tenant: its registration, and everything that works for it.

use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{Client, Collector, LaneName, LaneSigner, Profile, Proposer, RetryPolicy, read_key};
use proofline_proto::v1;
use proofline_tools::ToolMap;
use serde::Deserialize;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{
    config::{TenantConfig, tools},
    identity::IdentityTeam,
    questions::Questions,
    records::Records,
    spool::{Forwarder, Progress},
    stopped::Stopped,
    telemetry::Telemetry,
};

/// How long the end waits for what is under way.
const CLOSED_WITHIN: Duration = Duration::from_secs(10);
const MIB: u64 = 1 << 20;
const OWNER_ONLY: u32 = 0o700;

/// A tenant that the relay serves.
#[derive(Debug)]
pub(crate) struct Tenant {
    pub(crate) id: String,
    pub(crate) vantage: v1::Vantage,
    pub(crate) tools: ToolMap,
    pub(crate) config: TenantConfig,
    pub(crate) client: Client,
    pub(crate) collector_id: String,
    pub(crate) proposer: Proposer,
    pub(crate) records: Arc<Records>,
    pub(crate) progress: Progress,
    pub(crate) stopped: Stopped,
    pub(crate) questions: Questions,
    pub(crate) identity_team: Option<IdentityTeam>,
    pub(crate) telemetry: Telemetry,
    forwarding: Mutex<Option<JoinHandle<Result<()>>>>,
}

/// What a profile says of the collector whose it is.
#[derive(Deserialize)]
struct Own {
    collector: Option<Named>,
}

#[derive(Deserialize)]
struct Named {
    id: String,
    key: PathBuf,
    tenant: Option<String>,
}

impl Tenant {
    /// Opens journals and lanes, and begins to send what is left. `stop` ends it, and is told when it has to end.
    pub(crate) fn open(config: &TenantConfig, data_dir: &Path, stop: &CancellationToken) -> Result<Arc<Self>> {
        let place = || format!("tenant {:?}", config.id);
        let own = own(config).with_context(place)?;
        let profile = Profile::load(&config.profile).with_context(place)?;
        let client = Client::connect(&profile, RetryPolicy::default()).with_context(place)?;
        let key = Arc::new(read_key(&own.key).with_context(place)?);
        let signer = LaneSigner::new(LaneName { origin: profile.origin.clone(), collector_id: own.id.clone(), lane: 0 }, key);

        let directory = data_dir.join(file_name(&config.id));
        fs::DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(&directory).with_context(|| directory.display().to_string())?;
        let lanes = directory.join("lanes");
        let collector = Collector::open(client.clone(), signer.clone(), &lanes.join("lane-0")).with_context(place)?;
        let waiting_max = config.journal_max_mib.saturating_mul(MIB);
        let records = Arc::new(Records::open(&directory.join("records.redb"), waiting_max, collector.read_to().position)?);
        let (forwarder, progress) = Forwarder::new(collector, own.id.clone(), client.clone(), Arc::clone(&records));
        let (proposer, left) = Proposer::resume(&client, &signer, &lanes, config.lanes).with_context(place)?;
        let tools = tools(config).with_context(place)?;
        let (telemetry, teller) = Telemetry::open(config, &directory, &records, &progress).with_context(place)?;

        let tenant = Arc::new(Self {
            id: config.id.clone(),
            vantage: config.vantage,
            tools,
            config: config.clone(),
            client,
            collector_id: own.id,
            proposer,
            records,
            progress,
            stopped: Stopped::default(),
            questions: Questions::default(),
            telemetry,
            identity_team: config.identity_team.as_ref().map(IdentityTeam::new).transpose().with_context(place)?,
            forwarding: Mutex::default(),
        });
        tenant.resume(left);
        tokio::spawn(tenant.stopped.clone().follow(tenant.id.clone(), tenant.client.clone(), stop.clone()));
        tokio::spawn(Arc::clone(&tenant).look_after_questions(stop.clone()));
        tokio::spawn(teller.run(stop.clone()));
        let ends = stop.clone();
        let forwarding = tokio::spawn(async move {
            let ended = forwarder.run(ends.clone()).await;
            if ended.is_err() {
                ends.cancel();
            }
            ended
        });
        *tenant.forwarding.lock().unwrap_or_else(PoisonError::into_inner) = Some(forwarding);
        Ok(tenant)
    }

    /// Counts the events that the ledger does not have yet.
    pub(crate) fn unsettled(&self) -> u64 {
        self.records.newest().borrow().saturating_sub(*self.progress.settled.borrow())
    }

    /// Ends what is under way; what is left stays on the disk for the next start.
    ///
    /// # Errors
    /// Why the tenant had to end by itself.
    pub(crate) async fn close(&self) -> Result<()> {
        let forwarding = self.forwarding.lock().unwrap_or_else(PoisonError::into_inner).take();
        let ended = match forwarding {
            Some(forwarding) => forwarding.await.unwrap_or_else(|error| Err(error.into())),
            None => Ok(()),
        };
        // Lanes with calls that still run stay as they are: the next start goes on with them.
        if tokio::time::timeout(CLOSED_WITHIN, self.proposer.clone().close()).await.is_err() {
            tracing::warn!(tenant = self.id, "some events are not in the ledger yet; the next start sends them");
        }
        ended.with_context(|| format!("tenant {:?}", self.id))
    }
}

fn own(config: &TenantConfig) -> Result<Named> {
    let place = || config.profile.display().to_string();
    let text = fs::read_to_string(&config.profile).with_context(place)?;
    let own: Own = toml::from_str(&text).with_context(place)?;
    let Some(own) = own.collector else {
        bail!("{} is not the profile of a collector: it has no [collector] table. `proofline join collector` requests one", place());
    };
    ensure!(own.tenant.as_ref().is_none_or(|tenant| *tenant == config.id), "collector {:?} is registered for another tenant", own.id);
    Ok(Named { key: config.profile.parent().unwrap_or(Path::new("")).join(&own.key), ..own })
}

/// Returns the name of a directory for a tenant: any two have different ones.
fn file_name(tenant: &str) -> String {
    let plain = |it: u8| it.is_ascii_alphanumeric() || it == b'-' || it == b'_';
    tenant.bytes().map(|it| if plain(it) { char::from(it).to_string() } else { format!("%{it:02x}") }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_have_directories_of_their_own() {
        assert_eq!(
            (file_name("acme-1"), file_name("../acme"), file_name("%")),
            ("acme-1".to_owned(), "%2e%2e%2facme".to_owned(), "%25".to_owned())
        );
    }
}

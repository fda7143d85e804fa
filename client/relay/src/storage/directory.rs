//! A tenant's part of the data directory, and the collector that it belongs to.

use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{
    Client, Collector, Epoch, JournalBacklog, LANES, LaneName, LaneSigner, PrivacyError, Profile,
    RetryPolicy, read_key,
};
use proofline_proto::v1;
use proofline_text::text_file::read_text;
use serde::Deserialize;

use super::store::WriteOp;
use crate::{
    config::{Config, TenantConfig, tenant_path},
    storage::{
        TenantStorage,
        content::TenantContent,
        spool::DocumentKeys,
        store::{GapPolicy, RelayStore},
        upgrade::upgrade_store,
    },
};

const MIB: u64 = 1 << 20;
const OWNER_ONLY: u32 = 0o700;
/// How long a relay that has served waits for the ledger's list of keys.
const KEY_CHECK_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);

pub(crate) struct TenantDirectory {
    pub(crate) path: PathBuf,
    pub(crate) client: Client,
    /// Of lane 0, which carries the queue. The other lanes carry authorization requests and their
    /// outcomes.
    pub(crate) signer: LaneSigner,
    pub(crate) content: TenantContent,
    document_keys: Arc<DocumentKeys>,
    tenant_id: String,
    vantage: v1::Vantage,
    queue_bytes_max: u64,
}

/// The part of a profile that names its collector.
#[derive(Deserialize)]
struct CollectorProfile {
    collector: Option<CollectorTable>,
}

#[derive(Deserialize)]
struct CollectorTable {
    id: String,
    key: PathBuf,
    tenant: Option<String>,
}

impl TenantDirectory {
    pub(crate) fn open(config: &TenantConfig, relay: &Config) -> Result<Self> {
        let collector = collector(config)?;
        let profile = Profile::load(&config.profile)?;
        let client = Client::connect(&profile, RetryPolicy::default())?;
        let lane = LaneName {
            origin: profile.origin.clone(),
            collector_id: collector.id,
            lane: 0,
        };
        let signer = LaneSigner::new(lane, Arc::new(read_key(&collector.key)?));

        let path = tenant_path(&relay.data_dir, &config.id);
        fs::DirBuilder::new()
            .recursive(true)
            .mode(OWNER_ONLY)
            .create(&path)
            .with_context(|| path.display().to_string())?;
        client.keep_members_in(&path.join("members"));

        let callers = relay
            .callers
            .iter()
            .filter(|caller| caller.tenant == config.id)
            .count();
        let content =
            TenantContent::open(config, callers, &client, &signer.name().collector_id, &path)?;
        let document_keys = Arc::new(DocumentKeys::open(&path.join("telemetry-keys"))?);

        Ok(Self {
            path,
            client,
            signer,
            content,
            document_keys,
            tenant_id: config.id.clone(),
            vantage: config.vantage,
            queue_bytes_max: config.journal_max_mib.saturating_mul(MIB),
        })
    }

    /// Returns the directory of the lanes' journals.
    pub(crate) fn lanes(&self) -> PathBuf {
        self.path.join("lanes")
    }

    pub(crate) fn open_lane(&self, lane: u32) -> Result<Collector> {
        Ok(self.content.configure(Collector::open(
            self.client.clone(),
            self.signer.on_lane(lane),
            &self.journal(lane),
        )?))
    }

    /// Loads the tenant's keys before anything is stored with them, or creates them if it has none.
    /// Only a relay that has served may do without the ledger's word.
    pub(crate) async fn load_keys(&self, collector: &Collector) -> Result<(), PrivacyError> {
        let privacy = &self.content.privacy;
        let has_served = collector.epoch() > Epoch(0);
        let check = privacy.fetch_key_list(&self.signer.name().collector_id);

        // A relay that lacks a key cannot start without the answer, so it does not give up early.
        let timeout = match privacy.load_keys(&self.tenant_id) {
            Ok(()) => KEY_CHECK_TIMEOUT,
            Err(_) => std::time::Duration::MAX,
        };

        if !has_served {
            check.await?;
        } else if let Ok(Err(refused @ PrivacyError::Key(_))) =
            tokio::time::timeout(timeout, check).await
        {
            return Err(refused);
        }
        Ok(privacy.load_keys(&self.tenant_id)?)
    }

    /// Opens the queue, whose events the collector of lane 0 signs.
    pub(crate) async fn open_store(&self, collector: &Collector) -> Result<Arc<RelayStore>> {
        let path = self.path.join("records.redb");
        upgrade_store(&path, &self.content, &self.document_keys).await?;
        let gaps = self.gap_policy(collector);
        let is_lost = collector.epoch() > Epoch(0) && !path.try_exists()?;
        let store = RelayStore::open(&path, self.queue_bytes_max, gaps.clone())?;
        if is_lost {
            store
                .write(vec![WriteOp::Event(gaps.lost_directory(0))])
                .await?;
        }
        Ok(Arc::new(store))
    }

    pub(crate) fn gap_policy(&self, collector: &Collector) -> GapPolicy {
        GapPolicy {
            tenant_id: self.tenant_id.clone(),
            vantage: self.vantage,
            read_to: collector.read_to().position,
        }
    }

    pub(crate) fn storage(&self, store: &Arc<RelayStore>) -> TenantStorage {
        TenantStorage {
            store: Arc::clone(store),
            content: self.content.clone(),
            document_keys: Arc::clone(&self.document_keys),
        }
    }

    /// Reads the journals of the authorization lanes that were ever opened.
    pub(crate) fn authorization_lanes(&self) -> Result<Vec<(LaneName, JournalBacklog)>> {
        let mut used = Vec::new();
        for lane in (1..LANES).filter(|lane| self.journal(*lane).is_dir()) {
            let collector = self.open_lane(lane)?;
            if collector.epoch() > Epoch(0) {
                used.push((
                    LaneName {
                        lane,
                        ..self.signer.name().clone()
                    },
                    collector.backlog(),
                ));
            }
        }
        Ok(used)
    }

    fn journal(&self, lane: u32) -> PathBuf {
        self.lanes().join(format!("lane-{lane}"))
    }
}

fn collector(config: &TenantConfig) -> Result<CollectorTable> {
    let path = || config.profile.display().to_string();
    let text = read_text(&config.profile).with_context(path)?;
    let profile: CollectorProfile = toml::from_str(&text).with_context(path)?;
    let Some(own) = profile.collector else {
        bail!(
            "{} is not the profile of a collector: it has no [collector] table. `proofline access \
             join collector --relay` requests one",
            path()
        );
    };
    ensure!(
        own.tenant
            .as_ref()
            .is_none_or(|tenant| *tenant == config.id),
        "collector {:?} is registered for another tenant",
        own.id
    );

    Ok(CollectorTable {
        key: config
            .profile
            .parent()
            .unwrap_or(Path::new(""))
            .join(&own.key),
        ..own
    })
}

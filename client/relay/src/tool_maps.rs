//! A tenant's tool maps: those that its configuration names, each from the log, from this release, or from a file.
//!
//! Invariant: a map from the log is used only after its activation was proven under the trust policy, and is on disk by then.

use std::{
    path::Path,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use proofline_client::{Client, Profile, read_text};
use proofline_ledger::unpack_bundle;
use proofline_proto::v1::{self, command::Action, entry_core::Body};
use proofline_tools::ToolMap;
use proofline_verifier::EntryIndex;
use prost::Message;
use sha2::{Digest as _, Sha256};

use crate::{
    config::{LOG_PREFIX, TenantConfig},
    response::ApiError,
    rule_cache::active_rules,
    store::RelayStore,
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CACHE_KEY: &str = "tool-maps";
/// The cache is an idempotency record of the year 2500, so it never expires.
const CACHE_AT_S: u64 = 16_725_225_600;

/// The maps in use at one time.
#[derive(Debug)]
pub(crate) struct ActiveMaps {
    pub(crate) tools: ToolMap,
    /// The name and the source of each.
    pub(crate) sources: Vec<String>,
    /// A configured map that the log does not have.
    missing: Option<String>,
    apply_version: u32,
    activated_index: u64,
    has_bundle: bool,
}

/// What the log said last, as it is cached.
#[derive(Clone, PartialEq, Message)]
struct LoggedMaps {
    #[prost(uint32, tag = "1")]
    apply_version: u32,
    #[prost(uint64, tag = "2")]
    activated_index: u64,
    #[prost(message, optional, tag = "3")]
    bundle: Option<v1::RuleBundle>,
}

/// One entry of `tools`.
#[derive(Debug)]
struct ConfiguredMap {
    /// The map of the log that takes its place.
    log_name: Option<String>,
    /// The map and its source otherwise.
    local: Option<(ToolMap, String)>,
}

#[derive(Debug)]
pub(crate) struct ToolMaps {
    configured: Vec<ConfiguredMap>,
    active: RwLock<Arc<ActiveMaps>>,
    store: Arc<RelayStore>,
}

impl ToolMaps {
    /// Reads the local maps, and the cached ones of the log.
    pub(crate) fn open(config: &TenantConfig, store: &Arc<RelayStore>) -> Result<Arc<Self>> {
        let configured = config.tools.iter().map(|name| ConfiguredMap::read(name)).collect::<Result<Vec<_>>>()?;
        let active = ActiveMaps::select(&configured, &LoggedMaps::cached(store)?)?;
        Ok(Arc::new(Self { configured, active: RwLock::new(Arc::new(active)), store: Arc::clone(store) }))
    }

    pub(crate) fn active(&self) -> Arc<ActiveMaps> {
        Arc::clone(&self.active.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Follows the activations, and never returns.
    pub(crate) async fn follow(&self, config: &TenantConfig, client: &Client, collector_id: &str) {
        let mut last_error = String::new();
        loop {
            let error = self.refresh(config, client, collector_id).await.err().map_or_else(String::new, |error| format!("{error:#}"));
            if !error.is_empty() && error != last_error {
                tracing::warn!(tenant = config.id, "the tool maps stay as they are: {error}");
            }
            last_error = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn refresh(&self, config: &TenantConfig, client: &Client, collector_id: &str) -> Result<()> {
        let active = self.active();
        let Some(response) = active_rules(client, collector_id, active.activated_index).await? else { return Ok(()) };
        let index = response.rule_set.as_ref().map_or(0, |set| set.activated_index);
        // A node that lags must not bring earlier maps back.
        if index <= active.activated_index && response.apply_version <= active.apply_version {
            return Ok(());
        }
        let mut logged = LoggedMaps::cached(&self.store)?;
        logged.apply_version = logged.apply_version.max(response.apply_version);
        if index > active.activated_index {
            let needs_proof = active.has_bundle || response.bundle.is_some();
            logged.bundle = if needs_proof { proven_bundle(response, index, config, client).await? } else { None };
            logged.activated_index = index;
        }
        let next = tokio::task::block_in_place(|| ActiveMaps::select(&self.configured, &logged))?;
        self.store.put_idempotency_record(CACHE_KEY.to_owned(), logged.encode_to_vec(), CACHE_AT_S).await?;
        if next.sources != active.sources {
            tracing::info!(tenant = config.id, "tool maps: {}", next.sources.join(", "));
        }
        *self.active.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
        Ok(())
    }
}

/// Reads the local maps, and returns a sentence for each name in them that no call can have.
pub(crate) fn local_warnings(config: &TenantConfig) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for name in &config.tools {
        let local = ConfiguredMap::read(name)?.local;
        warnings.extend(local.iter().flat_map(|(map, _)| map.warnings()).map(|warning| format!("{name}: {warning}")));
    }
    Ok(warnings)
}

/// Returns the files that the proven activation lists, with the node's stream, which is checked against them when it is inflated.
async fn proven_bundle(
    response: v1::GetRulesResponse,
    index: u64,
    config: &TenantConfig,
    client: &Client,
) -> Result<Option<v1::RuleBundle>> {
    let policy = Profile::load(&config.profile)?.load_policy()?;
    let proven = client.prove(&policy, EntryIndex(index), response.entry).await.with_context(|| format!("entry {index} is not proven"))?;
    let action = if let Body::Command(signed) = proven.entry.body { v1::Command::decode(&signed.command[..])?.action } else { None };
    let Some(Action::ActivateRules(activation)) = action else { bail!("entry {index} is no activation of rules") };
    let deflated = response.bundle.map(|bundle| bundle.deflated).unwrap_or_default();
    Ok(activation.bundle.map(|signed| v1::RuleBundle { files: signed.files, part_indexes: Vec::new(), deflated }))
}

impl LoggedMaps {
    fn cached(store: &RelayStore) -> Result<Self> {
        Self::decode(store.idempotency_record(CACHE_KEY)?.unwrap_or_default().as_slice()).context("the cached tool maps are damaged")
    }
}

impl ConfiguredMap {
    fn read(given: &str) -> Result<Self> {
        if let Some(name) = given.strip_prefix(LOG_PREFIX) {
            return Ok(Self { log_name: Some(name.to_owned()), local: None });
        }
        let digest = |text: &str| Sha256::digest(text).iter().take(8).map(|byte| format!("{byte:02x}")).collect::<String>();
        if let Some((map, files)) = ToolMap::shipped(given).zip(ToolMap::shipped_files(given)) {
            let source = format!("{given} shipped:{}", digest(&files.map(|(_, text)| text).concat()));
            return Ok(Self { log_name: Some(given.to_owned()), local: Some((map, source)) });
        }
        let text = read_text(given).with_context(|| given.to_owned())?;
        let map = text.parse().with_context(|| format!("{given} is not a tool map"))?;
        let source = format!("{} file:{}", Path::new(given).file_stem().unwrap_or_default().display(), digest(&text));
        Ok(Self { log_name: None, local: Some((map, source)) })
    }
}

impl ActiveMaps {
    fn select(configured: &[ConfiguredMap], logged: &LoggedMaps) -> Result<Self> {
        let LoggedMaps { apply_version, activated_index, .. } = *logged;
        let files = logged.bundle.as_ref().map(|bundle| unpack_bundle(&bundle.files, &bundle.deflated)).transpose()?.unwrap_or_default();
        let (mut tools, mut sources, mut missing) = (ToolMap::default(), Vec::new(), None);
        for map in configured {
            let name = map.log_name.clone().unwrap_or_default();
            let parts: Vec<_> = files.iter().filter(|file| file.tool_maps.contains(&name)).collect();
            if !parts.is_empty() {
                for file in parts {
                    tools = tools
                        .with(file.text.parse().with_context(|| format!("{} of entry {activated_index} is not a tool map", file.name))?);
                }
                sources.push(format!("{name} entry:{activated_index}"));
            } else if let Some((local, source)) = &map.local {
                tools = tools.with(local.clone());
                sources.push(source.clone());
            } else {
                missing = Some(name);
            }
        }
        Ok(Self { tools, sources, missing, apply_version, activated_index, has_bundle: logged.bundle.is_some() })
    }

    /// Refuses to classify calls without a configured map: they would look harmless.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        self.missing.as_ref().map_or(Ok(()), |name| {
            Err(ApiError::unreachable(format!(
                "the relay has no tool map {name:?} from the log: do not run the call. Registrars add it with `proofline rules activate --tools`"
            )))
        })
    }

    /// Names the maps in an event. Earlier apply versions would reject it.
    pub(crate) fn name_in(&self, event: &mut v1::Event) {
        let is_mapped = matches!(event.body, Some(v1::event::Body::ActionIntent(_) | v1::event::Body::ActionOutcome(_)));
        if let Some(correlation) = event.correlation.as_mut().filter(|_| is_mapped && self.apply_version >= 3) {
            correlation.tool_maps.clone_from(&self.sources);
        }
    }
}

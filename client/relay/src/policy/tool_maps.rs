//! A tenant's tool maps: those that its configuration names, each from the log, from this release,
//! or from a file. From apply version 7, or with `activated_tool_maps`, all others of the log too.
//!
//! Invariants: a map from the log is used only after its activation was proven under the trust
//! policy, and is on disk by then. The stored activation and apply version go back only after a loss
//! that the trust policy records, and never because a node lags or lies.

mod selection;

use std::{
    ops::Deref,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use parking_lot::{Mutex, RwLock};
use proofline_client::{Client, KnownLogs, Profile, read_text};
use proofline_ledger::tool_maps_digest;
use proofline_proto::{feature::Feature, v1};
use proofline_tools::{MapChoice, MapSelection};
use prost::Message;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout, timeout_at},
};

use self::selection::{MapScope, Selection};
use crate::{
    config::TenantConfig,
    protocol::response::ApiError,
    storage::store::{NEVER_EXPIRES_S, RelayStore},
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a node is asked while a proposal waits for newer maps, and for how long at once.
const STALE_POLL_INTERVAL: Duration = Duration::from_millis(20);
const STALE_WAIT: Duration = Duration::from_secs(3);
const CACHE_KEY: &str = "tool-maps";

/// The maps in use at one time.
#[derive(Debug)]
pub(crate) struct ActiveMaps {
    selection: MapSelection,
    /// Of the log; 0 until a node has said it.
    pub(crate) apply_version: u32,
    activated_index: u64,
    successor: Option<String>,
    /// Of the log's maps; empty if it has none.
    pub(crate) bundle_digest: Vec<u8>,
}

impl Deref for ActiveMaps {
    type Target = MapSelection;

    fn deref(&self) -> &MapSelection {
        &self.selection
    }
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
    /// The origin of the newest log at that time, unless that was the first.
    #[prost(string, optional, tag = "4")]
    successor: Option<String>,
}

/// Why the latest activation that a node has sent is not in use.
#[derive(Clone, Debug)]
struct AdoptionError {
    message: String,
    /// The ledger takes no call that the maps in use have read.
    stops_calls: bool,
}

#[derive(Debug)]
pub(crate) struct ToolMaps {
    selection: Mutex<Selection>,
    /// The names of the maps in the latest activation, as a node reports them.
    activated: Mutex<Vec<String>>,
    /// The latest activation that was seen while no map was in use. Its bundle is fetched once one
    /// is.
    skipped_index: AtomicU64,
    active: RwLock<Arc<ActiveMaps>>,
    store: Arc<RelayStore>,
    /// Whether a node has answered since the start.
    is_refreshed: watch::Sender<bool>,
    /// Has the follower ask a node at once.
    refresh_wanted: Notify,
    /// False until the cache or a node has said which maps apply.
    is_known: watch::Sender<bool>,
    adoption_error: Mutex<Option<AdoptionError>>,
}

impl ToolMaps {
    /// Reads the local maps, and the cached ones of the log.
    pub(crate) fn open(config: &TenantConfig, store: &Arc<RelayStore>) -> Result<Arc<Self>> {
        let selection = Selection::read(
            &config.tools,
            MapScope::from_config(config),
            config.relay_paths.clone(),
        )?;
        let active = selection.select(&LoggedMaps::cached(store)?)?;
        let activated = MapChoice::unchosen(&[], LoggedMaps::cached(store)?.bundle.as_ref());
        let needs_no_activation = selection.scope == MapScope::Configured || active.is_enforced();
        let is_known =
            (active.apply_version > 0 && needs_no_activation) || active.activated_index > 0;

        Ok(Arc::new(Self {
            selection: Mutex::new(selection),
            activated: Mutex::new(activated),
            skipped_index: AtomicU64::new(0),
            active: RwLock::new(Arc::new(active)),
            store: Arc::clone(store),
            is_refreshed: watch::Sender::new(false),
            refresh_wanted: Notify::new(),
            is_known: watch::Sender::new(is_known),
            adoption_error: Mutex::default(),
        }))
    }

    pub(crate) fn active(&self) -> Arc<ActiveMaps> {
        Arc::clone(&self.active.read())
    }

    /// Waits until the maps and the apply version are the log's.
    pub(crate) async fn refreshed(&self) {
        drop(
            self.is_refreshed
                .subscribe()
                .wait_for(|is_refreshed| *is_refreshed)
                .await,
        );
    }

    pub(crate) fn is_known(&self) -> bool {
        *self.is_known.borrow()
    }

    /// Waits until it is known which maps apply. Without them, calls would look harmless.
    pub(crate) async fn known_by(&self, deadline: Instant) -> Result<(), ApiError> {
        let mut changes = self.is_known.subscribe();
        match timeout_at(deadline, changes.wait_for(|is_known| *is_known)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ApiError::unreachable(
                "the relay has not yet read the activated tool maps from the log: do not run the call",
            )),
        }
    }

    /// Waits for other maps than those with a digest that the ledger has rejected.
    pub(crate) async fn replace(&self, stale: &[u8], deadline: Instant) -> Result<(), ApiError> {
        let seen = self.active();
        let until = deadline.min(Instant::now() + STALE_WAIT);
        while seen.digest == stale && Arc::ptr_eq(&seen, &self.active()) && Instant::now() < until {
            self.refresh_wanted.notify_one();
            sleep(STALE_POLL_INTERVAL).await;
        }

        // The ledger is there, so this must not end as an outage, in which some calls may run.
        let cause = match self.outdated_warning() {
            Some(warning) if self.active().digest == stale => warning,
            _ if Instant::now() >= deadline => "the tool maps have just changed".to_owned(),
            _ => return Ok(()),
        };
        Err(ApiError::unreachable(format!(
            "{cause}: do not run the call"
        )))
    }

    /// Returns whether the log is known to be below apply version 3.
    pub(crate) fn needs_upgrade(&self) -> bool {
        let version = self.active().apply_version;
        !Feature::SessionContext.is_in(version) && (version > 0 || *self.is_refreshed.borrow())
    }

    /// Follows the activations and the apply version, and never returns.
    pub(crate) async fn follow(&self, config: &TenantConfig, client: &Client, collector_id: &str) {
        let mut last_error = String::new();
        loop {
            let error = self
                .refresh(config, client, collector_id)
                .await
                .err()
                .map_or_else(String::new, |error| format!("{error:#}"));
            if !error.is_empty() && error != last_error {
                tracing::warn!(
                    tenant = config.id,
                    "the tool maps stay as they are: {error}"
                );
            }

            self.is_refreshed.send_if_modified(|is_refreshed| {
                error.is_empty() && !std::mem::replace(is_refreshed, true)
            });
            last_error = error;
            drop(timeout(POLL_INTERVAL, self.refresh_wanted.notified()).await);
        }
    }

    async fn refresh(
        &self,
        config: &TenantConfig,
        client: &Client,
        collector_id: &str,
    ) -> Result<()> {
        let logs = client.known_logs();
        let active = self.active();
        let loss = logs.losses_since(active.successor.as_deref()).pop();

        let mut has_maps = !self.selection().is_empty() || active.is_enforced();
        let (response, known_index) = loop {
            let known_index = match loss {
                // The restored log may have another activation at the same index.
                Some(_) => 0,
                None if has_maps => active.activated_index,
                None => self.skipped_index.load(Ordering::Relaxed),
            };
            let Some(response) = client.active_rules(collector_id, known_index).await? else {
                return Ok(());
            };

            // From the upgrade on, an activation that was skipped applies too.
            if has_maps || !Feature::MapsInForce.is_in(response.apply_version) {
                break (response, known_index);
            }
            has_maps = true;
        };

        let index = activated_index(&response);
        ensure!(
            !logs.is_beyond_end(index),
            "a node that was lost still responds: shut it down"
        );
        if index > known_index {
            *self.activated.lock() = MapChoice::unchosen(&[], response.bundle.as_ref());
        }

        let has_other_maps =
            index != known_index && digest(response.bundle.as_ref()) != active.bundle_digest;
        let is_behind = index < active.activated_index
            || (index == active.activated_index && has_other_maps)
            || response.apply_version < active.apply_version;
        let stops_calls = !self.is_known()
            || response.apply_version < active.apply_version
            || (has_other_maps && Feature::MapsInForce.is_in(response.apply_version));

        let adopted = async {
            let logged = match loss {
                Some(size) if is_behind => LoggedMaps::after_loss(size, config, client).await?,
                // The node lags, or the relay has not heard of a restore yet.
                None if is_behind => return Ok(client.learn_logs().await.map(drop)?),
                _ if active.is_current(&response, has_maps, &logs) => return Ok(()),
                _ => LoggedMaps::cached(&self.store)?,
            };
            let logged = LoggedMaps {
                successor: logs.successor().map(str::to_owned),
                ..logged
            };
            self.adopt(logged, response, has_maps, config, client).await
        };
        let adopted = adopted.await;
        *self.adoption_error.lock() = adopted.as_ref().err().map(|error| AdoptionError {
            message: format!("the activated tool maps are not in use: {error:#}"),
            stops_calls,
        });
        adopted?;

        // While no map is in use, an activation is only noted.
        if !has_maps {
            self.skipped_index.store(index, Ordering::Relaxed);
        }
        self.is_known
            .send_if_modified(|is_known| !std::mem::replace(is_known, true));
        Ok(())
    }

    /// Says that the relay decides by older maps than the log's, as after one that it cannot parse.
    pub(crate) fn outdated_warning(&self) -> Option<String> {
        Some(self.adoption_error.lock().clone()?.message)
    }

    /// Returns why the maps keep every call from getting a verdict, if they do.
    pub(crate) fn refusal(&self) -> Option<String> {
        match self.adoption_error.lock().clone() {
            Some(error) if error.stops_calls => Some(error.message),
            _ if self.is_known() => self.active().check().err().map(|error| error.message),
            _ => None,
        }
    }

    /// Stores and uses `logged`, with what is newer in a node's response.
    async fn adopt(
        &self,
        mut logged: LoggedMaps,
        response: v1::GetRulesResponse,
        has_maps: bool,
        config: &TenantConfig,
        client: &Client,
    ) -> Result<()> {
        let active = self.active();
        let index = activated_index(&response);

        logged.apply_version = logged.apply_version.max(response.apply_version);
        if has_maps && index > logged.activated_index {
            // A claim that the maps were removed needs a proof too.
            let needs_proof = !active.bundle_digest.is_empty() || response.bundle.is_some();
            logged.bundle = if needs_proof {
                client
                    .proven_bundle(&Profile::load(&config.profile)?.load_policy()?, response)
                    .await?
            } else {
                None
            };
            logged.activated_index = index;
        }

        // The new maps are stored only if they can be read, and used only once they are stored.
        let next = tokio::task::block_in_place(|| self.selection().select(&logged))?;
        self.store
            .put_idempotency_record(
                CACHE_KEY.to_owned(),
                logged.encode_to_vec(),
                NEVER_EXPIRES_S,
            )
            .await?;

        if next.sources != active.sources {
            tracing::info!(tenant = config.id, "tool maps: {}", next.sources.join(", "));
        }
        if let Some(warning) = next.overruled_warning() {
            tracing::warn!(tenant = config.id, "{warning}");
        }
        tokio::task::block_in_place(|| self.reselect())
    }
}

/// Reads the local maps, and returns a sentence for each part of them that has no effect.
pub(crate) fn local_warnings(config: &TenantConfig) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for name in &config.tools {
        let map = read_map(name)?;
        warnings.extend(
            map.warnings()
                .iter()
                .chain(&map.missing_units())
                .map(|warning| format!("{name}: {warning}")),
        );

        if map.has_local_tokens() {
            warnings.push(format!("{name}: only a map in the log gives access tokens"));
        }
    }
    Ok(warnings)
}

fn activated_index(response: &v1::GetRulesResponse) -> u64 {
    let set = response.rule_set.as_ref();
    set.map_or(0, |set| set.activated_index)
}

/// Returns the digest of a bundle's maps; empty without a bundle.
fn digest(bundle: Option<&v1::RuleBundle>) -> Vec<u8> {
    bundle.map_or_else(Vec::new, |bundle| tool_maps_digest(bundle).into())
}

impl LoggedMaps {
    /// Returns nothing to build on, if the trust policy agrees that a log was lost from `size` on.
    async fn after_loss(size: u64, config: &TenantConfig, client: &Client) -> Result<Self> {
        let policy = Profile::load(&config.profile)?.load_policy()?;
        ensure!(
            client.is_loss_trusted(&policy, size).await,
            "the nodes say that the ledger was restored to earlier maps or an earlier apply \
             version, and the trust policy of {} does not: give the relay the new policy",
            config.profile.display()
        );
        Ok(Self::default())
    }

    fn cached(store: &RelayStore) -> Result<Self> {
        let record = store.idempotency_record(CACHE_KEY)?.unwrap_or_default();
        Self::decode(record.as_slice()).context("the cached tool maps are damaged")
    }
}

fn read_map(given: &str) -> Result<MapChoice> {
    let of_file = || {
        let text = read_text(given).with_context(|| given.to_owned())?;
        MapChoice::from_file(Path::new(given), &text)
            .with_context(|| format!("{given} is not a tool map"))
    };
    MapChoice::named(given).map_or_else(of_file, Ok)
}

impl ActiveMaps {
    fn select(configured: &[MapChoice], settings: &Selection, logged: &LoggedMaps) -> Result<Self> {
        let LoggedMaps {
            apply_version,
            activated_index,
            ..
        } = *logged;
        let choices = match settings.scope {
            MapScope::Configured => configured.to_vec(),
            MapScope::Activated => MapChoice::with_activated(configured, logged.bundle.as_ref()),
        };

        let mut selection = MapSelection::in_force(
            &choices,
            logged.bundle.as_ref(),
            activated_index,
            apply_version,
        )?;
        let own = &settings.relay_paths;
        selection.tools = selection
            .tools
            .with_credentials(&own.files, &own.directories)?;

        Ok(Self {
            selection,
            apply_version,
            activated_index,
            successor: logged.successor.clone(),
            bundle_digest: digest(logged.bundle.as_ref()),
        })
    }

    /// Returns whether a node's response has nothing new.
    fn is_current(
        &self,
        response: &v1::GetRulesResponse,
        has_maps: bool,
        logs: &KnownLogs,
    ) -> bool {
        (!has_maps || activated_index(response) == self.activated_index)
            && response.apply_version == self.apply_version
            && logs.successor() == self.successor.as_deref()
    }

    /// Returns whether the ledger allows only calls that its maps have read.
    pub(crate) fn is_enforced(&self) -> bool {
        Feature::MapsInForce.is_in(self.apply_version)
    }

    /// Refuses to classify calls without a configured map: they would look harmless.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        self.missing.as_ref().map_or(Ok(()), |name| {
            Err(ApiError::unreachable(format!(
                "the relay has no tool map {name:?} from the log: do not run the call. Registrars \
                 add it with `proofline rules activate --tools`"
            )))
        })
    }

    /// Returns whether the log takes the currency of an amount.
    pub(crate) fn has_currencies(&self) -> bool {
        proofline_proto::feature::Feature::Currencies.is_in(self.apply_version)
    }

    /// Names the maps in an event. Earlier apply versions would reject it.
    pub(crate) fn name_in(&self, event: &mut v1::Event) {
        self.selection.name_in(event, self.apply_version);
    }
}

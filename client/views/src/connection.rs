//! A connection to one ledger: the profile, the client, the trust policy and the stored
//! checkpoints.

mod certificate;
mod last_node;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Once, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use anyhow::Result;

use proofline_client::{
    CallError, Client, Comparison, FollowedPolicy, HeldCheckpoints, HeldError, Profile,
    RetryPolicy, SlowCall, TenantKeys, connection::RpcRequest,
};
use proofline_proto::{logs, v1};
use proofline_util::clock;
use proofline_verifier::{Checkpoint, EndedLog, Policy, VerifiedCheckpoint, escape};

use self::last_node::LastNodeCache;

/// Time that a node may lag behind the held checkpoint before that is an error.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for optional lookups.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
/// The most keys that one `CountKeys` request takes.
const COUNT_KEYS_MAX: usize = 1_000;
const SERVERS_PER_PAGE: u32 = 500;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// One ledger, as a profile describes it.
#[derive(Clone, Debug)]
pub struct Connection {
    pub profile: Profile,
    pub client: Client,
    /// The keys that translate typed addresses. They include that of the imports which used this
    /// profile.
    pub tenant_keys: TenantKeys,
    held: HeldCheckpoints,
    followed: Arc<FollowedPolicy>,
    gap: Arc<OnceLock<String>>,
    warned: Arc<Once>,
    policy_warned: Arc<Once>,
    warn: fn(&str),
    _last_node: Arc<LastNodeCache>,
}

#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    pub profile: PathBuf,
    /// The file of stored checkpoints. The default is next to the profile.
    pub held: Option<PathBuf>,
    /// The only node to use, as host or host:port.
    pub node: Option<String>,
    /// How long a call is retried.
    pub timeout: Duration,
    /// Gets each warning, as one escaped line.
    pub warn: fn(&str),
}

/// Whether a list includes what is over: released, closed or answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    Active,
    All,
}

impl Listing {
    /// Converts a flag such as `--released`.
    pub fn all_if(flag: bool) -> Self {
        if flag { Self::All } else { Self::Active }
    }
}

/// A checkpoint that was verified and compared.
#[derive(Clone, Debug)]
pub struct CheckedCheckpoint {
    pub note: Vec<u8>,
    pub checkpoint: VerifiedCheckpoint,
    pub comparison: Comparison,
}

/// The size of the held checkpoint of each log, at one moment.
#[derive(Clone, Debug)]
pub struct HeldSizes(Vec<u64>);

impl Connection {
    /// Returns the apply version in force, as one node reports it. Any role may ask.
    pub async fn apply_version(&self) -> Result<u32> {
        Ok(self
            .client
            .send(&v1::GetOwnRolesRequest {})
            .await?
            .apply_version)
    }

    /// Reads the profile. Connections are made on first use.
    pub fn new(options: ConnectionOptions) -> Result<Self> {
        let ConnectionOptions {
            profile: path,
            held,
            node,
            timeout,
            warn,
        } = options;
        let profile = Profile::load(&path)?;
        let profile = match &node {
            Some(node) => profile.with_learned_members().only(node)?,
            None => profile,
        };

        let retry = RetryPolicy {
            within: timeout,
            attempt: RetryPolicy::default().attempt.min(timeout),
        };
        let client = Client::connect(&profile, retry)?
            .telling_slow(move |slow| warn(&slow_call_message(&slow)));
        let followed = Arc::new(FollowedPolicy::new(&profile, warn));
        let client = client.following_node_changes(Arc::clone(&followed));
        let (client, last_node) = LastNodeCache::begin(client, &path);

        let tenant_keys =
            TenantKeys::from_profile(&path).with_own_directory(&path.with_file_name("journals"));
        Ok(Self {
            profile,
            client,
            tenant_keys,
            held: held_beside(&path, held),
            followed,
            gap: Arc::default(),
            warned: Arc::new(Once::new()),
            policy_warned: Arc::new(Once::new()),
            warn,
            _last_node: Arc::new(last_node),
        })
    }

    /// Returns whether something that was read or done through this connection may be incomplete.
    pub fn is_incomplete(&self) -> bool {
        self.gap().is_some()
    }

    /// Returns the first cause of that.
    pub fn gap(&self) -> Option<&str> {
        self.gap.get().map(String::as_str)
    }

    /// Returns the same connection for another result, which has no [`Self::gap`] yet.
    pub fn for_new_result(&self) -> Self {
        Self {
            gap: Arc::default(),
            ..self.clone()
        }
    }

    /// Records that a result goes on without an ended log. Returns `true`, for the readers that ask
    /// whether they may.
    pub(crate) fn skip_log(&self, log: u32) -> bool {
        self.mark_incomplete(&format!(
            "nobody serves log {log}: see `proofline cluster logs list`"
        ));
        true
    }

    /// Records that a result may be incomplete. The first cause is shown as a warning.
    pub fn mark_incomplete(&self, cause: &str) {
        if self.gap.set(cause.to_owned()).is_ok() {
            self.warn(&format!("INCOMPLETE: {cause}"));
        }
    }

    pub(crate) fn warn(&self, message: &str) {
        (self.warn)(&escape(message));
    }

    /// Returns the time from which a command's expiry counts: this machine's, unless the ledger's
    /// differs.
    pub async fn ledger_time(&self) -> SystemTime {
        self.deviating_time().await.unwrap_or_else(clock::now)
    }

    /// Like [`Client::deviating_time`], with a warning.
    pub async fn deviating_time(&self) -> Option<SystemTime> {
        let time = self.client.deviating_time().await?;
        (self.warn)(&format!(
            "the ledger's time is {}, and not this machine's: the command expires by that",
            crate::describe::time(clock::to_unix_ns(time))
        ));
        Some(time)
    }

    /// Returns the same connection with a short timeout, for optional lookups.
    pub fn with_short_timeout(&self) -> Self {
        let within = SHORT_TIMEOUT.min(self.client.retry().within);
        let client = self.client.with_retry(RetryPolicy {
            within,
            attempt: self.client.retry().attempt.min(within),
        });
        Self {
            client,
            ..self.clone()
        }
    }

    /// Reads the trust policy, with the changes of nodes and the planned changes of logs that were
    /// followed before.
    pub fn policy(&self) -> Result<Policy> {
        self.with_planned_ends(self.followed.load()?)
    }

    /// As [`Self::policy`], with the nodes that the profile's own file names.
    pub fn own_policy(&self) -> Result<Policy> {
        self.with_planned_ends(self.profile.load_policy()?)
    }

    fn with_planned_ends(&self, policy: Policy) -> Result<Policy> {
        self.policy_warned.call_once(|| {
            policy
                .warnings()
                .for_each(|warning| self.warn(&format!("warning: {warning}")))
        });
        Ok(self.held.remembered(&policy)?)
    }

    /// Returns the trust policy for a checkpoint that was just fetched, which may belong to a new
    /// log.
    pub async fn policy_for(&self, note: &[u8]) -> Result<Policy> {
        Ok(self.client.policy_for(&self.policy()?, note).await)
    }

    /// Returns the ended logs that the trust policy pins, oldest first.
    pub fn ended_logs(&self) -> Result<Vec<EndedLog>> {
        Ok(self
            .policy()?
            .ended_logs(&self.profile.origin)
            .cloned()
            .collect())
    }

    /// Says for each log which entries are known to be lost.
    pub fn losses(&self) -> Result<Vec<String>> {
        Ok(self
            .ended_logs()?
            .iter()
            .filter_map(|ended| ended.end().lost_in_words())
            .collect())
    }

    /// Returns the client of one log, which must exist, or that of all logs.
    pub async fn client_for(&self, log: Option<u32>) -> Result<Client> {
        let Some(log) = log else {
            return Ok(self.client.clone());
        };
        let newest = self.client.learn_logs().await?.newest();
        anyhow::ensure!(
            log <= newest,
            "there is no log {log}: the newest is log {newest}"
        );
        Ok(self.client.for_log(log))
    }

    /// Returns whether the profile is the administrator's of a development cluster. That takes the
    /// marker which `proofline-cluster` writes, and its origin.
    pub fn is_development(&self) -> bool {
        self.profile.origin == "proofline.local/agents"
            && self.profile.path.with_extension("development").is_file()
    }

    /// Returns a path beside the profile.
    pub fn beside_profile(&self, name: &str) -> PathBuf {
        self.profile
            .path
            .parent()
            .unwrap_or(Path::new(""))
            .join(name)
    }

    /// Waits until earlier writes are readable. On failure it only warns: reads must also work
    /// without a majority.
    pub async fn catch_up(&self) {
        if let Err(error) = self.with_short_timeout().client.all_published().await {
            self.warn(&format!("the newest entries may be missing: {error}"));
        }
    }

    /// Reads all pages of a list. `take` splits a response into its rows and the cursor of the next
    /// page.
    pub(crate) async fn all_pages<R: RpcRequest, T, A: Default + PartialEq>(
        &self,
        request: impl Fn(A) -> R,
        take: impl Fn(R::Response) -> (Vec<T>, A),
    ) -> Result<Vec<T>, CallError> {
        let mut found = Vec::new();
        let mut after = A::default();

        loop {
            let page = self.client.send(&request(after)).await?;
            let (rows, next) = take(page);
            found.extend(rows);
            if next == A::default() {
                return Ok(found);
            }
            after = next;
        }
    }

    /// Lists the servers that a tenant has registered, or that its events name.
    pub(crate) async fn servers(&self, tenant: &str) -> Result<Vec<v1::ServerSummary>, CallError> {
        let request = |after_server_id| v1::ListServersRequest {
            tenant_id: tenant.to_owned(),
            after_server_id,
            page_size: SERVERS_PER_PAGE,
        };
        self.all_pages(request, |page| (page.servers, page.next_after))
            .await
    }

    /// Counts the entries of each key in all logs, and separately those since a time.
    pub(crate) async fn count_keys(
        &self,
        keys: &[v1::Key],
        since_unix_ns: u64,
    ) -> Result<Vec<v1::KeyCount>> {
        let client = &self.client;
        let mut all = vec![v1::KeyCount::default(); keys.len()];

        for log in 0..=client.newest_log() {
            for (keys, sums) in keys
                .chunks(COUNT_KEYS_MAX)
                .zip(all.chunks_mut(COUNT_KEYS_MAX))
            {
                let request = v1::CountKeysRequest {
                    keys: keys.to_vec(),
                    since_unix_ns,
                    list_rejections: false,
                };
                let counts = client.for_log(log).send(&request).await?.counts;

                for (sum, count) in sums
                    .iter_mut()
                    .zip(counts)
                    .filter(|(_, count)| count.entries > 0)
                {
                    *sum = v1::KeyCount {
                        entries: sum.entries + count.entries,
                        recent: sum.recent + count.recent,
                        ..count
                    };
                }
            }
        }
        Ok(all)
    }

    /// Compares a checkpoint with the held one. Retries briefly, so that a lagging node can catch
    /// up.
    pub async fn compare(&self, note: &[u8]) -> Result<()> {
        let policy = self.policy()?;
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;

        loop {
            match self.held.compare(&self.client, &policy, note).await {
                Err(HeldError::WentBack { .. }) if Instant::now() < deadline => {
                    tokio::time::sleep(RETRY_INTERVAL).await
                }
                compared => return self.warn_of_unproven(&compared?.0),
            }
        }
    }

    /// Returns the sizes that are held now. Take them before a request whose result goes to
    /// [`Self::compare_newest`].
    pub fn held_sizes(&self) -> Result<HeldSizes> {
        Ok(HeldSizes(
            self.held_checkpoints()?
                .iter()
                .filter_map(|note| logs::note_size(note))
                .collect(),
        ))
    }

    /// Like `compare`, for a result that must be current: a checkpoint older than the one that was
    /// held before its request is an error. Another page or process may have stored a newer one
    /// since.
    pub async fn compare_newest(&self, note: &[u8], before: &HeldSizes) -> Result<()> {
        let is_current = |size: u64| {
            before
                .0
                .iter()
                .all(|held| logs::log_of(*held) != logs::log_of(size) || *held <= size)
        };
        if logs::note_size(note).is_some_and(is_current) {
            return self.compare(note).await;
        }

        let policy = self.policy()?;
        let compared = self
            .held
            .compare_newest(&self.client, &policy, note)
            .await?;
        self.warn_of_unproven(&compared)
    }

    /// Returns the held checkpoints that are not yet proven to lead to the ends of their logs.
    pub fn unproven(&self) -> Result<Vec<Checkpoint>> {
        Ok(self
            .held
            .unproven(&self.followed.load()?, &self.profile.origin)?)
    }

    fn warn_of_unproven(&self, compared: &VerifiedCheckpoint) -> Result<()> {
        let unproven = if compared.log() == 0 {
            Vec::new()
        } else {
            self.unproven()?
        };

        let mut unproven_logs = unproven.iter().map(|held| logs::log_of(held.size.0));
        if let Some(log) = unproven_logs.find(|log| *log < compared.log()) {
            self.warned.call_once(|| {
                self.warn(&format!(
                    "warning: nobody serves log {log}, so the checkpoint held of it is not \
                     compared with its end yet"
                ));
            });
        }
        Ok(())
    }

    /// Returns the checkpoints that are held of the logs of this ledger.
    pub fn held_checkpoints(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self
            .held
            .for_ledger(&self.profile.origin)?
            .into_iter()
            .map(String::into_bytes)
            .collect())
    }

    /// Fetches the newest checkpoint, verifies it and compares it with the one that is held.
    pub async fn checked_checkpoint(&self) -> Result<CheckedCheckpoint> {
        let (note, checkpoint, comparison) =
            self.held.newest_of(&self.client, &self.policy()?).await?;
        self.warn_of_unproven(&checkpoint)?;
        Ok(CheckedCheckpoint {
            note,
            checkpoint,
            comparison,
        })
    }
}

/// Opens the stored checkpoints in `file`, or else those next to a profile.
pub fn held_beside(profile: &Path, file: Option<PathBuf>) -> HeldCheckpoints {
    HeldCheckpoints::at(&file.unwrap_or_else(|| profile.with_extension("held.json")))
}

/// Formats the notice that a call is still being retried.
fn slow_call_message(slow: &SlowCall) -> String {
    let SlowCall {
        waited,
        within,
        last,
    } = slow;
    let left = within.saturating_sub(*waited).as_secs();
    let met = last.as_ref().map_or_else(String::new, |(endpoint, fault)| {
        format!("; last, {endpoint}: {fault}")
    });
    escape(&format!(
        "no answer for {} s, trying for {left} s more{met} (`proofline cluster status` shows who \
         answers)",
        waited.as_secs()
    ))
    .to_string()
}

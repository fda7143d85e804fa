//! The profile, the connection and the trust policy that most commands need.

mod certificate;
mod last_node;

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Once},
    time::{Duration, Instant},
};

use anyhow::Result;
use proofline_client::{CallError, Client, Comparison, HeldCheckpoints, HeldError, Link, Profile, RetryPolicy, SlowCall};
use proofline_proto::logs;
use proofline_verifier::{Checkpoint, EndedLog, Policy, VerifiedCheckpoint, escape};

use tonic::{Response, Status};

pub(crate) use self::certificate::{ends_in, renew_certificate_if_due};
use self::last_node::LastNodeCache;
use crate::{arguments::GlobalOptions, exit::UsageError, identity};

/// Time that a node may lag behind the held checkpoint before that is an error.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for optional lookups.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// One ledger, as a profile describes it.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) profile: Profile,
    pub(crate) client: Client,
    held: HeldCheckpoints,
    warned: Arc<Once>,
    _last_node: Arc<LastNodeCache>,
}

/// A checkpoint that was verified and compared.
#[derive(Debug)]
pub(crate) struct CheckedCheckpoint {
    pub(crate) note: Vec<u8>,
    pub(crate) checkpoint: VerifiedCheckpoint,
    pub(crate) comparison: Comparison,
}

impl Connection {
    /// Reads the profile. Connections are made on first use.
    pub(crate) fn new(global: &GlobalOptions) -> Result<Self> {
        let path = global.profile.clone().or_else(identity::profile);
        let path = &path
            .ok_or(UsageError("no profile: give --profile FILE, set PROOFLINE_PROFILE, or request one with `proofline access join`"))?;
        let profile = Profile::load(path)?;
        let profile = match &global.node {
            Some(node) => profile.only(node)?,
            None => profile,
        };
        let retry = RetryPolicy { within: global.timeout, attempt: RetryPolicy::default().attempt.min(global.timeout) };
        let client = Client::connect(&profile, retry)?.telling_slow(|slow| anstream::eprintln!("{}", slow_call_message(&slow)));
        let (client, answered) = LastNodeCache::begin(client, path);
        Ok(Self { profile, client, held: held_beside(path, global), warned: Arc::new(Once::new()), _last_node: Arc::new(answered) })
    }

    /// Returns the same connection with a short timeout, for optional lookups.
    pub(crate) fn with_short_timeout(&self) -> Self {
        let within = SHORT_TIMEOUT.min(self.client.retry().within);
        let client = self.client.with_retry(RetryPolicy { within, attempt: self.client.retry().attempt.min(within) });
        Self { client, ..self.clone() }
    }

    /// Reads the trust policy, with the planned log changes that were followed before.
    pub(crate) fn policy(&self) -> Result<Policy> {
        let policy = self.profile.load_policy()?;
        warn_of(&policy);
        Ok(self.held.remembered(&policy)?)
    }

    /// Returns the trust policy for a checkpoint that was just fetched, which may belong to a new log.
    pub(crate) async fn policy_for(&self, note: &[u8]) -> Result<Policy> {
        Ok(self.client.policy_for(&self.policy()?, note).await)
    }

    /// Returns the ended logs that the trust policy pins, oldest first.
    pub(crate) fn ended_logs(&self) -> Result<Vec<EndedLog>> {
        Ok(self.policy()?.ended_logs(&self.profile.origin).cloned().collect())
    }

    /// Says for each log which entries are known to be lost.
    pub(crate) fn losses(&self) -> Result<Vec<String>> {
        Ok(self.ended_logs()?.iter().filter_map(|ended| ended.end().lost_in_words()).collect())
    }

    /// Returns the client of one log, which must exist, or that of all logs.
    pub(crate) async fn client_for(&self, log: Option<u32>) -> Result<Client> {
        let Some(log) = log else { return Ok(self.client.clone()) };
        let newest = self.client.learn_logs().await?.newest();
        anyhow::ensure!(log <= newest, "there is no log {log}: the newest is log {newest}");
        Ok(self.client.of_log(log))
    }

    /// Returns a path beside the profile.
    pub(crate) fn beside_profile(&self, name: &str) -> PathBuf {
        self.profile.path.parent().unwrap_or(Path::new("")).join(name)
    }

    /// Waits until earlier writes are readable. On failure it only warns: reads must also work without a majority.
    pub(crate) async fn catch_up(&self) {
        if let Err(error) = self.with_short_timeout().client.all_published().await {
            anstream::eprintln!("{}", escape(&format!("the newest entries may be missing: {error}")));
        }
    }

    /// Reads all pages of a list. `take` splits a response into its rows and the cursor of the next page.
    pub(crate) async fn all_pages<P, T, A, F, Fut>(&self, ask: F, take: impl Fn(P) -> (Vec<T>, A)) -> Result<Vec<T>, CallError>
    where
        A: Clone + Default + PartialEq,
        F: Fn(Link, A) -> Fut,
        Fut: Future<Output = Result<Response<P>, Status>>,
    {
        let (mut found, mut after) = (Vec::new(), A::default());
        loop {
            let (rows, next) = take(self.client.call(|link| ask(link, after.clone())).await?);
            found.extend(rows);
            if next == A::default() {
                return Ok(found);
            }
            after = next;
        }
    }

    /// Compares a checkpoint with the held one. Retries briefly, so that a lagging node can catch up.
    pub(crate) async fn compare(&self, note: &[u8]) -> Result<()> {
        let (policy, until) = (self.policy()?, Instant::now() + CATCH_UP_TIMEOUT);
        loop {
            match self.held.compare(&self.client, &policy, note).await {
                Err(HeldError::WentBack { .. }) if Instant::now() < until => tokio::time::sleep(RETRY_INTERVAL).await,
                compared => return self.warn_of_unproven(&compared?.0),
            }
        }
    }

    /// Like `compare`, for a result that must be current: a checkpoint older than the held one is an error.
    pub(crate) async fn compare_newest(&self, note: &[u8]) -> Result<()> {
        self.warn_of_unproven(&self.held.compare_newest(&self.client, &self.policy()?, note).await?)
    }

    /// Returns the held checkpoints that are not yet proven to lead to the ends of their logs.
    pub(crate) fn unproven(&self) -> Result<Vec<Checkpoint>> {
        Ok(self.held.unproven(&self.profile.load_policy()?, &self.profile.origin)?)
    }

    fn warn_of_unproven(&self, compared: &VerifiedCheckpoint) -> Result<()> {
        let unproven = if compared.log() == 0 { Vec::new() } else { self.unproven()? };
        if let Some(log) = unproven.iter().map(|held| logs::log_of(held.size.0)).find(|log| *log < compared.log()) {
            self.warned.call_once(|| {
                anstream::eprintln!("warning: nobody serves log {log}, so the checkpoint held of it is not compared with its end yet");
            });
        }
        Ok(())
    }

    /// Returns the checkpoints that are held of the logs of this ledger.
    pub(crate) fn held_checkpoints(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self.held.of_ledger(&self.profile.origin)?.into_iter().map(String::into_bytes).collect())
    }

    /// Fetches the newest checkpoint, verifies it and compares it with the one that is held.
    pub(crate) async fn checked_checkpoint(&self) -> Result<CheckedCheckpoint> {
        let (note, checkpoint, comparison) = self.held.newest_of(&self.client, &self.policy()?).await?;
        self.warn_of_unproven(&checkpoint)?;
        Ok(CheckedCheckpoint { note, checkpoint, comparison })
    }
}

/// Prints the warnings about a trust policy, once per run.
pub(crate) fn warn_of(policy: &Policy) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| policy.warnings().for_each(|warning| anstream::eprintln!("warning: {warning}")));
}

/// Names the file of held checkpoints that goes with a profile.
pub(crate) fn held_beside(profile: &Path, global: &GlobalOptions) -> HeldCheckpoints {
    HeldCheckpoints::at(&global.held.clone().unwrap_or_else(|| profile.with_extension("held.json")))
}

/// Formats the notice that a call is still being retried.
fn slow_call_message(slow: &SlowCall) -> String {
    let SlowCall { waited, within, last } = slow;
    let left = within.saturating_sub(*waited).as_secs();
    let met = last.as_ref().map_or_else(String::new, |(endpoint, fault)| format!("; last, {endpoint}: {fault}"));
    escape(&format!("no answer for {} s, trying for {left} s more{met} (`proofline cluster status` shows who answers)", waited.as_secs()))
        .to_string()
}

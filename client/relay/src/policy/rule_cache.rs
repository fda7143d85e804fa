//! The rules in force, as a node last reported them. The relay never evaluates them: it only reads
//! their annotations.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use proofline_client::Client;
use proofline_ledger::RuleSet;
use tokio::sync::Mutex;

/// How long the response to a stopped call waits for the descriptions.
const FETCH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct RuleCache {
    client: Client,
    collector_id: String,
    /// The set, and the entry that activated it.
    cached: Mutex<Option<(u64, Arc<RuleSet>)>>,
}

impl RuleCache {
    pub(crate) fn new(client: Client, collector_id: String) -> Self {
        Self {
            client,
            collector_id,
            cached: Mutex::default(),
        }
    }

    /// Returns the rules in force; `None` if there are none, or if no node says in time which they
    /// are.
    pub(crate) async fn current(self: &Arc<Self>) -> Option<Arc<RuleSet>> {
        // In a task of its own, so that a large set is still parsed for the next call.
        let cache = Arc::clone(self);
        let fetch = tokio::spawn(async move { cache.fetch().await });
        let fetched = tokio::time::timeout(FETCH_TIMEOUT, fetch)
            .await
            .ok()?
            .ok()?;

        fetched
            .inspect_err(|error| tracing::warn!("a stopped call is not explained: {error:#}"))
            .ok()?
    }

    async fn fetch(&self) -> Result<Option<Arc<RuleSet>>> {
        let known = self.cached.lock().await.clone();
        let known_index = known.as_ref().map_or(0, |(index, _)| *index);
        let Some(response) = self
            .client
            .active_rules(&self.collector_id, known_index)
            .await?
        else {
            return Ok(None);
        };

        let index = response.rule_set.map_or(0, |set| set.activated_index);
        if index <= known_index {
            return Ok(known.map(|(_, set)| set));
        }

        let parsed =
            tokio::task::spawn_blocking(move || RuleSet::parse_activated(&response.rules)).await?;
        let set = Arc::new(parsed.map_err(|_| {
            anyhow!("this release cannot read the rules of entry {index}: upgrade the relay")
        })?);

        *self.cached.lock().await = Some((index, Arc::clone(&set)));
        Ok(Some(set))
    }
}

//! The rules in force, as a node last reported them. The relay never evaluates them: it only reads
//! their annotations, and the names in them.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use proofline_client::Client;
use proofline_ledger::RuleSet;
use proofline_proto::v1;
use tokio::{
    sync::Mutex,
    time::{Instant, timeout_at},
};

use crate::protocol::response::ApiError;

/// How long the response to a stopped call waits for the descriptions.
const FETCH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct RuleCache {
    client: Client,
    collector_id: String,
    cached: Mutex<Option<CachedRules>>,
}

#[derive(Clone, Debug)]
struct CachedRules {
    /// The entry that activated the shared rules.
    index: u64,
    /// The newest log at that time. After a restore, its successor may have earlier rules.
    origin: String,
    exceptions: Vec<v1::TenantExceptions>,
    set: Arc<RuleSet>,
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
        self.fetch_by(Instant::now() + FETCH_TIMEOUT)
            .await
            .inspect_err(|error| tracing::warn!("a stopped call is not explained: {error:#}"))
            .ok()?
    }

    /// Returns the rules in force, or those that a node last reported if none answers.
    pub(crate) async fn latest(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<Option<Arc<RuleSet>>, ApiError> {
        let known = self
            .cached
            .lock()
            .await
            .as_ref()
            .map(|it| Arc::clone(&it.set));
        let until = match known {
            Some(_) => deadline.min(Instant::now() + FETCH_TIMEOUT),
            None => deadline,
        };
        self.fetch_by(until).await.or_else(|error| {
            let message =
                format!("the relay has not read the rules ({error:#}): do not run the call");
            known
                .map(Some)
                .ok_or_else(|| ApiError::unreachable(message))
        })
    }

    async fn fetch_by(self: &Arc<Self>, deadline: Instant) -> Result<Option<Arc<RuleSet>>> {
        // In a task of its own, so that a large set is still parsed for the next call.
        let cache = Arc::clone(self);
        timeout_at(deadline, tokio::spawn(async move { cache.fetch().await })).await??
    }

    async fn fetch(&self) -> Result<Option<Arc<RuleSet>>> {
        let origin = self.client.known_logs().newest_origin().to_owned();
        let known = self.cached.lock().await.clone();
        let known = known.filter(|known| known.origin == origin);
        let known_index = known.as_ref().map_or(0, |known| known.index);
        let Some(response) = self
            .client
            .active_rules(&self.collector_id, known_index)
            .await?
        else {
            return Ok(None);
        };

        let index = response.rule_set.map_or(0, |set| set.activated_index);
        let exceptions = response.exceptions;
        let unchanged = known.filter(|_| index <= known_index);
        match &unchanged {
            Some(known) if known.exceptions == exceptions => {
                return Ok(Some(Arc::clone(&known.set)));
            }
            None if index == 0 => {
                *self.cached.lock().await = None;
                return Ok(None);
            }
            Some(_) | None => (),
        }

        let parse = move || {
            let set = match unchanged {
                Some(known) => known.set.with_exceptions(&exceptions),
                None => RuleSet::parse_activated(&response.rules)?.adding(&exceptions),
            };
            set.map(|set| CachedRules {
                index: index.max(known_index),
                origin,
                exceptions,
                set: Arc::new(set),
            })
        };
        let parsed = tokio::task::spawn_blocking(parse).await?.map_err(|_| {
            anyhow!("this release cannot read the rules of entry {index}: upgrade the relay")
        })?;

        let set = Arc::clone(&parsed.set);
        *self.cached.lock().await = Some(parsed);
        Ok(Some(set))
    }
}

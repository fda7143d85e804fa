//! Keeps the file in step with the log, from one trusted checkpoint to the next.
//!
//! Always true: readers get the file only while its head is proven to be a prefix of the log, and
//! the certificate has a role for each of its feeds. Otherwise it is deleted and built again.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use proofline_proto::{Reason, logs, v1};
use proofline_verifier::{Checkpoint, LogHash, TreeHead, TreeSize, parse_path, verify_consistency};
use proofline_views::{Connection, error};
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::{sleep, timeout},
};

use crate::{
    batch::Batch,
    error::IndexError,
    model::Feed,
    reader,
    source::Source,
    status::Shared,
    store::{Head, Progress, Store},
};

/// A page that needs newer entries wakes the follower sooner.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// After this long a feed commits what it has, and lets the others and the checks of a round take
/// their turn.
const TURN: Duration = Duration::from_secs(2);
const GAP_PROBE_INTERVAL: Duration = Duration::from_mins(10);

pub(crate) struct Follower {
    directory: PathBuf,
    connection: Connection,
    shared: Arc<Shared>,
    store: Option<Store>,
    gaps_probed: Option<Instant>,
    integrity_check: Option<IntegrityCheck>,
}

/// Finds damage that no query has met yet. Dropping it stops the check.
struct IntegrityCheck {
    interrupt: rusqlite::InterruptHandle,
    task: JoinHandle<()>,
}

impl Drop for IntegrityCheck {
    fn drop(&mut self) {
        self.interrupt.interrupt();
    }
}

/// The trusted checkpoint of each log: where it ended, or how far it is.
type TrustedLogs = BTreeMap<u32, Checkpoint>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lag {
    CaughtUp,
    Behind,
}

impl Follower {
    pub(crate) fn new(directory: PathBuf, connection: &Connection, shared: Arc<Shared>) -> Self {
        Self {
            directory,
            connection: connection.with_short_timeout(),
            shared,
            store: None,
            gaps_probed: None,
            integrity_check: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let round = self.round().await;
            let is_damaged = round
                .as_ref()
                .is_err_and(|error| matches!(error.downcast_ref(), Some(IndexError::Damaged(_))));
            self.shared.status.send_modify(|status| {
                status.problem = round
                    .as_ref()
                    .err()
                    .map(|error| (error::kind(error), error::in_one_line(error)));
                status.is_damaged |= is_damaged;
            });

            sleep(ROUND_INTERVAL_MIN).await;
            match round {
                Ok(Lag::Behind) => {}
                Ok(Lag::CaughtUp) => {
                    drop(timeout(POLL_INTERVAL, self.shared.wake.notified()).await)
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn round(&mut self) -> Result<Lag> {
        self.open().await?;
        let feeds = readable_feeds(&self.connection).await?;
        let trusted = trusted_logs(&self.connection).await?;

        let mut progress = self.with_store(|store| store.progress()).await?;
        if !self.is_valid(&progress, &feeds, &trusted).await? {
            self.clear().await?;
            progress = Progress::default();
        }

        let newest = trusted
            .values()
            .next_back()
            .context("there is no checkpoint")?;
        let newest = Head::from(newest);
        if progress.head.as_ref() != Some(&newest) {
            self.with_store(move |store| store.set_head(&newest))
                .await?;
        }

        // Readers get the file only now that it is known to be valid.
        if self.shared.path.read().await.is_none() {
            *self.shared.path.write().await = self.store.as_ref().map(Store::path);
        }

        let positions: BTreeMap<_, _> = feeds
            .into_iter()
            .map(|feed| {
                (
                    feed.clone(),
                    progress.feeds.get(&feed).copied().unwrap_or(0),
                )
            })
            .collect();
        let sizes = trusted
            .iter()
            .map(|(log, checkpoint)| (*log, checkpoint.size.0))
            .collect();
        self.shared.status.send_modify(|status| {
            status.feeds = Some(positions.clone());
            status.sizes = sizes;
        });

        // One tenant's failure does not hold up the others.
        let mut results = Vec::new();
        for (feed, next_index) in positions {
            results.push(self.advance(&feed, next_index, &trusted).await);
        }
        let lags = results.into_iter().collect::<Result<Vec<_>>>()?;
        Ok(if lags.contains(&Lag::Behind) {
            Lag::Behind
        } else {
            Lag::CaughtUp
        })
    }

    /// Opens the file, unless it is open and intact.
    async fn open(&mut self) -> Result<()> {
        if self.store.as_ref().is_some_and(Store::is_on_disk) {
            return if self.shared.status.borrow().is_damaged {
                self.clear().await
            } else {
                Ok(())
            };
        }

        self.withdraw().await?;
        let stale = self.store.take();
        let directory = self.directory.clone();
        let store = spawn_blocking(move || {
            // What is left of a partly deleted database cannot be trusted.
            let was_open = stale.map(drop).is_some();
            Store::open(&directory)
                .and_then(|store| if was_open { store.cleared() } else { Ok(store) })
        });
        let store = store.await??;

        let database = reader::connect(&store.path())?;
        let shared = Arc::clone(&self.shared);
        let interrupt = database.get_interrupt_handle();
        let task = spawn_blocking(move || {
            // Any other error is the interrupt, or one that the writer meets too.
            if let Err(IndexError::Damaged(_)) = reader::check_integrity(&database) {
                shared.report_damage();
            }
        });

        self.store = Some(store);
        self.integrity_check = Some(IntegrityCheck { interrupt, task });
        Ok(())
    }

    /// Takes the file away from its readers, and waits until they have closed it.
    async fn withdraw(&mut self) -> Result<()> {
        self.shared.status.send_modify(|status| status.feeds = None);
        *self.shared.path.write().await = None;
        if let Some(mut check) = self.integrity_check.take() {
            check.interrupt.interrupt();
            (&mut check.task).await?;
        }
        self.shared
            .status
            .send_modify(|status| status.is_damaged = false);
        Ok(())
    }

    async fn clear(&mut self) -> Result<()> {
        self.withdraw().await?;
        let store = self.store.take().context("the index is not open")?;
        self.store = Some(spawn_blocking(|| store.cleared()).await??);
        Ok(())
    }

    async fn with_store<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Store) -> Result<T, IndexError> + Send + 'static,
    ) -> Result<T> {
        let mut store = self.store.take().context("the index is not open")?;
        let (result, store) = spawn_blocking(move || (work(&mut store), store)).await?;
        self.store = Some(store);
        Ok(result?)
    }

    async fn is_valid(
        &mut self,
        progress: &Progress,
        feeds: &BTreeSet<Feed>,
        trusted: &TrustedLogs,
    ) -> Result<bool> {
        let Some(head) = &progress.head else {
            return Ok(progress.feeds.is_empty());
        };
        if !progress.feeds.keys().all(|feed| feeds.contains(feed))
            || !is_prefix(head, trusted, &self.connection).await?
        {
            return Ok(false);
        }

        if self
            .gaps_probed
            .is_none_or(|at| at.elapsed() > GAP_PROBE_INTERVAL)
        {
            self.gaps_probed = Some(Instant::now());
            for (feed, from_index) in &progress.gaps {
                let Some(end) = trusted.get(&logs::log_of(*from_index)) else {
                    continue;
                };
                // Entries must be counted in order, so a log that is served again takes a rebuild.
                let probe = async {
                    Source::open(feed, *from_index, end, &self.connection)
                        .await?
                        .next()
                        .await
                };
                if probe.await.is_ok() {
                    return Ok(false);
                }
            }
        }

        Ok(true)
    }

    /// Gives a feed one turn.
    async fn advance(
        &mut self,
        feed: &Feed,
        from_index: u64,
        trusted: &TrustedLogs,
    ) -> Result<Lag> {
        let log = logs::log_of(from_index);
        let end = trusted.get(&log).with_context(|| {
            format!(
                "the trust policy does not say where log {log} ends: run `proofline cluster \
                 trust-policy --out FILE`"
            )
        })?;

        let mut batch = Batch::new(feed.clone());
        let mut next_index = from_index;
        let began = Instant::now();
        let read = async {
            if from_index < end.size.0 {
                let mut source = Source::open(feed, from_index, end, &self.connection).await?;
                while !source.is_finished() && !batch.is_full() && began.elapsed() < TURN {
                    for entry in &source.next().await? {
                        batch.add(entry);
                    }
                    next_index = source.next_index;
                }
            }
            anyhow::Ok(())
        };
        // An error is returned only at the end, so that the entries read before it are committed.
        let read = read.await;

        let has_ended = trusted.keys().next_back() > Some(&log);
        if has_ended && next_index >= end.size.0 {
            next_index = logs::first(log + 1);
        }

        if next_index > from_index {
            self.with_store(move |store| store.commit(batch, next_index))
                .await?;
        } else if read
            .as_ref()
            .is_err_and(|error| is_unserved(error, log, trusted))
        {
            next_index = logs::first(log + 1);
            let feed = feed.clone();
            self.with_store(move |store| store.skip(&feed, from_index, next_index))
                .await?;
            return Ok(Lag::Behind);
        }

        self.shared.status.send_modify(|status| {
            if let Some(feeds) = &mut status.feeds {
                feeds.insert(feed.clone(), next_index);
            }
        });
        read.map(|()| {
            if has_ended || next_index < end.size.0 {
                Lag::Behind
            } else {
                Lag::CaughtUp
            }
        })
    }
}

async fn readable_feeds(connection: &Connection) -> Result<BTreeSet<Feed>> {
    let request = v1::GetOwnRolesRequest {};
    let grants = connection.client.send(&request).await?.grants;

    let reads = |grant: &&v1::RoleGrant| {
        !matches!(
            grant.role(),
            v1::Role::Unspecified | v1::Role::Collector | v1::Role::Operator
        )
    };
    let feeds: BTreeSet<_> = grants
        .iter()
        .filter(reads)
        .map(|grant| Feed::new(&grant.tenant_id))
        .collect();
    Ok(if feeds.contains(&Feed::AllTenants) {
        [Feed::AllTenants].into()
    } else {
        feeds
    })
}

/// The trust policy, not a node, says where an earlier log ends.
async fn trusted_logs(connection: &Connection) -> Result<TrustedLogs> {
    let newest = connection.checked_checkpoint().await?.checkpoint;
    let ended = connection
        .ended_logs()?
        .into_iter()
        .map(|ended| (ended.number(), ended.last().clone()));
    Ok(ended
        .filter(|(log, _)| *log < newest.log())
        .chain([(newest.log(), newest.to_checkpoint())])
        .collect())
}

/// Returns false for the head of another ledger, and for one that a restored or recovered log no
/// longer has.
async fn is_prefix(head: &Head, trusted: &TrustedLogs, connection: &Connection) -> Result<bool> {
    let log = logs::log_of(head.size);
    let Some(now) = trusted
        .get(&log)
        .filter(|now| now.origin.as_str() == head.origin && now.size.0 >= head.size)
    else {
        return Ok(false);
    };
    if now.size.0 == head.size {
        return Ok(now.root == head.root);
    }

    let request = v1::GetConsistencyProofRequest {
        first_size: head.size,
        second_size: now.size.0,
    };
    let path = match connection
        .client
        .for_log(log)
        .send(&request)
        .await
        .map_err(anyhow::Error::from)
    {
        Err(error) if is_unserved(&error, log, trusted) => return Ok(false),
        proof => parse_path::<LogHash>(&proof?.path)?,
    };

    let old_head = TreeHead {
        size: TreeSize(head.size).within_log(),
        root: head.root,
    };
    Ok(verify_consistency(old_head, now.head(), &path).is_ok())
}

/// Returns whether an error says that the nodes do not keep an ended log.
fn is_unserved(error: &anyhow::Error, log: u32, trusted: &TrustedLogs) -> bool {
    let refusal = error::call_error(error).and_then(|call| call.refusal());
    trusted.keys().next_back() > Some(&log)
        && refusal.is_some_and(|refusal| refusal.reason == Reason::LogNotHere)
}

//! Finds payloads that this node stored and can no longer read, because their bytes or their key
//! are damaged, and fetches them again.
//!
//! A pass decrypts every payload. One runs at the start and then daily, and begins anywhere, so
//! that frequent restarts leave no part unread.

use std::time::Duration;

use proofline_ledger::{CommittedPayload, EntryIndex};
use proofline_proto::content::{batch_len, content_bytes};
use tokio::time::Instant;

use super::{KeyCache, PayloadRepair, PutOutcome, Vault, VaultError, VerifiedPayload, fetch_from};
use crate::storage::state::StateDb;

const PASS_INTERVAL: Duration = Duration::from_hours(24);
/// How soon the other nodes are asked again for what none has given.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
const PAGE: usize = 64;
/// A pass sleeps this many times as long as it has read, unless it has found damage.
const IDLE_RATIO: u32 = 19;
/// Unrepaired payloads that are remembered. With more, the next pass follows at once.
const PENDING_MAX: usize = 4_096;

/// The damaged payloads that no node has given yet.
#[derive(Default)]
struct PendingRepairs {
    payloads: Vec<CommittedPayload>,
    /// Those beyond [`PENDING_MAX`].
    forgotten: u64,
}

impl PayloadRepair {
    /// Returns only when the store fails.
    pub(super) async fn scrub(&self) -> Result<(), VaultError> {
        loop {
            let next_pass = Instant::now() + PASS_INTERVAL;
            let mut pending = self.scrub_all().await?;

            while !pending.payloads.is_empty() && Instant::now() < next_pass {
                tokio::time::sleep(RETRY_INTERVAL).await;
                pending.payloads = self.fetch_again(pending.payloads).await?;
                self.payloads.set_damaged(pending.count());
            }

            if pending.forgotten == 0 {
                tokio::time::sleep_until(next_pass).await;
            }
        }
    }

    async fn scrub_all(&self) -> Result<PendingRepairs, VaultError> {
        let last = self.payloads.vault().last_number();
        let start = getrandom::u64().map_err(|_| VaultError::Randomness)? % (last + 1);
        let mut pending = PendingRepairs::default();

        for (mut after, through) in [(start, last), (0, start)] {
            while after < through {
                let began = Instant::now();
                let (reached, damaged) = self
                    .blocking(move |vault, state| vault.scrub_page(state, after, through))
                    .await?;
                after = reached;

                if damaged.is_empty() {
                    tokio::time::sleep(began.elapsed() * IDLE_RATIO).await;
                    continue;
                }
                tracing::error!(
                    payloads = damaged.len(),
                    "payloads or their keys are damaged on this node: fetching them again"
                );
                self.payloads.set_damaged(
                    self.payloads
                        .damaged()
                        .max(pending.count() + damaged.len() as u64),
                );
                pending.extend(self.fetch_again(damaged).await?);
            }
        }

        self.payloads.set_damaged(pending.count());
        Ok(pending)
    }

    /// Asks each other node in turn, and returns the payloads that are still damaged.
    async fn fetch_again(
        &self,
        payloads: Vec<CommittedPayload>,
    ) -> Result<Vec<CommittedPayload>, VaultError> {
        let mut left = self
            .blocking(move |vault, state| vault.only_damaged(state, payloads))
            .await?;

        for node in self.peers.others() {
            let mut unasked = std::mem::take(&mut left);
            while !unasked.is_empty() {
                let count = batch_len(
                    unasked
                        .iter()
                        .map(|payload| content_bytes(&payload.commitment)),
                );
                left.extend(
                    self.fetch_batch_again(node, unasked.drain(..count).collect())
                        .await?,
                );
            }
        }
        Ok(left)
    }

    async fn fetch_batch_again(
        &self,
        node: u64,
        batch: Vec<CommittedPayload>,
    ) -> Result<Vec<CommittedPayload>, VaultError> {
        let mut arrived = Vec::new();
        let mut left = Vec::new();
        for (fetched, committed) in fetch_from(&self.peers, node, &batch)
            .await
            .into_iter()
            .zip(batch)
        {
            match fetched {
                Ok(Some(plain)) => arrived.push(VerifiedPayload { committed, plain }),
                Ok(None) | Err(_) => left.push(committed),
            }
        }

        let stored: Vec<_> = arrived
            .iter()
            .map(|payload| payload.committed.clone())
            .collect();
        let outcomes = self.payloads.put_all(arrived).await?;
        left.extend(
            stored
                .into_iter()
                .zip(outcomes)
                .filter(|(_, outcome)| *outcome == PutOutcome::Full)
                .map(|(payload, _)| payload),
        );
        Ok(left)
    }
}

impl PendingRepairs {
    fn extend(&mut self, payloads: Vec<CommittedPayload>) {
        self.payloads.extend(payloads);
        self.forgotten += self.payloads.len().saturating_sub(PENDING_MAX) as u64;
        self.payloads.truncate(PENDING_MAX);
    }

    fn count(&self) -> u64 {
        self.payloads.len() as u64 + self.forgotten
    }
}

impl Vault {
    /// Reads a page of the payloads with numbers after one, up to another. Returns the number that
    /// it reached, and those that are damaged.
    fn scrub_page(
        &self,
        state: &StateDb,
        after: u64,
        through: u64,
    ) -> Result<(u64, Vec<CommittedPayload>), VaultError> {
        let mut page = self.list_after(after, PAGE)?;
        page.retain(|(number, ..)| *number <= through);
        let reached = page.last().map_or(through, |(number, ..)| *number);

        // A state that a crash has rolled back lacks the newest entries for a moment. The next pass
        // reads their payloads.
        let committed = |(_, index, digest): (u64, EntryIndex, Vec<u8>)| {
            Ok(self
                .entry(state, index)?
                .and_then(|entry| CommittedPayload::from_entry(&entry, &digest)))
        };
        let payloads = page
            .into_iter()
            .map(committed)
            .filter_map(Result::transpose)
            .collect::<Result<_, VaultError>>()?;
        Ok((reached, self.only_damaged(state, payloads)?))
    }

    /// Returns those that cannot be read, and are neither erased nor expired.
    fn only_damaged(
        &self,
        state: &StateDb,
        payloads: Vec<CommittedPayload>,
    ) -> Result<Vec<CommittedPayload>, VaultError> {
        let mut keys = KeyCache::default();
        let mut damaged = Vec::new();
        for payload in payloads {
            let is_readable = match self.get_with(&mut keys, &payload) {
                Err(error) if error.is_damage() => false,
                other => other?.is_some(),
            };
            if !is_readable && self.is_wanted(state, &payload)? {
                damaged.push(payload);
            }
        }
        Ok(damaged)
    }
}

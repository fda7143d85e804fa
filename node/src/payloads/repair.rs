//! Anti-entropy repair: fetches the payloads that this node missed because it was down or is new.
//!
//! Each node numbers the payloads it stores. This node keeps a cursor into every other node's list,
//! reads it page by page, and fetches what it lacks. The cursors are persisted. It rescans
//! everything if key files were lost while it was down.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use proofline_ledger::{CommittedPayload, EntryIndex};
use proofline_proto::{
    content::{batch_len, content_bytes},
    logs,
    peer::{ListPayloadsRequest, PayloadPlace},
    v1::PayloadReached,
};
use prost::Message as _;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::{
    KeyCache, Payloads, PutOutcome, Vault, VaultError, VerifiedPayload, fetch_entry, fetch_from,
    rows::{PLACES, REPAIR, RepairRow},
    with_peer_timeout,
};
use crate::{
    failure::FailureReporter,
    raft::peer_client::Peers,
    storage::state::{StateDb, StateStore},
};

/// Interval between polls of the other nodes.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3);
/// Payloads that one page lists.
const PAGE: u32 = 256;

/// The payload repair task.
pub struct PayloadRepair {
    /// The local payload store.
    pub payloads: Payloads,
    /// The other nodes.
    pub peers: Peers,
    /// The replicated state.
    pub state: StateStore,
    /// Receives store failures.
    pub failures: FailureReporter,
}

/// Why a page was not processed completely.
enum RepairError {
    /// The other node is unreachable, or this node lacks the entry or disk space. The next round
    /// retries from here.
    RetryLater,
    /// This node's store failed.
    Fatal(VaultError),
}

impl From<VaultError> for RepairError {
    fn from(error: VaultError) -> Self {
        Self::Fatal(error)
    }
}

/// What a payload on another node's list needs.
enum RepairNeed {
    Nothing,
    /// Its entry is not applied here yet.
    Wait,
    /// Its entry, which is of a log that is not here.
    Entry(PayloadPlace),
    Content(Box<CommittedPayload>),
}

impl PayloadRepair {
    /// Repairs until shutdown, or until the store fails: then the node ends.
    pub async fn run(self, shutdown: CancellationToken) {
        if let Some(Err(error)) = shutdown
            .run_until_cancelled(async { tokio::try_join!(self.work(), self.scrub()) })
            .await
        {
            error.report(&self.failures);
            shutdown.cancelled().await;
        }
    }

    async fn work(&self) -> Result<(), VaultError> {
        let mut saved = self
            .blocking(|vault, _| Ok(vault.row::<RepairRow>(PLACES, REPAIR)?.unwrap_or_default()))
            .await?;

        // If key files have been lost since the cursors were saved, repair starts from the
        // beginning.
        let has_all_keys = self.payloads.vault().keys.total() >= saved.keys;
        let mut reached: BTreeMap<_, _> = saved
            .cursors
            .iter()
            .filter(|_| has_all_keys)
            .map(|cursor| (cursor.node_id, cursor.clone()))
            .collect();

        let mut rounds = tokio::time::interval(REPAIR_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            let members = self.peers.members();
            reached.retain(|node, _| members.is_empty() || members.contains_key(node));

            for node_id in members
                .into_keys()
                .filter(|node| *node != self.peers.node_id())
            {
                let mut has_more = true;
                while has_more {
                    let cursor = reached.entry(node_id).or_insert_with(|| PayloadReached {
                        node_id,
                        ..PayloadReached::default()
                    });
                    has_more = match self.follow(cursor).await {
                        Ok(has_more) => has_more,
                        Err(RepairError::RetryLater) => false,
                        Err(RepairError::Fatal(error)) => return Err(error),
                    };

                    let row = RepairRow {
                        cursors: reached.values().cloned().collect(),
                        keys: self.payloads.vault().keys.total(),
                    };
                    self.payloads.set_repair_cursors(row.cursors.clone());
                    if row != saved {
                        saved = row.clone();
                        self.blocking(move |vault, _| save(vault, &row)).await?;
                    }
                }
            }
        }
    }

    /// Processes the next page of a node's list, and returns whether there is another.
    async fn follow(&self, cursor: &mut PayloadReached) -> Result<bool, RepairError> {
        let node = cursor.node_id;
        let request = ListPayloadsRequest {
            after: cursor.number,
            limit: PAGE,
        };
        let page = with_peer_timeout(self.peers.list_payloads(node, request))
            .await
            .map_err(|_| RepairError::RetryLater)?;

        // The other node has a new store, or an older copy of its own.
        if page.incarnation != cursor.incarnation || (1..cursor.number).contains(&page.through) {
            cursor.incarnation = page.incarnation;
            if std::mem::take(&mut cursor.number) != 0 {
                return Ok(true);
            }
        }

        let has_more = page.taken.len() >= PAGE as usize;
        let needs = self.blocking(move |vault, state| {
            let mut keys = KeyCache::default();
            let listed = page
                .taken
                .into_iter()
                .map(|taken| (taken.number, taken.place.unwrap_or_default()));
            listed
                .map(|(number, place)| Ok((number, need(vault, state, &mut keys, place)?)))
                .collect::<Result<Vec<_>, _>>()
        });

        let mut missing = Vec::new();
        let mut through = cursor.number;
        let mut is_whole = true;
        for (number, need) in needs.await? {
            match need {
                RepairNeed::Nothing => (),
                RepairNeed::Content(payload) => missing.push((number, *payload)),
                RepairNeed::Entry(place) => missing.extend(
                    self.with_entry(node, &place)
                        .await?
                        .map(|payload| (number, payload)),
                ),
                RepairNeed::Wait => {
                    is_whole = false;
                    break;
                }
            }
            through = through.max(number);
        }

        while !missing.is_empty() {
            let count = batch_len(
                missing
                    .iter()
                    .map(|(_, payload)| content_bytes(&payload.commitment)),
            );
            let (numbers, batch): (Vec<_>, _) = missing.drain(..count).unzip();
            self.fetch(node, batch).await?;
            cursor.number = numbers.into_iter().fold(cursor.number, u64::max);
        }

        // Numbers at the end that are gone by now are not listed.
        cursor.number = if is_whole && !has_more {
            through.max(page.through)
        } else {
            through
        };
        Ok(is_whole && has_more)
    }

    /// Fetches the entry of a payload; `None` if the payload is gone or must not be stored.
    async fn with_entry(
        &self,
        node: u64,
        place: &PayloadPlace,
    ) -> Result<Option<CommittedPayload>, RepairError> {
        let entry = fetch_entry(&self.peers, node, place)
            .await
            .map_err(|_| RepairError::RetryLater)?;
        let Some(payload) =
            entry.and_then(|entry| CommittedPayload::from_entry(&entry, &place.digest))
        else {
            return Ok(None);
        };
        Ok(self
            .blocking(move |vault, state| Ok(vault.is_wanted(state, &payload)?.then_some(payload)))
            .await?)
    }

    /// Fetches a batch and stores it. What arrived is kept even if the rest must be retried.
    async fn fetch(&self, node: u64, batch: Vec<CommittedPayload>) -> Result<(), RepairError> {
        if self.payloads.vault().available_bytes()?
            <= batch
                .first()
                .map_or(0, |payload| content_bytes(&payload.commitment))
        {
            return Err(RepairError::RetryLater);
        }

        let mut arrived = Vec::new();
        let mut is_complete = true;
        for (fetched, committed) in fetch_from(&self.peers, node, &batch)
            .await
            .into_iter()
            .zip(batch)
        {
            match fetched {
                Ok(Some(plain)) => arrived.push(VerifiedPayload { committed, plain }),
                // The other node no longer has it.
                Ok(None) => (),
                // The other node cannot read it. Others may, and later payloads must not be
                // blocked.
                Err(status) if status.code() == Code::DataLoss => {
                    tracing::error!(
                        node,
                        entry = committed.index.0,
                        reason = status.message(),
                        "another node cannot read a payload that it accepted"
                    );
                }
                Err(_) => is_complete = false,
            }
        }

        let is_full = self
            .payloads
            .put_all(arrived)
            .await?
            .contains(&PutOutcome::Full);
        if is_complete && !is_full {
            Ok(())
        } else {
            Err(RepairError::RetryLater)
        }
    }

    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Vault, &StateDb) -> Result<T, VaultError> + Send + 'static,
    ) -> Result<T, VaultError> {
        let vault = Arc::clone(self.payloads.vault());
        let state = self.state.view();
        tokio::task::spawn_blocking(move || work(&vault, &state))
            .await
            .map_err(|_| VaultError::Stopped)?
    }
}

fn need(
    vault: &Vault,
    state: &StateDb,
    keys: &mut KeyCache,
    place: PayloadPlace,
) -> Result<RepairNeed, VaultError> {
    let Some(entry) = vault.entry(state, EntryIndex(place.index))? else {
        return Ok(if logs::log_of(place.index) >= state.log() {
            RepairNeed::Wait
        } else {
            RepairNeed::Entry(place)
        });
    };
    let Some(payload) = CommittedPayload::from_entry(&entry, &place.digest) else {
        return Ok(RepairNeed::Wait);
    };
    let is_missing = vault.locate(keys, &payload)?.is_none();
    Ok(if is_missing && vault.is_wanted(state, &payload)? {
        RepairNeed::Content(Box::new(payload))
    } else {
        RepairNeed::Nothing
    })
}

/// Not synced: the payloads that it counts are durable already, and a crash only repeats some
/// lookups.
fn save(vault: &Vault, row: &RepairRow) -> Result<(), VaultError> {
    vault
        .db
        .put_cf(vault.family(PLACES)?, REPAIR, row.encode_to_vec())
        .map_err(|error| VaultError::database("writing", error))
}

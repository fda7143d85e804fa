//! Anti-entropy repair: fetches the payloads that this node missed because it was down or is new.
//!
//! Each node numbers the payloads it stores. This node keeps a cursor into every other node's list, reads it page by page, and fetches what
//! it lacks. Cursors are not persisted: after a restart it rescans everything, at one lookup per payload.

use std::{collections::BTreeMap, time::Duration};

use proofline_ledger::{CommittedPayload, EntryIndex};
use proofline_proto::logs;
use proofline_proto::peer::{HeldPayload, ListPayloadsRequest, PayloadPlace, TakenPayload};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

use super::{Payloads, PutOutcome, VaultError, writer::RepairCursor};
use crate::{failure::FailureReporter, raft::peer_client::Peers, storage::state::StateStore};

/// Interval between polls of the other nodes.
const REPAIR_INTERVAL: Duration = Duration::from_secs(3);
/// Payloads that one page lists.
const PAGE: u32 = 256;
/// Timeout for a request to another node.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// The other node is unreachable, or this node lacks the entry or disk space. The next round retries from here.
    RetryLater,
    /// This node's store failed.
    Fatal(VaultError),
}

impl PayloadRepair {
    /// Repairs until shutdown, or until the store fails: then the node ends.
    pub async fn run(self, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(self.work()).await.unwrap_or_default();
    }

    async fn work(self) {
        let mut reached = BTreeMap::<u64, RepairCursor>::new();
        let mut rounds = tokio::time::interval(REPAIR_INTERVAL);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            let members = self.peers.members();
            reached.retain(|node, _| members.contains_key(node));
            for node in members.into_keys().filter(|node| *node != self.peers.node_id()) {
                let followed = self.follow(node, reached.entry(node).or_default()).await;
                self.payloads.set_repair_cursors(&reached);
                if let Err(RepairError::Fatal(error)) = followed {
                    tracing::error!(%error, "the payload store stopped");
                    self.failures.report((&error).into());
                    return;
                }
            }
        }
    }

    /// Processes the payloads that a node stored since the last round.
    async fn follow(&self, node: u64, reached: &mut RepairCursor) -> Result<(), RepairError> {
        loop {
            let request = ListPayloadsRequest { after: reached.number, limit: PAGE };
            let page = with_peer_timeout(self.peers.list_payloads(node, request)).await.map_err(|_| RepairError::RetryLater)?;
            if page.incarnation != reached.incarnation {
                let is_first_page = reached.number == 0;
                *reached = RepairCursor { incarnation: page.incarnation, number: 0 };
                if !is_first_page {
                    continue;
                }
            }
            let is_last = page.taken.len() < PAGE as usize;
            for TakenPayload { number, place: location } in page.taken {
                if let Some(location) = location {
                    self.repair(node, location).await?;
                }
                reached.number = reached.number.max(number);
            }
            if is_last {
                // Numbers at the end that are gone by now are not listed.
                reached.number = reached.number.max(page.through);
                return Ok(());
            }
        }
    }

    /// Fetches a payload that another node has, unless it is here, or must not be.
    async fn repair(&self, node: u64, location: PayloadPlace) -> Result<(), RepairError> {
        let state = self.state.view();
        let known = self.payloads.vault().entry(&*state, EntryIndex(location.index)).map_err(RepairError::Fatal)?;
        let lacks_entry = known.is_none();
        let entry = match known {
            Some(entry) => entry,
            // An entry that is not here yet will be.
            None if logs::log_of(location.index) >= state.log() => return Err(RepairError::RetryLater),
            None => match fetch_entry(&self.peers, node, &location).await.map_err(|_| RepairError::RetryLater)? {
                Some(entry) => entry,
                None => return Ok(()),
            },
        };
        let payload = CommittedPayload::of(&entry, &location.digest).ok_or(RepairError::RetryLater)?;
        if (!lacks_entry && self.payloads.vault().has(&payload).map_err(RepairError::Fatal)?) || self.is_unwanted(&payload)? {
            return Ok(());
        }
        if self.payloads.vault().available_bytes().map_err(RepairError::Fatal)? <= payload.commitment.size_bytes {
            return Err(RepairError::RetryLater);
        }
        let index = payload.index.0;
        match fetch(&self.peers, node, &payload).await {
            Ok(Some((salt, content))) => match self.payloads.put(payload, salt, content).await {
                Ok(PutOutcome::Kept | PutOutcome::Erased(_) | PutOutcome::Expired | PutOutcome::NoSubject) => Ok(()),
                // The disk filled up meanwhile.
                Ok(PutOutcome::Full) => Err(RepairError::RetryLater),
                Err(error) => Err(RepairError::Fatal(error)),
            },
            // The other node no longer has it.
            Ok(None) => Ok(()),
            // The other node cannot read it. Others may, and later payloads must not be blocked.
            Err(status) if status.code() == Code::DataLoss => {
                tracing::error!(node, entry = index, reason = status.message(), "another node cannot read a payload that it accepted");
                Ok(())
            }
            Err(_) => Err(RepairError::RetryLater),
        }
    }

    fn is_unwanted(&self, payload: &CommittedPayload) -> Result<bool, RepairError> {
        let state = self.state.view();
        let broken = |fault: proofline_ledger::StoreFault| RepairError::Fatal(fault.into());
        let is_past = payload.standing(&*state).map_err(broken)? == proofline_ledger::RetentionStatus::Past;
        Ok(is_past || payload.subject.is_none() || payload.erased(&*state).map_err(broken)?.is_some())
    }
}

/// Fetches salt and content from another node and verifies them; `None` if it lacks them or returns wrong data.
///
/// # Errors
/// A status when the node does not respond.
pub(crate) async fn fetch(peers: &Peers, node: u64, payload: &CommittedPayload) -> Result<Option<(Vec<u8>, Vec<u8>)>, Status> {
    let location = PayloadPlace { index: payload.index.0, digest: payload.commitment.digest.clone() };
    match with_peer_timeout(peers.fetch_payload(node, location)).await {
        Ok(HeldPayload { salt, content, .. }) => match payload.check(&salt, &content) {
            Ok(()) => Ok(Some((salt, content))),
            Err(wrong) => {
                tracing::error!(node, entry = payload.index.0, %wrong, "another node sent a wrong payload");
                Ok(None)
            }
        },
        Err(status) if status.code() == Code::NotFound => Ok(None),
        Err(status) => Err(status),
    }
}

/// Fetches the entry of a payload of an ended log from another node; `None` when it has no such payload.
pub(crate) async fn fetch_entry(peers: &Peers, node: u64, location: &PayloadPlace) -> Result<Option<Vec<u8>>, Status> {
    let is_there = |entry: &Vec<u8>| CommittedPayload::of(entry, &location.digest).is_some_and(|payload| payload.index.0 == location.index);
    match with_peer_timeout(peers.fetch_payload(node, location.clone())).await {
        Ok(held) => Ok(Some(held.entry).filter(is_there)),
        Err(status) if matches!(status.code(), Code::NotFound | Code::DataLoss) => Ok(None),
        Err(status) => Err(status),
    }
}

/// Applies the peer timeout to a request.
pub(crate) async fn with_peer_timeout<T>(request: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded(format!("no answer within {} s", PEER_TIMEOUT.as_secs()));
    tokio::time::timeout(PEER_TIMEOUT, request).await.map_err(late)?
}

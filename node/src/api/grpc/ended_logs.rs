//! Serves requests from logs that have ended.

use std::{sync::Arc, time::Duration};

use proofline_ledger::{EntryIndex, Lane, LogHash, PreparedItem, Refusal, TreeHash as _, listing};
use proofline_proto::{
    Reason, logs,
    peer::{Item, ProposeResponse, item, propose_response::Outcome},
    v1,
};
use tonic::Status;

use super::{
    NodeContext,
    open_log::{blocking, fault},
    status::{log_ended, log_not_here, refusal_status, refused, retryable_status},
};
use crate::storage::state::{EndedLog, StateDb};

/// How long a collector's request for the rules waits for an ended log, which may be on a mount.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(1);

impl NodeContext {
    pub(super) async fn ended_log(&self, log: u32) -> Result<Arc<EndedLog>, Status> {
        let store = self.state.clone();
        let unread = move |error| {
            retryable_status(
                Reason::LogNotHere,
                format!("this node cannot read log {log}: {error}"),
            )
        };
        blocking(move || {
            store
                .ended()
                .get(&store.view(), log)
                .map_err(unread)?
                .ok_or_else(|| log_not_here(log))
        })
        .await
    }

    /// Returns the state of the log that an entry is in.
    pub(super) async fn state_with(&self, index: EntryIndex) -> Result<Arc<StateDb>, Status> {
        let newest = self.state.view();
        let log = logs::log_of(index.0);
        if log < newest.log() {
            Ok(Arc::clone(&self.ended_log(log).await?.state))
        } else {
            Ok(newest)
        }
    }

    /// Returns an entry; empty if it is not applied.
    pub(super) async fn entry_in_any_log(&self, index: EntryIndex) -> Result<Vec<u8>, Status> {
        let state = self.state_with(index).await?;
        blocking(move || {
            Ok(listing::entry(&*state, index)
                .map_err(fault)?
                .unwrap_or_default())
        })
        .await
    }

    /// Returns the entry of an activation; empty if its log cannot be read here. That is no error,
    /// because a collector that needs no proof must still get the rules.
    pub(super) async fn activation_in_ended_log(&self, index: EntryIndex) -> Vec<u8> {
        match tokio::time::timeout(ACTIVATION_TIMEOUT, self.entry_in_any_log(index)).await {
            Ok(Ok(entry)) => entry,
            Ok(Err(_)) | Err(_) => Vec::new(),
        }
    }

    /// Proves the activation that the newest log has inherited, if the entry's own log is not here.
    pub(super) fn inherited_proof(
        &self,
        index: EntryIndex,
    ) -> Result<Option<v1::GetInclusionProofResponse>, Status> {
        let newest = self.state.view();
        let log = logs::log_of(index.0);
        if log >= newest.log() || self.state.ended().before(newest.log()).contains(&log) {
            return Ok(None);
        }

        let proven = listing::inherited_activation(&*newest, index).map_err(fault)?;
        let successor = listing::genesis(&*newest, log + 1).map_err(fault)?;
        let end = successor.and_then(|genesis| genesis.predecessor);
        Ok(proven
            .zip(end)
            .map(|(proven, end)| v1::GetInclusionProofResponse {
                index: index.0,
                leaf_hash: LogHash::leaf(&proven.entry).0.to_vec(),
                log_path: proven.log_path,
                checkpoint: end.checkpoint,
            }))
    }

    /// Handles an item that is not signed for the newest log. If an ended log accepted it, the
    /// retry gets the original response.
    pub(super) async fn answer_from_ended_log(
        &self,
        item: item::Item,
        forged: Refusal,
    ) -> Result<ProposeResponse, Status> {
        if self.state.view().log() == 0 {
            return Err(refusal_status(&forged));
        }

        // Find the ended log for whose origin the signatures verify.
        let signed = Item {
            item: Some(item.clone()),
        };
        let found = self.read_applied(move |newest| {
            let check = |log: v1::LogSummary| {
                (
                    logs::number(&log.origin),
                    PreparedItem::new(signed.clone(), &log.origin),
                )
            };
            Ok(listing::logs(newest)?
                .into_iter()
                .rev()
                .skip(1)
                .map(check)
                .find(|(_, prepared)| !matches!(prepared, PreparedItem::Refused(_))))
        });
        let (log, prepared) = found.await?.ok_or_else(|| refusal_status(&forged))?;

        let outcome = match (item, prepared) {
            (item::Item::Batch(batch), PreparedItem::Batch(prepared))
                if self.lane_reaches(&batch)? =>
            {
                let ended = self.ended_log(log).await?;
                blocking(move || listing::first_receipt(&*ended.state, &prepared).map_err(fault))
                    .await?
                    .map(Outcome::Appended)
            }
            (item::Item::Command(command), _)
                if self.state.ended().before(log + 1).contains(&log) =>
            {
                let index = listing::command_index(&*self.ended_log(log).await?.state, &command)
                    .map_err(fault)?;
                index.map(|index| {
                    Outcome::Commanded(v1::SubmitCommandResponse {
                        index: index.0,
                        ..Default::default()
                    })
                })
            }
            _ => None,
        };
        let outcome = outcome.ok_or_else(|| log_ended(&self.newest_origin()))?;

        let applied = self.progress.borrow().applied;
        Ok(ProposeResponse {
            log_index: applied.unwrap_or_default().0,
            outcome: Some(outcome),
        })
    }

    /// Lane heads are inherited, so no log accepted a batch beyond the head.
    fn lane_reaches(&self, batch: &v1::Batch) -> Result<bool, Status> {
        let head =
            listing::collector_head(&*self.state.view(), &batch.collector_id, Lane(batch.lane))
                .map_err(fault)?;
        Ok(head
            .last
            .is_some_and(|last| (batch.epoch, batch.sequence) <= (last.epoch, last.sequence)))
    }

    /// Refuses to remove the last members that keep an ended log.
    pub(super) async fn check_logs_stay(&self, leaving: &[u64]) -> Result<(), Status> {
        if leaving.is_empty() || self.state.view().log() == 0 {
            return Ok(());
        }

        let (going, staying): (Vec<_>, Vec<_>) = self
            .cluster()
            .await
            .nodes
            .into_iter()
            .partition(|node| leaving.contains(&node.node_id));

        for node in going {
            let last_copy = node
                .ended_logs
                .iter()
                .find(|log| staying.iter().all(|other| !other.ended_logs.contains(log)));
            if let Some(log) = last_copy {
                let message = format!(
                    "only {} keeps log {log}: wait until another member has fetched it, copy its \
                     directory logs/{log} there, or move it to storage",
                    node.name
                );
                return Err(refused(Reason::LastCopyOfLog, message));
            }
        }
        Ok(())
    }
}

//! A node's part in the planned end of a log: it fetches the next key, pre-hashes the inherited
//! rows, and cleans up afterwards.

use std::time::{Duration, Instant};

use ed25519_dalek::{SigningKey, pkcs8::DecodePrivateKey as _};
use futures::{StreamExt as _, stream::FuturesUnordered};
use proofline_proto::{peer::GetSharedKeysRequest, v1::Readiness};
use zeroize::Zeroizing;

use crate::{
    context::{NodeContext, SuccessorPreparation},
    raft::{
        clock_guard::unix_ns,
        replica::{ApplyError, TallyHandle},
    },
    storage::shared_keys,
};

/// How long a node stays ready after the last request: the lifetime of a signed command.
const READY_TTL: Duration = Duration::from_hours(24);
/// Chunks of rows that the end of a log may still have to hash.
const CHUNKS_LEFT_MAX: usize = 1_024;
/// Entries that the last state commitment may still have to index.
const UNINDEXED_MAX: u64 = 200_000;
/// How long a ready node batches changed rows before rehashing: most change repeatedly.
const TALLY_INTERVAL: Duration = Duration::from_millis(250);
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);

impl NodeContext {
    /// Gets ready for a successor with this key, and says what is still missing.
    pub(crate) async fn prepare_log(&self, log_public_key: &[u8]) -> Readiness {
        let not_ready = |problem: &str, working| Readiness {
            name: String::new(),
            problem: problem.to_owned(),
            working,
        };
        if let Err(problem) = self.log_key(log_public_key).await {
            return not_ready(&problem, false);
        }

        let size = self.progress.borrow().tree_size;
        self.preparation.send_modify(|preparation| {
            preparation.is_tallied &= preparation
                .requested
                .is_some_and(|(log, _)| log == size.log());
            preparation.requested = Some((size.log(), Instant::now()));
        });
        let mut preparation = self.preparation.subscribe();
        if tokio::time::timeout(
            PEER_TIMEOUT,
            preparation.wait_for(|current| current.is_tallied),
        )
        .await
        .is_err()
        {
            return not_ready("it is hashing the rows that the next log inherits", true);
        }

        if size
            .0
            .saturating_sub(self.confirmed.borrow().size.max(size.start()).0)
            > UNINDEXED_MAX
        {
            return not_ready("it is indexing entries by key", true);
        }
        if !self.payloads.vault().is_backfilled() {
            return not_ready("it is copying the entries of its payloads", true);
        }
        Readiness::default()
    }

    /// Returns the key of a successor. If it is not on this disk, fetches it from another member,
    /// and keeps it.
    pub(crate) async fn log_key(&self, public_key: &[u8]) -> Result<SigningKey, String> {
        let files = self.log_keys.files.clone();
        let own = self.peers.node_id();
        if let Some(key) = files.read(public_key) {
            return Ok(key);
        }

        let signed = shared_keys::request(&self.node_key, &self.origin, own, unix_ns());
        let request = GetSharedKeysRequest {
            log_public_key: public_key.to_vec(),
            ..signed
        };
        let ask = |node| {
            tokio::time::timeout(PEER_TIMEOUT, self.peers.shared_keys(node, request.clone()))
        };
        let mut responses: FuturesUnordered<_> = self
            .peers
            .members()
            .into_keys()
            .filter(|node| *node != own)
            .map(ask)
            .collect();

        while let Some(response) = responses.next().await {
            let Ok(Ok(given)) = response else { continue };
            let key = SigningKey::from_pkcs8_der(&Zeroizing::new(given.log_key)).ok();
            let Some(key) = key.filter(|key| key.verifying_key().as_bytes() == public_key) else {
                continue;
            };

            let kept = tokio::task::spawn_blocking(move || files.store(&key).map(|()| key))
                .await
                .unwrap_or_else(|error| Err(error.into()));
            return kept.map_err(|error| format!("cannot write the log key: {error}"));
        }

        Err(format!(
            "no member that answers has the log key {}",
            hex::encode(public_key)
        ))
    }
}

/// Keeps the inherited rows hashed while the end of the log is being prepared. Ends with the apply
/// thread.
pub(crate) async fn keep_tally(
    context: NodeContext,
    tallying: TallyHandle,
) -> Result<(), ApplyError> {
    let mut preparation = context.preparation.subscribe();
    let is_wanted = |preparation: &SuccessorPreparation| {
        preparation
            .requested
            .is_some_and(|(log, at)| log == context.state.view().log() && at.elapsed() < READY_TTL)
    };
    let set_tallied = |now| {
        context.preparation.send_if_modified(|preparation| {
            std::mem::replace(&mut preparation.is_tallied, now) != now
        })
    };

    while preparation.wait_for(is_wanted).await.is_ok() {
        while is_wanted(&preparation.borrow()) {
            let remaining = tallying.advance().await?;
            set_tallied(remaining.is_some_and(|chunks| chunks <= CHUNKS_LEFT_MAX));
            if remaining.is_some_and(|chunks| chunks <= CHUNKS_LEFT_MAX / 2) {
                tokio::time::sleep(TALLY_INTERVAL).await;
            }
        }

        set_tallied(false);
        tallying.stop().await?;
    }
    Ok(())
}

/// Fetches the newest log's key if this node missed it, finishes ended logs, and closes those that
/// were moved away.
pub(crate) async fn maintain_ended_logs(context: NodeContext) {
    let mut progress = context.progress.clone();
    let mut previous = Ok(());

    loop {
        let state = context.state.view();
        let ended = context.state.ended().clone();
        let log = state.log();
        if let Some(successor) = state.successor().cloned() {
            let has_key = context.log_key(&successor.log_public_key).await.map(drop);
            let has_key = has_key.and(
                context
                    .log_keys
                    .files
                    .mark_first_ended()
                    .map_err(|error| error.to_string()),
            );

            let open = move || {
                let maintain = |earlier| {
                    let opened = ended.get_own(&state, earlier);
                    opened.and(ended.finish_deletion(earlier)).err()
                };
                ended
                    .remember(log)
                    .err()
                    .or((0..log).filter_map(maintain).next_back())
            };
            let unread = tokio::task::spawn_blocking(open).await.unwrap_or_default();

            let now = has_key.and(unread.map_or(Ok(()), |error| Err(error.to_string())));
            if let (Err(problem), true) = (&now, now != previous) {
                tracing::warn!(problem, "this node cannot sign or serve all of its logs");
            }
            previous = now;
        }

        if let Ok(Err(_)) = tokio::time::timeout(
            MAINTENANCE_INTERVAL,
            progress.wait_for(|now| now.tree_size.log() > log),
        )
        .await
        {
            return;
        }
    }
}

/// Frees the disk space that entries of ended logs take in the state.
pub(crate) async fn sweep(context: NodeContext) {
    let mut progress = context.progress.clone();
    loop {
        let installed = progress.borrow().installed;
        let state = context.state.view();
        match tokio::task::spawn_blocking(move || state.sweep()).await {
            Ok(Ok(true)) => {
                tracing::info!("the entries of ended logs are swept from the state");
                // The older snapshot still holds their files. An error means that Raft has stopped.
                drop(context.raft.trigger().snapshot().await);
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, "cannot sweep the entries of ended logs: the next start tries again")
            }
            Ok(Ok(false)) | Err(_) => (),
        }
        if progress
            .wait_for(|now| now.installed != installed)
            .await
            .is_err()
        {
            return;
        }
    }
}

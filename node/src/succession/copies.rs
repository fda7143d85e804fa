//! Keeps on this node what its members have and Raft does not replicate: ended logs, and the time
//! of the last backup.
//!
//! A node fetches only a log that it never had. It leaves one alone that an operator has moved from
//! a member to a log server, or that is in its shared directory.

use std::{collections::BTreeSet, error::Error, time::Duration};

use proofline_proto::v1;
use proofline_util::backoff::Backoff;
use tokio::task::spawn_blocking;
use tokio_stream::StreamExt as _;
use tonic::Status;

use crate::{
    context::NodeContext,
    raft::transport::{receive_files, transfer_header},
};

const INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_mins(10));
const STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// Log servers announce themselves to a new member within this time.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_secs(15);

type FetchError = Box<dyn Error + Send + Sync>;

/// Copies the time of the last backup, and the sizes of backups, from the other members.
pub(crate) async fn share_last_backup(context: NodeContext) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let members = context.probed_members();
        let newest = context.last_backup_among(&members);

        let records = context.backup_records.clone();
        let theirs = members.into_iter().flat_map(|node| node.backups);
        if let Ok(Err(error)) = spawn_blocking(move || records.merge(theirs)).await {
            tracing::warn!(%error, "cannot record the sizes of backups");
            tokio::time::sleep(STALL_TIMEOUT).await;
        }

        let last = context.last_backup.clone();
        if newest > last.get()
            && let Ok(Err(error)) = spawn_blocking(move || last.set(newest)).await
        {
            tracing::warn!(%error, "cannot record the time of the last backup");
            tokio::time::sleep(STALL_TIMEOUT).await;
        }
    }
}

/// Fetches the ended logs that this node lacks.
pub(crate) async fn fetch_ended_logs(context: NodeContext) {
    let mut missing_before = BTreeSet::new();
    let mut backoff = BACKOFF;
    let mut attempts = 0_usize;
    let mut deferred = BTreeSet::new();

    loop {
        tokio::time::sleep(INTERVAL).await;

        let newest = context.state.view().log();
        let ended = context.state.ended();
        let here = ended.before(newest);
        let moved = ended.moved(newest);
        let members = context.probed_members();
        let missing: BTreeSet<u32> = (0..newest)
            .filter(|log| !here.contains(log) && !moved.contains(log))
            .filter(|log| !context.sharing.may_have(*log, &members))
            .collect();

        // A log that has just ended is missing for a moment.
        for log in missing.intersection(&missing_before).copied() {
            let keepers: Vec<&v1::NodeStatus> = members
                .iter()
                .filter(|node| node.ended_logs.contains(&log))
                .collect();
            let Some(keeper) = attempts
                .checked_rem(keepers.len())
                .and_then(|turn| keepers.get(turn))
            else {
                continue;
            };

            if members.iter().any(|node| node.moved_logs.contains(&log)) {
                if deferred.insert(log) {
                    tokio::time::sleep(ANNOUNCEMENT_DELAY).await;
                }
                if context
                    .log_servers
                    .current()
                    .iter()
                    .any(|server| server.log == log)
                {
                    continue;
                }
            }

            match fetch(&context, log, keeper.node_id).await {
                Ok(()) => {
                    tracing::info!(log, from = keeper.name, "fetched an ended log");
                    backoff.reset();
                }
                Err(error) => {
                    tracing::warn!(log, from = keeper.name, %error, "cannot fetch an ended log; will retry");
                    attempts += 1;
                    tokio::time::sleep(backoff.next_delay()).await;
                }
            }
        }

        missing_before = missing;
    }
}

async fn fetch(context: &NodeContext, log: u32, from: u64) -> Result<(), FetchError> {
    let chunks =
        tokio::time::timeout(STALL_TIMEOUT, context.peers.fetch_ended_log(from, log)).await??;
    let chunks = chunks
        .timeout(STALL_TIMEOUT)
        .map(|chunk| chunk.unwrap_or_else(|_| Err(Status::deadline_exceeded("no progress"))));
    let mut chunks = std::pin::pin!(chunks);

    let header = transfer_header(&mut chunks).await?;
    let needed = header.size_bytes;
    let room = context.payloads.vault().available_bytes()?;
    if needed > room {
        return Err(
            format!("it takes {needed} bytes, and the disk has {room} beyond its reserve").into(),
        );
    }

    let state = context.state.view();
    let ended = context.state.ended().clone();
    let files = receive_files(chunks, ended.begin_fetch(log)?, header.files).await?;
    Ok(spawn_blocking(move || ended.finish_fetch(&state, log, &files)).await??)
}

use std::{sync::Arc, time::Duration};

use futures::Stream;
use openraft::{
    LogIdOptionExt as _, async_runtime::WatchReceiver as _, metrics::RaftDataMetrics,
    raft::AppendEntriesRequest,
};
use proofline_proto::peer;
use tonic::Status;

use super::{
    PeerError, TransferError,
    convert::{self, AppendRange},
    transfer,
    validation::{validate_append, validate_last_entry},
};
use crate::{
    raft::replica::{Machine, Raft, Snapshot, start_preparing},
    raft_types::{EntryPayload, Group, TypeConfig, Vote},
};

/// Backpressure limit on committed but unapplied log bytes. Raft reads everything committed at once
/// and queues it for the state machine, so a follower
/// that is catching up would otherwise hold its whole backlog in memory, parsed.
const UNAPPLIED_BYTES_MAX: u64 = 8 << 20;
/// How long an append waits for capacity. Shorter than the leader's append timeout.
const BACKPRESSURE_TIMEOUT: Duration = Duration::from_millis(100);

/// Handles a leader's append for the ledger `origin`.
///
/// On success: the entries are on this node's disk. Under backpressure only the earlier ones are:
/// the append then counts as a heartbeat, and the leader retries. Unless the entries are few,
/// signature checks start next.
///
/// # Errors
/// [`PeerError`] when the message is malformed or not from its sender's log, or Raft has stopped.
pub async fn append_entries(
    raft: &Raft<impl Machine>,
    origin: &Arc<str>,
    request: peer::AppendEntriesRequest,
) -> Result<peer::AppendEntriesResponse, PeerError> {
    let mut request = convert::parse_append_request(request)?;
    validate_append(&request)
        .inspect_err(|error| tracing::warn!(%error, vote = %request.vote, "rejected an append of a deposed leader"))?;

    let range = AppendRange::from(&request);
    if request.prev_log_id.is_some() && !wait_for_capacity(raft, &request).await {
        request.entries.clear();
    }

    let groups = request
        .entries
        .iter()
        .filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(group) => Some(group.clone()),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
    let groups: Vec<_> = groups.collect();

    let result = raft.append_entries(request).await?;
    if !groups.is_empty() && result.is_ok() {
        tokio::spawn(prepare_after_response(groups, Arc::clone(origin)));
    }
    convert::append_response(result, range)
}

/// Yields first, because the leader is waiting for the fsync and the response. The task is
/// detached: the applier finds a group prepared, or waits for it then.
async fn prepare_after_response(groups: Vec<Group>, origin: Arc<str>) {
    tokio::task::yield_now().await;
    drop(start_preparing(groups.into_iter(), &origin));
}

/// Waits, with a timeout, until the apply backlog is small, and returns whether it is. Uncommitted
/// entries do not count: committing them may require this append.
async fn wait_for_capacity(
    raft: &Raft<impl Machine>,
    request: &AppendEntriesRequest<TypeConfig>,
) -> bool {
    let Some(average) = payload_bytes(request).checked_div(request.entries.len() as u64) else {
        return true;
    };
    let committed = request.leader_commit.next_index();
    let unapplied = |seen: &RaftDataMetrics<TypeConfig>| {
        seen.last_log
            .next_index()
            .min(committed)
            .saturating_sub(seen.last_applied.next_index())
    };
    // Estimates the backlog's size from the average size of the incoming entries.
    let has_room = |seen: &RaftDataMetrics<TypeConfig>| {
        unapplied(seen).saturating_mul(average) <= UNAPPLIED_BYTES_MAX
    };
    let mut seen = raft.data_metrics();
    let is_free = has_room(&seen.borrow_watched());
    is_free
        || tokio::time::timeout(BACKPRESSURE_TIMEOUT, seen.wait_until(has_room))
            .await
            .is_ok()
}

fn payload_bytes(request: &AppendEntriesRequest<TypeConfig>) -> u64 {
    let bytes = |payload: &EntryPayload| match payload {
        EntryPayload::Normal(group) => group.bytes().len() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    };
    request
        .entries
        .iter()
        .map(|entry| bytes(&entry.payload))
        .sum()
}

/// Handles a candidate's vote or pre-vote request.
///
/// On success: a granted vote is on this node's disk, unless it was a pre-vote.
///
/// # Errors
/// [`PeerError`] when the message is malformed or Raft has stopped.
pub async fn request_vote(
    raft: &Raft<impl Machine>,
    request: peer::VoteRequest,
) -> Result<peer::VoteResponse, PeerError> {
    let only_asks = request.only_asks;
    let mut request = convert::parse_vote_request(request)?;

    let response = if only_asks {
        // The term must not decide: releases up to 0.3.0 learn of a higher one only in a real
        // election, and such a node may be the only one with the whole log.
        let next_term = raft.metrics().borrow_watched().current_term + 1;
        let candidate = request.vote.leader_id;
        request.vote = Vote::new(candidate.term.max(next_term), candidate.node_id);
        raft.pre_vote(request).await?
    } else {
        raft.vote(request).await?
    };
    Ok(convert::vote_response(&response))
}

/// Starts an election for the leader that this node follows, once it has that leader's whole log.
///
/// # Errors
/// [`PeerError`] when the message is malformed, this node cannot take over, or Raft has stopped.
pub async fn take_over(
    raft: &Raft,
    request: peer::TakeOverRequest,
) -> Result<peer::TakeOverResponse, PeerError> {
    let request = convert::parse_take_over_request(request, *raft.node_id())?;

    let response = raft.handle_transfer_leader(request).await?;
    response.map_err(|refusal| PeerError::NotTakenOver(Box::new(refusal)))?;
    Ok(peer::TakeOverResponse {})
}

/// Receives a snapshot and installs it.
///
/// On success: this node's state is durably the snapshot's or a newer one. An interrupted transfer
/// keeps its complete files for the retry.
///
/// # Errors
/// [`PeerError`] when the files do not arrive whole, or Raft has stopped.
pub async fn install_snapshot(
    raft: &Raft,
    mut chunks: impl Stream<Item = Result<peer::SnapshotChunk, Status>> + Send + Unpin,
) -> Result<peer::InstallSnapshotResponse, PeerError> {
    let header = transfer::header(&mut chunks).await?;
    let vote = convert::parse_vote(header.vote)?;
    let meta = convert::parse_snapshot_meta(&header)?;
    let higher = raft.metrics().borrow_watched().vote;
    if higher > vote {
        return Ok(peer::InstallSnapshotResponse {
            vote: Some(convert::vote(higher)),
        });
    }
    validate_last_entry(vote, meta.last_log_id)
        .inspect_err(|error| tracing::warn!(%error, "rejected a snapshot of a deposed leader"))?;
    let creating =
        raft.with_state_machine(|machine| Box::pin(async { machine.incoming_snapshot() }));
    let files = creating.await?.map_err(TransferError::from)?;
    let files = transfer::receive(chunks, files, header.files).await?;
    // Raft would take a snapshot that cannot be installed for a broken disk, and stop.
    let checked = transfer::check(Snapshot {
        meta,
        snapshot: files,
    })
    .await;
    let snapshot = checked.inspect_err(|error| tracing::error!(%error, "a snapshot is refused"))?;
    let response = raft.install_full_snapshot(vote, snapshot).await?;
    Ok(peer::InstallSnapshotResponse {
        vote: Some(convert::vote(response.vote)),
    })
}

/// Reports which snapshot files were already received, and a progress counter.
pub async fn arrivals(
    received: &crate::storage::state::ReceivedFiles,
    request: peer::GetArrivalsRequest,
) -> peer::GetArrivalsResponse {
    let (files, steps) = (received.clone(), received.steps());
    let listed = tokio::task::spawn_blocking(move || {
        if request.coming.is_empty() {
            Vec::new()
        } else {
            files.retain_and_list(&request.coming)
        }
    });
    peer::GetArrivalsResponse {
        digests: listed.await.unwrap_or_default(),
        steps,
    }
}

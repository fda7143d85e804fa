use std::{sync::Arc, time::Duration};

use futures::Stream;
use openraft::{
    EntryPayload, LogIdOptionExt as _, Snapshot,
    metrics::RaftDataMetrics,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
};
use proofline_proto::peer;
use tonic::Status;

use super::{
    PeerError, convert, transfer,
    validation::{validate_append, validate_last_entry},
};
use crate::raft::{
    elections,
    replica::{Group, Raft, TypeConfig, start_preparing},
};

/// Backpressure limit on committed but unapplied log bytes. Raft reads everything committed at once
/// and queues it for the state machine (openraft 0.9.25, `apply_to_state_machine`), so a follower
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
    raft: &Raft,
    origin: &Arc<str>,
    request: peer::AppendEntriesRequest,
) -> Result<peer::AppendEntriesResponse, PeerError> {
    let mut request = convert::parse_append_request(request)?;
    validate_append(&request)
        .inspect_err(|error| tracing::warn!(%error, vote = %request.vote, "rejected an append of a deposed leader"))?;
    let previous = request.prev_log_id;
    let is_put_off = previous.is_some() && !wait_for_capacity(raft, &request).await;
    if is_put_off {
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
    let response = match raft.append_entries(request).await? {
        AppendEntriesResponse::Success if is_put_off => {
            AppendEntriesResponse::PartialSuccess(previous)
        }
        response => response,
    };
    if !groups.is_empty() && matches!(response, AppendEntriesResponse::Success) {
        tokio::spawn(prepare_after_response(groups, Arc::clone(origin)));
    }
    convert::append_response(response)
}

/// Yields first, because the leader is waiting for the fsync and the response. The task is
/// detached: the applier finds a group prepared, or waits for it then.
async fn prepare_after_response(groups: Vec<Group>, origin: Arc<str>) {
    tokio::task::yield_now().await;
    drop(start_preparing(groups.into_iter(), &origin));
}

/// Waits, with a timeout, until the apply backlog is small, and returns whether it is. Uncommitted
/// entries do not count: committing them may require this append.
async fn wait_for_capacity(raft: &Raft, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let Some(average) = payload_bytes(request).checked_div(request.entries.len() as u64) else {
        return true;
    };
    let committed = request.leader_commit.next_index();
    let unapplied = |seen: &RaftDataMetrics<u64>| {
        seen.last_log
            .next_index()
            .min(committed)
            .saturating_sub(seen.last_applied.next_index())
    };
    // Estimates the backlog's size from the average size of the incoming entries.
    let has_room = |seen: &RaftDataMetrics<u64>| {
        unapplied(seen).saturating_mul(average) <= UNAPPLIED_BYTES_MAX
    };
    let mut seen = raft.data_metrics();
    tokio::time::timeout(BACKPRESSURE_TIMEOUT, seen.wait_for(has_room))
        .await
        .is_ok()
}

fn payload_bytes(request: &AppendEntriesRequest<TypeConfig>) -> u64 {
    let bytes = |payload: &EntryPayload<TypeConfig>| match payload {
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
    raft: &Raft,
    request: peer::VoteRequest,
) -> Result<peer::VoteResponse, PeerError> {
    let only_asks = request.only_asks;
    let request = convert::parse_vote_request(request)?;
    let response = if only_asks {
        elections::would_vote(raft, request).await?
    } else {
        raft.vote(request).await?
    };
    Ok(convert::vote_response(&response))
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
    let higher = raft.metrics().borrow().vote;
    if higher > vote {
        return Ok(peer::InstallSnapshotResponse {
            vote: Some(convert::vote(higher)),
        });
    }
    validate_last_entry(vote, meta.last_log_id)
        .inspect_err(|error| tracing::warn!(%error, "rejected a snapshot of a deposed leader"))?;
    let files = raft.begin_receiving_snapshot().await?;
    let files = transfer::receive(chunks, *files, header.files).await?;
    // Raft would take a snapshot that cannot be installed for a broken disk, and stop.
    let checked = transfer::check(Snapshot {
        meta,
        snapshot: Box::new(files),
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

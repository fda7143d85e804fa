//! The network between simulated nodes: every message has a random delay, and may be lost,
//! duplicated, reordered or blocked by a partition.
//!
//! Raft's RPCs travel as the bytes of the real messages, through the real conversions, to the real
//! handlers. A snapshot is sent whole: its path represents its files.

use std::{sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver as _;
use proofline_ledger::PreparedItem;
use proofline_node::{
    raft::{
        inbox::{AdmissionError, Submission, SubmissionError, SubmissionResult, SubmissionTicket},
        replica::Snapshot,
        transport::{self, PeerError, convert},
    },
    raft_types::{SnapshotMeta, Vote},
    storage::state::SnapshotFiles,
};
use proofline_proto::peer::{self as messages, Item, item};
use prost::Message as _;
use tokio::sync::oneshot;

use super::{
    SimulatedBug,
    disk::StoredState,
    world::{Incarnation, ORIGIN, RunningNode, SimulatedRaft, SimulationWorld},
};

/// An RPC request between nodes.
#[derive(Clone)]
pub(super) enum RpcRequest {
    Append(Vec<u8>),
    Vote(Vec<u8>),
    Snapshot(Vote, SnapshotMeta, Arc<StoredState>),
    Propose(Box<messages::item::Item>),
}

/// An RPC response.
pub(super) enum RpcResponse {
    Append(Vec<u8>),
    Vote(Vec<u8>),
    Snapshot(Vote),
    Proposed(SubmissionResult),
    /// The peer is down, has restarted, or cannot serve the request.
    Refused(String),
}

/// Sends a message and waits for the reply; none when nothing comes back.
pub(super) async fn call(
    world: &Arc<SimulationWorld>,
    life: &Incarnation,
    to: u64,
    message: RpcRequest,
) -> Option<RpcResponse> {
    life.pass().await.ok()?;
    if world.network_lot(|knobs| knobs.reset) {
        return Some(RpcResponse::Refused("the connection broke".to_owned()));
    }
    let from = life.node;
    if world.knobs.cuts_reject && world.is_cut(from, to) {
        return Some(RpcResponse::Refused(
            "the connection was refused".to_owned(),
        ));
    }
    if world.network_lot(|knobs| knobs.twice) {
        // The duplicate may arrive much later, and its response is dropped.
        tokio::spawn(deliver(Arc::clone(world), from, to, message.clone(), None));
    }
    let (sender, reply) = oneshot::channel();
    tokio::spawn(deliver(Arc::clone(world), from, to, message, Some(sender)));
    let reply = reply.await.ok();
    life.pass().await.ok()?;
    reply
}

async fn deliver(
    world: Arc<SimulationWorld>,
    from: u64,
    to: u64,
    message: RpcRequest,
    back: Option<oneshot::Sender<RpcResponse>>,
) {
    if !travel(&world, from, to).await {
        return;
    }
    let reply = match world.running(to) {
        Some(node) => match serve(&world, &node, message).await {
            Some(reply) => reply,
            None => return,
        },
        None => RpcResponse::Refused("nobody listens there".to_owned()),
    };
    if let Some(back) = back
        && travel(&world, to, from).await
    {
        // The caller may have timed out.
        drop(back.send(reply));
    }
}

/// Waits as long as a message is on its way; returns whether it arrives.
async fn travel(world: &SimulationWorld, from: u64, to: u64) -> bool {
    world.shared().counts.messages += 1;
    let added = world.shared().delays_us.get(&(from, to)).copied();
    let usual = world.network_between(50, world.knobs.delay_us_max) + added.unwrap_or(0);
    let is_late = world.network_lot(|knobs| knobs.late);
    let is_lost = world.network_lot(|knobs| knobs.lost);
    tokio::time::sleep(Duration::from_micros(if is_late {
        usual.saturating_mul(20)
    } else {
        usual
    }))
    .await;
    let arrives = !is_lost && !world.is_cut(from, to);
    world.record(&format!(
        "{from}->{to} {}",
        if arrives { "arrives" } else { "is lost" }
    ));
    arrives
}

/// Has a node carry out a message; none when it dies over it.
async fn serve(
    world: &Arc<SimulationWorld>,
    node: &RunningNode,
    message: RpcRequest,
) -> Option<RpcResponse> {
    node.life.pass().await.ok()?;
    let reply = carry_out(world, node, message).await;
    node.life.pass().await.ok()?;
    Some(reply.unwrap_or_else(RpcResponse::Refused))
}

async fn carry_out(
    world: &Arc<SimulationWorld>,
    node: &RunningNode,
    message: RpcRequest,
) -> Result<RpcResponse, String> {
    let said = |error: PeerError| error.to_string();
    match message {
        RpcRequest::Append(bytes) => {
            let request = messages::AppendEntriesRequest::decode(bytes.as_slice())
                .map_err(|error| error.to_string())?;
            let response = match world.planted {
                Some(SimulatedBug::DeposedLeaderSends | SimulatedBug::ReceiverUnchecked) => {
                    append_unchecked(&node.raft, request).await
                }
                _ => transport::append_entries(&node.raft, &Arc::from(ORIGIN), request).await,
            };
            if matches!(response, Err(PeerError::InvalidLog(_))) {
                world.shared().counts.rejected_appends += 1;
            }
            Ok(RpcResponse::Append(response.map_err(said)?.encode_to_vec()))
        }
        RpcRequest::Vote(bytes) => {
            let request = messages::VoteRequest::decode(bytes.as_slice())
                .map_err(|error| error.to_string())?;
            Ok(RpcResponse::Vote(
                transport::request_vote(&node.raft, request)
                    .await
                    .map_err(said)?
                    .encode_to_vec(),
            ))
        }
        RpcRequest::Snapshot(vote, meta, state) => {
            install(world, &node.raft, vote, meta, state).await
        }
        RpcRequest::Propose(item) => Ok(RpcResponse::Proposed(match admit(node, *item) {
            Ok(ticket) => ticket.result().await,
            Err(lost) => Err(lost),
        })),
    }
}

async fn append_unchecked(
    raft: &SimulatedRaft,
    request: messages::AppendEntriesRequest,
) -> Result<messages::AppendEntriesResponse, PeerError> {
    let request = convert::parse_append_request(request)?;
    let range = (&request).into();
    convert::append_response(raft.append_entries(request).await?, range)
}

/// As `transport::install_snapshot` does it with files.
async fn install(
    world: &SimulationWorld,
    raft: &SimulatedRaft,
    vote: Vote,
    meta: SnapshotMeta,
    state: Arc<StoredState>,
) -> Result<RpcResponse, String> {
    let higher = raft.metrics().borrow_watched().vote;
    if higher > vote {
        return Ok(RpcResponse::Snapshot(higher));
    }
    let files = SnapshotFiles::named(world.new_path(*raft.node_id()));
    world
        .shared()
        .snapshots
        .insert(files.path().to_owned(), state);
    let installed = raft
        .install_full_snapshot(
            vote,
            Snapshot {
                meta,
                snapshot: files,
            },
        )
        .await;
    Ok(RpcResponse::Snapshot(
        installed.map_err(|error| error.to_string())?.vote,
    ))
}

/// Returns the result of a proposal that was forwarded to another node.
pub(super) fn proposed(reply: Option<RpcResponse>) -> SubmissionResult {
    match reply {
        Some(RpcResponse::Proposed(answer)) => answer,
        _ => Err(SubmissionError::FateUnknown),
    }
}

/// Parses an item, checks its signature, and lets it into the inbox.
pub(super) fn admit(
    node: &RunningNode,
    item: item::Item,
) -> Result<SubmissionTicket, SubmissionError> {
    let goes_first = matches!(item, item::Item::Command(_) | item::Item::Genesis(_));
    let prepared = PreparedItem::new(
        Item {
            item: Some(item.clone()),
        },
        ORIGIN,
    );
    let submission = Submission::new(Item { item: Some(item) }, prepared);
    let admitted = if goes_first {
        node.inbox.admit_command(submission)
    } else {
        node.inbox.admit(submission)
    };
    admitted.map_err(|refused| match refused {
        AdmissionError::Full => SubmissionError::NotLeader,
        AdmissionError::ShuttingDown => SubmissionError::ShuttingDown,
    })
}

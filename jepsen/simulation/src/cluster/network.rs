//! The network between simulated nodes: every message has a random delay, and may be lost,
//! duplicated, reordered or blocked by a partition.
//!
//! Raft's RPCs travel as the bytes of the real messages, through the real conversions, to the real
//! handlers. A snapshot is sent whole: its path represents its files.

use std::{future::Future, sync::Arc, time::Duration};

use openraft::{
    AnyError, OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot, SnapshotMeta, Vote,
    error::{
        Fatal, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
    },
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use proofline_ledger::PreparedItem;
use proofline_node::{
    raft::{
        elections::{LeaderLiveness, PreVoteClient},
        inbox::{AdmissionError, Submission, SubmissionError, SubmissionResult, SubmissionTicket},
        replica::{Member, Raft, TypeConfig},
        transport::{self, PeerError, convert},
    },
    storage::state::SnapshotFiles,
};
use proofline_proto::peer::{self as messages, Item, item};
use prost::Message as _;
use tokio::sync::oneshot;

use super::{
    SimulatedBug,
    disk::StoredState,
    world::{Incarnation, ORIGIN, RunningNode, SimulationWorld},
};

/// The timeout after which a caller notices that its peer is gone.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// As the nodes' own pause after a call that did not reach its node.
const BACKOFF: Duration = Duration::from_millis(100);

/// An RPC request between nodes.
#[derive(Clone)]
pub(super) enum RpcRequest {
    Append(Vec<u8>),
    Vote(Vec<u8>),
    Snapshot(Vote<u64>, SnapshotMeta<u64, Member>, Arc<StoredState>),
    Propose(Box<messages::item::Item>),
}

/// An RPC response.
pub(super) enum RpcResponse {
    Append(Vec<u8>),
    Vote(Vec<u8>),
    Snapshot(Vote<u64>),
    Proposed(SubmissionResult),
    /// The peer is down, has restarted, or cannot serve the request.
    Refused(String),
}

/// Creates the connections of one incarnation of a node.
#[derive(Clone)]
pub(super) struct LinkFactory {
    pub(super) world: Arc<SimulationWorld>,
    pub(super) life: Incarnation,
    pub(super) leads: LeaderLiveness,
}

/// A connection to one node.
#[derive(Clone)]
pub(super) struct SimulatedLink {
    world: Arc<SimulationWorld>,
    life: Incarnation,
    leads: LeaderLiveness,
    to: u64,
}

impl RaftNetworkFactory<TypeConfig> for LinkFactory {
    type Network = SimulatedLink;

    async fn new_client(&mut self, target: u64, _member: &Member) -> SimulatedLink {
        SimulatedLink {
            world: Arc::clone(&self.world),
            life: self.life.clone(),
            leads: self.leads.clone(),
            to: target,
        }
    }
}

/// Polls the other voters before one incarnation of a node starts an election.
pub(super) struct SimulatedPreVoteClient {
    pub(super) world: Arc<SimulationWorld>,
    pub(super) life: Incarnation,
}

impl PreVoteClient for SimulatedPreVoteClient {
    async fn would_vote(&self, voter: u64, request: VoteRequest<u64>) -> bool {
        // A node that is receiving a snapshot lacks part of the log, and responds accordingly.
        if self.world.planted == Some(SimulatedBug::SilentWhileSending) {
            return true;
        }
        let asked = messages::VoteRequest {
            only_asks: true,
            ..convert::vote_request(&request)
        };
        match call(
            &self.world,
            &self.life,
            voter,
            RpcRequest::Vote(asked.encode_to_vec()),
        )
        .await
        {
            Some(RpcResponse::Vote(bytes)) => {
                messages::VoteResponse::decode(bytes.as_slice()).is_ok_and(|answer| answer.granted)
            }
            _ => false,
        }
    }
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
    let usual = world.network_between(50, world.knobs.delay_us_max);
    let is_late = world.network_lot(|knobs| knobs.late);
    let is_lost = world.network_lot(|knobs| knobs.lost);
    tokio::time::sleep(Duration::from_micros(if is_late {
        usual.saturating_mul(20)
    } else {
        usual
    }))
    .await;
    let arrives = !is_lost && !world.is_cut(from, to);
    world.note(&format!(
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
    raft: &Raft,
    request: messages::AppendEntriesRequest,
) -> Result<messages::AppendEntriesResponse, PeerError> {
    convert::append_response(
        raft.append_entries(convert::parse_append_request(request)?)
            .await?,
    )
}

/// As `transport::install_snapshot` does it with files.
async fn install(
    world: &SimulationWorld,
    raft: &Raft,
    vote: Vote<u64>,
    meta: SnapshotMeta<u64, Member>,
    state: Arc<StoredState>,
) -> Result<RpcResponse, String> {
    let higher = raft.metrics().borrow().vote;
    if higher > vote {
        return Ok(RpcResponse::Snapshot(higher));
    }
    let files: Box<SnapshotFiles> = raft
        .begin_receiving_snapshot()
        .await
        .map_err(|error| error.to_string())?;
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

impl SimulatedLink {
    async fn call(&self, message: RpcRequest) -> Result<RpcResponse, Unreachable> {
        match call(&self.world, &self.life, self.to, message).await {
            Some(RpcResponse::Refused(why)) => Err(Unreachable::from(AnyError::error(why))),
            Some(reply) => Ok(reply),
            None => {
                tokio::time::sleep(PEER_TIMEOUT).await;
                Err(Unreachable::from(AnyError::error("no answer")))
            }
        }
    }
}

impl SimulatedLink {
    async fn give_signs_of_life(&self, vote: Vote<u64>) -> Vote<u64> {
        if self.world.planted == Some(SimulatedBug::SilentWhileSending) {
            std::future::pending::<()>().await;
        }
        transport::send_heartbeats(self.clone(), vote, &self.leads).await
    }
}

impl RaftNetwork<TypeConfig> for SimulatedLink {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, Member, RaftError<u64>>> {
        let request = convert::append_request(rpc).map_err(|error| NetworkError::new(&error))?;
        let RpcResponse::Append(bytes) = self
            .call(RpcRequest::Append(request.encode_to_vec()))
            .await?
        else {
            return Err(unusable());
        };
        let response = messages::AppendEntriesResponse::decode(bytes.as_slice())
            .map_err(|error| NetworkError::new(&error))?;
        Ok(convert::parse_append_response(response).map_err(|error| NetworkError::new(&error))?)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, Member, RaftError<u64>>> {
        let request = convert::vote_request(&rpc);
        let RpcResponse::Vote(bytes) = self.call(RpcRequest::Vote(request.encode_to_vec())).await?
        else {
            return Err(unusable());
        };
        let response = messages::VoteResponse::decode(bytes.as_slice())
            .map_err(|error| NetworkError::new(&error))?;
        Ok(convert::parse_vote_response(response).map_err(|error| NetworkError::new(&error))?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let state = self
            .world
            .shared()
            .snapshots
            .get(snapshot.snapshot.path())
            .cloned();
        let state = state.ok_or_else(|| Unreachable::from(AnyError::error("no such snapshot")))?;
        let sending = async {
            tokio::time::sleep(Duration::from_micros(self.world.knobs.transfer_us)).await;
            self.call(RpcRequest::Snapshot(vote, snapshot.meta, state))
                .await
        };
        tokio::select! {
            reply = sending => match reply? {
                RpcResponse::Snapshot(vote) => Ok(SnapshotResponse::new(vote)),
                _ => Err(Unreachable::from(AnyError::error("the reply to something else")).into()),
            },
            higher = self.give_signs_of_life(vote) => Ok(SnapshotResponse::new(higher)),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        let world = Arc::clone(&self.world);
        Backoff::new(std::iter::repeat_with(move || {
            let late_ms = if world.network_lot(|knobs| knobs.long_backoff) {
                world.network_between(0, 500)
            } else {
                0
            };
            BACKOFF + Duration::from_millis(late_ms)
        }))
    }
}

fn unusable() -> RPCError<u64, Member, RaftError<u64>> {
    NetworkError::new(&AnyError::error("the reply to something else")).into()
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

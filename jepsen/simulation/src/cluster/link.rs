//! Raft's connections over the simulated network. Appends go through the real pipeline.

use std::{sync::Arc, time::Duration};

use futures::{
    Stream, StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};
use proofline_node::{
    raft::{
        replica::{Member, RaftTimeouts, Snapshot},
        transport::{self, convert},
    },
    raft_types::{TypeConfig, Vote},
    storage::state::SnapshotFiles,
};
use proofline_proto::peer as messages;
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tonic::Status;

use super::{
    SimulatedBug,
    network::{RpcRequest, RpcResponse, call},
    world::{Incarnation, SimulationWorld, open},
};

/// The timeout after which a caller notices that its peer is gone.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// As the nodes' own pause after a call that did not reach its node.
const BACKOFF: Duration = Duration::from_millis(100);
/// How often a planted bug repeats an append that failed.
const DEPOSED_RETRIES: usize = 10;

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Creates the connections of one incarnation of a node.
pub(super) struct LinkFactory {
    pub(super) world: Arc<SimulationWorld>,
    pub(super) life: Incarnation,
}

/// A connection to one node.
#[derive(Clone)]
pub(super) struct SimulatedLink {
    world: Arc<SimulationWorld>,
    life: Incarnation,
    to: u64,
    /// How long appends may go unanswered.
    timeout: Duration,
}

impl RaftNetworkFactory<TypeConfig> for LinkFactory {
    type Network = SimulatedLink;

    async fn new_client(&mut self, target: u64, _member: &Member) -> SimulatedLink {
        SimulatedLink {
            world: Arc::clone(&self.world),
            life: self.life.clone(),
            to: target,
            timeout: RaftTimeouts::DEFAULT.quorum(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> SimulatedLink {
        SimulatedLink {
            timeout: RaftTimeouts::DEFAULT.lease(),
            ..self.new_client(target, member).await
        }
    }
}

impl SimulatedLink {
    async fn call(&self, message: RpcRequest) -> Result<RpcResponse, Status> {
        match call(&self.world, &self.life, self.to, message).await {
            Some(RpcResponse::Refused(why)) => Err(Status::unavailable(why)),
            Some(reply) => Ok(reply),
            None => {
                sleep(PEER_TIMEOUT).await;
                Err(Status::unavailable("no answer"))
            }
        }
    }

    async fn append(
        &self,
        request: messages::AppendEntriesRequest,
    ) -> Result<messages::AppendEntriesResponse, Status> {
        if self.is_silent() {
            return Err(Status::unavailable("a snapshot is on its way"));
        }

        match self.call(RpcRequest::Append(request.encode_to_vec())).await {
            Ok(RpcResponse::Append(bytes)) => decode(&bytes),
            Ok(_) => Err(mismatch()),
            Err(status) => {
                if matches!(
                    self.world.planted,
                    Some(SimulatedBug::DeposedLeaderSends | SimulatedBug::SenderUnchecked)
                ) {
                    tokio::spawn(self.clone().retry_when_deposed(request));
                }
                Err(status)
            }
        }
    }

    /// The planted bug of releases up to 0.2.0: a replication task outlives its leadership. After a
    /// backoff it reads its range of the log again and sends it, even if a new leader rewrote it.
    async fn retry_when_deposed(self, request: messages::AppendEntriesRequest) {
        for _ in 0..DEPOSED_RETRIES {
            sleep(self.pause()).await;
            if let Some(stale) = self.reread_if_deposed(request.clone())
                && self
                    .call(RpcRequest::Append(stale.encode_to_vec()))
                    .await
                    .is_ok()
            {
                return;
            }
        }
    }

    fn reread_if_deposed(
        &self,
        request: messages::AppendEntriesRequest,
    ) -> Option<messages::AppendEntriesRequest> {
        let mut request = convert::parse_append_request(request).ok()?;
        let range = request.entries.first()?.log_id.index..=request.entries.last()?.log_id.index;

        let disk = self.world.disk(self.life.node);
        let log = &open(&disk).log;
        let is_rewritten =
            log.entries.get(range.start())?.log_id != request.entries.first()?.log_id;
        if !is_rewritten {
            return None;
        }

        request.entries = log
            .entries
            .range(range)
            .map(|(_, entry)| entry.clone())
            .collect();
        convert::append_request(request).ok()
    }

    fn is_silent(&self) -> bool {
        let until = self
            .world
            .shared()
            .silent_until_ns
            .get(&(self.life.node, self.to))
            .copied();
        until.is_some_and(|until| self.world.now_ns() < until)
    }

    async fn request_vote(
        &self,
        request: messages::VoteRequest,
        option: &RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let calling = self.call(RpcRequest::Vote(request.encode_to_vec()));
        let response = match timeout(option.hard_ttl(), calling).await {
            Ok(Ok(RpcResponse::Vote(bytes))) => decode(&bytes),
            Ok(Ok(_)) => Err(mismatch()),
            Ok(Err(status)) => Err(status),
            Err(_) => Err(Status::deadline_exceeded("no answer in time")),
        };

        let response = response.map_err(|status| Unreachable::new(&status))?;
        Ok(convert::parse_vote_response(response).map_err(|error| NetworkError::new(&error))?)
    }

    fn pause(&self) -> Duration {
        let is_long = self.world.network_lot(|knobs| knobs.long_backoff);
        let late_ms = if is_long {
            self.world.network_between(0, 500)
        } else {
            0
        };
        BACKOFF + Duration::from_millis(late_ms)
    }
}

impl RaftNetworkV2<TypeConfig> for SimulatedLink {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let result = self
            .stream_append(stream::iter([rpc]), option)
            .await?
            .next()
            .await;
        result.unwrap_or_else(|| Err(Unreachable::new(&mismatch()).into()))
    }

    /// A follower handles a stream's appends in turn. A lost message breaks the stream.
    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let (requests, mut sent) = mpsc::unbounded_channel();
        let link = &*self;
        let responses = stream::poll_fn(move |context| sent.poll_recv(context))
            .then(move |request| link.append(request));

        let results = transport::pipeline(appends, requests, responses.boxed(), link.timeout);
        Box::pin(async move { Ok(results.boxed()) })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        self.request_vote(convert::vote_request(&rpc), &option)
            .await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        // Pre-vote would hide that bug: a node that receives a snapshot lacks part of the log.
        if self.world.planted == Some(SimulatedBug::SilentWhileSending) {
            return Ok(VoteResponse::new(rpc.vote, None, true));
        }

        let request = messages::VoteRequest {
            only_asks: true,
            ..convert::vote_request(&rpc)
        };
        self.request_vote(request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let state = self
            .world
            .shared()
            .snapshots
            .get(snapshot.snapshot.path())
            .cloned();
        let state = state.ok_or_else(|| Unreachable::from_string("no such snapshot"))?;

        let transfer_us = self.world.knobs.transfer_us;
        if self.world.planted == Some(SimulatedBug::SilentWhileSending) {
            let until = self.world.now_ns() + transfer_us * 1_000;
            self.world
                .shared()
                .silent_until_ns
                .insert((self.life.node, self.to), until);
        }
        let sending = async {
            sleep(Duration::from_micros(transfer_us)).await;
            match self
                .call(RpcRequest::Snapshot(vote, snapshot.meta, state))
                .await?
            {
                RpcResponse::Snapshot(vote) => Ok(SnapshotResponse::new(vote)),
                _ => Err(mismatch()),
            }
        };

        tokio::select! {
            response = sending => response.map_err(|status| Unreachable::new(&status).into()),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let link = self.clone();
        Some(Backoff::new(std::iter::repeat_with(move || link.pause())))
    }
}

fn decode<M: prost::Message + Default>(bytes: &[u8]) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

fn mismatch() -> Status {
    Status::internal("the reply to something else")
}

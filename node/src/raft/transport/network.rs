use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use proofline_proto::peer::{self, peer_client::PeerClient};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Response, Status, Streaming, metadata::MetadataMap, transport::Channel};

use super::{
    TOO_OLD,
    append_stream::pipeline,
    convert::{self, AppendRange},
    reachability::Reachability,
    transfer, unreachable, unusable,
};
use crate::{
    member::{AddressBook, Member},
    net::tls::{AddressError, Transport},
    raft::replica::{RaftTimeouts, Snapshot},
    raft_types::{TypeConfig, Vote},
    storage::{
        directories::{Announcement, DirectoryIds},
        state::SnapshotFiles,
    },
};

/// Largest message between nodes. An append carries 4 MiB, or one group, which is bounded where
/// groups are made.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Backoff after a call that did not reach its node. Raft's own grows beyond an election timeout.
const BACKOFF: Duration = Duration::from_millis(100);

/// The newest apply version of release 0.5.0, the first with every call between nodes.
const PEER_APPLY_VERSION_MIN: u32 = 5;

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

/// Makes the connections on which Raft calls the other nodes.
#[derive(Clone, Debug)]
pub struct PeerNetwork {
    transport: Transport,
    timeouts: RaftTimeouts,
    directories: DirectoryIds,
    addresses: AddressBook,
    /// By node, and by the address that it was reached at.
    reaches: BTreeMap<(u64, String), Arc<Reachability>>,
}

impl PeerNetwork {
    /// Creates the network from the transport, and the peers' data directory ids.
    pub fn new(transport: Transport, timeouts: RaftTimeouts, directories: DirectoryIds) -> Self {
        Self {
            transport,
            timeouts,
            directories,
            addresses: AddressBook::default(),
            reaches: BTreeMap::new(),
        }
    }

    /// Calls the members at their configured addresses.
    pub fn with_addresses(self, addresses: AddressBook) -> Self {
        Self { addresses, ..self }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetwork {
    type Network = PeerConnection;

    async fn new_client(&mut self, target: u64, member: &Member) -> PeerConnection {
        let member = &self.addresses.locate(target, member);
        let address = member.peer_address.clone();
        let reach = self
            .reaches
            .entry((target, address.clone()))
            .or_insert_with(|| Arc::new(Reachability::new(target, address)));

        PeerConnection {
            target,
            channel: self.transport.channel(member),
            directories: self.directories.clone(),
            reach: Arc::clone(reach),
            stream_timeout: Some(self.timeouts.quorum()),
            heartbeat_timeout: self.timeouts.lease(),
        }
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> PeerConnection {
        PeerConnection {
            stream_timeout: None,
            ..self.new_client(target, member).await
        }
    }
}

/// Raft's connection to one node. It connects lazily, and reconnects after a failure.
#[derive(Debug)]
pub struct PeerConnection {
    target: u64,
    channel: Result<Channel, AddressError>,
    directories: DirectoryIds,
    reach: Arc<Reachability>,
    /// How long a stream of appends may stall. `None` for heartbeats, which are single calls.
    stream_timeout: Option<Duration>,
    /// Raft suggests one interval, but also accepts a later answer.
    heartbeat_timeout: Duration,
}

impl PeerConnection {
    fn client(&self) -> Result<PeerClient<Channel>, Unreachable<TypeConfig>> {
        let channel = self.channel.as_ref().map_err(Unreachable::new)?;
        Ok(PeerClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    async fn append(
        &self,
        rpc: AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let range = AppendRange::from(&rpc);
        let request = convert::append_request(rpc).map_err(|error| unusable(&error))?;
        let request = self.directories.request(self.target, request);

        let mut client = self.client()?;
        let call = async {
            let response = client.append_entries(request).await?;
            self.record_directory(response.metadata()).await?;
            Ok(response)
        };
        let response = within(timeout, call).await;
        let response = response.map_err(|status| unreachable(&status))?;
        Ok(convert::parse_append_response(response, range).map_err(|error| unusable(&error))?)
    }

    /// The first appends go out with the call, and do not wait for it to be accepted.
    async fn open_stream(
        &self,
        appends: mpsc::UnboundedReceiver<peer::AppendEntriesRequest>,
    ) -> Result<Streaming<peer::AppendEntriesResponse>, Status> {
        let mut client = self
            .client()
            .map_err(|error| Status::unavailable(error.to_string()))?;
        let request = self
            .directories
            .request(self.target, UnboundedReceiverStream::new(appends));

        let opened = client.append_stream(request).await?;
        self.record_directory(opened.metadata()).await?;
        Ok(opened.into_inner())
    }

    /// Records the directory that a response came from. Until then, the response must not count.
    async fn record_directory(&self, response: &MetadataMap) -> Result<(), Status> {
        let (node, id) = match Announcement::from_metadata(response) {
            Some(announced) => (announced.node_id, announced.own),
            None if self.directories.known().contains(&self.target) => return Ok(()),
            // Release 0.6.0 names its directory only in its status.
            None => {
                let client = self.client();
                let mut client = client.map_err(|error| Status::unavailable(error.to_string()))?;
                let response = client.get_status(peer::GetStatusRequest::default()).await?;
                let peer::GetStatusResponse {
                    status, directory, ..
                } = response.into_inner();
                if status.unwrap_or_default().apply_version_known < PEER_APPLY_VERSION_MIN {
                    return Err(Status::failed_precondition(TOO_OLD));
                }
                (self.target, directory)
            }
        };

        let target = self.target;
        if node == target {
            let ids = [(node, id.clone())].into_iter();
            self.directories.learn(ids).await?;
        }
        if node != target || id.is_empty() || self.directories.contradicts(node, &id) {
            let message = format!("the response is not from the data directory of node {target}");
            return Err(Status::failed_precondition(message));
        }
        Ok(())
    }

    /// Records the directories that a voter knows, so that a new leader has them before it calls those
    /// members. `candidate_last` is the end of this node's log.
    async fn record_voter(
        &self,
        response: &Response<peer::VoteResponse>,
        candidate_last: Option<&peer::LogId>,
    ) -> Result<(), Status> {
        // A founder that no leader has reached looks like one that has lost its disk. Its vote could
        // elect a node that lacks what it once acknowledged, so it counts only in the first election.
        let has_followed = |last: Option<&peer::LogId>| last.is_some_and(|it| it.index > 0);
        if has_followed(candidate_last)
            && !has_followed(response.get_ref().last.as_ref())
            && !self.directories.known().contains(&self.target)
        {
            let message = "a member's vote does not count, because no leader has reached it yet: \
                           start the other members";
            tracing::warn!(node = self.target, "{message}");
            return Err(Status::failed_precondition(message));
        }

        self.record_directory(response.metadata()).await?;
        let announced = Announcement::from_metadata(response.metadata());
        let ids = announced.into_iter().flat_map(|it| it.others);
        Ok(self.directories.learn(ids).await?)
    }

    async fn request_vote(
        &self,
        request: peer::VoteRequest,
        option: &RPCOption,
    ) -> RpcResult<VoteResponse<TypeConfig>> {
        let last = request.last;
        let request = self.directories.request(self.target, request);

        let mut client = self.client()?;
        let call = async {
            let response = client.request_vote(request).await?;
            self.record_voter(&response, last.as_ref()).await?;
            Ok(response)
        };
        let response = within(option.hard_ttl(), call).await;
        let response = response.map_err(|status| unreachable(&status))?;
        Ok(convert::parse_vote_response(response).map_err(|error| unusable(&error))?)
    }

    fn record_result<T>(&self, result: &RpcResult<T>) {
        match result {
            Ok(_) => self.reach.succeeded(),
            Err(error) => self.reach.failed(error),
        }
    }
}

async fn within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(timeout, call).await {
        Ok(response) => response.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}

impl RaftNetworkV2<TypeConfig> for PeerConnection {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let timeout = self.stream_timeout.unwrap_or(self.heartbeat_timeout);
        let result = self.append(rpc, timeout).await;

        self.record_result(&result);
        result
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Some(timeout) = self.stream_timeout else {
            return stream_append_sequential(self, appends, option);
        };

        let (requests, sent) = mpsc::unbounded_channel();
        let connection = &*self;
        let responses = stream::once(connection.open_stream(sent)).try_flatten();

        let results = pipeline(appends, requests, responses.boxed(), timeout);
        let results = results.inspect(move |result| connection.record_result(result));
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
        let request = peer::VoteRequest {
            only_asks: true,
            ..convert::vote_request(&rpc)
        };
        self.request_vote(request, &option).await
    }

    /// Calls only the successor. The other voters learn of the transfer from its request for a vote.
    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<TypeConfig>> {
        if *rpc.to_node_id() == self.target {
            let request = self
                .directories
                .request(self.target, convert::take_over_request(&rpc));
            let response = within(option.hard_ttl(), self.client()?.take_over(request)).await;
            response.map_err(|status| unreachable(&status))?;
        }
        Ok(Ok(()))
    }

    /// Sends the snapshot's files. Dropping the call stops the reader too.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // A snapshot is acknowledged too. The next heartbeat records the directory.
        if !self.directories.known().contains(&self.target) {
            return Err(Unreachable::from_string("its data directory is not known yet").into());
        }

        let client = self
            .client()
            .inspect_err(|error| self.reach.snapshot_failed(error))?;
        let sending = transfer::sender::send(client, vote, snapshot, option.hard_ttl(), |chunks| {
            self.directories.request(self.target, chunks)
        });

        tokio::select! {
            sent = sending => sent.inspect_err(|error| self.reach.snapshot_failed(error)),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(BACKOFF)))
    }
}

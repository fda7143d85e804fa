use std::{collections::BTreeMap, fmt::Display, future::Future, sync::Arc, time::Duration};

use openraft::{
    OptionalSend, RaftNetwork, RaftNetworkFactory, Snapshot, Vote,
    error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
    },
};
use proofline_proto::peer::peer_client::PeerClient;
use tonic::{Status, transport::Channel};

use super::{
    PeerError,
    append_stream::{AppendTarget, AppendTransport},
    convert,
    reachability::{Reachability, root_cause},
    transfer, unreachable, unusable,
};
use crate::{
    member::AddressBook,
    net::tls::{AddressError, Transport},
    raft::{
        elections::LeaderLiveness,
        replica::{Member, TypeConfig},
    },
    storage::directories::DirectoryIds,
};

/// Largest message between nodes. An append carries 4 MiB, or one group, which is bounded where
/// groups are made.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Backoff after a call that did not reach its node. Raft's own default is longer than an election
/// timeout.
const BACKOFF: Duration = Duration::from_millis(100);

/// Makes the connections on which Raft calls the other nodes.
#[derive(Clone, Debug)]
pub struct PeerNetwork {
    transport: Transport,
    leads: LeaderLiveness,
    directories: DirectoryIds,
    addresses: AddressBook,
    /// By node, and by the address that it was reached at.
    reaches: BTreeMap<(u64, String), Arc<Reachability>>,
}

impl PeerNetwork {
    /// Creates the network from the transport, this node's leader status, and the peers' data
    /// directory ids.
    #[must_use]
    pub fn new(transport: Transport, leads: LeaderLiveness, directories: DirectoryIds) -> Self {
        Self {
            transport,
            leads,
            directories,
            addresses: AddressBook::default(),
            reaches: BTreeMap::new(),
        }
    }

    /// Calls the members at their configured addresses.
    #[must_use]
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
            leads: self.leads.clone(),
            directories: self.directories.clone(),
            reach: Arc::clone(reach),
            is_in_flight: false,
            appending: AppendTransport::Closed,
        }
    }
}

/// Raft's connection to one node. It connects lazily, and reconnects after a failure.
#[derive(Debug)]
pub struct PeerConnection {
    target: u64,
    channel: Result<Channel, AddressError>,
    leads: LeaderLiveness,
    directories: DirectoryIds,
    reach: Arc<Reachability>,
    /// Set during a call. If it is still set at the next one, the caller timed out.
    is_in_flight: bool,
    appending: AppendTransport,
}

impl PeerConnection {
    /// Returns another connection to the same node, over the same channel.
    fn duplicate(&self) -> Self {
        let (channel, leads, directories) = (
            self.channel.clone(),
            self.leads.clone(),
            self.directories.clone(),
        );
        Self {
            channel,
            leads,
            directories,
            reach: Arc::clone(&self.reach),
            appending: AppendTransport::Closed,
            ..*self
        }
    }

    fn client(&self) -> Result<PeerClient<Channel>, Unreachable> {
        let channel = self.channel.as_ref().map_err(Unreachable::new)?;
        Ok(PeerClient::new(channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    async fn append(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<u64>, AppendRpcError> {
        let request = convert::append_request(rpc).map_err(AppendRpcError::Unusable)?;
        let to = AppendTarget {
            client: self.client().map_err(AppendRpcError::Address)?,
            node: self.target,
            directories: &self.directories,
        };
        let (response, next) = std::mem::take(&mut self.appending)
            .send(request, to)
            .await
            .map_err(AppendRpcError::Unreached)?;
        self.appending = next;
        convert::parse_append_response(response).map_err(AppendRpcError::Unusable)
    }
}

/// Why an append RPC failed.
enum AppendRpcError {
    Address(Unreachable),
    Unreached(Status),
    Unusable(PeerError),
}

impl Display for AppendRpcError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(error) => error.fmt(out),
            Self::Unreached(status) => out.write_str(&root_cause(status)),
            Self::Unusable(error) => error.fmt(out),
        }
    }
}

impl From<AppendRpcError> for RPCError<u64, Member, RaftError<u64>> {
    fn from(error: AppendRpcError) -> Self {
        match error {
            AppendRpcError::Address(error) => error.into(),
            AppendRpcError::Unreached(status) => unreachable(&status).into(),
            AppendRpcError::Unusable(error) => unusable(&error).into(),
        }
    }
}

impl RaftNetwork<TypeConfig> for PeerConnection {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, Member, RaftError<u64>>> {
        if std::mem::replace(&mut self.is_in_flight, true) {
            self.reach.failed(&"no answer in time");
        }
        let answered = self.append(rpc).await;
        self.is_in_flight = false;
        match answered {
            Ok(response) => {
                self.reach.succeeded();
                Ok(response)
            }
            Err(error) => {
                self.reach.failed(&error);
                Err(error.into())
            }
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, Member, RaftError<u64>>> {
        let request = self
            .directories
            .request(self.target, convert::vote_request(&rpc));
        let response = self
            .client()?
            .request_vote(request)
            .await
            .map_err(|status| unreachable(&status))?;
        Ok(
            convert::parse_vote_response(response.into_inner())
                .map_err(|error| unusable(&error))?,
        )
    }

    /// Sends the snapshot's files. Dropping the call stops the reader too.
    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let client = self
            .client()
            .inspect_err(|error| self.reach.snapshot_failed(error))?;
        let sending = transfer::sender::send(client, vote, snapshot, option.hard_ttl(), |chunks| {
            self.directories.request(self.target, chunks)
        });
        tokio::select! {
            sent = sending => sent.inspect_err(|error| self.reach.snapshot_failed(error)),
            higher = send_heartbeats(self.duplicate(), vote, &self.leads) => Ok(SnapshotResponse::new(higher)),
            closed = cancel => Err(closed.into()),
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

/// Sends heartbeats under `vote` to a follower that is receiving a snapshot, until it reports a
/// higher vote, which is returned.
///
/// openraft sends nothing else to such a follower unless something is committed meanwhile (0.9.25:
/// heartbeats are sent only when nothing is in flight). If only that follower and the leader
/// remain, nothing is committed: the follower would start an election mid-transfer, depose the
/// leader, and never receive a snapshot that takes longer than the election timeout.
///
/// Sends only while Raft confirms that this node `leads`: a leader with a hung disk must not
/// prevent elections.
pub async fn send_heartbeats(
    mut node: impl RaftNetwork<TypeConfig>,
    vote: Vote<u64>,
    leads: &LeaderLiveness,
) -> Vote<u64> {
    let heartbeat = leads.heartbeat();
    loop {
        tokio::time::sleep(heartbeat).await;
        if !leads.now() {
            continue;
        }
        let sign = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let answer = tokio::time::timeout(
            heartbeat,
            node.append_entries(sign, RPCOption::new(heartbeat)),
        )
        .await;
        match answer {
            Ok(Ok(AppendEntriesResponse::HigherVote(higher))) if higher > vote => return higher,
            Ok(_) | Err(_) => {}
        }
    }
}

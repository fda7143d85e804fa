//! The client for non-Raft calls to other nodes: forwarded submissions, cosignatures, clocks and
//! status.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwap;
use openraft::{Instant as _, async_runtime::WatchReceiver as _};
use proofline_ledger::TreeSize;
use proofline_proto::peer::{
    CheckCommitmentRequest, CosignRequest, CosignResponse, GetStatusRequest, GetStatusResponse,
    HeldPayload, ListPayloadsRequest, ListPayloadsResponse, Opinion, OutletProblem, PayloadPlace,
    ProposeRequest, ProposeResponse, PublishedCheckpoint, peer_client::PeerClient,
};
use proofline_proto::{
    Reason, peer,
    v1::{
        AcceptClockRequest, GetErasureRequest, NodeClock, NodeErasure, PayloadResult,
        PayloadStatus, StateCommitment,
    },
};
use tonic::{Status, Streaming, transport::Channel};

use crate::{
    member::AddressBook,
    net::{
        status::retryable_status,
        tls::{self, Transport},
    },
    raft::{
        leadership::leader_timeout,
        replica::{Member, Raft, RaftTimeouts},
        transport::MESSAGE_BYTES_MAX,
    },
};

/// A cached connection and its member.
#[derive(Clone, Debug)]
struct CachedChannel {
    member: Member,
    channel: Channel,
}

/// A caller's membership status, according to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerMembership {
    /// It is a member.
    Member,
    /// This node knows no membership yet: it is waiting to be added.
    MembershipUnknown,
    /// It is not a member, and a member is the leader.
    NonMemberWithLeader,
    /// It is not a member, and this node knows no leader, so its membership may be stale.
    NonMember,
}

/// Calls the members of the cluster. Clones are cheap; connections are opened lazily and cached.
#[derive(Clone)]
pub struct Peers {
    node_id: u64,
    raft: Raft,
    transport: Transport,
    addresses: AddressBook,
    channels: Arc<ArcSwap<BTreeMap<u64, CachedChannel>>>,
}

impl Peers {
    /// Creates the client for the node `node_id`. Membership comes from `raft`.
    pub fn new(node_id: u64, raft: Raft, transport: Transport) -> Self {
        Self {
            node_id,
            raft,
            transport,
            addresses: AddressBook::default(),
            channels: Arc::default(),
        }
    }

    /// Calls the members at their configured addresses.
    pub fn with_addresses(self, addresses: AddressBook) -> Self {
        Self { addresses, ..self }
    }

    /// Returns the id of this node.
    pub fn node_id(&self) -> u64 {
        self.node_id
    }

    pub(crate) fn timeouts(&self) -> RaftTimeouts {
        RaftTimeouts::from_raft(&self.raft)
    }

    /// Returns the ids of the voters, as this node knows the membership.
    pub fn voters(&self) -> Vec<u64> {
        self.raft
            .metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .voter_ids()
            .collect()
    }

    /// Returns every member with its address, as this node knows the membership.
    pub fn members(&self) -> BTreeMap<u64, Member> {
        self.raft
            .metrics()
            .borrow_watched()
            .membership_config
            .nodes()
            .map(|(id, member)| (*id, self.addresses.locate(*id, member)))
            .collect()
    }

    /// Returns the ids of the members but this node.
    pub(crate) fn others(&self) -> impl Iterator<Item = u64> + use<> {
        let own = self.node_id;
        self.members().into_keys().filter(move |node| *node != own)
    }

    /// Forwards a submission to the leader.
    ///
    /// # Errors
    /// The leader's refusal, or `UNAVAILABLE` when it cannot be reached.
    pub async fn propose(
        &self,
        leader: u64,
        request: ProposeRequest,
    ) -> Result<ProposeResponse, Status> {
        Ok(self.client(leader)?.propose(request).await?.into_inner())
    }

    /// Forwards a collector's stream to the leader.
    pub async fn propose_stream(
        &self,
        leader: u64,
        requests: impl futures::Stream<Item = ProposeRequest> + Send + 'static,
    ) -> Result<Streaming<ProposeResponse>, Status> {
        Ok(self
            .client(leader)?
            .propose_stream(requests)
            .await?
            .into_inner())
    }

    /// Tells a member that its system clock is right.
    pub(crate) async fn accept_clock(
        &self,
        node: u64,
        request: AcceptClockRequest,
    ) -> Result<NodeClock, Status> {
        Ok(self.client(node)?.accept_clock(request).await?.into_inner())
    }

    /// Asks a voter to cosign.
    ///
    /// # Errors
    /// The voter's refusal, or `UNAVAILABLE` when it cannot be reached.
    pub async fn cosign(
        &self,
        voter: u64,
        request: CosignRequest,
    ) -> Result<CosignResponse, Status> {
        Ok(self.client(voter)?.cosign(request).await?.into_inner())
    }

    /// Asks a voter to verify a state commitment.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached, or has no opinion.
    pub async fn check_commitment(
        &self,
        voter: u64,
        commitment: StateCommitment,
    ) -> Result<Opinion, Status> {
        let request = CheckCommitmentRequest {
            commitment: Some(commitment),
        };
        Ok(self
            .client(voter)?
            .check_commitment(request)
            .await?
            .into_inner()
            .opinion())
    }

    /// Fetches a node's status.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached.
    pub async fn status(&self, node: u64) -> Result<GetStatusResponse, Status> {
        Ok(self
            .client(node)?
            .get_status(GetStatusRequest::default())
            .await?
            .into_inner())
    }

    /// Fetches the table of clients of another node. Releases up to 0.5.0 have none.
    pub(crate) async fn clients(
        &self,
        node: u64,
    ) -> Result<Vec<proofline_proto::v1::ClientStatus>, Status> {
        let request = GetStatusRequest {
            outlets: false,
            clients: true,
        };
        let response = self.client(node)?.get_status(request).await?;
        Ok(response.into_inner().clients)
    }

    /// Asks the leader for the size of the log, once a majority has confirmed that it leads.
    pub(crate) async fn read_index(&self, leader: u64) -> Result<TreeSize, Status> {
        let response = self
            .client(leader)?
            .get_read_index(peer::GetReadIndexRequest {})
            .await?;
        Ok(TreeSize(response.into_inner().tree_size))
    }

    /// Returns the sizes that those of `nodes` have applied which answer in time, largest first.
    pub(crate) async fn applied_sizes(&self, nodes: &[u64], own: TreeSize) -> Vec<TreeSize> {
        let size_of = |node: u64| async move {
            if node == self.node_id {
                return Some(own);
            }
            let response = tokio::time::timeout(self.timeouts().lease(), self.status(node)).await;
            Some(TreeSize(response.ok()?.ok()?.status?.tree_size))
        };

        let sizes = futures::future::join_all(nodes.iter().copied().map(size_of)).await;
        let mut sizes: Vec<_> = sizes.into_iter().flatten().collect();
        sizes.sort_unstable_by_key(|size| std::cmp::Reverse(*size));
        sizes
    }

    /// Sends this node's published checkpoint to another node, and returns that node's.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached.
    pub async fn exchange(
        &self,
        node: u64,
        own: PublishedCheckpoint,
    ) -> Result<PublishedCheckpoint, Status> {
        Ok(self
            .client(node)?
            .exchange_checkpoint(own)
            .await?
            .into_inner())
    }

    /// Asks a node which outlets it could not send to.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached.
    pub async fn outlet_problems(&self, node: u64) -> Result<Vec<OutletProblem>, Status> {
        Ok(self
            .client(node)?
            .get_status(GetStatusRequest {
                outlets: true,
                clients: false,
            })
            .await?
            .into_inner()
            .outlets)
    }

    /// Fetches a payload from a node.
    ///
    /// # Errors
    /// `NOT_FOUND` when it has none, or `UNAVAILABLE` when it cannot be reached.
    pub async fn fetch_payload(
        &self,
        node: u64,
        location: PayloadPlace,
    ) -> Result<HeldPayload, Status> {
        Ok(self
            .client(node)?
            .fetch_payload(location)
            .await?
            .into_inner())
    }

    /// Replicates payloads to a node. On return: those without an error are on that node's disk.
    pub(crate) async fn store_payloads(
        &self,
        node: u64,
        payloads: Vec<HeldPayload>,
    ) -> Result<Vec<PayloadStatus>, Status> {
        Ok(self
            .client(node)?
            .store_payloads(peer::StorePayloadsRequest { payloads })
            .await?
            .into_inner()
            .statuses)
    }

    /// Like [`Self::fetch_payload`], for a batch.
    pub(crate) async fn fetch_payloads(
        &self,
        node: u64,
        places: Vec<PayloadPlace>,
    ) -> Result<Vec<PayloadResult>, Status> {
        Ok(self
            .client(node)?
            .fetch_payloads(peer::FetchPayloadsRequest { places })
            .await?
            .into_inner()
            .results)
    }

    /// Lists the payloads that a node has stored.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached.
    pub async fn list_payloads(
        &self,
        node: u64,
        request: ListPayloadsRequest,
    ) -> Result<ListPayloadsResponse, Status> {
        Ok(self
            .client(node)?
            .list_payloads(request)
            .await?
            .into_inner())
    }

    /// Fetches a node's progress on an erasure.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached.
    pub async fn node_erasure(
        &self,
        node: u64,
        request: GetErasureRequest,
    ) -> Result<NodeErasure, Status> {
        Ok(self
            .client(node)?
            .get_node_erasure(request)
            .await?
            .into_inner())
    }

    /// Returns the digests of the root certificates for peers.
    pub(crate) fn root_digests(&self) -> Result<Vec<Vec<u8>>, tls::CredentialsError> {
        let Transport::Mutual { credentials, .. } = &self.transport else {
            return Ok(Vec::new());
        };
        credentials.files().root_digests()
    }

    /// Returns a number that rises while a member writes or checks a snapshot.
    pub(crate) async fn snapshot_steps(&self, node: u64) -> Result<u64, Status> {
        Ok(self
            .client(node)?
            .get_arrivals(peer::GetArrivalsRequest::default())
            .await?
            .into_inner()
            .steps)
    }

    /// Asks a member to prepare for the next log.
    pub(crate) async fn prepare_log(
        &self,
        node: u64,
        log_public_key: Vec<u8>,
    ) -> Result<proofline_proto::v1::Readiness, Status> {
        Ok(self
            .client(node)?
            .prepare_log(peer::PrepareLogRequest { log_public_key })
            .await?
            .into_inner())
    }

    /// Asks a member for the files of an ended log.
    pub(crate) async fn fetch_ended_log(
        &self,
        node: u64,
        log: u32,
    ) -> Result<Streaming<peer::SnapshotChunk>, Status> {
        Ok(self
            .client(node)?
            .fetch_ended_log(peer::FetchEndedLogRequest { log })
            .await?
            .into_inner())
    }

    /// Asks a member for the keys that every node has.
    pub(crate) async fn shared_keys(
        &self,
        node: u64,
        request: peer::GetSharedKeysRequest,
    ) -> Result<peer::GetSharedKeysResponse, Status> {
        Ok(self
            .client(node)?
            .get_shared_keys(request)
            .await?
            .into_inner())
    }

    /// Fetches the status of a node that is not a member yet.
    ///
    /// # Errors
    /// `UNAVAILABLE` when it cannot be reached, or is not the node that its certificate must name.
    pub async fn probe(&self, member: &Member) -> Result<GetStatusResponse, Status> {
        let channel = self
            .transport
            .channel(member)
            .map_err(|error| retryable_status(Reason::MemberUnreachable, error.to_string()))?;
        Ok(PeerClient::new(channel)
            .get_status(GetStatusRequest::default())
            .await?
            .into_inner())
    }

    /// Tells whether a caller's certificate names a node of this node's trust domain, or there are
    /// no certificates.
    pub fn is_node_of_domain(&self, caller: &tls::Caller) -> bool {
        match (&self.transport, &caller.identity) {
            (Transport::Plaintext, _) => true,
            (Transport::Mutual { identity: own, .. }, Some(identity)) => {
                identity.node_name().is_some() && identity.trust_domain() == own.trust_domain()
            }
            (Transport::Mutual { .. }, None) => false,
        }
    }

    /// Returns the membership status of the node with this name.
    pub fn membership_of(&self, name: &str) -> PeerMembership {
        let metrics = self.raft.metrics();
        let seen = metrics.borrow_watched();
        let members = seen.membership_config.membership();
        if members.nodes().next().is_none() {
            return PeerMembership::MembershipUnknown;
        }
        if members.nodes().any(|(_, member)| member.name == name) {
            return PeerMembership::Member;
        }
        let is_heard = seen
            .last_leader_contact
            .is_some_and(|at| at.elapsed() < leader_timeout(&self.raft));
        let is_led = (is_heard || seen.current_leader == Some(self.node_id))
            && seen
                .current_leader
                .is_some_and(|leader| members.nodes().any(|(id, _)| *id == leader));
        if is_led {
            PeerMembership::NonMemberWithLeader
        } else {
            PeerMembership::NonMember
        }
    }

    fn client(&self, node: u64) -> Result<PeerClient<Channel>, Status> {
        let members = self.members();
        let member = members.get(&node).ok_or_else(|| {
            retryable_status(Reason::NotAMember, format!("node {node} is not a member"))
        })?;
        let channel = match self
            .channels
            .load()
            .get(&node)
            .filter(|line| line.member == *member)
        {
            Some(line) => line.channel.clone(),
            None => self.connect(node, member)?,
        };
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    fn connect(&self, node: u64, member: &Member) -> Result<Channel, Status> {
        let channel = self
            .transport
            .channel(member)
            .map_err(|error| retryable_status(Reason::MemberUnreachable, error.to_string()))?;
        let line = CachedChannel {
            member: member.clone(),
            channel: channel.clone(),
        };
        self.channels.rcu(|lines| {
            let mut lines = BTreeMap::clone(lines);
            lines.insert(node, line.clone());
            lines
        });
        Ok(channel)
    }
}

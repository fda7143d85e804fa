//! The `Peer` service: Raft, forwarded submissions, cosignatures, status.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _};
use openraft::{ServerState, async_runtime::WatchReceiver as _};
use proofline_ledger::{Hash, TreeSize, indexed_commitment, limits::APPLY_VERSION, listing};
use proofline_proto::{
    Reason,
    peer::{
        AppendEntriesRequest, AppendEntriesResponse, CheckCommitmentRequest,
        CheckCommitmentResponse, CosignRequest, CosignResponse, GetSharedKeysRequest,
        GetSharedKeysResponse, GetStatusRequest, GetStatusResponse, HeldPayload,
        InstallSnapshotResponse, ListPayloadsRequest, ListPayloadsResponse, PayloadPlace,
        ProposeRequest, ProposeResponse, PublishedCheckpoint, SnapshotChunk, TakeOverRequest,
        TakeOverResponse, VoteRequest, VoteResponse, item, peer_server::Peer,
    },
    v1::{AcceptClockRequest, GetErasureRequest, NodeClock, NodeErasure, NodeRole, NodeStatus},
};
use proofline_proto::{
    peer::{
        FetchEndedLogRequest, FetchPayloadsRequest, GetArrivalsRequest, GetArrivalsResponse,
        GetReadIndexRequest, GetReadIndexResponse, PrepareLogRequest, StorePayloadsRequest,
    },
    v1::{PutPayloadsResponse, ReadPayloadsResponse, Readiness},
};
use tonic::{Request, Status, Streaming};

use super::{
    NodeContext,
    service::grpc_service,
    status::{denied, refused, retryable_status},
};
use crate::{
    checkpoint::cosigner::CosignError,
    failure::Failure,
    net::tls,
    raft::{
        clock_guard::{ClockVerdict, unix_ns},
        inbox::SubmissionError,
        peer_client::PeerMembership,
        replica::{Member, stopped},
        transport::{self, PeerError},
    },
    storage::{
        directories::{Announcement, DirectoryMatch},
        signed_tree::SignedTree,
        state::StateDb,
    },
};

/// How long a node without a log tolerates calls meant for another data directory before it exits.
const WRONG_DIRECTORY_TIMEOUT: Duration = Duration::from_secs(3);

/// The service between nodes. The listener requires a peer certificate, and this service requires
/// membership, with two exceptions:
///
/// - a node that knows no membership is waiting to be added, and cannot know the node that adds it;
/// - Raft RPCs from non-members are accepted while no member leads: all the members that this node
///   knows may have been replaced while it was down, and it could not learn of that otherwise. Raft
///   checks by terms what the cluster decided meanwhile.
#[derive(Clone)]
pub struct PeerService(NodeContext);

impl PeerService {
    pub(super) fn new(api: NodeContext) -> Self {
        Self(api)
    }

    fn check_caller<T>(&self, request: &Request<T>, kind: PeerCallKind) -> Result<(), Status> {
        self.check(request.extensions().get(), kind)
    }

    fn check(&self, caller: Option<&tls::Caller>, kind: PeerCallKind) -> Result<(), Status> {
        let identity = match caller.map(|caller| (caller.channel, &caller.identity)) {
            Some((tls::Channel::Plaintext, _)) => return Ok(()),
            Some((tls::Channel::Tls, Some(identity))) => identity,
            Some((tls::Channel::Tls, None)) | None => {
                return Err(Status::unauthenticated(
                    "the peer certificate carries no SPIFFE id",
                ));
            }
        };

        let name = identity.node_name().unwrap_or_default();
        match (self.0.peers.membership_of(name), kind) {
            (PeerMembership::Member | PeerMembership::MembershipUnknown, _)
            | (PeerMembership::NonMember, PeerCallKind::Raft) => Ok(()),
            (PeerMembership::NonMember, PeerCallKind::Service)
            | (PeerMembership::NonMemberWithLeader, _) => {
                tracing::warn!(%identity, "rejected a caller that is not a member");
                Err(denied(
                    Reason::NotAMember,
                    format!("{identity} is not a member of this cluster"),
                ))
            }
        }
    }

    /// Rejects calls meant for another data directory. If they persist, a node without a log exits:
    /// it was initialized with the id of a node that ran before. A single call may be meant for a
    /// previous owner of this address.
    fn check_target_directory<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let DirectoryMatch::Another { duration } =
            self.0.directories.match_request(request.metadata())
        else {
            return Ok(());
        };

        let node_id = self.0.peers.node_id();
        if duration >= WRONG_DIRECTORY_TIMEOUT {
            let last_log_index = self.0.raft.metrics().borrow_watched().last_log_index;
            if last_log_index.unwrap_or_default() == 0 {
                self.0
                    .failures
                    .report(Failure::DirectoryReplaced { node_id });
            }
        }

        Err(refused(
            Reason::OtherDirectory,
            format!(
                "the data directory of node {node_id} has been replaced since the caller last \
                 knew it"
            ),
        ))
    }

    /// Rejects a caller that is known with another data directory. Returns what it announces.
    fn check_caller_directory<T>(
        &self,
        request: &Request<T>,
    ) -> Result<Option<Announcement>, Status> {
        match Announcement::from_metadata(request.metadata()) {
            Some(caller) if self.0.directories.contradicts(caller.node_id, &caller.own) => {
                let node = caller.node_id;
                let message = format!("node {node} of this cluster had another data directory");
                Err(refused(Reason::OtherDirectory, message))
            }
            announcement => Ok(announcement),
        }
    }

    /// Checks a leader's call, and records the directories that it knows.
    fn admit_leader<T>(
        &self,
        request: &Request<T>,
    ) -> Result<impl Future<Output = Result<(), Status>> + use<'_, T>, Status> {
        self.check_caller(request, PeerCallKind::Raft)?;
        self.check_target_directory(request)?;
        let announcement = self.check_caller_directory(request)?;

        Ok(async move {
            let ids = announcement.into_iter().flat_map(Announcement::into_ids);
            self.0.directories.learn(ids).await.map_err(|error| {
                Status::unavailable(format!("cannot record the members' directories: {error}"))
            })
        })
    }

    async fn append(&self, request: AppendEntriesRequest) -> Result<AppendEntriesResponse, Status> {
        let response = transport::append_entries(&self.0.raft, &self.0.newest_origin(), request)
            .await
            .map_err(|error| peer_status(&error))?;
        Ok(AppendEntriesResponse {
            commit_may_wait: !self.0.waiters.are_expected(),
            ..response
        })
    }

    /// Returns the member that sent a checkpoint, or 0 for a non-member: by its certificate, or by
    /// its own claim without TLS.
    fn sender(&self, request: &Request<PublishedCheckpoint>) -> u64 {
        let identity = request
            .extensions()
            .get::<tls::Caller>()
            .and_then(|caller| caller.identity.as_ref());
        let Some(identity) = identity else {
            return request.get_ref().node_id;
        };

        let is_sender = |member: &Member| Some(member.name.as_str()) == identity.node_name();
        self.0
            .peers
            .members()
            .into_iter()
            .find(|(_, member)| is_sender(member))
            .map_or(0, |(node, _)| node)
    }
}

/// What a call between nodes is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerCallKind {
    /// Consensus: log, votes, snapshots.
    Raft,
    /// Anything else.
    Service,
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type ProposeResponseStream = ResponseStream<ProposeResponse>;

grpc_service! {
    impl Peer for PeerService {
        type AppendStreamStream = ResponseStream<AppendEntriesResponse>;
        type ProposeStreamStream = ProposeResponseStream;
        type FetchEndedLogStream = ResponseStream<SnapshotChunk>;

        fn append_entries(AppendEntriesRequest) -> AppendEntriesResponse;
        fn append_stream(Streaming<AppendEntriesRequest>) -> ResponseStream<AppendEntriesResponse>;
        fn request_vote(VoteRequest) -> VoteResponse;
        fn take_over(TakeOverRequest) -> TakeOverResponse;
        fn install_snapshot(Streaming<SnapshotChunk>) -> InstallSnapshotResponse;
        fn get_arrivals(GetArrivalsRequest) -> GetArrivalsResponse;
        fn propose(ProposeRequest) -> ProposeResponse;
        fn propose_stream(Streaming<ProposeRequest>) -> ProposeResponseStream;
        fn get_read_index(GetReadIndexRequest) -> GetReadIndexResponse;
        fn cosign(CosignRequest) -> CosignResponse;
        fn check_commitment(CheckCommitmentRequest) -> CheckCommitmentResponse;
        fn get_status(GetStatusRequest) -> GetStatusResponse;
        fn accept_clock(AcceptClockRequest) -> NodeClock;
        fn exchange_checkpoint(PublishedCheckpoint) -> PublishedCheckpoint;
        fn fetch_payload(PayloadPlace) -> HeldPayload;
        fn store_payloads(StorePayloadsRequest) -> PutPayloadsResponse;
        fn fetch_payloads(FetchPayloadsRequest) -> ReadPayloadsResponse;
        fn list_payloads(ListPayloadsRequest) -> ListPayloadsResponse;
        fn get_node_erasure(GetErasureRequest) -> NodeErasure;
        fn prepare_log(PrepareLogRequest) -> Readiness;
        fn fetch_ended_log(FetchEndedLogRequest) -> ResponseStream<SnapshotChunk>;
        fn get_shared_keys(GetSharedKeysRequest) -> GetSharedKeysResponse;
    }
}

impl PeerService {
    async fn append_entries(
        &self,
        request: Request<AppendEntriesRequest>,
    ) -> Result<AppendEntriesResponse, Status> {
        self.admit_leader(&request)?.await?;
        self.append(request.into_inner()).await
    }

    async fn append_stream(
        &self,
        request: Request<Streaming<AppendEntriesRequest>>,
    ) -> Result<ResponseStream<AppendEntriesResponse>, Status> {
        self.admit_leader(&request)?.await?;

        let call = Arc::new((
            self.clone(),
            request.extensions().get::<tls::Caller>().cloned(),
        ));
        // An open stream would keep this node from shutting down.
        let responses =
            request
                .into_inner()
                .take_until(stopped(&self.0.raft))
                .then(move |request| {
                    let call = Arc::clone(&call);
                    async move {
                        let (rpc, caller) = &*call;
                        // The caller may have been removed since the stream began.
                        rpc.check(caller.as_ref(), PeerCallKind::Raft)?;
                        rpc.append(request?).await
                    }
                });
        Ok(Box::pin(responses))
    }

    async fn request_vote(&self, request: Request<VoteRequest>) -> Result<VoteResponse, Status> {
        self.check_caller(&request, PeerCallKind::Raft)?;
        self.check_target_directory(&request)?;
        self.check_caller_directory(&request)?;

        let last_log_index = self.0.raft.metrics().borrow_watched().last_log_index;
        if last_log_index.is_none() {
            // If this node ran before, its votes were lost. It votes only once a leader has sent it
            // the log.
            return Err(refused(
                Reason::NothingYet,
                "this node has no log yet, so it does not vote",
            ));
        }

        let response = transport::request_vote(&self.0.raft, request.into_inner()).await;
        response.map_err(|error| peer_status(&error))
    }

    async fn take_over(
        &self,
        request: Request<TakeOverRequest>,
    ) -> Result<TakeOverResponse, Status> {
        self.check_caller(&request, PeerCallKind::Raft)?;
        self.check_target_directory(&request)?;
        if self.0.clock.borrow().now() == ClockVerdict::Disagrees {
            return Err(SubmissionError::ClockNotTrusted.into());
        }

        let response = transport::take_over(&self.0.raft, request.into_inner()).await;
        response.map_err(|error| peer_status(&error))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<InstallSnapshotResponse, Status> {
        self.admit_leader(&request)?.await?;
        let response = transport::install_snapshot(&self.0.raft, request.into_inner()).await;
        response.map_err(|error| peer_status(&error))
    }

    async fn get_arrivals(
        &self,
        request: Request<GetArrivalsRequest>,
    ) -> Result<GetArrivalsResponse, Status> {
        self.check_caller(&request, PeerCallKind::Raft)?;
        Ok(transport::arrivals(self.0.state.arrivals(), request.into_inner()).await)
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<ProposeResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;

        let item = submission(request.into_inner())?;
        self.0.submit_here(item).await
    }

    async fn propose_stream(
        &self,
        request: Request<Streaming<ProposeRequest>>,
    ) -> Result<ProposeResponseStream, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        let batches = request.into_inner().map(|request| submission(request?));
        Ok(Box::pin(self.0.stream_here(batches)))
    }

    async fn get_read_index(
        &self,
        request: Request<GetReadIndexRequest>,
    ) -> Result<GetReadIndexResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;

        let size = self.0.read_index_as_leader().await;
        let size = size.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(GetReadIndexResponse { tree_size: size.0 })
    }

    async fn cosign(&self, request: Request<CosignRequest>) -> Result<CosignResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;

        let request = request.into_inner();
        let root = Hash::from_slice(&request.root)
            .ok_or_else(|| Status::invalid_argument("the root is not 32 bytes"))?;
        let tree = SignedTree {
            size: TreeSize(request.size),
            root,
        };

        let cosignature = self.0.cosigner.cosign(tree).await;
        let cosignature = cosignature.map_err(|error| cosign_status(&error))?;
        Ok(CosignResponse {
            unix_s: cosignature.unix_s,
            signature: cosignature.signature.to_vec(),
        })
    }

    async fn check_commitment(
        &self,
        request: Request<CheckCommitmentRequest>,
    ) -> Result<CheckCommitmentResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        let commitment = request
            .into_inner()
            .commitment
            .ok_or_else(|| Status::invalid_argument("no commitment is named"))?;

        let opinion = self.0.checker.opinion(commitment).await;
        let opinion = opinion.ok_or_else(|| {
            Status::unavailable("this node has not computed so much, or has gone beyond it")
        })?;
        Ok(CheckCommitmentResponse {
            opinion: opinion.into(),
        })
    }

    async fn get_status(
        &self,
        request: Request<GetStatusRequest>,
    ) -> Result<GetStatusResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;

        let status = self.0.own_status().await?;
        let outlets = if request.get_ref().outlets {
            self.0.outlet_problems().await?
        } else {
            Vec::new()
        };
        let clients = if request.get_ref().clients {
            let node = self.0.clone();
            self.0.read_applied(move |_| Ok(node.own_clients())).await?
        } else {
            Vec::new()
        };
        Ok(GetStatusResponse {
            clients,
            status: Some(status),
            clock_unix_ns: unix_ns(),
            outlets,
            directory: self.0.directories.own().to_owned(),
        })
    }

    async fn accept_clock(
        &self,
        request: Request<AcceptClockRequest>,
    ) -> Result<NodeClock, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        Ok(self.0.accept_own_clock(request.into_inner()))
    }

    async fn exchange_checkpoint(
        &self,
        request: Request<PublishedCheckpoint>,
    ) -> Result<PublishedCheckpoint, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        let shown_by = self.sender(&request);
        let shown = request.into_inner().checkpoint;

        let gossip = self.0.gossip();
        let own = gossip.published_note().unwrap_or_default();
        if shown != own {
            // In a task of its own, so that the comparison completes even if the caller
            // disconnects.
            drop(tokio::spawn(async move { gossip.compare(shown_by, shown).await }).await);
        }

        Ok(PublishedCheckpoint {
            checkpoint: own,
            node_id: self.0.peers.node_id(),
        })
    }

    async fn fetch_payload(&self, request: Request<PayloadPlace>) -> Result<HeldPayload, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        self.0.payload_here(request.into_inner()).await
    }

    async fn store_payloads(
        &self,
        request: Request<StorePayloadsRequest>,
    ) -> Result<PutPayloadsResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        self.0
            .store_payloads_here(request.into_inner().payloads)
            .await
    }

    async fn fetch_payloads(
        &self,
        request: Request<FetchPayloadsRequest>,
    ) -> Result<ReadPayloadsResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        self.0.payload_batch_here(request.into_inner().places).await
    }

    async fn list_payloads(
        &self,
        request: Request<ListPayloadsRequest>,
    ) -> Result<ListPayloadsResponse, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        self.0.payloads_here(request.into_inner()).await
    }

    async fn get_node_erasure(
        &self,
        request: Request<GetErasureRequest>,
    ) -> Result<NodeErasure, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        self.0.own_erasure(request.get_ref()).await
    }

    async fn prepare_log(&self, request: Request<PrepareLogRequest>) -> Result<Readiness, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;
        Ok(self.0.prepare_log(&request.get_ref().log_public_key).await)
    }

    async fn fetch_ended_log(
        &self,
        request: Request<FetchEndedLogRequest>,
    ) -> Result<ResponseStream<SnapshotChunk>, Status> {
        self.check_caller(&request, PeerCallKind::Service)?;

        let log = request.get_ref().log;
        if self.0.ended_log(log).await?.is_unsigned {
            return Err(retryable_status(
                Reason::LogNotHere,
                format!("this copy of log {log} lacks the collectors' signatures"),
            ));
        }

        let files = self
            .0
            .state
            .ended()
            .files(log)
            .list()
            .map_err(|error| Status::internal(error.to_string()))?;
        Ok(Box::pin(
            transport::stream_files(files)
                .map(Ok)
                .take_until(stopped(&self.0.raft)),
        ))
    }

    async fn get_shared_keys(
        &self,
        request: Request<GetSharedKeysRequest>,
    ) -> Result<GetSharedKeysResponse, Status> {
        // The caller is not a member yet. It is authenticated by a node certificate and a
        // registered node's signature.
        let caller = request.extensions().get::<tls::Caller>();
        if !caller.is_some_and(|caller| self.0.peers.is_node_of_domain(caller)) {
            return Err(denied(
                Reason::NotAMember,
                "the caller's certificate names no node of this trust domain",
            ));
        }

        self.0.share_keys(request.into_inner()).await
    }
}

fn submission(request: ProposeRequest) -> Result<item::Item, Status> {
    request
        .item
        .and_then(|item| item.item)
        .ok_or_else(|| Status::invalid_argument("item is missing"))
}

fn peer_status(error: &PeerError) -> Status {
    match error {
        PeerError::Malformed(_) | PeerError::MalformedMembership(_) | PeerError::InvalidLog(_) => {
            Status::invalid_argument(error.to_string())
        }
        PeerError::NotTakenOver(_) => Status::failed_precondition(error.to_string()),
        PeerError::Stopped(_) => retryable_status(Reason::RaftStopped, error.to_string()),
        PeerError::Transfer(_) => Status::data_loss(error.to_string()),
    }
}

fn cosign_status(error: &CosignError) -> Status {
    match error {
        CosignError::Behind { .. }
        | CosignError::Unconfirmed { .. }
        | CosignError::Unchecked { .. }
        | CosignError::ShuttingDown => retryable_status(Reason::NotYetCosigned, error.to_string()),
        CosignError::OtherRoot { .. }
        | CosignError::Ended(_)
        | CosignError::BehindSigned { .. }
        | CosignError::Inconsistent { .. }
        | CosignError::NotAuthentic(_) => refused(Reason::NotCosigned, error.to_string()),
        CosignError::Store(_) | CosignError::SignedTree(_) | CosignError::Origin(_) => {
            Status::internal(error.to_string())
        }
    }
}

impl NodeContext {
    /// Returns this node's status. Every other node polls it once a second, so it reads only single
    /// rows.
    pub(super) async fn own_status(&self) -> Result<NodeStatus, Status> {
        let node_id = self.peers.node_id();
        let member = self.peers.members().remove(&node_id).unwrap_or_default();
        let read = |applied: &StateDb| Ok((listing::head(applied)?, indexed_commitment(applied)?));
        let (head, indexed) = self.read_applied(read).await?;

        let (state, applied) = {
            let metrics = self.raft.metrics();
            let current = metrics.borrow_watched();
            (
                current.state,
                current.last_applied.map_or(0, |log_id| log_id.index),
            )
        };
        // Raft's own figure is read a moment apart from the state, so the index that belongs to
        // this very head is preferred.
        let exact = self.history.borrow().index_of(head.size);
        let round = self.neighbours.borrow().clone();
        let checkpoint_size = self.published_size().0;
        let commitment_size = self.confirmed.borrow().size.0;
        let last_backup = self.last_backup.get();

        Ok(NodeStatus {
            node_id,
            name: member.name,
            peer_address: member.peer_address,
            client_address: member.client_address,
            role: node_role(state).into(),
            error: String::new(),
            tree_size: head.size.0,
            log_root: head.root.0.to_vec(),
            state_digest: head.state_digest.0.to_vec(),
            applied_log_index: exact.map_or(applied, |index| index.0),
            applied_log_index_exact: exact.is_some(),
            checkpoint_size,
            commitment_size,
            answered_size: indexed.map_or(0, |commitment| commitment.size.0),
            clock_offset_ms: 0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: self.commit.to_owned(),
            payloads: Some(self.payloads.progress()),
            apply_version_known: APPLY_VERSION,
            unreached: round.unreached.to_vec(),
            diverged: round.diverged.to_vec(),
            ended_logs: self
                .state
                .ended()
                .before(head.size.log())
                .into_iter()
                .collect(),
            shared_logs: self.state.ended().only_shared(head.size.log()),
            ending: self.certificates.expiring(),
            moved_logs: self
                .state
                .ended()
                .moved(head.size.log())
                .into_iter()
                .collect(),
            last_backup_unix_ns: last_backup.unix_ns,
            last_backup_content: last_backup.content.into(),
            backups: self.backup_records.all(),
            problems: self.problems(),
            retention_unix_ns: self.payloads.vault().retention_clock().now(),
            unchecked_entries: self.cosigner.unchecked_entries(),
        })
    }
}

fn node_role(state: ServerState) -> NodeRole {
    match state {
        ServerState::Leader => NodeRole::Leader,
        ServerState::Follower => NodeRole::Follower,
        ServerState::Candidate => NodeRole::Candidate,
        ServerState::Learner => NodeRole::Learner,
        ServerState::Shutdown => NodeRole::Unspecified,
    }
}

//! Nodes that talk to each other over real connections.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    num::NonZeroU64,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use openraft::{
    RaftNetworkFactory as _, RaftNetworkV2 as _, ReadPolicy, ServerState,
    async_runtime::WatchReceiver as _,
    network::RPCOption,
    raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest},
    storage::RaftLogStorage as _,
};
use proofline_ledger::RecentKeys;
use proofline_node::{
    failure,
    net::tls::{ConnectionLimiter, Security, Transport, incoming},
    raft::{
        log::RaftLog,
        replica::{
            self, ApplyFeed, ElectionSlice, Group, Member, Progress, Raft, RaftTimeouts,
            SnapshotEntries, StateAt, StateMachine, TypeConfig, raft_config,
        },
        transport::{self, MESSAGE_BYTES_MAX, PeerConnection, PeerNetwork},
    },
    raft_types::Vote,
    storage::{data_dir::DataDir, directories::DirectoryIds, state::StateStore},
};
use proofline_proto::peer::peer_server::{Peer, PeerServer};
use proofline_proto::{peer as message, v1};
use tempfile::TempDir;
use tokio::{
    net::TcpListener,
    runtime::Handle,
    sync::{broadcast, watch},
    task::{self, JoinHandle},
};
use tonic::{Request, Response, Status, Streaming};

use crate::world::{ORIGIN, dir, entry, log_id};

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(20));

/// A running node.
pub(crate) struct Node {
    pub(crate) raft: Raft,
    pub(crate) store: StateStore,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) states: broadcast::Sender<StateAt>,
    pub(crate) keys: RecentKeys,
    pub(crate) member: Member,
    appends: Arc<AppendCounters>,
    threads: Vec<std::thread::JoinHandle<()>>,
    server: Option<JoinHandle<()>>,
    // After `store`: a database that is still open when its directory goes flushes in vain for
    // seconds, on the one thread that flushes for every database of this process.
    root: Option<TempDir>,
    pub(crate) id: u64,
}

impl Drop for Node {
    fn drop(&mut self) {
        task::block_in_place(|| Handle::current().block_on(self.end()));
    }
}

struct TestPeerService {
    raft: Raft,
    origin: Arc<str>,
    directory: String,
    snapshots: SnapshotHandling,
    appends: Arc<AppendCounters>,
}

/// Counts the append calls that a node received.
#[derive(Default)]
struct AppendCounters {
    is_of_release_4: AtomicBool,
    streams: AtomicUsize,
    calls: AtomicUsize,
}

impl AppendCounters {
    /// Returns how many streams and how many single calls were begun.
    fn begun(&self) -> (usize, usize) {
        (
            self.streams.load(Ordering::SeqCst),
            self.calls.load(Ordering::SeqCst),
        )
    }
}

/// How a node handles snapshots.
#[derive(Clone, Copy, PartialEq)]
enum SnapshotHandling {
    Taken,
    /// As in a real node, Raft purges nothing by itself.
    TakenWithoutPurge,
    /// They never finish.
    Held,
}

fn status(error: transport::PeerError) -> Status {
    Status::internal(error.to_string())
}

#[tonic::async_trait]
impl Peer for TestPeerService {
    async fn append_entries(
        &self,
        request: Request<message::AppendEntriesRequest>,
    ) -> Result<Response<message::AppendEntriesResponse>, Status> {
        self.appends.calls.fetch_add(1, Ordering::SeqCst);
        let answer =
            transport::append_entries(&self.raft, &self.origin, request.into_inner()).await;
        answer.map(Response::new).map_err(status)
    }

    type FetchEndedLogStream = BoxStream<'static, Result<message::SnapshotChunk, Status>>;

    async fn fetch_ended_log(
        &self,
        _: Request<message::FetchEndedLogRequest>,
    ) -> Result<Response<Self::FetchEndedLogStream>, Status> {
        Err(Status::unimplemented("no log ends in these tests"))
    }

    type AppendStreamStream = BoxStream<'static, Result<message::AppendEntriesResponse, Status>>;

    async fn append_stream(
        &self,
        request: Request<Streaming<message::AppendEntriesRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        self.appends.streams.fetch_add(1, Ordering::SeqCst);
        let (raft, origin) = (self.raft.clone(), Arc::clone(&self.origin));
        let answers = request
            .into_inner()
            .take_until(replica::stopped(&raft))
            .then(move |request| {
                let (raft, origin) = (raft.clone(), Arc::clone(&origin));
                async move {
                    transport::append_entries(&raft, &origin, request?)
                        .await
                        .map_err(status)
                }
            });
        Ok(Response::new(answers.boxed()))
    }

    async fn request_vote(
        &self,
        request: Request<message::VoteRequest>,
    ) -> Result<Response<message::VoteResponse>, Status> {
        transport::request_vote(&self.raft, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<message::SnapshotChunk>>,
    ) -> Result<Response<message::InstallSnapshotResponse>, Status> {
        if self.snapshots == SnapshotHandling::Held {
            std::future::pending::<()>().await;
        }
        transport::install_snapshot(&self.raft, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn take_over(
        &self,
        request: Request<message::TakeOverRequest>,
    ) -> Result<Response<message::TakeOverResponse>, Status> {
        let response = transport::take_over(&self.raft, request.into_inner()).await;
        response.map(Response::new).map_err(status)
    }

    async fn propose(
        &self,
        _: Request<message::ProposeRequest>,
    ) -> Result<Response<message::ProposeResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    type ProposeStreamStream = futures::stream::Empty<Result<message::ProposeResponse, Status>>;

    async fn propose_stream(
        &self,
        _: Request<Streaming<message::ProposeRequest>>,
    ) -> Result<Response<Self::ProposeStreamStream>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn check_commitment(
        &self,
        _: Request<message::CheckCommitmentRequest>,
    ) -> Result<Response<message::CheckCommitmentResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn cosign(
        &self,
        _: Request<message::CosignRequest>,
    ) -> Result<Response<message::CosignResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_status(
        &self,
        _: Request<message::GetStatusRequest>,
    ) -> Result<Response<message::GetStatusResponse>, Status> {
        // As in release 0.6.0, no other response names the directory.
        Ok(Response::new(message::GetStatusResponse {
            directory: self.directory.clone(),
            status: Some(v1::NodeStatus {
                apply_version_known: if self.appends.is_of_release_4.load(Ordering::SeqCst) {
                    4
                } else {
                    6
                },
                ..Default::default()
            }),
            ..Default::default()
        }))
    }

    async fn accept_clock(
        &self,
        _: Request<v1::AcceptClockRequest>,
    ) -> Result<Response<v1::NodeClock>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_read_index(
        &self,
        _: Request<proofline_proto::peer::GetReadIndexRequest>,
    ) -> Result<Response<proofline_proto::peer::GetReadIndexResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn exchange_checkpoint(
        &self,
        _: Request<message::PublishedCheckpoint>,
    ) -> Result<Response<message::PublishedCheckpoint>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn fetch_payload(
        &self,
        _: Request<message::PayloadPlace>,
    ) -> Result<Response<message::HeldPayload>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn store_payloads(
        &self,
        _: Request<message::StorePayloadsRequest>,
    ) -> Result<Response<v1::PutPayloadsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn fetch_payloads(
        &self,
        _: Request<message::FetchPayloadsRequest>,
    ) -> Result<Response<v1::ReadPayloadsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn list_payloads(
        &self,
        _: Request<message::ListPayloadsRequest>,
    ) -> Result<Response<message::ListPayloadsResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_node_erasure(
        &self,
        _: Request<v1::GetErasureRequest>,
    ) -> Result<Response<v1::NodeErasure>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_arrivals(
        &self,
        _: Request<proofline_proto::peer::GetArrivalsRequest>,
    ) -> Result<Response<proofline_proto::peer::GetArrivalsResponse>, Status> {
        Ok(Response::new(Default::default()))
    }

    async fn prepare_log(
        &self,
        _: Request<proofline_proto::peer::PrepareLogRequest>,
    ) -> Result<Response<proofline_proto::v1::Readiness>, Status> {
        Err(Status::unimplemented("not in this test"))
    }

    async fn get_shared_keys(
        &self,
        _: Request<message::GetSharedKeysRequest>,
    ) -> Result<Response<message::GetSharedKeysResponse>, Status> {
        Err(Status::unimplemented("not in this test"))
    }
}

/// Returns an address that no other node of this process has had. A leader keeps calling a stopped
/// member, and all tests share one origin and the same node IDs: a node that got the stopped
/// member's port would join the cluster of another test.
fn unused_loopback_address() -> Ipv4Addr {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let [high, low] = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    Ipv4Addr::new(127, 1, high, low)
}

impl Node {
    pub(crate) async fn start(id: u64) -> Self {
        Self::start_in(id, tempfile::tempdir().unwrap()).await
    }

    async fn start_in(id: u64, root: TempDir) -> Self {
        Self::start_with(id, root, SnapshotHandling::Taken).await
    }

    async fn start_with(id: u64, root: TempDir, snapshots: SnapshotHandling) -> Self {
        let listener = TcpListener::bind((unused_loopback_address(), 0))
            .await
            .unwrap();
        let member = Member {
            name: format!("node-{id}"),
            peer_address: listener.local_addr().unwrap().to_string(),
            client_address: String::new(),
        };
        let dir: DataDir = dir(root.path(), id);
        let (failures, _) = failure::channel();
        let (store, writer) = StateStore::open(&dir).unwrap();
        let (machine, apply) =
            StateMachine::start(store.clone(), writer, ORIGIN, failures.clone()).unwrap();
        let (progress, states) = (machine.progress(), broadcast::Sender::new(64));
        // Forwarded, so that a test can subscribe when it is ready.
        let ApplyFeed {
            states: mut made,
            keys,
            ..
        } = machine.applies();
        let passed = states.clone();
        tokio::spawn(async move {
            while let Ok(state) = made.recv().await {
                drop(passed.send(state));
            }
        });
        let flushed = store.clone();
        let flush_state = Box::new(move |index| {
            flushed
                .flush_through(index)
                .map_err(|error| error.to_string())
        });
        let (mut journal, journal_thread) = RaftLog::open(&dir, flush_state, failures).unwrap();
        replica::recover(&mut journal, &machine).await.unwrap();
        let slice = ElectionSlice {
            position: id - 1,
            nodes: NonZeroU64::new(3).unwrap(),
            timeouts: RaftTimeouts::DEFAULT,
        };
        let mut config = raft_config(ORIGIN, slice, SnapshotEntries::DEFAULT).unwrap();
        if snapshots != SnapshotHandling::TakenWithoutPurge {
            config.max_in_snapshot_log_to_keep = 0;
        }
        config.purge_batch_size = 1;
        let raft = Raft::new(
            id,
            Arc::new(config),
            network(dir.root(), id),
            journal,
            machine,
        )
        .await
        .unwrap();
        let appends = Arc::<AppendCounters>::default();
        let service = PeerServer::new(TestPeerService {
            raft: raft.clone(),
            origin: Arc::from(ORIGIN),
            directory: format!("of node {id}"),
            snapshots,
            appends: Arc::clone(&appends),
        })
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
        let accepted = incoming(listener, Security::Plaintext, ConnectionLimiter::new(64)).unwrap();
        let server = tokio::spawn(async move {
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(accepted)
                .await
                .unwrap();
        });
        let threads = vec![apply, journal_thread];
        Self {
            raft,
            store,
            progress,
            states,
            keys,
            member,
            appends,
            threads,
            server: Some(server),
            root: Some(root),
            id,
        }
    }

    /// Stops the node; its directory stays.
    async fn stop(mut self) -> TempDir {
        self.end().await;
        self.root.take().unwrap()
    }

    /// Ends everything that holds the databases but the handle to the state.
    async fn end(&mut self) {
        // It may have ended by itself.
        drop(self.raft.shutdown().await);
        if let Some(server) = self.server.take() {
            server.abort();
            drop(server.await);
        }
        for thread in self.threads.drain(..) {
            // A test may have failed for the reason that ended the thread.
            drop(task::spawn_blocking(|| thread.join()).await);
        }
    }

    async fn write(&self, groups: u64) {
        leader(&[self]).await;
        for number in 0..groups {
            let group = Group::new(Bytes::from(format!("no group, but bytes {number}")));
            self.raft.client_write(group).await.unwrap();
        }
    }

    pub(crate) fn last_applied(&self) -> Option<u64> {
        self.store
            .view()
            .position()
            .unwrap()
            .applied
            .map(|at| at.index)
    }

    pub(crate) async fn applied(&self, index: Option<u64>) {
        let reached = self
            .raft
            .wait(TIMEOUT)
            .applied_index_at_least(index, "applied")
            .await;
        reached.unwrap();
    }
}

pub(crate) async fn initialize(first: &Node, nodes: &[&Node]) {
    let members: BTreeMap<u64, Member> = nodes
        .iter()
        .map(|node| (node.id, node.member.clone()))
        .collect();
    first.raft.initialize(members).await.unwrap();
}

/// Waits until one of `nodes` leads, and returns it.
pub(crate) async fn leader<'a>(nodes: &[&'a Node]) -> &'a Node {
    let metrics = nodes[0]
        .raft
        .wait(TIMEOUT)
        .metrics(|metrics| metrics.current_leader.is_some(), "a leader")
        .await
        .unwrap();
    let leader = nodes
        .iter()
        .find(|node| Some(node.id) == metrics.current_leader)
        .unwrap();
    leader
        .raft
        .wait(TIMEOUT)
        .metrics(
            |seen| {
                seen.last_applied
                    .is_some_and(|at| at.leader_id == seen.vote.leader_id)
                    && seen.state == ServerState::Leader
            },
            "leading",
        )
        .await
        .unwrap();
    leader
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_agree_on_writes() {
    let (one, two, three) = (
        Node::start(1).await,
        Node::start(2).await,
        Node::start(3).await,
    );
    let nodes = [&one, &two, &three];
    initialize(&one, &nodes).await;
    let leader = leader(&nodes).await;
    leader.write(20).await;
    for node in nodes {
        node.applied(leader.last_applied()).await;
        assert_eq!(
            node.store.view().position().unwrap(),
            leader.store.view().position().unwrap()
        );
    }
}

fn network(root: &Path, node_id: u64) -> PeerNetwork {
    PeerNetwork::new(
        Transport::Plaintext,
        RaftTimeouts::DEFAULT,
        DirectoryIds::open(root, node_id).unwrap(),
    )
}

/// Streams an append for each index, as the leader of term 1. A failed call yields `None`.
async fn append<'a>(
    over: &'a mut PeerConnection,
    indexes: impl IntoIterator<Item = u64>,
) -> BoxStream<'a, Option<AppendResult<TypeConfig>>> {
    let request = |index: u64| AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: index.checked_sub(1).map(|before| log_id(1, before)),
        entries: vec![entry(1, index)],
        leader_commit: None,
    };
    let requests: Vec<_> = indexes.into_iter().map(request).collect();

    let opening = over.stream_append(stream::iter(requests), RPCOption::new(TIMEOUT.unwrap()));
    opening.await.unwrap().map(Result::ok).boxed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_share_one_stream() {
    let node = Node::start(2).await;
    let root = tempfile::tempdir().unwrap();
    let mut connection = network(root.path(), 1)
        .new_client(node.id, &node.member)
        .await;

    let results: Vec<_> = append(&mut connection, 0..5).await.collect().await;
    assert_eq!(
        results,
        [0, 1, 2, 3, 4].map(|index| Some(Ok(Some(log_id(1, index)))))
    );
    assert_eq!(node.appends.begun(), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_of_release_4_acknowledges_nothing() {
    let node = Node::start(2).await;
    node.appends.is_of_release_4.store(true, Ordering::SeqCst);
    let root = tempfile::tempdir().unwrap();
    let mut connection = network(root.path(), 1)
        .new_client(node.id, &node.member)
        .await;

    assert_eq!(append(&mut connection, 0..5).await.next().await, Some(None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_append_response_is_not_reused() {
    let node = Node::start(2).await;
    let root = tempfile::tempdir().unwrap();
    let mut connection = network(root.path(), 1)
        .new_client(node.id, &node.member)
        .await;

    // The appends that are left in flight succeed, and the next one must not.
    append(&mut connection, 0..4).await.next().await;
    let result = append(&mut connection, [7]).await.next().await.flatten();
    assert!(
        matches!(result, Some(Err(AppendError::Conflict { .. }))),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pre_vote_ignores_the_term_and_changes_nothing() {
    let node = Node::start(2).await;
    let root = tempfile::tempdir().unwrap();
    let mut connection = network(root.path(), 1)
        .new_client(node.id, &node.member)
        .await;
    let option = || RPCOption::new(TIMEOUT.unwrap());
    let request = |term, candidate| VoteRequest::new(Vote::new(term, candidate), None);

    assert!(
        connection
            .vote(request(9, 3), option())
            .await
            .unwrap()
            .vote_granted
    );
    let waiting = node.raft.wait(TIMEOUT);
    waiting.vote(Vote::new(9, 3), "published").await.unwrap();

    for term in [2, 20] {
        let response = connection
            .pre_vote(request(term, 1), option())
            .await
            .unwrap();
        assert_eq!(
            (response.vote_granted, response.vote),
            (true, Vote::new(9, 3))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_leader_is_replaced() {
    let (one, two, three) = (
        Node::start(1).await,
        Node::start(2).await,
        Node::start(3).await,
    );
    initialize(&one, &[&one, &two, &three]).await;
    let leading = leader(&[&one, &two, &three]).await.id;
    let mut nodes = vec![one, two, three];
    let first = nodes.remove(nodes.iter().position(|node| node.id == leading).unwrap());
    first.write(5).await;
    for node in &nodes {
        node.applied(first.last_applied()).await;
    }
    first.stop().await;
    let [left, right] = nodes.as_slice() else {
        panic!("two are left")
    };
    let another = |seen: &openraft::RaftMetrics<TypeConfig>| {
        seen.current_leader.is_some_and(|now| now != leading)
    };
    let led_by = left
        .raft
        .wait(TIMEOUT)
        .metrics(another, "another leader")
        .await
        .unwrap()
        .current_leader;
    let next = [left, right]
        .into_iter()
        .find(|node| Some(node.id) == led_by)
        .unwrap();
    next.write(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn applied_group_responds_to_its_proposer() {
    let node = Node::start(1).await;
    initialize(&node, &[&node]).await;
    leader(&[&node]).await;
    let answer = node
        .raft
        .client_write(Group::new(Bytes::from_static(b"\xff")))
        .await
        .unwrap();
    assert_eq!(
        answer.data.as_slice().len(),
        1,
        "an unreadable group is one refused item"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_node_catches_up_from_a_snapshot() {
    let (old, new) = (Node::start(1).await, Node::start(2).await);
    initialize(&old, &[&old]).await;
    leader(&[&old]).await;
    old.write(30).await;
    old.raft.trigger().snapshot().await.unwrap();
    let purged = old
        .raft
        .wait(TIMEOUT)
        .metrics(|metrics| metrics.purged.is_some(), "purged")
        .await
        .unwrap()
        .purged;
    old.write(3).await;

    old.raft
        .add_learner(2, new.member.clone(), true)
        .await
        .unwrap();
    new.applied(old.last_applied()).await;
    let snapshot = new.store.snapshot().unwrap();
    assert!(
        snapshot.meta.last_log_id >= purged,
        "{:?} covers {purged:?}",
        snapshot.meta
    );
    assert_eq!(
        new.store.view().position().unwrap(),
        old.store.view().position().unwrap()
    );

    let root = new.stop().await;
    let again = Node::start_in(2, root).await;
    assert!(again.store.view().position().unwrap().applied >= snapshot.meta.last_log_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_new_node_gets_a_fresh_snapshot() {
    let old = Node::start_with(
        1,
        tempfile::tempdir().unwrap(),
        SnapshotHandling::TakenWithoutPurge,
    )
    .await;
    initialize(&old, &[&old]).await;
    leader(&[&old]).await;

    // The first finds no snapshot, and the second a stale one.
    for (id, new) in [(2, &Node::start(2).await), (3, &Node::start(3).await)] {
        old.write(10).await;
        let applied = old.store.view().position().unwrap().applied;

        replica::refresh_snapshot(&old.raft).await.unwrap();
        old.raft
            .add_learner(id, new.member.clone(), true)
            .await
            .unwrap();
        new.applied(old.last_applied()).await;
        assert_eq!(new.store.snapshot().unwrap().meta.last_log_id, applied);
    }

    let purged = old.raft.metrics().borrow_watched().purged;
    assert_eq!(purged.unwrap().index, 0, "followers keep their entries");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_continue_during_snapshot_transfer() {
    let from = Node::start(1).await;
    initialize(&from, &[&from]).await;
    leader(&[&from]).await;
    from.write(1).await;
    from.raft.trigger().snapshot().await.unwrap();
    let purging = from.raft.wait(TIMEOUT);
    purging
        .metrics(|seen| seen.purged.is_some(), "purged")
        .await
        .unwrap();

    let to = Node::start_with(2, tempfile::tempdir().unwrap(), SnapshotHandling::Held).await;
    from.raft
        .add_learner(2, to.member.clone(), false)
        .await
        .unwrap();

    let mut heard = None;
    for _ in 0..6 {
        let waiting = to.raft.wait(TIMEOUT);
        let seen = waiting
            .metrics(|seen| seen.last_leader_contact > heard, "the leader")
            .await;
        heard = seen.unwrap().last_leader_contact;
    }
    assert!(to.last_applied().is_none(), "the snapshot is never taken");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_leader_needs_new_term_for_reads() {
    let node = Node::start(1).await;
    initialize(&node, &[&node]).await;
    leader(&[&node]).await;
    node.write(10).await;
    let before = node.raft.metrics().borrow_watched().current_term;
    let applied = node.store.view().position().unwrap().applied;
    let root = node.stop().await;

    let node = Node::start_in(1, root).await;
    node.raft
        .wait(TIMEOUT)
        .state(ServerState::Leader, "leading again")
        .await
        .unwrap();
    let read = node
        .raft
        .ensure_linearizable(ReadPolicy::ReadIndex)
        .await
        .unwrap();
    assert!(node.raft.metrics().borrow_watched().current_term > before);
    assert!(
        Some(*read.log_id()) > applied,
        "the read waits for an entry of the new term"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_follower_resumes() {
    let (one, two, three) = (
        Node::start(1).await,
        Node::start(2).await,
        Node::start(3).await,
    );
    let nodes = [&one, &two, &three];
    initialize(&one, &nodes).await;
    let leading = leader(&nodes).await.id;
    let mut nodes = vec![one, two, three];
    let follower = nodes.remove(nodes.iter().position(|node| node.id != leading).unwrap());
    let leading = nodes.iter().find(|node| node.id == leading).unwrap();
    leading.write(5).await;
    follower.applied(leading.last_applied()).await;
    let (id, root) = (follower.id, follower.stop().await);
    leading.write(5).await;

    // Its address changed with the restart; the vote and the log did not.
    let follower = Node::start_in(id, root).await;
    assert!(follower.last_applied() <= leading.last_applied());
    leading
        .raft
        .change_membership(
            openraft::ChangeMembers::SetNodes(BTreeMap::from([(id, follower.member.clone())])),
            true,
        )
        .await
        .unwrap();
    follower.applied(leading.last_applied()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_state_is_reapplied_before_raft_starts() {
    let node = Node::start(1).await;
    initialize(&node, &[&node]).await;
    leader(&[&node]).await;
    node.write(10).await;
    let applied = node.last_applied();
    let root = node.stop().await;
    // The power failed before the state was ever flushed.
    std::fs::remove_dir_all(dir(root.path(), 1).state()).unwrap();

    let node = Node::start_in(1, root).await;
    assert!(node.last_applied() >= applied);
}

#[tokio::test]
async fn state_older_than_the_log_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let dir = dir(root.path(), 1);
    let (failures, _) = failure::channel();
    let (store, writer) = StateStore::open(&dir).unwrap();
    let (machine, _) = StateMachine::start(store, writer, ORIGIN, failures.clone()).unwrap();
    let (mut journal, _) = RaftLog::open(&dir, Box::new(|_| Ok(())), failures).unwrap();
    journal.purge(crate::world::log_id(1, 10)).await.unwrap();
    let error = replica::recover(&mut journal, &machine).await.unwrap_err();
    assert!(
        matches!(
            error,
            replica::RecoveryError::Journal(
                proofline_node::raft::log::RaftLogError::StateBehind { .. }
            )
        ),
        "{error}"
    );
}

//! Assembles a node, starts its tasks, and stops them in order.
//!
//! Shutdown order: a leader hands over, client listeners stop, the inbox responds to what is
//! queued, Raft stops, then the peer listener. The databases close last, when nothing can reach
//! them.

mod attester;
mod init;
mod join;
mod leadership_tasks;
mod node_tls;
mod parts;
mod publishing;
mod shutdown;
mod storage;
mod upkeep;
mod watchdog;

use std::sync::Arc;

use proofline_daemon::Supervisor;
use tokio::{net::TcpListener, runtime::Runtime, sync::watch};
use tokio_util::sync::CancellationToken;

pub use self::init::{InitMode, initialise};
use self::{
    attester::Attester,
    leadership_tasks::LeadershipChannels,
    node_tls::NodeTls,
    parts::{indexing, publisher},
    publishing::{Driver, PublishMode, Schedules},
    shutdown::{ShutdownHandles, stop},
    storage::{RunningRaft, Storage},
};
pub use crate::error::NodeError;
use crate::{
    api::listeners,
    checkpoint::{cosigner::Cosigner, quorum::Quorum},
    checkpoint::{
        divergence_record, pending::PendingCheckpoints, publisher::Publisher, witnesses::Witnesses,
    },
    config::Config,
    context::{
        ApplyWaiters, ForwardLimiter, LogServers, NodeContext, QueryLimiter, RecentReaderCache,
        SharingStatus,
    },
    failure::{self, Failure, FailureReporter, FailureWatch},
    genesis,
    health::{DiskProbe, ProgressHistory},
    index::{CommitmentChecker, ConfirmedCommitment, Indexer},
    member::Member,
    metrics::Metrics,
    net::certificates::Certificates,
    raft::{
        clock_guard::{ClockStatus, WallClock},
        handover, inbox,
        leadership::Leadership,
        log::RaftEntryReader,
        peer_client::Peers,
        peer_monitor::ProbeRound,
        proposer::{self, ProposalGates},
        published::{LatestCheckpoint, watch_published},
        replica::TallyHandle,
    },
    schedule::Schedule,
    storage::{
        backup_records::BackupRecords, client_table::ClientTable, data_dir::DataDir,
        last_backup::LastBackup, log_keys::LogKeys,
    },
    succession::superseded,
};

/// Serves until `shutdown`, or until a fatal failure. `commit` is the git commit of this build.
///
/// # Errors
/// [`NodeError`]: why it did not start, or why it ended.
pub async fn run(
    config: Config,
    commit: &'static str,
    shutdown: CancellationToken,
) -> Result<(), NodeError> {
    let Some(PreparedNode {
        node,
        sockets,
        secure,
        failed,
    }) = prepare(config, commit, PublishMode::Periodic, &shutdown).await?
    else {
        return Ok(());
    };
    node.serve(sockets, secure, failed, shutdown).await
}

/// Serves within the process of a test, and publishes only in the rounds of `publishing`. On `stop`
/// it drops every task, without waiting for clients. On return the databases are closed.
pub fn run_in_test(
    config: Config,
    runtime: Runtime,
    publishing: Schedule,
    stop: &CancellationToken,
) -> Result<(), NodeError> {
    let prepared = runtime.block_on(prepare(
        config,
        "",
        PublishMode::OnRequest(publishing),
        stop,
    ))?;
    let Some(PreparedNode {
        mut node,
        sockets,
        secure,
        failed,
    }) = prepared
    else {
        return Ok(());
    };
    let threads = std::mem::take(&mut node.threads);

    let ended = runtime.block_on(stop.run_until_cancelled(node.serve(
        sockets,
        secure,
        failed,
        CancellationToken::new(),
    )));

    drop(runtime);
    for thread in threads {
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    }
    ended.unwrap_or(Ok(()))
}

/// A node that is ready to serve.
struct PreparedNode {
    node: Node,
    sockets: Sockets,
    secure: NodeTls,
    failed: FailureWatch,
}

/// Returns `None` if the node is shut down while it waits for the log's key.
async fn prepare(
    config: Config,
    commit: &'static str,
    publishing: PublishMode,
    shutdown: &CancellationToken,
) -> Result<Option<PreparedNode>, NodeError> {
    if !DataDir::is_initialised(&config.data_dir)? {
        return Err(NodeError::NotInitialised(
            config.data_dir.display().to_string(),
        ));
    }

    let secure = NodeTls::from_config(&config.security)?;
    let Some(log_keys) = join::log_key(&config, &secure, shutdown).await? else {
        return Ok(None);
    };

    let metrics = Arc::new(Metrics::default());
    let witnesses = Witnesses::new(config.witnesses.clone(), Arc::clone(&metrics))
        .map_err(NodeError::Witnesses)?;
    let attester = Attester::new(&config)?;

    // Before this node listens: nodes that start together must not wait for each other's responses.
    let losses = secure
        .losses(config.other_members().map(Member::from).collect())
        .await;
    let sockets = Sockets::bind(&config).await?;

    let (failures, failed) = failure::channel();
    let storage = Storage::open(&config, failures.clone())
        .await?
        .unless_superseded(&config, &secure, losses)
        .await?;
    let running = storage.start_raft(&config, &secure).await?;

    let inputs = StartupInputs {
        log_keys,
        commit,
        metrics,
        witnesses,
        attester,
        publishing,
    };
    let node = Node::assemble(config, inputs, running, &secure, failures);
    Ok(Some(PreparedNode {
        node,
        sockets,
        secure,
        failed,
    }))
}

/// What a node has before it opens its directory.
struct StartupInputs {
    log_keys: LogKeys,
    commit: &'static str,
    metrics: Arc<Metrics>,
    witnesses: Witnesses,
    attester: Attester,
    publishing: PublishMode,
}

/// A fully assembled node.
struct Node {
    config: Config,
    context: NodeContext,
    log: RaftEntryReader,
    outbox: inbox::InboxReceiver,
    cosigning: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>,
    indexer: Indexer,
    publisher: Publisher,
    attester: Attester,
    attestations: Schedule,
    driver: Option<Driver>,
    tallying: TallyHandle,
    leadership_channels: LeadershipChannels,
    published: watch::Sender<Option<LatestCheckpoint>>,
    failures: FailureReporter,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Node {
    fn assemble(
        config: Config,
        StartupInputs {
            log_keys,
            commit,
            metrics,
            witnesses,
            attester,
            publishing,
        }: StartupInputs,
        running: RunningRaft,
        secure: &NodeTls,
        failures: FailureReporter,
    ) -> Self {
        let RunningRaft {
            raft,
            directories,
            state,
            log,
            progress,
            applies,
            tallying,
            signed,
            history,
            payloads,
            threads,
        } = running;

        let (inbox, outbox) = inbox::inbox();
        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let (published_sender, published) = watch::channel(None);
        let (clock_sender, clock) = watch::channel(ClockStatus::default());
        let (probe_sender, neighbours) = watch::channel(ProbeRound::default());
        let (confirmed_sender, confirmed) = watch::channel(ConfirmedCommitment::NOTHING);
        let (index_update_sender, index_updates) = watch::channel(());

        let peers = Peers::new(config.node_id, raft.clone(), secure.transport.clone())
            .with_addresses(config.address_book());
        let quorum = Quorum {
            genesis: config.genesis.clone(),
            history,
        };
        let cosigner = Cosigner {
            quorum: quorum.clone(),
            key: config.node_key.clone(),
            state: state.clone(),
            progress: progress.clone(),
            confirmed: confirmed.clone(),
            signed,
            failures: failures.clone(),
        };
        let (cosigner, cosigning) = cosigner.start();
        let (checker, check_requests) = CommitmentChecker::new(progress.clone());

        let context = NodeContext {
            origin: config.genesis.origin.as_str().into(),
            commit,
            data_dir: config.data_dir.as_path().into(),
            sharing: SharingStatus::new(config.shared_logs.as_ref()),
            log_end_due: config.log_end_due,
            state,
            progress,
            history: applies.history.clone(),
            published,
            leadership,
            leader_confirmed: watch::Sender::default(),
            clock,
            inbox,
            directories,
            neighbours,
            peers,
            raft,
            cosigner,
            checker,
            metrics,
            forwarding: ForwardLimiter::default(),
            waiters: ApplyWaiters::default(),
            outlets: Arc::new(config.outlets.clone()),
            confirmed,
            index_updates,
            log_keys,
            witnesses: Arc::new(witnesses),
            shared_settings: config.shared_settings().into(),
            preparation: watch::Sender::default(),
            founders: config.genesis.nodes.as_slice().into(),
            node_key: Arc::new(config.node_key.clone()),
            lineage_wait_limiter: QueryLimiter::waiting(),
            lineage_limiter: QueryLimiter::lineage(),
            read_limiter: QueryLimiter::reading(),
            replication_limiter: QueryLimiter::replication(),
            readers: RecentReaderCache::default(),
            payloads,
            certificates: Certificates::new(&config.data_dir, secure.own.clone()),
            client_table: ClientTable::open(&config.data_dir),
            clients_at_risk: watch::Sender::default(),
            pending_checkpoints: PendingCheckpoints::default(),
            log_servers: LogServers::default(),
            recent_facts: applies.facts.clone(),
            last_backup: LastBackup::open(&config.data_dir),
            backup_records: BackupRecords::open(&config.data_dir),
            disk: DiskProbe::default(),
            progress_history: ProgressHistory::default(),
            failures: failures.clone(),
        };

        let Schedules {
            checkpoints,
            commitments,
            attestations,
            driver,
        } = publishing.schedules(&config);
        let indexer = indexing(
            &context,
            quorum,
            commitments,
            applies,
            check_requests,
            confirmed_sender,
            index_update_sender,
        );
        let publisher = publisher(&context, checkpoints);

        let cosigning = Box::pin(cosigning);
        let leadership_channels = LeadershipChannels {
            leadership: leadership_sender,
            clock: clock_sender,
            rounds: probe_sender,
        };
        Self {
            config,
            context,
            log,
            outbox,
            cosigning,
            indexer,
            publisher,
            attester,
            attestations,
            driver,
            tallying,
            leadership_channels,
            published: published_sender,
            failures,
            threads,
        }
    }

    async fn serve(
        self,
        sockets: Sockets,
        secure: NodeTls,
        failed: FailureWatch,
        shutdown: CancellationToken,
    ) -> Result<(), NodeError> {
        let Self {
            config,
            context,
            log,
            outbox,
            cosigning,
            indexer,
            publisher,
            attester,
            attestations,
            driver,
            tallying,
            leadership_channels,
            published,
            failures,
            threads,
        } = self;

        // Client listeners have a token of their own, because they stop before everything else.
        let clients = CancellationToken::new();
        let core = CancellationToken::new();
        let reporter = failures.clone();
        let tasks = Supervisor::new(core.clone(), move |name| {
            reporter.report(Failure::TaskEnded { name })
        });

        let is_handing_over = leadership_channels.start(&context, &tasks, &core);
        let gates = ProposalGates {
            leadership: context.leadership.clone(),
            clock: context.clock.clone(),
            wall: WallClock::machine(),
        };
        let proposing = tasks.spawn_graceful(
            "proposer",
            proposer::propose(context.raft.clone(), outbox, gates, core.clone()),
        );
        tasks.spawn_finite(genesis::begin(
            config.genesis.clone(),
            context.clone(),
            failures.clone(),
            core.clone(),
        ));

        tasks.spawn(
            "health monitor",
            context.clone().monitor_health(publisher.schedule.cadence()),
        );
        tasks.spawn("read index monitor", context.clone().monitor_read_index());
        tasks.spawn_graceful("cosigner", cosigning);
        tasks.spawn_graceful("indexer", indexer.run(core.clone()));
        tasks.spawn_graceful("publisher", publisher.run(core.clone()));
        tasks.spawn("attester", attester.run(context.clone(), attestations));
        if let Some(driver) = driver {
            tasks.spawn_finite(driver.run(context.clone()));
        }
        let watching = watch_published(
            context.state.clone(),
            context.progress.clone(),
            published,
            failures.clone(),
            core.clone(),
        );
        tasks.spawn_graceful("checkpoint watcher", watching);

        upkeep::start(&tasks, &config, &context, log, tallying, &core);
        if let Some(transport) = secure.as_client() {
            tasks.spawn(
                "loss watcher",
                superseded::watch(context.clone(), transport),
            );
        }

        let for_clients = listeners::serve_clients(
            sockets.clients,
            secure.clients,
            context.clone(),
            config.client_connections,
            clients.clone(),
        )?;
        let for_tiles = listeners::serve_tiles(
            sockets.tiles,
            secure.tiles,
            crate::api::http::routes(context.clone()),
            clients.clone(),
        )?;
        let listeners = tasks.until(clients.clone());
        let listening = [
            listeners.spawn_graceful("client listener", for_clients),
            listeners.spawn_graceful("tile listener", for_tiles),
        ];
        let peer_listener = tasks.spawn_graceful(
            "peer listener",
            listeners::serve_peers(sockets.peers, secure.peers, &context, core.clone())?,
        );
        tracing::info!(node = config.node_id, origin = %context.origin, clients = %config.client_listen, "serving");

        let ended = tokio::select! {
            () = shutdown.cancelled() => None,
            failure = failed.failed() => Some(failure),
        };

        if ended.is_none() {
            handover::hand_over(&context.raft, context.leadership.clone(), &is_handing_over).await;
        }
        clients.cancel();
        if let Some(failure) = &ended {
            let gossip = context.gossip();
            tokio::join!(
                divergence_record::record(config.data_dir.clone(), failure.clone()),
                gossip.send_before_exit(failure)
            );
        }

        stop(ShutdownHandles {
            clients,
            core,
            listening,
            proposing,
            peer_listener,
            tasks,
            context,
            threads,
        })
        .await;
        ended.map_or(Ok(()), |failure| Err(failure.into()))
    }
}

struct Sockets {
    peers: TcpListener,
    clients: TcpListener,
    tiles: TcpListener,
}

impl Sockets {
    async fn bind(config: &Config) -> Result<Self, NodeError> {
        let bind = async |address| {
            TcpListener::bind(address)
                .await
                .map_err(|source| NodeError::Bind { address, source })
        };
        Ok(Self {
            peers: bind(config.peer_listen).await?,
            clients: bind(config.client_listen).await?,
            tiles: bind(config.tiles_listen).await?,
        })
    }
}

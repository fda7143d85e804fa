//! Assembles a node, starts its tasks, and stops them in order.
//!
//! Shutdown order: a leader hands over, client listeners stop, the inbox responds to what is
//! queued, Raft stops, then the peer listener. The databases close last, when nothing can reach
//! them.

mod init;
mod join;
mod node_tls;
mod parts;
mod publishing;
mod upkeep;
mod watchdog;

use std::sync::Arc;

use proofline_daemon::Supervisor;
use proofline_proto::v1::Predecessor;
use tokio::{net::TcpListener, runtime::Runtime, sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

pub use self::init::{InitMode, initialise};
use self::{
    init::{SIGNED_TREE, bootstrap_cluster, identity},
    node_tls::NodeTls,
    parts::{cosigner, indexing, publisher},
    publishing::{Driver, PublishMode, Schedules},
};
pub use crate::error::NodeError;
use crate::{
    api::listeners,
    checkpoint::pending::PendingCheckpoints,
    checkpoint::{divergence_record, publisher::Publisher, witnesses::Witnesses},
    config::Config,
    context::{
        ApplyWaiters, ForwardLimiter, LogServers, NodeContext, QueryLimiter, RecentReaderCache,
    },
    failure::{self, Failure, FailureReporter, FailureWatch},
    genesis,
    health::{DiskProbe, ProgressHistory},
    index::{CommitmentChecker, ConfirmedCommitment, Indexer},
    metrics::Metrics,
    net::certificates::Certificates,
    payloads::{PayloadWriter, Payloads, Vault, VaultError},
    raft::{
        clock_guard::{self, ClockStatus, WallClock},
        elections::{self, LeaderLiveness, LeaderSilence},
        handover, inbox,
        leadership::{self, Leadership},
        log::{RaftEntryReader, RaftLog, RaftLogError, RaftLogPresence},
        peer_client::Peers,
        peer_monitor::{self, ProbeRound},
        proposer::{self, ProposalGates},
        published::{LatestCheckpoint, watch_published},
        replica::{ApplyFeed, Raft, StateMachine, raft_config, recover},
        transport::{GatedNetwork, PeerNetwork},
    },
    schedule::Schedule,
    storage::{
        data_dir::{DataDir, DataDirError},
        directories::DirectoryIds,
        last_backup::LastBackup,
        signed_tree::SignedTreeFile,
        state::StateStore,
    },
};
use crate::{
    member::Member, raft::replica::TallyHandle, storage::log_keys::LogKeys, succession::superseded,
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
///
/// # Errors
/// As [`run`].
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
    let secure = NodeTls::of(&config.security)?;
    let Some(log_keys) = join::log_key(&config, &secure, shutdown).await? else {
        return Ok(None);
    };
    let metrics = Arc::new(Metrics::default());
    let witnesses = Witnesses::new(config.witnesses.clone(), Arc::clone(&metrics))
        .map_err(NodeError::Witnesses)?;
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
    let given = StartupInputs {
        log_keys,
        commit,
        metrics,
        witnesses,
        publishing,
    };
    let node = Node::assemble(config, given, running, &secure, failures);
    Ok(Some(PreparedNode {
        node,
        sockets,
        secure,
        failed,
    }))
}

/// The node's open storage.
struct Storage {
    dir: DataDir,
    directories: DirectoryIds,
    state: StateStore,
    journal: RaftLog,
    machine: StateMachine,
    signed: SignedTreeFile,
    payloads: Payloads,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Storage {
    async fn open(config: &Config, failures: FailureReporter) -> Result<Self, NodeError> {
        let dir = DataDir::open(&config.data_dir, identity(config))?;
        divergence_record::check(dir.root())?;
        let directories = open_directories(&dir)?;
        let signed = SignedTreeFile::open(&dir.root().join(SIGNED_TREE))?;
        if RaftLog::trace(&dir)? == RaftLogPresence::None {
            return Err(RaftLogError::Gone {
                path: dir.high_water(),
            }
            .into());
        }
        let (state, writer) = StateStore::open(&dir)?;
        let flushed = state.clone();
        let flush = Box::new(move |index| {
            flushed
                .flush_through(index)
                .map_err(|error| error.to_string())
        });
        let (mut journal, writing) = RaftLog::open(&dir, flush, failures.clone())?;
        let (machine, applying) = match StateMachine::start(
            state.clone(),
            writer,
            &config.genesis.origin,
            failures.clone(),
        ) {
            Ok(started) => started,
            Err(error) => {
                drop(journal);
                join(vec![writing]).await;
                return Err(error
                    .failure()
                    .map_or_else(|| error.into(), NodeError::Failed));
            }
        };
        let mut threads = vec![applying, writing];
        let recovered = recover(&mut journal, &machine)
            .await
            .map_err(NodeError::from);
        let fits = recovered.and_then(|()| Ok(genesis::check(&*state.view(), &config.genesis)?));
        if let Err(error) = fits {
            drop((journal, machine));
            join(threads).await;
            return Err(error);
        }
        let keeping = keep_payloads(config, &dir, &state, failures);
        let payloads = match keeping {
            Ok((payloads, thread)) => {
                threads.push(thread);
                payloads
            }
            Err(error) => {
                drop((journal, machine));
                join(threads).await;
                return Err(error);
            }
        };
        Ok(Self {
            dir,
            directories,
            state,
            journal,
            machine,
            signed,
            payloads,
            threads,
        })
    }

    /// Aborts the start of a node that was declared lost. `losses` is what the members in its
    /// configuration reported.
    async fn unless_superseded(
        self,
        config: &Config,
        secure: &NodeTls,
        mut losses: Vec<Predecessor>,
    ) -> Result<Self, NodeError> {
        let membership = self.state.view().position().unwrap_or_default().membership;
        let addresses = config.address_book();
        for (node, member) in membership
            .nodes()
            .filter(|(id, member)| addresses.locate(**id, member) != **member)
        {
            tracing::info!(node, was = %member, now = %addresses.locate(*node, member), "the configuration gives a member other addresses");
        }

        let later = membership.nodes().filter(|(id, _)| {
            **id != config.node_id && config.members.iter().all(|it| it.node_id != **id)
        });
        losses.extend(
            secure
                .losses(later.map(|(_, member)| member.clone()).collect())
                .await,
        );
        let Err(failure) = superseded::check(&*self.state.view(), &losses) else {
            return Ok(self);
        };
        divergence_record::record(config.data_dir.clone(), failure.clone()).await;
        drop((self.journal, self.machine, self.payloads));
        join(self.threads).await;
        Err(failure.into())
    }

    async fn start_raft(self, config: &Config, secure: &NodeTls) -> Result<RunningRaft, NodeError> {
        let Self {
            dir,
            directories,
            state,
            journal,
            machine,
            signed,
            payloads,
            threads,
        } = self;
        let (progress, applies, tallying, log) = (
            machine.progress(),
            machine.applies(),
            machine.tallying(),
            journal.reader(),
        );
        applies.facts.load(dir.root());
        let raft_config = raft_config(
            &config.genesis.origin,
            config.election_slice(),
            config.snapshot_entries,
        )
        .map_err(|error| NodeError::Raft(error.to_string()))?;
        let raft_leads = LeaderLiveness::new(config.raft_timeouts);
        let network = PeerNetwork::new(
            secure.transport.clone(),
            raft_leads.clone(),
            directories.clone(),
        )
        .with_addresses(config.address_book());
        let network = GatedNetwork {
            network,
            unsynced: journal.unsynced(),
            vote: journal.vote(),
        };
        let raft = Raft::new(
            config.node_id,
            Arc::new(raft_config),
            network,
            journal,
            machine,
        )
        .await
        .map_err(|error| NodeError::Raft(error.to_string()))?;
        bootstrap_cluster(&raft, dir.root(), &config.members).await?;
        Ok(RunningRaft {
            raft,
            raft_leads,
            directories,
            state,
            log,
            progress,
            applies,
            tallying,
            signed,
            payloads,
            threads,
        })
    }
}

fn open_directories(dir: &DataDir) -> Result<DirectoryIds, DataDirError> {
    DirectoryIds::open(dir.root()).map_err(|source| DataDirError::File {
        path: dir.root().to_owned(),
        source,
    })
}

/// Opens the payload store, and applies every known erasure before any request is served.
fn keep_payloads(
    config: &Config,
    dir: &DataDir,
    state: &StateStore,
    failures: FailureReporter,
) -> Result<(Payloads, std::thread::JoinHandle<()>), NodeError> {
    let vault = Vault::open(&dir.payloads(), config.payload_reserve)?;
    let (keeper, payloads) = PayloadWriter::open(vault, state.clone(), failures)?;
    let thread = keeper.start().map_err(|source| VaultError::File {
        action: "starting a thread over",
        path: dir.payloads(),
        source,
    })?;
    Ok((payloads, thread))
}

/// Joins threads: the process would crash if it exited while one still uses a database.
async fn join(threads: Vec<std::thread::JoinHandle<()>>) {
    let joined = tokio::task::spawn_blocking(move || {
        threads.into_iter().for_each(|thread| drop(thread.join()))
    });
    drop(tokio::time::timeout(DRAIN_TIMEOUT, joined).await);
}

/// Raft over its storage.
struct RunningRaft {
    raft: Raft,
    raft_leads: LeaderLiveness,
    directories: DirectoryIds,
    state: StateStore,
    log: RaftEntryReader,
    progress: watch::Receiver<crate::raft::replica::Progress>,
    applies: ApplyFeed,
    tallying: TallyHandle,
    signed: SignedTreeFile,
    payloads: Payloads,
    threads: Vec<std::thread::JoinHandle<()>>,
}

/// What a node has before it opens its directory.
struct StartupInputs {
    log_keys: LogKeys,
    commit: &'static str,
    metrics: Arc<Metrics>,
    witnesses: Witnesses,
    publishing: PublishMode,
}

/// A fully assembled node.
struct Node {
    config: Config,
    context: NodeContext,
    raft_leads: LeaderLiveness,
    log: RaftEntryReader,
    outbox: inbox::InboxReceiver,
    cosigning: std::pin::Pin<Box<dyn Future<Output = ()> + Send>>,
    indexer: Indexer,
    publisher: Publisher,
    driver: Option<Driver>,
    tallying: TallyHandle,
    standing: LeadershipChannels,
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
            publishing,
        }: StartupInputs,
        running: RunningRaft,
        secure: &NodeTls,
        failures: FailureReporter,
    ) -> Self {
        let RunningRaft {
            raft,
            raft_leads,
            directories,
            state,
            log,
            progress,
            applies,
            tallying,
            signed,
            payloads,
            threads,
        } = running;
        let (inbox, outbox) = inbox::inbox();
        let (leadership, leads) = watch::channel(Leadership::default());
        let (published, newest) = watch::channel(None);
        let (reading, clock) = watch::channel(ClockStatus::default());
        let (rounds, neighbours) = watch::channel(ProbeRound::default());
        let silence = LeaderSilence::default();
        let (confirming, confirmed) = watch::channel(ConfirmedCommitment::NOTHING);
        let (answering, answers) = watch::channel(());
        let peers = Peers::new(
            config.node_id,
            raft.clone(),
            secure.transport.clone(),
            directories.clone(),
            silence.clone(),
        )
        .with_addresses(config.address_book());
        let cosigner = cosigner(&config, &state, &progress, &confirmed, signed, &failures);
        let (cosigner, cosigning) = cosigner.start();
        let (checker, questions) = CommitmentChecker::new(progress.clone());
        let context = NodeContext {
            origin: config.genesis.origin.as_str().into(),
            commit,
            data_dir: config.data_dir.as_path().into(),
            state,
            progress,
            history: applies.history.clone(),
            published: newest,
            leadership: leads,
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
            index_updates: answers,
            log_keys,
            witnesses: Arc::new(witnesses),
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
            pending_checkpoints: PendingCheckpoints::default(),
            log_servers: LogServers::default(),
            recent_facts: applies.facts.clone(),
            last_backup: LastBackup::open(&config.data_dir),
            disk: DiskProbe::default(),
            progress_history: ProgressHistory::default(),
            failures: failures.clone(),
        };

        let Schedules {
            checkpoints,
            commitments,
            driver,
        } = publishing.schedules(&config);
        let indexer = indexing(
            &context,
            commitments,
            applies,
            questions,
            confirming,
            answering,
        );
        let publisher = publisher(&context, checkpoints);

        let (cosigning, standing) = (
            Box::pin(cosigning),
            LeadershipChannels {
                leadership,
                reading,
                rounds,
                silence,
            },
        );
        Self {
            config,
            context,
            raft_leads,
            log,
            outbox,
            cosigning,
            indexer,
            publisher,
            driver,
            tallying,
            standing,
            published,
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
            raft_leads,
            log,
            outbox,
            cosigning,
            indexer,
            publisher,
            driver,
            tallying,
            standing,
            published,
            failures,
            threads,
        } = self;
        let (clients, core) = (CancellationToken::new(), CancellationToken::new());
        let reporter = failures.clone();
        let tasks = Supervisor::new(core.clone(), move |name| {
            reporter.report(Failure::TaskEnded { name })
        });

        let is_handing_over = standing.begin(&config, &context, raft_leads, &tasks, &core);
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
        tasks.spawn_graceful("cosigner", cosigning);
        tasks.spawn_graceful("indexer", indexer.run(core.clone()));
        tasks.spawn_graceful("publisher", publisher.run(core.clone()));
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
        let between = tasks.spawn_graceful(
            "peer listener",
            listeners::serve_peers(sockets.peers, secure.peers, &context, core.clone())?,
        );
        tracing::info!(node = config.node_id, origin = %context.origin, clients = %config.client_listen, "serving");

        let ended = tokio::select! {
            () = shutdown.cancelled() => None,
            failure = failed.failed() => Some(failure),
        };
        if ended.is_none() {
            handover::hand_over(
                &context.raft,
                &context.peers,
                context.leadership.clone(),
                &is_handing_over,
            )
            .await;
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
            between,
            tasks,
            context,
            threads,
        })
        .await;
        ended.map_or(Ok(()), |failure| Err(failure.into()))
    }
}

/// The channels that publish leadership, and the inputs that determine it.
struct LeadershipChannels {
    leadership: watch::Sender<Leadership>,
    reading: watch::Sender<ClockStatus>,
    rounds: watch::Sender<ProbeRound>,
    silence: LeaderSilence,
}

impl LeadershipChannels {
    /// Starts the tasks that poll peers, compare clocks, track the leader, and run elections.
    /// Returns the flag for a handover.
    fn begin(
        self,
        config: &Config,
        context: &NodeContext,
        raft_leads: LeaderLiveness,
        tasks: &Supervisor,
        core: &CancellationToken,
    ) -> watch::Sender<bool> {
        let Self {
            leadership,
            reading,
            rounds,
            silence,
        } = self;
        let (handover, is_handing_over) = watch::channel(false);
        tasks.spawn_graceful(
            "leadership",
            leadership::follow(
                context.raft.clone(),
                config.node_id,
                (silence.clone(), is_handing_over),
                leadership,
                core.clone(),
            ),
        );
        let (progress, history) = (context.progress.clone(), context.history.clone());
        tasks.spawn_graceful(
            "peer monitor",
            peer_monitor::probe_peers(
                context.peers.clone(),
                context.directories.clone(),
                progress,
                history,
                rounds,
                core.clone(),
            ),
        );
        tasks.spawn_graceful(
            "clock guard",
            clock_guard::guard(
                context.peers.clone(),
                context.neighbours.clone(),
                context.progress.clone(),
                reading,
                core.clone(),
            ),
        );
        let (aside, stands_aside) = watch::channel(false);
        tasks.spawn_graceful(
            "clock skew",
            clock_guard::step_down_on_skew(
                context.raft.clone(),
                aside,
                context.clock.clone(),
                core.clone(),
            ),
        );
        tasks.spawn_graceful(
            "leader liveness",
            raft_leads.poll_raft(
                context.raft.clone(),
                config.node_id,
                stands_aside.clone(),
                core.clone(),
            ),
        );
        let (slice, electors) = (config.election_slice(), context.peers.clone());
        tasks.spawn_graceful(
            "election timer",
            elections::run_election_timer(
                context.raft.clone(),
                electors,
                slice,
                elections::random_jitter,
                stands_aside,
                silence,
                core.clone(),
            ),
        );
        handover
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

/// Everything that shutdown has to stop.
struct ShutdownHandles {
    clients: CancellationToken,
    core: CancellationToken,
    listening: [JoinHandle<()>; 2],
    proposing: JoinHandle<()>,
    between: JoinHandle<()>,
    tasks: Supervisor,
    context: NodeContext,
    threads: Vec<std::thread::JoinHandle<()>>,
}

/// Timeout for draining connections and tasks.
const DRAIN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
const RAFT_SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

async fn stop(handles: ShutdownHandles) {
    let ShutdownHandles {
        clients,
        core,
        listening,
        proposing,
        between,
        tasks,
        context,
        threads,
    } = handles;
    clients.cancel();
    for listener in listening {
        join_or_abort(listener).await;
    }
    core.cancel();
    join_or_abort(proposing).await;
    // An error means that Raft had stopped already, and a timeout that the disk hangs.
    drop(tokio::time::timeout(RAFT_SHUTDOWN_TIMEOUT, context.raft.shutdown()).await);
    context.state.view().stop_sweeping();
    join_or_abort(between).await;
    drop(context);
    drop(tokio::time::timeout(DRAIN_TIMEOUT, tasks.join()).await);
    join(threads).await;
}

/// Waits for a task, and aborts it after the drain timeout, so that an open client stream cannot
/// block shutdown.
async fn join_or_abort(mut task: JoinHandle<()>) {
    if tokio::time::timeout(DRAIN_TIMEOUT, &mut task)
        .await
        .is_err()
    {
        task.abort();
    }
}

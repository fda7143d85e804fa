//! Opens a node's data directory and databases, and starts Raft over them.

use std::sync::Arc;

use proofline_proto::v1::Predecessor;
use tokio::sync::watch;

use super::{
    init::{SIGNED_TREE, bootstrap_cluster, identity},
    node_tls::NodeTls,
    shutdown::join_threads,
};
use crate::{
    checkpoint::divergence_record,
    config::Config,
    error::NodeError,
    failure::FailureReporter,
    genesis,
    member::Member,
    payloads::{PayloadWriter, Payloads, Vault, VaultError},
    raft::{
        log::{RaftEntryReader, RaftLog, RaftLogError, RaftLogPresence},
        replica::{ApplyFeed, Progress, Raft, StateMachine, TallyHandle, raft_config, recover},
        transport::PeerNetwork,
    },
    storage::{
        data_dir::{DataDir, DataDirError},
        directories::DirectoryIds,
        history::HistoryFile,
        signed_tree::SignedTreeFile,
        state::StateStore,
    },
    succession::superseded,
};

/// The node's open storage.
pub(super) struct Storage {
    dir: DataDir,
    directories: DirectoryIds,
    state: StateStore,
    journal: RaftLog,
    machine: StateMachine,
    signed: SignedTreeFile,
    history: HistoryFile,
    payloads: Payloads,
    threads: Vec<std::thread::JoinHandle<()>>,
}

impl Storage {
    pub(super) async fn open(
        config: &Config,
        failures: FailureReporter,
    ) -> Result<Self, NodeError> {
        let dir = DataDir::open(&config.data_dir, identity(config))?;
        divergence_record::check(dir.root())?;
        let directories = DirectoryIds::open(dir.root(), config.node_id)
            .map_err(DataDirError::file(dir.root()))?;
        let signed = SignedTreeFile::open(&dir.root().join(SIGNED_TREE))?;
        let others: Vec<_> = config.other_members().map(|it| it.node_id).collect();
        let history = HistoryFile::open(dir.root(), &others)?;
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
        let (mut journal, writer_thread) = RaftLog::open(&dir, flush, failures.clone())?;

        // From here on, a failure must join the threads that have started. They end when the
        // journal and the state machine are dropped.
        let started = StateMachine::start(
            state.clone(),
            writer,
            &config.genesis.origin,
            failures.clone(),
        );
        let (machine, apply_thread) = match started {
            Ok(started) => started,
            Err(error) => {
                drop(journal);
                join_threads(vec![writer_thread]).await;
                return Err(error
                    .failure()
                    .map_or_else(|| error.into(), NodeError::Failed));
            }
        };
        let mut threads = vec![apply_thread, writer_thread];

        let recovered = recover(&mut journal, &machine)
            .await
            .map_err(NodeError::from);
        let checked = recovered.and_then(|()| Ok(genesis::check(&*state.view(), &config.genesis)?));
        if let Err(error) = checked {
            drop((journal, machine));
            join_threads(threads).await;
            return Err(error);
        }

        let opened = open_payloads(config, &dir, &state, failures);
        let payloads = match opened {
            Ok((payloads, thread)) => {
                threads.push(thread);
                payloads
            }
            Err(error) => {
                drop((journal, machine));
                join_threads(threads).await;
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
            history,
            payloads,
            threads,
        })
    }

    /// Aborts the start of a node that was declared lost. `losses` is what the members in its
    /// configuration reported.
    pub(super) async fn unless_superseded(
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

        // Members that joined later are not in the configuration, so they have not been asked yet.
        let unlisted = membership.nodes().filter(|(id, _)| {
            **id != config.node_id && config.members.iter().all(|listed| listed.node_id != **id)
        });
        let unlisted: Vec<Member> = unlisted.map(|(_, member)| member.clone()).collect();
        losses.extend(secure.losses(unlisted).await);

        let Err(failure) = superseded::check(&*self.state.view(), &losses) else {
            return Ok(self);
        };

        divergence_record::record(config.data_dir.clone(), failure.clone()).await;
        drop((self.journal, self.machine, self.payloads));
        join_threads(self.threads).await;
        Err(failure.into())
    }

    pub(super) async fn start_raft(
        self,
        config: &Config,
        secure: &NodeTls,
    ) -> Result<RunningRaft, NodeError> {
        let Self {
            dir,
            directories,
            state,
            mut journal,
            machine,
            signed,
            history,
            payloads,
            threads,
        } = self;
        let is_founder = bootstrap_cluster(&mut journal, dir.root(), &config.members).await?;

        // Raft takes the journal and the state machine, so get their handles first.
        let progress = machine.progress();
        let applies = machine.applies();
        let tallying = machine.tallying();
        let log = journal.reader();
        applies.facts.load(dir.root());

        let raft_config = raft_config(
            &config.genesis.origin,
            config.election_slice(),
            config.snapshot_entries,
        )
        .map_err(|error| NodeError::Raft(error.to_string()))?;
        let network = PeerNetwork::new(
            secure.transport.clone(),
            config.raft_timeouts,
            directories.clone(),
        )
        .with_addresses(config.address_book());

        let raft = Raft::new(
            config.node_id,
            Arc::new(raft_config),
            network,
            journal,
            machine,
        )
        .await
        .map_err(|error| NodeError::Raft(error.to_string()))?;
        if is_founder {
            // The watchdog reports a Raft that has stopped.
            drop(raft.trigger().elect(true).await);
        }

        Ok(RunningRaft {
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
        })
    }
}

/// Opens the payload store, and applies every known erasure before any request is served.
fn open_payloads(
    config: &Config,
    dir: &DataDir,
    state: &StateStore,
    failures: FailureReporter,
) -> Result<(Payloads, std::thread::JoinHandle<()>), NodeError> {
    let vault = Vault::open(&dir.payloads(), config.payload_reserve)?;
    let (writer, payloads) = PayloadWriter::open(vault, state.clone(), failures)?;

    let thread = writer
        .start()
        .map_err(VaultError::file("starting a thread over", &dir.payloads()))?;
    Ok((payloads, thread))
}

/// Raft over its storage.
pub(super) struct RunningRaft {
    pub(super) raft: Raft,
    pub(super) directories: DirectoryIds,
    pub(super) state: StateStore,
    pub(super) log: RaftEntryReader,
    pub(super) progress: watch::Receiver<Progress>,
    pub(super) applies: ApplyFeed,
    pub(super) tallying: TallyHandle,
    pub(super) signed: SignedTreeFile,
    pub(super) history: HistoryFile,
    pub(super) payloads: Payloads,
    pub(super) threads: Vec<std::thread::JoinHandle<()>>,
}

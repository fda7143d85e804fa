//! The apply thread: the only caller of [`Ledger::apply_in_place`] and the only writer of the
//! state.
//!
//! One command at a time, in the order of arrival: the order of the log. Each Raft entry is one
//! batch in the state. After the first error nothing is applied any more, because the ledger in
//! memory may be ahead of the state: the thread reports the failure and ends, and `main` ends the
//! process.

use std::{
    io,
    sync::Arc,
    thread::{self, JoinHandle},
};

use proofline_ledger::{ChunkHasher, LogEnd, SuccessionError};
use proofline_ledger::{Ledger, Outcome, RecentKeys, Refusal, StoreFault, TreeSize};
use proofline_util::clock;
use thiserror::Error;
use tokio::sync::{broadcast, mpsc, oneshot, watch};

use super::{Group, LogIndex, Outcomes, Progress, RecentFacts, StateAt, StateHistory};
use crate::{
    failure::{Failure, FailureReporter},
    raft_types::{Entry, EntryPayload, LogId, SnapshotMeta, StoredMembership},
    storage::state::{SnapshotFiles, StateDb, StateWriter, StoreError, StoredSnapshot},
};

/// Capacity of the command queue. Raft sends one at a time; a snapshot builder may add another.
const QUEUE_CAPACITY: usize = 16;
/// States buffered for comparison with state commitments; older ones are dropped.
const STATES_MAX: usize = 8_192;
/// Chunks of rows that are hashed between two applies: a few milliseconds.
const TALLY_CHUNKS_PER_STEP: usize = 16;
/// Deep, because rules are evaluated on this thread.
const STACK_BYTES: usize = 16 << 20;

/// Why committed entries could not be applied. The replica must stop.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// The ledger could not read its state.
    #[error(transparent)]
    Unreadable(#[from] StoreFault),
    /// The state could not be written or replaced.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The order to end the log does not fit the state.
    #[error("the next log cannot begin: {0}")]
    NoSuccessor(Box<Refusal>),
    #[error("the apply thread could not be started: {source}")]
    Thread {
        /// The operating system's error.
        source: io::Error,
    },
    /// The apply thread has ended: the node shuts down, or an apply failed before.
    #[error("this node no longer applies entries")]
    Stopped,
}

pub(super) enum ApplierCommand {
    Apply(Vec<Entry>),
    Adopt(StoredSnapshot),
    Install(SnapshotMeta, SnapshotFiles),
    /// Hashes some of the rows that the next log would inherit, and says how many chunks are left.
    Tally(oneshot::Sender<Option<usize>>),
    DropTally,
    /// Begins the next log after a loss.
    Succeed(Box<LogEnd>),
}

struct ApplierRequest {
    command: ApplierCommand,
    done: oneshot::Sender<Result<Vec<Outcomes>, ApplyError>>,
}

/// Sends commands to the thread. The thread ends when the last sender is gone.
#[derive(Clone, Debug)]
pub(super) struct ApplierHandle(mpsc::Sender<ApplierRequest>);

impl ApplierHandle {
    /// Runs `command` on the apply thread. An apply returns one element per entry, other commands
    /// none.
    pub(super) async fn run(&self, command: ApplierCommand) -> Result<Vec<Outcomes>, ApplyError> {
        let (done, result) = oneshot::channel();
        self.0
            .send(ApplierRequest { command, done })
            .await
            .map_err(|_| ApplyError::Stopped)?;

        result.await.map_err(|_| ApplyError::Stopped)?
    }
}

/// A handle that makes the apply thread pre-hash rows for the end of the log.
#[derive(Clone, Debug)]
pub struct TallyHandle(pub(super) ApplierHandle);

impl TallyHandle {
    /// Hashes for a moment. Returns how many chunks are left; `None` until each was hashed once.
    pub(crate) async fn advance(&self) -> Result<Option<usize>, ApplyError> {
        let (sender, remaining) = oneshot::channel();
        self.0.run(ApplierCommand::Tally(sender)).await?;
        remaining.await.map_err(|_| ApplyError::Stopped)
    }

    /// Frees the memory, and spares later applies the work.
    pub(crate) async fn stop(&self) -> Result<(), ApplyError> {
        self.0.run(ApplierCommand::DropTally).await.map(drop)
    }
}

pub(super) struct Applier {
    writer: StateWriter,
    ledger: Ledger,
    /// Of the first log.
    origin: Arc<str>,
    tally: Option<ChunkHasher>,
    progress: watch::Sender<Progress>,
    states: broadcast::Sender<StateAt>,
    keys: RecentKeys,
    pub(super) facts: RecentFacts,
    history: watch::Sender<StateHistory>,
    failures: FailureReporter,
}

impl Applier {
    /// Starts from what the state holds.
    pub(super) fn new(
        mut writer: StateWriter,
        origin: Arc<str>,
        failures: FailureReporter,
    ) -> Result<Self, ApplyError> {
        let database = writer.database();
        let ledger = opened(&database)?;
        writer.written_under(ledger.apply_version())?;

        let applied = database.position()?.applied.map(|at| at.index);
        let (progress, _) = watch::channel(Progress::opened(&ledger, applied));
        let (states, _) = broadcast::channel(STATES_MAX);

        let mut applier = Self {
            writer,
            ledger,
            origin,
            tally: None,
            progress,
            states,
            keys: RecentKeys::default(),
            facts: RecentFacts::default(),
            history: watch::Sender::default(),
            failures,
        };

        applier.record_state(applied);
        applier.succeed_if_ended()?;
        Ok(applier)
    }

    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    pub(super) fn states(&self) -> broadcast::Sender<StateAt> {
        self.states.clone()
    }

    pub(super) fn keys(&self) -> RecentKeys {
        self.keys.clone()
    }

    pub(super) fn history(&self) -> watch::Receiver<StateHistory> {
        self.history.subscribe()
    }

    /// Starts the thread.
    pub(super) fn start(self) -> Result<(ApplierHandle, JoinHandle<()>), ApplyError> {
        let (sender, requests) = mpsc::channel(QUEUE_CAPACITY);
        let inherit_limits = clock::inheritance();
        let thread = thread::Builder::new()
            .name("apply".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || {
                inherit_limits();
                self.serve(requests);
            })
            .map_err(|source| ApplyError::Thread { source })?;
        Ok((ApplierHandle(sender), thread))
    }

    fn serve(mut self, mut requests: mpsc::Receiver<ApplierRequest>) {
        while let Some(ApplierRequest { command, done }) = requests.blocking_recv() {
            let result = self.execute(command);
            let failure = result.as_ref().err().and_then(ApplyError::failure);
            let is_fatal = failure.is_some();
            if let Some(failure) = failure {
                self.failures.report(failure);
            }

            // The receiver is gone if the Raft task was dropped; what was applied stays applied.
            drop(done.send(result));
            if is_fatal {
                return;
            }
        }
    }

    fn execute(&mut self, command: ApplierCommand) -> Result<Vec<Outcomes>, ApplyError> {
        match command {
            ApplierCommand::Apply(entries) => {
                return entries.iter().map(|entry| self.apply(entry)).collect();
            }
            ApplierCommand::Adopt(snapshot) => self.writer.adopt(snapshot)?,
            ApplierCommand::Install(meta, files) => self.install(&meta, &files)?,
            ApplierCommand::Tally(sender) => {
                let tally = self.tally.get_or_insert_default();
                tally.advance(&*self.writer.database(), TALLY_CHUNKS_PER_STEP)?;
                let _gave_up = sender.send(tally.behind());
            }
            ApplierCommand::DropTally => self.tally = None,
            ApplierCommand::Succeed(ending) => self.succeed(*ending)?,
        }
        Ok(Vec::new())
    }

    fn apply(&mut self, entry: &Entry) -> Result<Outcomes, ApplyError> {
        let outcomes = match &entry.payload {
            EntryPayload::Blank => self.pass(entry, None)?,
            EntryPayload::Membership(membership) => {
                let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.pass(entry, Some(&stored))?
            }
            EntryPayload::Normal(group) => self.apply_group(group, &entry.log_id)?,
        };

        self.record_state(Some(entry.log_id.index));
        if let Some(keys) = self.ledger.take_keys() {
            self.keys.push(keys);
        }
        self.facts.extend(self.ledger.take_facts());
        if self.progress.borrow().tree_size != self.ledger.tree_size() {
            // There may be no subscriber.
            drop(self.states.send(StateAt {
                size: self.ledger.tree_size(),
                digest: self.ledger.state_digest(),
            }));
        }

        match (self.progress.borrow().is_ending, self.ledger.is_ending()) {
            (false, true) => tracing::info!("the end of the log is ordered"),
            (true, false) => tracing::info!("the last entry of the log is written"),
            _ => (),
        }

        // Progress is published last, so that whoever it wakes finds the entry's keys and facts.
        self.progress.send_modify(|progress| {
            *progress = progress.after(&self.ledger, entry.log_id.index);
            progress.checkpoint_generation += u64::from(outcomes.contains(&Outcome::Published));
        });

        self.succeed_if_ended()?;
        Ok(Outcomes::new(outcomes))
    }

    fn record_state(&self, applied: Option<u64>) {
        let Some(index) = applied else { return };
        let state = StateAt {
            size: self.ledger.tree_size(),
            digest: self.ledger.state_digest(),
        };
        self.history
            .send_modify(|history| history.push(LogIndex(index), state));
    }

    /// Moves the state past one of Raft's own entries, which has no outcomes.
    fn pass(
        &self,
        entry: &Entry,
        membership: Option<&StoredMembership>,
    ) -> Result<Vec<Outcome>, StoreError> {
        self.writer
            .commit(std::iter::empty(), &entry.log_id, membership)
            .map(|()| Vec::new())
    }

    fn apply_group(&mut self, group: &Group, log_id: &LogId) -> Result<Vec<Outcome>, ApplyError> {
        let state = self.writer.database();
        let outcomes = self
            .ledger
            .apply_in_place(&*state, &group.prepared(&state.origin(&self.origin)))?;
        group.release_prepared();

        if outcomes
            .iter()
            .any(|outcome| matches!(outcome, Outcome::Refused(Refusal::Forged { .. })))
        {
            // A leader checks signatures before it proposes, so this one is faulty or malicious.
            let leader = log_id.leader_id.node_id;
            let log_index = log_id.index;
            match state.successor() {
                None => tracing::error!(
                    leader,
                    log_index,
                    "the leader proposed what nobody signed; it was refused here"
                ),
                Some(_) => tracing::warn!(
                    leader,
                    log_index,
                    "refused what is not signed for this log; usual right after a change of logs"
                ),
            }
        }

        self.writer.written_under(self.ledger.apply_version())?;
        if let Some(tally) = &mut self.tally {
            tally.mark_stale(&self.ledger.written().collect());
        }
        self.writer.commit(self.ledger.written(), log_id, None)?;
        Ok(outcomes)
    }

    fn install(&mut self, meta: &SnapshotMeta, files: &SnapshotFiles) -> Result<(), ApplyError> {
        // Set before readers can see the new state, so that they know that it came from a snapshot.
        self.progress
            .send_modify(|progress| progress.restored_size = TreeSize(u64::MAX));
        self.writer.install(meta, files)?;
        self.reopen()?;
        self.succeed_if_ended()
    }

    /// Every node begins the successor right after the Raft entry that published the last
    /// checkpoint.
    fn succeed_if_ended(&mut self) -> Result<(), ApplyError> {
        self.ledger
            .ending(&*self.writer.database())?
            .map_or(Ok(()), |ending| self.succeed(ending))
    }

    fn succeed(&mut self, ending: LogEnd) -> Result<(), ApplyError> {
        let began = std::time::Instant::now();
        let tally = self.tally.take().unwrap_or_default();
        tracing::info!(
            origin = self.ledger.origin(),
            entries = self.ledger.tree_size().leaves(),
            "the log has ended"
        );

        let changes = self
            .ledger
            .succeed(&*self.writer.database(), tally, ending)
            .map_err(|error| match error {
                SuccessionError::Refused(refusal) => ApplyError::NoSuccessor(Box::new(refusal)),
                SuccessionError::Store(fault) => fault.into(),
            })?;

        // As for a snapshot, this is set before readers can see the new state.
        self.progress
            .send_modify(|progress| progress.restored_size = TreeSize(u64::MAX));
        self.writer.succeed(changes)?;
        self.reopen()?;
        tracing::info!(origin = self.ledger.origin(), took = ?began.elapsed(), "the next log has begun");
        Ok(())
    }

    /// Reopens the ledger after the state was replaced.
    fn reopen(&mut self) -> Result<(), ApplyError> {
        let state = self.writer.database();
        self.ledger = opened(&state)?;
        self.tally = None;
        drop(self.states.send(StateAt {
            size: self.ledger.tree_size(),
            digest: self.ledger.state_digest(),
        }));

        let installed = self.progress.borrow().installed + 1;
        let applied = state.position()?.applied.map(|at| at.index);
        self.record_state(applied);
        self.progress.send_replace(Progress {
            installed,
            ..Progress::opened(&self.ledger, applied)
        });
        Ok(())
    }
}

/// Opens the ledger of a state. It records the keys of entries, so that the indexer need not reread
/// them, and the facts of events.
fn opened(state: &StateDb) -> Result<Ledger, StoreFault> {
    let mut ledger = Ledger::open(state)?;
    ledger.collect_keys();
    ledger.collect_facts();
    Ok(ledger)
}

impl ApplyError {
    /// Returns the fatal failure for this error; `None` if this node is not at fault, or is just
    /// stopping.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let reason = self.to_string();
        match self {
            Self::Unreadable(StoreFault::Damaged { .. } | StoreFault::Corrupted { .. })
            | Self::NoSuccessor(_)
            | Self::Store(
                StoreError::Corrupted { .. }
                | StoreError::PositionDamaged { .. }
                | StoreError::PointerDamaged { .. },
            ) => Some(Failure::StorageDamaged { reason }),
            Self::Unreadable(StoreFault::Unreadable { .. })
            | Self::Store(StoreError::File { .. } | StoreError::Database { .. }) => {
                Some(Failure::DiskFailed {
                    action: "applying committed entries",
                    reason,
                })
            }
            Self::Store(StoreError::SnapshotUnlike { .. } | StoreError::LaterVersion(_))
            | Self::Thread { .. }
            | Self::Stopped => None,
        }
    }
}

use std::{io, sync::Arc, thread::JoinHandle};

use futures::{Stream, TryStreamExt as _, future::join_all};
use openraft::{
    RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};
use proofline_ledger::LogEnd;
use proofline_ledger::RecentKeys;
use tokio::{
    sync::{broadcast, watch},
    task::{self, JoinError},
};

use super::TallyHandle;
use super::{
    ApplyError, ApplyFeed, Outcomes, Progress, RecentFacts, Snapshot, StateAt, StateHistory,
    TypeConfig,
    applier::{Applier, ApplierCommand, ApplierHandle},
    start_preparing,
};
use crate::{
    failure::FailureReporter,
    raft_types::{Entry, EntryPayload, LogId, SnapshotMeta, StoredMembership},
    storage::state::{
        AppliedPosition, SnapshotFiles, StateStore, StateWriter, StoreError, StoredSnapshot,
    },
};

/// The state machine that Raft drives: hands committed entries to the apply thread, and snapshots
/// to and from the store.
///
/// Parsing and signature checks of an apply's groups run in parallel before the entries go, in
/// order, to the one thread that applies. The thread ends when this is dropped.
#[derive(Debug)]
pub struct StateMachine {
    store: StateStore,
    applier: ApplierHandle,
    progress: watch::Receiver<Progress>,
    states: broadcast::Sender<StateAt>,
    keys: RecentKeys,
    facts: RecentFacts,
    history: watch::Receiver<StateHistory>,
    origin: Arc<str>,
}

/// Builds one snapshot of the state as it is when the build begins, or shortly after.
#[derive(Debug)]
pub struct SnapshotBuilder {
    store: StateStore,
    applier: ApplierHandle,
}

impl StateMachine {
    /// Starts the apply thread over an opened store, for the ledger `origin`.
    ///
    /// # Errors
    /// [`ApplyError`] when the state cannot be read or the thread cannot be started.
    pub fn start(
        store: StateStore,
        writer: StateWriter,
        origin: &str,
        failures: FailureReporter,
    ) -> Result<(Self, JoinHandle<()>), ApplyError> {
        let origin: Arc<str> = Arc::from(origin);
        let applier = Applier::new(writer, Arc::clone(&origin), failures)?;
        let progress = applier.progress();
        let states = applier.states();
        let keys = applier.keys();
        let history = applier.history();
        let facts = applier.facts.clone();
        let (applier, thread) = applier.start()?;
        Ok((
            Self {
                store,
                applier,
                progress,
                states,
                keys,
                facts,
                history,
                origin,
            },
            thread,
        ))
    }

    /// Returns how far this node has applied, now and as it changes.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Subscribes to the results of future applies.
    pub fn applies(&self) -> ApplyFeed {
        ApplyFeed {
            states: self.states.subscribe(),
            keys: self.keys.clone(),
            facts: self.facts.clone(),
            history: self.history.clone(),
        }
    }

    /// Returns the handle that prepares for the end of the log.
    pub fn tallying(&self) -> TallyHandle {
        TallyHandle(self.applier.clone())
    }

    /// Begins the next log after a loss. Raft must not run.
    pub(crate) async fn succeed(&self, ending: LogEnd) -> Result<(), ApplyError> {
        self.applier
            .run(ApplierCommand::Succeed(Box::new(ending)))
            .await
            .map(drop)
    }

    /// Applies the next committed entries, and returns one element per entry.
    pub(crate) async fn apply_entries(
        &self,
        entries: Vec<Entry>,
    ) -> Result<Vec<Outcomes>, ApplyError> {
        prepare(&entries, &self.store.view().origin(&self.origin))
            .await
            .map_err(|_| ApplyError::Stopped)?;
        self.applier.run(ApplierCommand::Apply(entries)).await
    }

    /// Creates the directory for a snapshot that is about to arrive.
    pub(crate) fn incoming_snapshot(&self) -> Result<SnapshotFiles, StoreError> {
        self.store.incoming()
    }

    /// Reads how far the state was applied.
    pub(super) fn position(&self) -> Result<AppliedPosition, StoreError> {
        self.store.view().position()
    }
}

async fn prepare(entries: &[Entry], origin: &Arc<str>) -> Result<(), JoinError> {
    let groups = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(group) => Some(group.clone()),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    join_all(start_preparing(groups, origin))
        .await
        .into_iter()
        .collect()
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let position = self.position().map_err(io::Error::other)?;
        Ok((position.applied, position.membership))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let (entries, responders): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        let outcomes = self
            .apply_entries(entries)
            .await
            .map_err(io::Error::other)?;

        for (responder, outcomes) in responders.into_iter().zip(outcomes) {
            if let Some(responder) = responder {
                responder.send(outcomes);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            store: self.store.clone(),
            applier: self.applier.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        files: SnapshotFiles,
    ) -> io::Result<()> {
        let installing = self
            .applier
            .run(ApplierCommand::Install(meta.clone(), files));
        installing.await.map(drop).map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.store.lease_snapshot().as_ref().map(raft_snapshot))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.build().await.map_err(io::Error::other)
    }
}

impl SnapshotBuilder {
    async fn build(&self) -> Result<Snapshot, ApplyError> {
        let store = self.store.clone();
        let built = task::spawn_blocking(move || store.build_snapshot())
            .await
            .map_err(|_| ApplyError::Stopped)??;
        let snapshot = raft_snapshot(&built);
        self.applier.run(ApplierCommand::Adopt(built)).await?;
        Ok(snapshot)
    }
}

fn raft_snapshot(stored: &StoredSnapshot) -> Snapshot {
    Snapshot {
        meta: stored.meta.clone(),
        snapshot: stored.files.clone(),
    }
}

//! openraft's storage test suite, run against the Raft log and the state machine.

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use openraft::{
    LogState, StorageError,
    storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt as _},
    testing::log::{StoreBuilder, Suite},
};
use proofline_node::{
    failure,
    raft::{
        log::{RaftEntryReader, RaftLog},
        replica::{StateMachine, TypeConfig},
    },
    raft_types::{Entry, EntryPayload, LogId, Vote},
    storage::state::StateStore,
};
use tempfile::TempDir;

use crate::world::{ORIGIN, dir};

/// The Raft log accepts only contiguous entries, as Raft appends them. The suite leaves holes, and
/// once it appends what it purged before; this fills the holes with blank entries and drops what is
/// purged.
struct GapFillingLog(RaftLog);

impl GapFillingLog {
    async fn fill(&mut self, to: &LogId) -> Result<(), io::Error> {
        let next = self
            .0
            .get_log_state()
            .await?
            .last_log_id
            .map_or(0, |at| at.index + 1);
        for index in next..to.index {
            let log_id = LogId::new(to.leader_id, index);
            self.0
                .blocking_append([Entry {
                    log_id,
                    payload: EntryPayload::Blank,
                }])
                .await
                .map_err(io::Error::other)?;
        }
        Ok(())
    }
}

impl RaftLogStorage<TypeConfig> for GapFillingLog {
    type LogReader = RaftEntryReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> RaftEntryReader {
        self.0.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.0.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.0.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        self.0.read_committed().await
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let purged = self
            .0
            .get_log_state()
            .await?
            .last_purged_log_id
            .map(|at| at.index);
        let pending: Vec<_> = entries
            .into_iter()
            .filter(|entry| Some(entry.log_id.index) > purged)
            .collect();
        if let Some(first) = pending.first() {
            self.fill(&first.log_id).await?;
        }
        self.0.append(pending, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.0.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.0.purge(upto).await
    }
}

struct SuiteStoreBuilder {
    root: TempDir,
    built: AtomicU64,
}

impl StoreBuilder<TypeConfig, GapFillingLog, StateMachine, ()> for SuiteStoreBuilder {
    async fn build(&self) -> Result<((), GapFillingLog, StateMachine), StorageError<TypeConfig>> {
        let number = self.built.fetch_add(1, Ordering::Relaxed);
        let dir = dir(&self.root.path().join(number.to_string()), 0);
        let (failures, _) = failure::channel();
        let (store, writer) = StateStore::open(&dir).unwrap();
        let flushed = store.clone();
        // The suite cuts logs of which nothing was applied.
        let flush_state =
            Box::new(move |_| flushed.flush_durably().map_err(|error| error.to_string()));
        let (machine, _) = StateMachine::start(store, writer, ORIGIN, failures.clone()).unwrap();
        let (journal, _) = RaftLog::open(&dir, flush_state, failures).unwrap();
        Ok(((), GapFillingLog(journal), machine))
    }
}

#[tokio::test]
async fn storage_passes_the_raft_suite() {
    let builder = SuiteStoreBuilder {
        root: tempfile::tempdir().unwrap(),
        built: AtomicU64::new(0),
    };
    Suite::test_all(builder).await.unwrap();
}

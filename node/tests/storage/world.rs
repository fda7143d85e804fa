//! One node's data directory, opened and closed at will.

use std::{
    fs,
    path::{Path, PathBuf},
    thread::JoinHandle,
};

use bytes::Bytes;
use openraft::{
    RaftLogReader as _,
    storage::{RaftLogStorage as _, RaftLogStorageExt as _},
};
use proofline_node::{
    failure,
    raft::{
        log::{RaftLog, RaftLogError},
        replica::Group,
    },
    raft_types::{Entry, EntryPayload, LogId, leader_id},
    storage::data_dir::{DataDir, NodeIdentity},
};
use tempfile::TempDir;

pub(crate) const ORIGIN: &str = "example.org/log";

/// A data directory.
pub(crate) struct World {
    pub(crate) root: TempDir,
}

/// An open Raft log, with its writer thread.
pub(crate) struct OpenRaftLog {
    pub(crate) journal: RaftLog,
    thread: JoinHandle<()>,
}

impl World {
    pub(crate) fn new() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
        }
    }

    pub(crate) fn dir(&self) -> DataDir {
        dir(&self.data(), 1)
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.root.path().join("data")
    }

    pub(crate) fn open(&self) -> Result<OpenRaftLog, RaftLogError> {
        let (reporter, _) = failure::channel();
        let (journal, thread) = RaftLog::open(&self.dir(), Box::new(|_| Ok(())), reporter)?;
        Ok(OpenRaftLog { journal, thread })
    }

    /// Opens the Raft log, runs `work`, and closes it.
    pub(crate) async fn run<R>(&self, work: impl AsyncFnOnce(&mut RaftLog) -> R) -> R {
        let mut open = self.open().unwrap();
        let result = work(&mut open.journal).await;
        open.close();
        result
    }

    /// Returns the write-ahead log that holds the newest records.
    pub(crate) fn wal(&self) -> PathBuf {
        let logs = fs::read_dir(self.dir().raft_log())
            .unwrap()
            .map(|entry| entry.unwrap().path());
        logs.filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .max_by_key(|path| fs::metadata(path).unwrap().len())
            .unwrap()
    }
}

impl OpenRaftLog {
    /// Closes the Raft log and waits until its database is unlocked.
    pub(crate) fn close(self) {
        let Self { journal, thread } = self;
        drop(journal);
        thread.join().unwrap();
    }
}

pub(crate) fn dir(root: &Path, node_id: u64) -> DataDir {
    DataDir::open(
        root,
        NodeIdentity {
            origin: ORIGIN.to_owned(),
            node_id,
        },
    )
    .unwrap()
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(leader_id(term, 1), index)
}

pub(crate) fn entry(term: u64, index: u64) -> Entry {
    let payload = Bytes::from(format!("group {index} of term {term} {}", "x".repeat(200)));
    Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(Group::new(payload)),
    }
}

/// Appends one entry at a time, so that each is a write of its own.
pub(crate) async fn append(journal: &mut RaftLog, term: u64, indexes: impl Iterator<Item = u64>) {
    for index in indexes {
        journal.blocking_append([entry(term, index)]).await.unwrap();
    }
}

pub(crate) async fn indexes(journal: &mut RaftLog) -> Vec<u64> {
    journal
        .reader()
        .try_get_log_entries(..)
        .await
        .unwrap()
        .iter()
        .map(|entry| entry.log_id.index)
        .collect()
}

pub(crate) async fn last(journal: &mut RaftLog) -> Option<LogId> {
    journal.get_log_state().await.unwrap().last_log_id
}

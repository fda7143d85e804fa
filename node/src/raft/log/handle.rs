//! The command queue from Raft's task to the Raft log's writer thread.
//!
//! The queue needs no bound: Raft waits for every command but an append, a leader has few groups in
//! flight, and a follower answers an append only once it is synced.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak, mpsc},
};

use arc_swap::ArcSwapOption;
use openraft::storage::IOFlushed;
use tokio::sync::{oneshot, watch};

use super::{RaftLogError, unsynced::UnsyncedEntries};
use crate::raft_types::{Entry, LogId, TypeConfig, Vote};

pub(super) enum RaftLogCommand {
    /// Syncs the entries before an index, and tells Raft.
    Sync(u64, IOFlushed<TypeConfig>),
    SaveVote(Vote),
    /// Removes the entry with this index, and all later ones.
    Truncate(u64),
    Purge(LogId),
    /// A commit position waits to be saved.
    Settle,
}

/// A command and its response channel. If it has none and fails, the thread ends.
pub(super) struct RaftLogRequest {
    pub(super) command: RaftLogCommand,
    pub(super) done: Option<oneshot::Sender<Result<(), RaftLogError>>>,
}

/// Sends commands to the thread. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct WriterHandle {
    requests: mpsc::Sender<RaftLogRequest>,
    committed: Arc<ArcSwapOption<LogId>>,
    /// Weak, so that a wait for a sync fails once the thread has ended.
    appended: Weak<watch::Sender<VecDeque<Entry>>>,
    pub(super) unsynced: UnsyncedEntries,
}

/// The thread's end of a [`WriterHandle`].
pub(super) struct RaftLogQueue {
    pub(super) next: mpsc::Receiver<RaftLogRequest>,
    /// The commit position, while it is not saved.
    pub(super) committed: Arc<ArcSwapOption<LogId>>,
    pub(super) unsynced: Arc<watch::Sender<VecDeque<Entry>>>,
}

pub(super) fn channel() -> (WriterHandle, RaftLogQueue) {
    let (requests, next) = mpsc::channel();
    let queue = RaftLogQueue {
        next,
        committed: Arc::default(),
        unsynced: Arc::default(),
    };

    let handle = WriterHandle {
        requests,
        committed: Arc::clone(&queue.committed),
        appended: Arc::downgrade(&queue.unsynced),
        unsynced: UnsyncedEntries(queue.unsynced.subscribe()),
    };
    (handle, queue)
}

impl WriterHandle {
    /// Runs `command`, after all earlier ones. On return: its effect is durable.
    pub(super) async fn run(&self, command: RaftLogCommand) -> Result<(), RaftLogError> {
        let (done, answer) = oneshot::channel();
        self.send(RaftLogRequest {
            command,
            done: Some(done),
        })?;
        answer.await.map_err(|_| RaftLogError::Stopped)?
    }

    /// Queues the next entries of the log without waiting. `callback` is called once they are on the
    /// disk.
    pub(super) fn append(
        &self,
        entries: &[Entry],
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), RaftLogError> {
        let unsynced = self.appended.upgrade().ok_or(RaftLogError::Stopped)?;
        unsynced.send_modify(|unsynced| unsynced.extend(entries.iter().cloned()));

        let end = entries.last().map_or(0, |last| last.log_id.index + 1);
        self.send(RaftLogRequest {
            command: RaftLogCommand::Sync(end, callback),
            done: None,
        })
    }

    /// Waits until every entry is on the disk.
    pub(super) async fn synced(&mut self) -> Result<(), RaftLogError> {
        self.unsynced.synced_before(u64::MAX).await
    }

    /// Queues the commit position for the thread to save. Only the first one after each save wakes
    /// it.
    pub(super) fn queue_committed(&self, committed: LogId) -> Result<(), RaftLogError> {
        match self.committed.swap(Some(Arc::new(committed))) {
            None => self.send(RaftLogRequest {
                command: RaftLogCommand::Settle,
                done: None,
            }),
            Some(_) => Ok(()),
        }
    }

    fn send(&self, request: RaftLogRequest) -> Result<(), RaftLogError> {
        self.requests
            .send(request)
            .map_err(|_| RaftLogError::Stopped)
    }
}

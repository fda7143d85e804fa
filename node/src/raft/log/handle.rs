//! The command queue from Raft's task to the Raft log's writer thread.

use std::sync::{Arc, Weak, mpsc};

use arc_swap::ArcSwapOption;
use openraft::{Entry, LogId, Vote};
use tokio::sync::{oneshot, watch};

use super::{RaftLogError, UnsyncedIndex};
use crate::raft::types::TypeConfig;

/// Capacity of the queue. Raft sends one command at a time, after at most one append and one
/// `Settle` that it did not wait for.
const QUEUE_CAPACITY: usize = 16;

pub(super) enum RaftLogCommand {
    Append(Vec<Entry<TypeConfig>>),
    SaveVote(Vote<u64>),
    Truncate(LogId<u64>),
    Purge(LogId<u64>),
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
    requests: mpsc::SyncSender<RaftLogRequest>,
    committed: Arc<ArcSwapOption<LogId<u64>>>,
    /// Weak, so that a wait for a sync fails once the thread has ended.
    ahead: Weak<watch::Sender<Option<u64>>>,
    unsynced: UnsyncedIndex,
}

/// The thread's end of a [`WriterHandle`].
pub(super) struct RaftLogQueue {
    pub(super) next: mpsc::Receiver<RaftLogRequest>,
    /// The commit position, while it is not saved.
    pub(super) committed: Arc<ArcSwapOption<LogId<u64>>>,
    pub(super) unsynced: Arc<watch::Sender<Option<u64>>>,
}

pub(super) fn channel() -> (WriterHandle, RaftLogQueue) {
    let (requests, next) = mpsc::sync_channel(QUEUE_CAPACITY);
    let (sender, seen) = watch::channel(None);
    let thread = RaftLogQueue {
        next,
        committed: Arc::default(),
        unsynced: Arc::new(sender),
    };
    let committed = Arc::clone(&thread.committed);
    let ahead = Arc::downgrade(&thread.unsynced);
    (
        WriterHandle {
            requests,
            committed,
            ahead,
            unsynced: UnsyncedIndex(seen),
        },
        thread,
    )
}

impl WriterHandle {
    /// Runs `command`. On return: its effect is durable.
    pub(super) async fn run(&self, command: RaftLogCommand) -> Result<(), RaftLogError> {
        let (done, answer) = oneshot::channel();
        self.send(RaftLogRequest {
            command,
            done: Some(done),
        })?;
        answer.await.map_err(|_| RaftLogError::Stopped)?
    }

    /// Queues an entry without waiting; all before it must be [synced](Self::synced).
    /// [`UnsyncedIndex`] names it until it is synced too.
    pub(super) fn append_ahead(&self, entry: Entry<TypeConfig>) -> Result<(), RaftLogError> {
        self.ahead
            .upgrade()
            .ok_or(RaftLogError::Stopped)?
            .send_replace(Some(entry.log_id.index));
        self.send(RaftLogRequest {
            command: RaftLogCommand::Append(vec![entry]),
            done: None,
        })
    }

    /// Waits until every entry is on the disk.
    pub(super) async fn synced(&mut self) -> Result<(), RaftLogError> {
        self.unsynced
            .0
            .wait_for(Option::is_none)
            .await
            .map(drop)
            .map_err(|_| RaftLogError::Stopped)
    }

    /// Queues the commit position for the thread to save. Only the first one after each save wakes
    /// it.
    pub(super) fn queue_committed(&self, committed: LogId<u64>) -> Result<(), RaftLogError> {
        match self.committed.swap(Some(Arc::new(committed))) {
            None => self.send(RaftLogRequest {
                command: RaftLogCommand::Settle,
                done: None,
            }),
            Some(_) => Ok(()),
        }
    }

    pub(super) fn unsynced(&self) -> UnsyncedIndex {
        self.unsynced.clone()
    }

    fn send(&self, request: RaftLogRequest) -> Result<(), RaftLogError> {
        self.requests
            .try_send(request)
            .map_err(|_| RaftLogError::Stopped)
    }
}

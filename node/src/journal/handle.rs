//! The command queue from Raft's task to the Raft log's writer thread.

use std::sync::{Arc, Weak, mpsc};

use arc_swap::ArcSwapOption;
use openraft::{Entry, LogId, Vote};
use tokio::sync::{oneshot, watch};

use super::{JournalError, Unsynced};
use crate::raft_types::TypeConfig;

/// Capacity of the queue. Raft sends one command at a time, after at most one append and one `Settle` that it did not wait for.
const WAITING_MAX: usize = 16;

pub(super) enum Command {
    Append(Vec<Entry<TypeConfig>>),
    SaveVote(Vote<u64>),
    Truncate(LogId<u64>),
    Purge(LogId<u64>),
    /// A commit position waits to be saved.
    Settle,
}

/// A command and its response channel. If it has none and fails, the thread ends.
pub(super) struct Request {
    pub(super) command: Command,
    pub(super) done: Option<oneshot::Sender<Result<(), JournalError>>>,
}

/// Sends commands to the thread. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct WriterHandle {
    requests: mpsc::SyncSender<Request>,
    committed: Arc<ArcSwapOption<LogId<u64>>>,
    /// Weak, so that a wait for a sync fails once the thread has ended.
    ahead: Weak<watch::Sender<Option<u64>>>,
    unsynced: Unsynced,
}

/// The thread's end of a [`WriterHandle`].
pub(super) struct Requests {
    pub(super) next: mpsc::Receiver<Request>,
    /// The commit position, while it is not saved.
    pub(super) committed: Arc<ArcSwapOption<LogId<u64>>>,
    pub(super) unsynced: Arc<watch::Sender<Option<u64>>>,
}

pub(super) fn channel() -> (WriterHandle, Requests) {
    let ((requests, next), (sender, seen)) = (mpsc::sync_channel(WAITING_MAX), watch::channel(None));
    let thread = Requests { next, committed: Arc::default(), unsynced: Arc::new(sender) };
    let (committed, ahead) = (Arc::clone(&thread.committed), Arc::downgrade(&thread.unsynced));
    (WriterHandle { requests, committed, ahead, unsynced: Unsynced(seen) }, thread)
}

impl WriterHandle {
    /// Runs `command`. On return: its effect is durable.
    pub(super) async fn run(&self, command: Command) -> Result<(), JournalError> {
        let (done, answer) = oneshot::channel();
        self.send(Request { command, done: Some(done) })?;
        answer.await.map_err(|_| JournalError::Stopped)?
    }

    /// Queues an entry without waiting; all before it must be [synced](Self::synced). [`UnsyncedIndex`] names it until it is synced too.
    pub(super) fn append_ahead(&self, entry: Entry<TypeConfig>) -> Result<(), JournalError> {
        self.ahead.upgrade().ok_or(JournalError::Stopped)?.send_replace(Some(entry.log_id.index));
        self.send(Request { command: Command::Append(vec![entry]), done: None })
    }

    /// Waits until every entry is on the disk.
    pub(super) async fn synced(&mut self) -> Result<(), JournalError> {
        self.unsynced.0.wait_for(Option::is_none).await.map(drop).map_err(|_| JournalError::Stopped)
    }

    /// Queues the commit position for the thread to save. Only the first one after each save wakes it.
    pub(super) fn leave_committed(&self, committed: LogId<u64>) -> Result<(), JournalError> {
        match self.committed.swap(Some(Arc::new(committed))) {
            None => self.send(Request { command: Command::Settle, done: None }),
            Some(_) => Ok(()),
        }
    }

    pub(super) fn unsynced(&self) -> Unsynced {
        self.unsynced.clone()
    }

    fn send(&self, request: Request) -> Result<(), JournalError> {
        self.requests.try_send(request).map_err(|_| JournalError::Stopped)
    }
}

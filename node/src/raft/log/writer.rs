//! The Raft log's writer thread: the only writer of the database and the high-water file.
//!
//! It runs one command at a time, in order of arrival. A command completes only after the
//! database's fsync, and then the write of the mark. (A mark written in parallel could outlive a
//! lost tail and stop a healthy node.) After the first failed write nothing more is written,
//! because the disk's content is then unknown: the thread reports the failure and ends, and `main`
//! exits the process.
//!
//! Two writes are deferred, to batch them over many appends: the sync of the mark after an
//! append, and the commit position. Appends that queue up during an fsync share the next one.

use std::{
    io,
    sync::{Arc, mpsc::RecvTimeoutError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use openraft::storage::IOFlushed;

use super::{
    RaftLogError,
    extent::{LogExtent, RecordSizes},
    handle::{self, RaftLogCommand, RaftLogQueue, RaftLogRequest, WriterHandle},
    mark::{HighWaterFile, HighWaterMark, LogTip},
    open::{VerifiedRaftLog, tip_before},
    record,
    records::{PurgePoint, RecordDb},
};
use crate::{
    failure::{Failure, FailureReporter},
    raft_types::{Entry, LogId, TypeConfig, Vote},
};

/// How long the commit position stays unwritten. A command in progress finishes first.
const COMMITTED_DELAY: Duration = Duration::from_millis(10);
/// How long the mark stays unsynced: a decision, its outcome and their checkpoints share one sync.
const MARK_SYNC_DELAY: Duration = Duration::from_secs(1);

/// Waits until the state holds everything up to an index, and makes it durable, so that the log up
/// to there can be purged.
pub type FlushState = Box<dyn Fn(u64) -> Result<(), String> + Send>;

/// The extent of the Raft log, as readers see it.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogBounds {
    pub(super) vote: Option<Vote>,
    pub(super) purged: Option<LogId>,
    pub(super) last: Option<LogId>,
    pub(super) extent: LogExtent,
    /// How often records were removed.
    pub(super) removals: u64,
}

impl LogBounds {
    /// Returns the index after the last entry on the disk.
    pub(super) fn next(&self) -> u64 {
        self.last.map_or(0, |at| at.index.saturating_add(1))
    }
}

pub(super) struct RaftLogWriter {
    pub(super) records: Arc<RecordDb>,
    pub(super) bounds: Arc<ArcSwap<LogBounds>>,
    high_water: HighWaterFile,
    flush_state: FlushState,
    failures: FailureReporter,
    requests: RaftLogQueue,
    /// When the deferred writes are due.
    saves_committed_at: Option<Instant>,
    syncs_mark_at: Option<Instant>,
    state: WriterState,
}

struct WriterState {
    vote: Option<Vote>,
    purged: Option<PurgePoint>,
    tip: LogTip,
    sizes: RecordSizes,
    removals: u64,
}

impl WriterState {
    fn bounds(&self) -> LogBounds {
        let Self {
            vote,
            purged,
            tip,
            sizes,
            removals,
        } = self;
        let purged = purged.map(|at| at.log_id);
        LogBounds {
            vote: *vote,
            purged,
            last: tip.log_id,
            extent: sizes.extent(),
            removals: *removals,
        }
    }

    fn mark(&self) -> HighWaterMark {
        HighWaterMark {
            vote: self.vote,
            tip: self.tip,
        }
    }
}

impl RaftLogWriter {
    /// Takes over an opened Raft log.
    pub(super) fn new(
        opened: VerifiedRaftLog,
        flush_state: FlushState,
        failures: FailureReporter,
    ) -> (Self, WriterHandle) {
        let VerifiedRaftLog {
            records,
            high_water,
            vote,
            purged,
            tip,
            sizes,
            committed: _,
        } = opened;
        let state = WriterState {
            vote,
            purged,
            tip,
            sizes,
            removals: 0,
        };
        let bounds = Arc::new(ArcSwap::from_pointee(state.bounds()));
        let (handle, requests) = handle::channel();
        (
            Self {
                records: Arc::new(records),
                bounds,
                high_water,
                flush_state,
                failures,
                requests,
                saves_committed_at: None,
                syncs_mark_at: None,
                state,
            },
            handle,
        )
    }

    /// Starts the thread.
    pub(super) fn start(mut self) -> Result<JoinHandle<()>, RaftLogError> {
        let serve = move || while self.serve() {};
        thread::Builder::new()
            .name("journal".to_owned())
            .spawn(serve)
            .map_err(|source| RaftLogError::Thread { source })
    }

    /// Runs the next command, or the deferred writes if they are due first. Returns whether the
    /// thread continues.
    fn serve(&mut self) -> bool {
        let due = self
            .saves_committed_at
            .into_iter()
            .chain(self.syncs_mark_at)
            .min();
        let next = match due.map(|at| at.saturating_duration_since(Instant::now())) {
            None => self.requests.next.recv().map_err(RecvTimeoutError::from),
            Some(Duration::ZERO) => Err(RecvTimeoutError::Timeout),
            Some(left) => self.requests.next.recv_timeout(left),
        };
        let is_dropped = matches!(next, Err(RecvTimeoutError::Disconnected));

        let (result, done) = match next {
            Ok(RaftLogRequest { command, done }) => (self.execute(command), done),
            Err(RecvTimeoutError::Timeout) if due != self.syncs_mark_at => {
                (self.save_committed(), None)
            }
            Err(_) => (self.settle(), None),
        };
        self.publish_bounds();

        let failure = result.as_ref().err().and_then(failure);
        let is_stopping = is_dropped || failure.is_some() || (result.is_err() && done.is_none());
        if let Some(failure) = failure {
            self.failures.report(failure);
        }
        if let Some(done) = done {
            // There is no receiver if the Raft task was dropped; the write stays in effect.
            drop(done.send(result));
        }
        !is_stopping
    }

    fn publish_bounds(&self) {
        self.bounds.store(Arc::new(self.state.bounds()));
    }

    /// Notifies readers before records are removed, so that one that misses a record can tell why.
    fn publish_removal(&mut self) {
        self.state.removals += 1;
        self.publish_bounds();
    }

    fn execute(&mut self, command: RaftLogCommand) -> Result<(), RaftLogError> {
        match command {
            RaftLogCommand::Sync(end, callback) => self.sync(end, callback),
            RaftLogCommand::SaveVote(vote) => self.save_vote(vote),
            RaftLogCommand::Truncate(since) => self.truncate(since),
            RaftLogCommand::Purge(upto) => self.settle().and_then(|()| self.purge(&upto)),
            RaftLogCommand::Settle => {
                self.saves_committed_at
                    .get_or_insert_with(|| Instant::now() + COMMITTED_DELAY);
                Ok(())
            }
        }
    }

    /// On return: the mark is durable, and the commit position is written.
    fn settle(&mut self) -> Result<(), RaftLogError> {
        self.syncs_mark_at = None;
        self.save_committed()?;
        self.high_water.sync()
    }

    fn save_committed(&mut self) -> Result<(), RaftLogError> {
        self.saves_committed_at = None;
        self.requests
            .committed
            .swap(None)
            .map_or(Ok(()), |committed| self.records.save_committed(&committed))
    }

    fn sync(&mut self, end: u64, callback: IOFlushed<TypeConfig>) -> Result<(), RaftLogError> {
        let synced = if end > self.state.tip.next_index() {
            let entries: Vec<_> = self.requests.unsynced.borrow().iter().cloned().collect();
            self.append(&entries)
        } else {
            Ok(())
        };

        let reported = synced.as_ref().copied();
        callback.io_completed(reported.map_err(|error| io::Error::other(error.to_string())));
        synced
    }

    /// On return: the entries are on the disk, and the mark over them is written. A crash before
    /// the mark is synced may leave it lower than the log, which is the harmless order.
    fn append(&mut self, entries: &[Entry]) -> Result<(), RaftLogError> {
        let mut tip = self.state.tip;
        let mut encoded = Vec::with_capacity(entries.len());
        for entry in entries {
            let (bytes, chain) = record::encode(entry, tip.chain)?;
            tip = LogTip {
                log_id: Some(entry.log_id),
                chain,
            };
            encoded.push((entry.log_id.index, bytes));
        }

        let sizes: Vec<usize> = encoded.iter().map(|(_, bytes)| bytes.len()).collect();
        self.records.append(encoded.into_iter())?;
        self.state.tip = tip;
        for bytes in sizes {
            self.state.sizes.push(bytes);
        }
        self.high_water.raise(&self.state.mark())?;
        self.syncs_mark_at
            .get_or_insert_with(|| Instant::now() + MARK_SYNC_DELAY);

        // In this order, so that readers find each entry in one place or the other.
        self.publish_bounds();
        self.requests.unsynced.send_modify(|unsynced| {
            assert!(
                unsynced.len() >= entries.len(),
                "only this thread takes entries from the queue"
            );
            unsynced.drain(..entries.len());
        });
        Ok(())
    }

    /// On return: the vote is on the disk, twice.
    fn save_vote(&mut self, vote: Vote) -> Result<(), RaftLogError> {
        self.records.save_vote(&vote)?;
        self.state.vote = Some(vote);
        self.raise_mark()
    }

    /// On return: `since` and what followed is gone. A crash inside leaves the lowered mark and the
    /// longer log, which opens.
    fn truncate(&mut self, since: u64) -> Result<(), RaftLogError> {
        if since >= self.state.tip.next_index() {
            return Ok(());
        }
        if self.state.purged.is_some_and(|at| at.log_id.index >= since) {
            return Err(RaftLogError::NotInLog(since));
        }
        let cut = self.state.tip.next_index().saturating_sub(since);
        self.state.tip = tip_before(&self.records, self.state.purged, since)?;
        self.state.sizes.drop_back(cut);
        self.publish_removal();
        self.raise_mark()?;
        self.records.truncate(since)
    }

    /// On return: `upto` and what came before is gone, and the state that covers it is durable. A
    /// crash inside leaves a longer log.
    ///
    /// A snapshot can cover more than the log holds, or contradict its end: a committed log id at
    /// an index that holds another record means that this record and all after it were never
    /// committed.
    fn purge(&mut self, upto: &LogId) -> Result<(), RaftLogError> {
        if self
            .state
            .purged
            .is_some_and(|at| at.log_id.index >= upto.index)
        {
            return Ok(());
        }

        (self.flush_state)(upto.index)
            .map_err(|reason| RaftLogError::StateNotFlushed { reason })?;
        let purged = self.purge_point(upto)?;

        let after = upto.index.saturating_add(1);
        let first = self
            .state
            .purged
            .map_or(0, |at| at.log_id.index.saturating_add(1));
        assert!(first <= after, "the purged part of the log only grows");
        let takes_all = self.state.tip.next_index() <= after;
        self.state.sizes.drop_front(after.saturating_sub(first));
        self.state.purged = Some(purged);
        if takes_all {
            self.state.tip = LogTip {
                log_id: Some(purged.log_id),
                chain: purged.chain,
            };
        }

        self.publish_removal();
        self.records.purge(&purged)?;
        if takes_all { self.raise_mark() } else { Ok(()) }
    }

    fn purge_point(&mut self, upto: &LogId) -> Result<PurgePoint, RaftLogError> {
        let after = upto.index.saturating_add(1);
        if self.state.tip.next_index() < after {
            return Ok(PurgePoint::anchored(*upto));
        }
        let tip = tip_before(&self.records, self.state.purged, after)?;
        if tip.log_id == Some(*upto) {
            return Ok(PurgePoint {
                log_id: *upto,
                chain: tip.chain,
            });
        }
        self.truncate(upto.index)?;
        Ok(PurgePoint::anchored(*upto))
    }

    fn raise_mark(&mut self) -> Result<(), RaftLogError> {
        self.high_water.write(&self.state.mark())
    }
}

/// Returns the fatal failure for a command's error, or `None` when the command itself was invalid.
fn failure(error: &RaftLogError) -> Option<Failure> {
    let reason = || error.to_string();
    match error {
        RaftLogError::File { .. }
        | RaftLogError::Database { .. }
        | RaftLogError::StateNotFlushed { .. } => Some(Failure::DiskFailed {
            action: "writing the Raft log",
            reason: reason(),
        }),
        RaftLogError::Corrupted { .. }
        | RaftLogError::RecordDamaged { .. }
        | RaftLogError::ChainBroken { .. }
        | RaftLogError::Hole { .. }
        | RaftLogError::MarkMissing { .. }
        | RaftLogError::Gone { .. }
        | RaftLogError::MarkDamaged { .. }
        | RaftLogError::MarkContradicted { .. }
        | RaftLogError::Regressed { .. }
        | RaftLogError::VoteRegressed { .. }
        | RaftLogError::StateBehind { .. } => Some(Failure::StorageDamaged { reason: reason() }),
        RaftLogError::OutOfOrder { .. }
        | RaftLogError::NotInLog(_)
        | RaftLogError::Payload { .. }
        | RaftLogError::Thread { .. }
        | RaftLogError::Stopped => None,
    }
}

#[cfg(test)]
mod tests {
    use openraft::type_config::TypeConfigExt as _;

    use super::*;
    use crate::{
        exit::ExitCode,
        failure::{self, FailureWatch},
        raft::log::open,
        raft_types::{EntryPayload, leader_id},
        storage::data_dir::{DataDir, NodeIdentity},
    };

    fn start(
        root: &std::path::Path,
        adjust: impl FnOnce(&mut RaftLogWriter),
    ) -> (WriterHandle, FailureWatch) {
        let dir = DataDir::open(
            root,
            NodeIdentity {
                origin: "example.org/log".to_owned(),
                node_id: 1,
            },
        )
        .unwrap();
        let (reporter, failures) = failure::channel();
        let opened = open::open(&dir.raft_log(), &dir.high_water()).unwrap();
        let (mut writer, handle) = RaftLogWriter::new(opened, Box::new(|_| Ok(())), reporter);
        adjust(&mut writer);
        writer.start().unwrap();
        (handle, failures)
    }

    fn blank(index: u64) -> [Entry; 1] {
        [Entry {
            log_id: LogId::new(leader_id(1, 1), index),
            payload: EntryPayload::Blank,
        }]
    }

    /// Appends an entry, and waits for the callback.
    async fn append(writer: &WriterHandle, index: u64) -> Result<(), String> {
        let (sender, flushed) = TypeConfig::oneshot();
        let queued = writer.append(&blank(index), IOFlushed::signal(sender));
        queued.map_err(|error| error.to_string())?;

        let flushed = flushed
            .await
            .map_err(|_| RaftLogError::Stopped.to_string())?;
        flushed.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn failed_write_stops_journal_with_exit_code_13() {
        let root = tempfile::tempdir().unwrap();
        let (writer, failures) = start(root.path(), |writer| writer.high_water.break_disk());

        let error = append(&writer, 0).await.unwrap_err();
        assert!(error.contains("high-water"), "{error}");
        assert_eq!(
            ExitCode::from(&failures.failed().await),
            ExitCode::DiskFailed
        );
        assert_eq!(
            append(&writer, 1).await,
            Err(RaftLogError::Stopped.to_string())
        );
    }

    #[tokio::test]
    async fn early_sent_entry_commits_only_if_written() {
        for is_broken in [false, true] {
            let root = tempfile::tempdir().unwrap();
            let (mut writer, _) = start(root.path(), |writer| {
                if is_broken {
                    writer.high_water.break_disk();
                }
            });

            writer.append(&blank(0), IOFlushed::noop()).unwrap();
            assert_eq!(writer.unsynced.synced_before(1).await.is_err(), is_broken);
            writer.unsynced.synced_before(0).await.unwrap();
        }
    }

    #[test]
    fn queued_appends_are_readable_and_share_one_write() {
        let root = tempfile::tempdir().unwrap();
        let opened = open::open(
            &root.path().join("journal"),
            &root.path().join("high-water"),
        );
        let (mut writer, handle) =
            RaftLogWriter::new(opened.unwrap(), Box::new(|_| Ok(())), failure::channel().0);

        for index in 0..3 {
            handle.append(&blank(index), IOFlushed::noop()).unwrap();
        }
        assert_eq!(handle.unsynced.entry(1).as_slice(), blank(1));

        assert!(writer.serve());
        assert_eq!(
            (writer.state.tip.next_index(), handle.unsynced.end()),
            (3, None)
        );
    }

    #[tokio::test]
    async fn mark_covers_an_acknowledged_append() {
        let root = tempfile::tempdir().unwrap();
        let (writer, _) = start(root.path(), |_| ());
        for index in 0..20 {
            append(&writer, index).await.unwrap();
            let (_, mark) = HighWaterFile::open(&root.path().join("high-water")).unwrap();
            assert_eq!(mark.tip.next_index(), index + 1);
        }
    }

    #[test]
    fn commit_position_is_written_when_idle() {
        let root = tempfile::tempdir().unwrap();
        let opened = open::open(
            &root.path().join("journal"),
            &root.path().join("high-water"),
        )
        .unwrap();
        let (mut writer, handle) =
            RaftLogWriter::new(opened, Box::new(|_| Ok(())), failure::channel().0);
        for newest in [3, 9] {
            let log_id = |index| LogId::new(leader_id(1, 1), index);
            (newest - 2..=newest).for_each(|index| handle.queue_committed(log_id(index)).unwrap());
            // One iteration for the command that wakes it, and one for the deferred writes.
            assert!(writer.serve() && writer.saves_committed_at.is_some() && writer.serve());
            assert_eq!(writer.records.committed().unwrap(), Some(log_id(newest)));
        }
    }

    #[tokio::test]
    async fn failed_state_flush_prevents_purge() {
        let root = tempfile::tempdir().unwrap();
        let (writer, failures) = start(root.path(), |writer| {
            writer.flush_state = Box::new(|_| Err("no space left".to_owned()))
        });
        append(&writer, 0).await.unwrap();
        let error = writer
            .run(RaftLogCommand::Purge(LogId::new(leader_id(1, 1), 0)))
            .await
            .unwrap_err();
        assert!(
            matches!(error, RaftLogError::StateNotFlushed { .. }),
            "{error}"
        );
        assert_eq!(
            ExitCode::from(&failures.failed().await),
            ExitCode::DiskFailed
        );
    }
}

//! The Raft log of this node.
//!
//! Holds the entries, the vote and the commit position, in a database and a high-water file of its
//! own. A node acknowledges entries based on this log, hence the invariants: an entry is on disk
//! before it is acknowledged; a log that changed, or lost what its mark covers, is refused at the
//! next start; after a failed write nothing more is written.
//!
//! It does not parse groups, and its only repair is to drop a torn last record. A node whose Raft
//! log is refused rejoins the cluster as a new one.

mod cache;
mod error;
mod extent;
mod handle;
mod layout;
mod mark;
mod open;
mod record;
mod records;
mod torn_tail;
mod unsynced;
mod writer;

use std::{collections::BTreeMap, fmt::Debug, io, ops::RangeBounds, sync::Arc, thread::JoinHandle};

use arc_swap::ArcSwap;
use openraft::{
    LogIdOptionExt as _, LogState, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};

use self::{
    cache::{EntryCache, EntryCacheWriter, payload_bytes},
    handle::{RaftLogCommand, WriterHandle},
    mark::HighWaterFile,
    records::RecordDb,
    unsynced::UnsyncedEntries,
    writer::{LogBounds, RaftLogWriter},
};
pub use self::{
    error::{RaftLogError, RecordDamage},
    extent::LogExtent,
    writer::FlushState,
};
use crate::{
    failure::FailureReporter,
    member::Member,
    raft_types::{Entry, LogId, TypeConfig, Vote, founding_entry},
    storage::data_dir::DataDir,
};

/// Payload bytes that one append to a follower carries at most, unless a single entry is larger.
const APPEND_BYTES_MAX: usize = 4 << 20;

/// The Raft log, as Raft writes it. Its thread ends when this is dropped.
#[derive(Debug)]
pub struct RaftLog {
    reader: RaftEntryReader,
    writer: WriterHandle,
    recent: EntryCacheWriter,
    // Keeps the directory locked as long as this writes to it.
    _dir: DataDir,
    committed: Option<LogId>,
}

/// What a directory contains of a Raft log, before it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftLogPresence {
    /// Nothing: it was never created, or everything is gone.
    None,
    /// It was created, and nothing was ever acknowledged from it.
    Unused,
    /// There are records, or a mark that requires some.
    Used,
}

/// The Raft log, as replication and apply read it. Clones are cheap.
#[derive(Clone)]
pub struct RaftEntryReader {
    records: Arc<RecordDb>,
    recent: EntryCache,
    unsynced: UnsyncedEntries,
    bounds: Arc<ArcSwap<LogBounds>>,
}

impl RaftLog {
    /// Inspects the directory without opening the database.
    ///
    /// # Errors
    /// [`RaftLogError`] when there is a high-water file that cannot be read.
    pub fn trace(dir: &DataDir) -> Result<RaftLogPresence, RaftLogError> {
        open::trace(&dir.raft_log(), &dir.high_water())
    }

    /// Creates the high-water file of a new Raft log.
    ///
    /// On return: it is durable. A crash inside leaves nothing.
    ///
    /// # Errors
    /// [`RaftLogError`] when the disk failed.
    pub fn create(dir: &DataDir) -> Result<(), RaftLogError> {
        HighWaterFile::create(&dir.high_water())
    }

    /// Opens the Raft log of `dir` and verifies all of it, or creates an empty one. `flush_state`
    /// is called on the writer thread before records are purged; the thread ends when the log is
    /// dropped.
    ///
    /// # Errors
    /// [`RaftLogError`] when the log is damaged, shorter than what was acknowledged, or not
    /// accessible.
    pub fn open(
        dir: &DataDir,
        flush_state: FlushState,
        failures: FailureReporter,
    ) -> Result<(Self, JoinHandle<()>), RaftLogError> {
        let recent = EntryCache::new();
        let opened = open::open(&dir.raft_log(), &dir.high_water())?;
        let committed = opened.committed;
        let (thread, writer) = RaftLogWriter::new(opened, flush_state, failures);
        let reader = RaftEntryReader {
            records: Arc::clone(&thread.records),
            recent: recent.clone(),
            unsynced: writer.unsynced.clone(),
            bounds: Arc::clone(&thread.bounds),
        };
        let recent = EntryCacheWriter::new(recent);
        Ok((
            Self {
                reader,
                writer,
                recent,
                _dir: dir.clone(),
                committed,
            },
            thread.start()?,
        ))
    }

    /// Writes the first entry of a new cluster, unless this node has a log or a vote already.
    ///
    /// # Errors
    /// [`RaftLogError`] when the disk failed.
    pub async fn found(&mut self, members: BTreeMap<u64, Member>) -> Result<(), RaftLogError> {
        if self.reader.end() > 0 || self.reader.bounds().vote.is_some() {
            return Ok(());
        }

        self.add(vec![founding_entry(members)], IOFlushed::noop())?;
        self.writer.synced().await
    }

    /// Returns a reader.
    pub fn reader(&self) -> RaftEntryReader {
        self.reader.clone()
    }

    /// Returns how far the log is known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.committed
    }

    /// Reconciles the log with a state that ends at `applied`: a crash between the installation of
    /// a snapshot and the purge after it leaves a log that ends before the state, or contradicts
    /// it. Raft itself misses the case of a contradicting log whose last term is higher.
    ///
    /// On return: the log holds `applied`, or begins right after it.
    ///
    /// # Errors
    /// [`RaftLogError::StateBehind`] when the state ends before the log begins.
    pub async fn follow_state(&mut self, applied: Option<LogId>) -> Result<(), RaftLogError> {
        let bounds = self.reader.bounds();
        if let Some(purged) = bounds
            .purged
            .filter(|purged| applied.is_none_or(|applied| applied.index < purged.index))
        {
            return Err(RaftLogError::StateBehind { applied, purged });
        }
        match applied {
            Some(applied) if !self.reader.holds(&applied)? => self.purge_through(applied).await,
            _ => Ok(()),
        }
    }

    fn add(
        &mut self,
        entries: Vec<Entry>,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), RaftLogError> {
        for (expected, entry) in (self.reader.end()..).zip(&entries) {
            let got = entry.log_id.index;
            if got != expected {
                return Err(RaftLogError::OutOfOrder { expected, got });
            }
        }

        self.writer.append(&entries, callback)?;
        for entry in entries {
            self.recent.push(entry);
        }
        Ok(())
    }

    async fn truncate_since(&mut self, since: u64) -> Result<(), RaftLogError> {
        self.writer.synced().await?;
        self.recent.truncate(since);
        self.writer.run(RaftLogCommand::Truncate(since)).await
    }

    async fn purge_through(&mut self, upto: LogId) -> Result<(), RaftLogError> {
        self.writer.synced().await?;
        // A purge may contradict the log, and remove its end too. Purges are rare.
        self.recent.clear();
        self.writer.run(RaftLogCommand::Purge(upto)).await
    }
}

impl RaftEntryReader {
    fn bounds(&self) -> LogBounds {
        **self.bounds.load()
    }

    /// Returns the index after the last entry, synced or not.
    fn end(&self) -> u64 {
        self.unsynced.end().unwrap_or_else(|| self.bounds().next())
    }

    /// Returns how large the log is now.
    pub fn extent(&self) -> LogExtent {
        self.bounds().extent
    }

    /// Returns whether the log holds `log_id`, or ended with it when it was purged.
    fn holds(&self, log_id: &LogId) -> Result<bool, RaftLogError> {
        if self.bounds().purged == Some(*log_id) {
            return Ok(true);
        }
        Ok(self
            .entry(log_id.index)?
            .is_some_and(|entry| entry.log_id == *log_id))
    }

    /// Returns the entries in `from..to`, up to `bytes_max`, but at least one if there is one.
    async fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<Entry>, RaftLogError> {
        let bounds = self.bounds();
        let from = from.max(bounds.purged.map_or(0, |at| at.index.saturating_add(1)));
        let to = to.min(self.end());

        let mut batch = EntryBatch {
            entries: Vec::new(),
            bytes: 0,
            bytes_max,
        };
        let missing = (from..to).find(|index| match self.recent.entry(*index) {
            Some(entry) => !batch.take(Entry::clone(&entry)),
            None => true,
        });
        let Some(from) = missing.filter(|_| !batch.is_full()) else {
            return Ok(batch.entries);
        };

        let reader = self.clone();
        let removals = bounds.removals;
        tokio::task::spawn_blocking(move || reader.read_on(batch, from, to, removals))
            .await
            .map_err(|_| RaftLogError::Stopped)?
    }

    fn read_on(
        &self,
        mut batch: EntryBatch,
        from: u64,
        to: u64,
        removals: u64,
    ) -> Result<Vec<Entry>, RaftLogError> {
        for index in from..to {
            let taken = match self.entry(index)? {
                Some(entry) => batch.take(entry),
                // A record that is missing although nothing was removed since this read began.
                None if self.bounds().removals == removals => {
                    return Err(RaftLogError::Hole { missing: index });
                }
                None => false,
            };
            if !taken {
                break;
            }
        }
        Ok(batch.entries)
    }

    fn entry(&self, index: u64) -> Result<Option<Entry>, RaftLogError> {
        if let Some(entry) = self.recent.entry(index) {
            return Ok(Some(Entry::clone(&entry)));
        }
        if let Some(entry) = self.unsynced.entry(index) {
            return Ok(Some(entry));
        }
        let Some(bytes) = self.records.record(index)? else {
            return Ok(None);
        };
        record::decode(index, bytes)
            .map(Some)
            .map_err(|damage| RaftLogError::RecordDamaged { index, damage })
    }
}

/// A size-limited batch of entries being read.
struct EntryBatch {
    entries: Vec<Entry>,
    bytes: usize,
    bytes_max: usize,
}

impl EntryBatch {
    /// Adds `entry` unless the limit is reached; returns whether it did.
    fn take(&mut self, entry: Entry) -> bool {
        if self.is_full() {
            return false;
        }
        self.bytes = self.bytes.saturating_add(payload_bytes(&entry));
        self.entries.push(entry);
        true
    }

    fn is_full(&self) -> bool {
        !self.entries.is_empty() && self.bytes >= self.bytes_max
    }
}

impl RaftLogReader<TypeConfig> for RaftEntryReader {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (from, to) = half_open(&range);
        self.read(from, to, usize::MAX)
            .await
            .map_err(io::Error::other)
    }

    /// Returns nothing when the entry `start` was purged, because entries after a gap must not be
    /// sent.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let reading = self.read(start, end, APPEND_BYTES_MAX);
        let entries = reading.await.map_err(io::Error::other)?;

        let is_whole = entries
            .first()
            .is_some_and(|first| first.log_id.index == start);
        Ok(if is_whole { entries } else { Vec::new() })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.bounds().vote)
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = RaftEntryReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        self.writer.synced().await.map_err(io::Error::other)?;

        let LogBounds { purged, last, .. } = self.reader.bounds();
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: last,
        })
    }

    async fn get_log_reader(&mut self) -> RaftEntryReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let saving = self.writer.run(RaftLogCommand::SaveVote(*vote));
        saving.await.map_err(io::Error::other)
    }

    /// Raft calls this before each apply. Other nodes may be a majority without this one, so it
    /// waits for this node's disk: the state is then never ahead of the log, and a leader whose disk
    /// hangs falls silent and is replaced.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let syncing = self.writer.unsynced.synced_before(committed.next_index());
        syncing.await.map_err(io::Error::other)?;

        self.committed = committed;
        let queued = committed.map_or(Ok(()), |committed| self.writer.queue_committed(committed));
        queued.map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.add(entries.into_iter().collect(), callback)
            .map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.truncate_since(last.next_index())
            .await
            .map_err(io::Error::other)
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.purge_through(upto).await.map_err(io::Error::other)
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    let from = match range.start_bound() {
        Included(from) => *from,
        Excluded(before) => before.saturating_add(1),
        Unbounded => 0,
    };
    let to = match range.end_bound() {
        Included(last) => last.saturating_add(1),
        Excluded(to) => *to,
        Unbounded => u64::MAX,
    };
    (from, to)
}

impl Debug for RaftEntryReader {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("JournalReader")
            .field("bounds", &self.bounds())
            .finish_non_exhaustive()
    }
}

//! A collector's write-ahead journal: signed batches, their receipts, and the sources already read.
//!
//! The directory has two files: `lock`, held while the journal is open, and `journal`, an
//! append-only file of checksummed records whose fold is the [`JournalState`]. Invariants: a batch
//! and its source keys are on disk before the batch is sent, unless its caller has stored the
//! events, and an intent is on disk before its verdict is returned. A batch stays until its receipt, or the ledger's proof that it can no
//! longer be accepted, is written after it. The journal makes no requests and signs nothing.

mod boot;
mod file;
mod sources;
mod state;
mod steps;

use std::{
    fs::{self, File, TryLockError},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_proto::{logs, v1};
use proofline_util::durable;
use proofline_util::file_lock::FileLock;
use thiserror::Error;

pub(crate) use state::{BatchStatus, JournalState, PendingBatch};
pub use steps::SourceOffset;
use steps::{
    CommitPosition, EpochRecord, HeaderRecord, LanePosition, MigrationRecord, OrphanRecord,
    ReceiptRecord, Record, SnapshotRecord, SourceRun, Step, SupersessionRecord,
};
pub(crate) use steps::{Purpose, Submission};

use crate::ingest::{
    lane::{Epoch, LaneName, Sequence},
    source::SourceKey,
};

/// Events may contain data that other accounts on the machine must not read.
const OWNER_ONLY: u32 = 0o700;
const LOCK: &str = "lock";
const JOURNAL: &str = "journal";
const COMPACTED: &str = "journal.new";
/// A journal is compacted when it is longer than this and mostly obsolete records.
const COMPACT_FROM_BYTES: u64 = 8 << 20;
/// The lower threshold on close or repair, so that the next process has little to read.
const COMPACT_IDLE_FROM_BYTES: u64 = 256 << 10;

/// An error opening or writing a journal.
#[derive(Debug, Error)]
pub enum JournalError {
    /// Another process, or another collector of this one, uses the journal.
    #[error("{path} is in use by another process")]
    InUse {
        /// The journal's directory.
        path: PathBuf,
    },
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Bytes that were on disk have changed. No crash does that.
    #[error(
        "{path} is damaged at byte {offset}: restore it, or use another lane and keep this file \
         for examination"
    )]
    Damaged {
        /// The journal.
        path: PathBuf,
        /// Offset of the damage.
        offset: u64,
    },
    /// The records contradict each other.
    #[error("{path} is not a journal that this release can read: {why}")]
    Contradiction {
        /// The journal.
        path: PathBuf,
        /// The inconsistency.
        why: &'static str,
    },
    /// The journal belongs to another lane.
    #[error("{path} belongs to {found}, not to {expected}")]
    OtherLane {
        /// The journal's directory.
        path: PathBuf,
        /// The journal's lane.
        found: Box<LaneName>,
        /// The requested lane.
        expected: Box<LaneName>,
    },
    /// A write failed earlier; what is on disk is known only after opening the journal again.
    #[error("an earlier write failed; open the collector again")]
    Failed,
}

/// An open journal.
#[derive(Debug)]
pub(crate) struct Journal {
    directory: PathBuf,
    file: Arc<File>,
    /// Held until the journal is dropped.
    _lock: FileLock,
    state: JournalState,
    /// Length of the file.
    bytes: u64,
    health: Health,
    /// The current boot id.
    boot: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    Sound,
    /// Something was appended that must be on disk before anything is sent.
    Unsynced,
    Failed,
}

impl Journal {
    /// Opens or creates the journal of a lane.
    pub(crate) fn open(directory: &Path, lane: &LaneName) -> Result<Self, JournalError> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(OWNER_ONLY)
            .create(directory)
            .map_err(at(directory))?;
        let lock = lock(directory)?;

        // Left by a crash during compaction.
        remove_if_there(&directory.join(COMPACTED))?;

        let path = directory.join(JOURNAL);
        let (file, records) = file::open(&path)?;
        let contradiction = |why: &'static str| JournalError::Contradiction {
            path: path.clone(),
            why,
        };
        let mut state = JournalState::default();
        for record in records {
            state.apply(record).map_err(contradiction)?;
        }
        state.check_intents().map_err(contradiction)?;

        let bytes = file.metadata().map_err(at(&path))?.len();
        let mut journal = Self {
            directory: directory.to_owned(),
            file: Arc::new(file),
            _lock: lock,
            state,
            bytes,
            health: Health::Sound,
            boot: boot::id().to_vec(),
        };

        match journal.state.founded() {
            Some(found) if found != lane => {
                return Err(JournalError::OtherLane {
                    path: directory.to_owned(),
                    found: Box::new(found.clone()),
                    expected: Box::new(lane.clone()),
                });
            }
            Some(_) => journal.compact_if_worthwhile()?,
            None => journal.found(lane)?,
        }
        Ok(journal)
    }

    pub(crate) fn state(&self) -> &JournalState {
        &self.state
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Records that the ledger opened an epoch. Synced with the next batch.
    pub(crate) fn opened(&mut self, epoch: Epoch) -> Result<(), JournalError> {
        self.append(Step::Opened(EpochRecord { epoch: epoch.0 }))
    }

    /// Records the ledger's actual head, which is before what it acknowledged, so that the loss is
    /// reported only once.
    pub(crate) fn lost_after(
        &mut self,
        epoch: Epoch,
        sequence: Sequence,
    ) -> Result<(), JournalError> {
        let acknowledged = Some(LanePosition {
            epoch: epoch.0,
            sequence: sequence.0,
        });
        self.append(Step::Kept(SnapshotRecord {
            acknowledged,
            ..SnapshotRecord::default()
        }))
    }

    /// Records that the lane continues in another log, and forgets the sources of batches beyond
    /// its head or beyond one of the `ends`. Acknowledged batches beyond the head become a loss to
    /// report. Not synced: after a crash the migration is repeated.
    pub(crate) fn moved(
        &mut self,
        successor: Option<&str>,
        head: (Epoch, Sequence),
        ends: Vec<u64>,
    ) -> Result<(), JournalError> {
        let report = |(end, (epoch, sequence)): (&u64, (Epoch, Sequence))| v1::LossReport {
            log: logs::log_of(*end),
            survived_epoch: head.0.0,
            survived_sequence: head.1.0,
            acknowledged_epoch: epoch.0,
            acknowledged_sequence: sequence.0,
        };
        let losses = ends
            .first()
            .zip(self.state.acknowledged().filter(|newest| *newest > head))
            .map(report)
            .into_iter()
            .collect();

        let head = LanePosition {
            epoch: head.0.0,
            sequence: head.1.0,
        };
        self.append(Step::Moved(MigrationRecord {
            successor: successor.map(str::to_owned),
            head,
            ends,
            losses,
        }))
    }

    /// Records sources whose events the log has from an earlier journal, each with its entry. The
    /// journal then knows them when the ledger has forgotten their ids. Synced with the next batch.
    pub(crate) fn found_in_log(&mut self, found: &[(SourceKey, u64)]) -> Result<(), JournalError> {
        // With the lowest lane position, only the index decides whether a loss took the event.
        let run = |index: u64| SourceRun {
            sources: 1,
            taken: Some(CommitPosition {
                place: LanePosition::default(),
                last_index: index,
            }),
        };

        self.append(Step::Kept(SnapshotRecord {
            sources: found.iter().map(|(source, _)| source.to_vec()).collect(),
            runs: found.iter().map(|(_, index)| run(*index)).collect(),
            ..SnapshotRecord::default()
        }))
    }

    /// Records that an ended log has a batch whose receipt is no longer available.
    pub(crate) fn taken_without_receipt(
        &mut self,
        submission: Submission,
    ) -> Result<(), JournalError> {
        self.append(Step::Acknowledged(ReceiptRecord {
            submission: submission.0,
            ..ReceiptRecord::default()
        }))
    }

    /// Writes a signed batch, either new or replacing an orphaned one. [`Self::sync`] makes it
    /// durable.
    ///
    /// A crash before that leaves either nothing or the whole batch, which is then sent after the
    /// restart.
    pub(crate) fn signed(
        &mut self,
        submission: Submission,
        batch: v1::Batch,
        sources: &[SourceKey],
        purpose: &Purpose,
    ) -> Result<(), JournalError> {
        self.signed_without_sync(submission, batch, sources, purpose)?;
        self.health = Health::Unsynced;
        Ok(())
    }

    /// As [`Self::signed`], for a batch that [`Self::sync`] need not wait for.
    pub(crate) fn signed_without_sync(
        &mut self,
        submission: Submission,
        batch: v1::Batch,
        sources: &[SourceKey],
        purpose: &Purpose,
    ) -> Result<(), JournalError> {
        let boot = if purpose.first_intent(batch.events.len()).is_some() {
            self.boot.clone()
        } else {
            Vec::new()
        };

        self.append(Step::signed(submission, batch, sources, purpose, boot))
    }

    /// Writes the ledger's receipt. Not synced: after a crash the batch is retried, and gets the
    /// same receipt.
    pub(crate) fn acknowledged(
        &mut self,
        submission: Submission,
        receipt: v1::AppendResponse,
    ) -> Result<(), JournalError> {
        // If an intent has no receipt, no caller got its verdict, unless a system crash lost the
        // receipt. So after a reboot it gets a deadline that has long passed, which makes its
        // outcome UNKNOWN instead of CANCELLED.
        let from_earlier_boot = self
            .state
            .waiting_at(submission)
            .filter(|pending| !pending.boot.is_empty() && pending.boot != self.boot);
        let told_until_unix_s =
            vec![1; from_earlier_boot.map_or(0, |pending| pending.intents().len())];

        self.append(Step::Acknowledged(ReceiptRecord {
            submission: submission.0,
            receipt: Some(receipt),
            told_until_unix_s,
        }))?;
        self.compact_if_worthwhile()
    }

    /// Writes the receipt of intents, before their verdicts are returned. Not synced: it survives a
    /// process crash, and [`Self::acknowledged`] detects a reboot.
    ///
    /// After a process crash before this write, the intent is retried and cancelled: the caller
    /// never got the verdict, and so did not act.
    pub(crate) fn acknowledged_to_callers(
        &mut self,
        submission: Submission,
        receipt: v1::AppendResponse,
        told_until_unix_s: Vec<u64>,
    ) -> Result<(), JournalError> {
        self.append(Step::Acknowledged(ReceiptRecord {
            submission: submission.0,
            receipt: Some(receipt),
            told_until_unix_s,
        }))
    }

    /// Records durably that a batch can no longer be accepted: its events must be signed again.
    ///
    /// After a crash before that, the batch is retried and refused again.
    pub(crate) async fn orphaned(&mut self, submission: Submission) -> Result<(), JournalError> {
        self.append(Step::Orphaned(OrphanRecord {
            submission: submission.0,
        }))?;
        self.health = Health::Unsynced;
        self.sync().await
    }

    /// Drops an allowed intent, or an orphaned outcome, because the log has that outcome already.
    /// Not synced: the next batch is, and until then a crash leads to the same finding again.
    pub(crate) fn superseded(&mut self, submission: Submission) -> Result<(), JournalError> {
        self.append(Step::Superseded(SupersessionRecord {
            submission: submission.0,
        }))
    }

    fn found(&mut self, lane: &LaneName) -> Result<(), JournalError> {
        self.append(Step::Founded(HeaderRecord::from_lane(lane)))?;
        self.file.sync_all().map_err(at(&self.directory))?;
        sync_directory(&self.directory)
    }

    fn append(&mut self, step: Step) -> Result<(), JournalError> {
        if self.health == Health::Failed {
            return Err(JournalError::Failed);
        }

        let record = Record { step: Some(step) };
        let framed = file::frame(&record).map_err(at(&self.directory))?;

        // Validate before writing, so that the file is never inconsistent.
        self.state
            .apply(record)
            .map_err(|why| JournalError::Contradiction {
                path: self.directory.clone(),
                why,
            })?;

        self.bytes = self.bytes.saturating_add(framed.len() as u64);
        let mut file = &*self.file;
        file.write_all(&framed)
            .map_err(|source| self.failed(source))
    }

    /// Syncs all signed and orphaned batches to disk, off the async threads. Does nothing if they
    /// are already durable.
    pub(crate) async fn sync(&mut self) -> Result<(), JournalError> {
        match self.health {
            Health::Sound => return Ok(()),
            Health::Unsynced => {}
            Health::Failed => return Err(JournalError::Failed),
        }

        let file = Arc::clone(&self.file);
        let synced = tokio::task::spawn_blocking(move || file.sync_data()).await;
        match synced.unwrap_or_else(|_| Err(io::ErrorKind::Interrupted.into())) {
            Ok(()) => {
                self.health = Health::Sound;
                Ok(())
            }
            Err(source) => Err(self.failed(source)),
        }
    }

    /// After a failed write or sync, the file's content is unknown: nothing more is written or
    /// sent.
    fn failed(&mut self, source: io::Error) -> JournalError {
        self.health = Health::Failed;
        JournalError::File {
            path: self.directory.join(JOURNAL),
            source,
        }
    }

    pub(crate) fn compact_if_worthwhile(&mut self) -> Result<(), JournalError> {
        self.compact_from(COMPACT_FROM_BYTES)
    }

    /// Makes a journal usable again after a failed write, by rewriting it from memory. Does nothing
    /// to a healthy one.
    ///
    /// Memory has every record, the failed one included, and nothing was sent that it lacks. So the
    /// result is as if that write had succeeded.
    pub(crate) fn repair(&mut self) -> Result<(), JournalError> {
        if self.health != Health::Failed {
            return Ok(());
        }
        remove_if_there(&self.directory.join(COMPACTED))?;
        self.compact()
    }

    /// Compacts at a lower threshold, so that the journal is quick to open.
    pub(crate) fn compact_idle(&mut self) -> Result<(), JournalError> {
        self.compact_from(COMPACT_IDLE_FROM_BYTES)
    }

    fn compact_from(&mut self, bytes: u64) -> Result<(), JournalError> {
        if self.bytes >= bytes && self.bytes / 2 > self.state.bytes_min() {
            self.compact()
        } else {
            Ok(())
        }
    }

    /// Writes the live state to a new file, and renames it over the journal.
    ///
    /// A crash leaves the old journal, perhaps with an unfinished file next to it, or the new one.
    /// After an error either file may be in place, so the journal is unusable until it is repaired.
    ///
    /// It runs to completion on the calling thread: a caller that cancelled half way would keep
    /// using the replaced file.
    fn compact(&mut self) -> Result<(), JournalError> {
        self.health = Health::Failed;

        let path = self.directory.join(JOURNAL);
        let fresh = self.directory.join(COMPACTED);
        let mut file = File::options()
            .read(true)
            .append(true)
            .create_new(true)
            .open(&fresh)
            .map_err(at(&fresh))?;

        for record in self.state.snapshot() {
            let framed = file::frame(&record).map_err(at(&fresh))?;
            file.write_all(&framed).map_err(at(&fresh))?;
        }
        file.sync_all().map_err(at(&fresh))?;

        fs::rename(&fresh, &path).map_err(at(&path))?;
        sync_directory(&self.directory)?;

        self.bytes = file.metadata().map_err(at(&path))?.len();
        self.file = Arc::new(file);
        // The new file is synced, and includes any records that were not.
        self.health = Health::Sound;
        Ok(())
    }
}

fn lock(directory: &Path) -> Result<FileLock, JournalError> {
    let path = directory.join(LOCK);
    FileLock::try_acquire(&path).map_err(|error| match error {
        TryLockError::WouldBlock => JournalError::InUse {
            path: directory.to_owned(),
        },
        TryLockError::Error(source) => JournalError::File { path, source },
    })
}

fn remove_if_there(path: &Path) -> Result<(), JournalError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Syncs a directory, so that its entries are durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), JournalError> {
    durable::sync_directory(path).map_err(at(path))
}

fn at(path: &Path) -> impl Fn(io::Error) -> JournalError + use<> {
    let path = path.to_owned();
    move |source| JournalError::File {
        path: path.clone(),
        source,
    }
}

#[cfg(test)]
mod tests;

//! The replicated state on the disk, and its snapshots.
//!
//! ```text
//! state/CURRENT        which of the directories below are in use
//! state/db-N           the database
//! state/snapshot-N     the newest snapshot: a read-only database directory
//! state/incoming-N     a snapshot on its way in
//! ```
//! The database has no write-ahead log: after a crash the Raft log is replayed, and it keeps
//! everything that the state has not flushed. Invariants: each apply is one batch that includes its
//! Raft log position, and flushes are atomic across column families, so after a crash the state is
//! one that the ledger once had. Node-local tables are written in their own atomic batches, and
//! never refer to entries that the state lacks. `CURRENT` is replaced atomically; any directory
//! that it does not name is garbage, which the next start removes.

mod attached_logs;
pub(crate) mod copy_checks;
mod database;
mod directory;
mod drainer;
mod ended_log;
mod ended_logs;
mod error;
mod leases;
mod pointer;
mod position;
mod received_files;
mod replay_target;
mod restore;
pub(crate) mod shared_dir;
mod snapshot;
mod writer;

use std::{
    io,
    path::PathBuf,
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::{Duration, Instant},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use proofline_ledger::limits::APPLY_VERSION;
use tokio::sync::watch;

use self::{
    database::Caches,
    directory::Directory,
    leases::SnapshotLeases,
    pointer::{DirectoryCounter, StatePointer},
};
pub(crate) use self::{
    database::StateCounters,
    replay_target::{ReplayTarget, SharedState},
    restore::RestoreTarget,
};
pub use self::{
    database::{FrozenState, StateDb, Successor},
    ended_log::EndedLog,
    ended_logs::EndedLogs,
    error::StoreError,
    position::AppliedPosition,
    received_files::ReceivedFiles,
    snapshot::{SnapshotFile, SnapshotFiles, StoredSnapshot},
    writer::StateWriter,
};
use crate::storage::data_dir::DataDir;

/// How long a snapshot may take to be installed after Raft decided on it.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Shares the state with readers. Clones are cheap; a view taken before a snapshot was installed
/// stays valid after it.
#[derive(Clone, Debug)]
pub struct StateStore {
    current: Arc<ArcSwap<StateDb>>,
    snapshot: Arc<ArcSwapOption<StoredSnapshot>>,
    numbers: Arc<DirectoryCounter>,
    caches: Caches,
    /// Woken when a snapshot was installed.
    installed: Arc<(Mutex<()>, Condvar)>,
    lending: Arc<SnapshotLeases>,
    ended: EndedLogs,
    arrivals: ReceivedFiles,
    root: PathBuf,
}

impl StateStore {
    /// Opens the state of `dir`, or creates an empty one, and removes what interrupted work left
    /// behind. Returns the one writer too.
    ///
    /// # Errors
    /// [`StoreError`] when the state is damaged or not accessible.
    pub fn open(dir: &DataDir) -> Result<(Self, StateWriter), StoreError> {
        let root = dir.state();
        let pointer = StatePointer::read(&root)?;
        if let Some(later) = pointer
            .apply_version
            .filter(|version| *version > APPLY_VERSION)
        {
            return Err(StoreError::LaterVersion(later));
        }

        let numbers = DirectoryCounter::clean(&root, &pointer)?;
        let caches = Caches::new();
        let directory = Arc::new(Directory::persistent(pointer.database_path(&root)));
        let current = Arc::new(StateDb::open(directory, &caches)?);
        let snapshot = match pointer.snapshot {
            Some(number) => {
                let directory = Arc::new(Directory::persistent(StatePointer::snapshot_name(
                    &root, number,
                )));
                Some(Arc::new(StoredSnapshot::load(number, directory)?))
            }
            None => None,
        };

        pointer.write(&root)?;
        let store = Self {
            current: Arc::new(ArcSwap::new(current)),
            snapshot: Arc::new(ArcSwapOption::new(snapshot)),
            numbers: Arc::new(numbers),
            arrivals: ReceivedFiles::new(dir.root().join("arriving")),
            ended: EndedLogs::new(dir.logs(), caches.apart()),
            caches,
            installed: Arc::default(),
            lending: Arc::default(),
            root,
        };
        Ok((store.clone(), StateWriter::new(store, pointer)?))
    }

    /// Returns whether `dir` holds a state that was opened before.
    pub fn exists(dir: &DataDir) -> bool {
        pointer::exists(&dir.state())
    }

    /// Returns a handle to the live state. It sees later applies until a snapshot replaces the
    /// state.
    pub fn view(&self) -> Arc<StateDb> {
        self.current.load_full()
    }

    pub(crate) fn counters(&self) -> &StateCounters {
        &self.caches.counters
    }

    /// Returns the files of a snapshot that arrived before its transfer broke off.
    pub fn arrivals(&self) -> &ReceivedFiles {
        &self.arrivals
    }

    /// Notes that the Raft log is purged through this index. Transfers of older snapshots restart
    /// with the newest one.
    pub(crate) fn recall_before(&self, purged: u64) {
        self.lending.recall_before(purged);
    }

    /// Returns the earlier logs that this node keeps.
    pub fn ended(&self) -> &EndedLogs {
        &self.ended
    }

    /// Copies this state to an empty data directory on the same file system. Files are hard-linked,
    /// so it takes hardly any space.
    pub(crate) fn copy_to(&self, dir: &DataDir) -> Result<(), StoreError> {
        self.view()
            .checkpoint(&StatePointer::read(&dir.state())?.database_path(&dir.state()))
    }

    /// Returns the newest snapshot.
    pub fn snapshot(&self) -> Option<Arc<StoredSnapshot>> {
        self.snapshot.load_full()
    }

    /// Leases the newest snapshot for sending to another node. It counts as in transfer until its
    /// files are dropped.
    pub fn lease_snapshot(&self) -> Option<StoredSnapshot> {
        let stored = self.snapshot()?;
        let end = stored.meta.last_log_id.map_or(0, |last| last.index);
        Some(StoredSnapshot {
            files: stored.files.lent(self.lending.lend(end)),
            ..StoredSnapshot::clone(&stored)
        })
    }

    /// Returns the last Raft index of the oldest snapshot in transfer.
    pub fn oldest_leased(&self) -> Option<u64> {
        self.lending.oldest()
    }

    /// Subscribes to the first corruption that any reader of the state finds, in this process.
    pub fn damage(&self) -> watch::Receiver<Option<String>> {
        self.caches.damage.subscribe()
    }

    /// Makes everything applied so far durable.
    ///
    /// On return: a crash does not roll the state back to before this call.
    ///
    /// # Errors
    /// [`StoreError`] when the flush fails.
    pub fn flush_durably(&self) -> Result<(), StoreError> {
        self.view().flush_durably()
    }

    /// Waits until the state holds everything up to the Raft entry `index`, which it does unless a
    /// snapshot that brings it is still being installed, and makes that durable.
    ///
    /// On return: the Raft entries up to `index` are no longer needed, even after a crash.
    ///
    /// # Errors
    /// [`StoreError`] when the flush fails, or nothing was installed for two minutes.
    pub fn flush_through(&self, index: u64) -> Result<(), StoreError> {
        let (installs, installed) = &*self.installed;
        let until = Instant::now() + INSTALL_TIMEOUT;
        let mut held = installs.lock().unwrap_or_else(PoisonError::into_inner);

        while self
            .view()
            .position()?
            .applied
            .is_none_or(|at| at.index < index)
        {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                let source = io::Error::from(io::ErrorKind::TimedOut);
                return Err(StoreError::File {
                    action: "waiting for a snapshot in",
                    path: self.root.clone(),
                    source,
                });
            }
            held = installed
                .wait_timeout(held, left)
                .unwrap_or_else(PoisonError::into_inner)
                .0;
        }
        drop(held);

        // Making or installing that snapshot flushed the same state.
        let is_flushed = self
            .snapshot()
            .and_then(|newest| newest.meta.last_log_id)
            .is_some_and(|last| last.index >= index);
        if is_flushed {
            Ok(())
        } else {
            self.flush_durably()
        }
    }

    /// Wakes the threads that wait for a snapshot to be installed.
    fn announce_installed(&self) {
        let (installs, installed) = &*self.installed;
        drop(installs.lock().unwrap_or_else(PoisonError::into_inner));
        installed.notify_all();
    }

    /// Creates an empty directory for an incoming snapshot. It is removed when the last handle is
    /// dropped.
    ///
    /// # Errors
    /// [`StoreError`] when the directory cannot be created.
    pub fn incoming(&self) -> Result<SnapshotFiles, StoreError> {
        let directory =
            Directory::temporary(self.root.join(format!("incoming-{}", self.numbers.next())));
        directory.create()?;
        Ok(SnapshotFiles::new(Arc::new(directory)).arriving(self.arrivals.clone()))
    }

    /// Writes a snapshot of the current state. Applying continues meanwhile; the snapshot records
    /// what it covers.
    ///
    /// On return: the snapshot's files are durable, but it is not yet the newest:
    /// [`StateWriter::adopt`] makes it so. A crash before that leaves garbage.
    ///
    /// # Errors
    /// [`StoreError`] when the files cannot be written.
    pub fn build_snapshot(&self) -> Result<StoredSnapshot, StoreError> {
        let number = self.numbers.next();
        let directory = Directory::temporary(StatePointer::snapshot_name(&self.root, number));
        self.view().checkpoint(directory.path())?;
        directory.sync()?;
        StoredSnapshot::load(number, Arc::new(directory))
    }
}

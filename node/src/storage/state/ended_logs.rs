//! Ended logs: the final state of each, in a read-only directory.
//!
//! ```text
//! logs/N.closing   as the apply thread left it: its last entries are not indexed by key yet
//! logs/N           finished. An operator may copy it, or move it away, at any time
//! logs/N.fetching  arriving from another member
//! logs/N.deleting  it is in the shared directory, and is being deleted here
//! had-log-N        beside `logs`: the log was here once, so it is not fetched again
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proofline_ledger::listing;
use proofline_util::durable;

use super::{
    SnapshotFiles, StoreError,
    attached_logs::AttachedLogs,
    database::{Caches, StateDb},
    directory::Directory,
    ended_log::{CLOSING, EndedLog, UNSIGNED, failed, finish, remove},
};

const FETCHING: &str = "fetching";
const DELETING: &str = "deleting";

/// The ended logs of a data directory. Clones share them.
#[derive(Clone, Debug)]
pub struct EndedLogs {
    root: PathBuf,
    caches: Caches,
    open: Arc<Mutex<BTreeMap<u32, Arc<EndedLog>>>>,
    shared: AttachedLogs,
}

impl EndedLogs {
    pub(super) fn new(root: PathBuf, caches: Caches) -> Self {
        Self {
            root,
            shared: AttachedLogs::new(caches.clone()),
            caches,
            open: Arc::default(),
        }
    }

    fn path(&self, log: u32) -> PathBuf {
        self.root.join(log.to_string())
    }

    pub(crate) fn shared(&self) -> &AttachedLogs {
        &self.shared
    }

    /// Returns the numbers of the logs before `newest` that it serves, from its disk or from the shared
    /// directory.
    pub fn before(&self, newest: u32) -> BTreeSet<u32> {
        let shared = self.shared.served().into_iter().filter(|log| *log < newest);
        self.own(newest).into_iter().chain(shared).collect()
    }

    /// Returns those that it serves from the shared directory alone.
    pub(crate) fn only_shared(&self, newest: u32) -> Vec<u32> {
        Vec::from_iter(&self.before(newest) - &self.own(newest))
    }

    /// Returns the directory of a log that is finished, and has the collectors' signatures.
    pub(crate) fn shareable(&self, log: u32) -> Option<PathBuf> {
        Some(self.path(log)).filter(|path| path.exists() && !path.join(UNSIGNED).exists())
    }

    /// Deletes this node's copy of a log. A crash leaves all of it, or nothing that is served.
    pub(crate) fn delete_own(&self, log: u32) -> Result<(), StoreError> {
        self.remember(log + 1)?;
        let (path, deleting) = (self.path(log), self.path(log).with_extension(DELETING));

        let mut open = self.open.lock();
        durable::rename(&path, &deleting).map_err(failed(&path))?;
        open.remove(&log);
        drop(open);
        self.finish_deletion(log)
    }

    pub(crate) fn finish_deletion(&self, log: u32) -> Result<(), StoreError> {
        let deleting = self.path(log).with_extension(DELETING);
        match remove(&deleting) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(&deleting)(error)),
            _ => Ok(()),
        }
    }

    /// Returns those that are on its disk.
    pub(crate) fn own(&self, newest: u32) -> BTreeSet<u32> {
        (0..newest)
            .filter(|log| {
                self.path(*log).with_extension(CLOSING).exists() || self.path(*log).exists()
            })
            .collect()
    }

    fn marker(&self, log: u32) -> PathBuf {
        self.root.with_file_name(format!("had-log-{log}"))
    }

    /// Records which of the logs before `newest` are here, so that their removal is known to be
    /// deliberate.
    pub(crate) fn remember(&self, newest: u32) -> Result<(), StoreError> {
        let mut markers = self
            .own(newest)
            .into_iter()
            .map(|log| self.marker(log))
            .filter(|marker| !marker.exists());
        markers.try_for_each(|marker| {
            durable::replace(&marker, b"delete this file to fetch the log again\n")
                .map_err(failed(&marker))
        })
    }

    /// Returns the logs before `newest` that were here, and are gone.
    pub(crate) fn moved(&self, newest: u32) -> BTreeSet<u32> {
        let here = self.before(newest);
        (0..newest)
            .filter(|log| !here.contains(log) && self.marker(*log).exists())
            .collect()
    }

    /// Refers to the files of a finished log.
    pub(crate) fn files(&self, log: u32) -> SnapshotFiles {
        let shared = self
            .shared
            .copy_of(log)
            .filter(|_| !self.path(log).exists());
        SnapshotFiles::named(shared.unwrap_or_else(|| self.path(log)))
    }

    /// Returns an empty directory for the files of a log. It is removed when it is dropped.
    pub(crate) fn begin_fetch(&self, log: u32) -> Result<SnapshotFiles, StoreError> {
        let path = self.path(log).with_extension(FETCHING);
        durable::create_directory(&self.root)
            .and_then(|()| remove(&path))
            .map_err(failed(&path))?;
        let directory = Directory::temporary(path);
        directory.create()?;
        Ok(SnapshotFiles::new(Arc::new(directory)))
    }

    /// Verifies every row of fetched files, and that they end as the genesis of the next log says.
    /// Then serves them.
    pub(crate) fn finish_fetch(
        &self,
        newest: &StateDb,
        log: u32,
        files: &SnapshotFiles,
    ) -> Result<(), StoreError> {
        let Some(end) = listing::genesis(newest, log + 1)?.and_then(|genesis| genesis.predecessor)
        else {
            return Ok(());
        };
        files.verify()?;
        drop(EndedLog::open_with(files.path(), &end, &self.caches)?);
        let path = self.path(log);
        if self.own(log + 1).contains(&log) {
            Ok(())
        } else {
            durable::rename(files.path(), &path).map_err(failed(&path))
        }
    }

    /// Moves the final state of a log here, replacing what an interrupted attempt left.
    pub(super) fn take(&self, log: u32, from: &Path) -> Result<(), StoreError> {
        let path = self.path(log);
        let closing = self.path(log).with_extension(CLOSING);
        let emptied = durable::create_directory(&self.root)
            .and_then(|()| remove(&path))
            .and_then(|()| remove(&closing));
        emptied
            .and_then(|()| durable::rename(from, &closing))
            .map_err(failed(&path))
    }

    /// Moves the logs before `newest` here that ended in another data directory.
    pub(crate) fn take_from(&self, other: &Self, newest: u32) -> Result<(), StoreError> {
        let found = |log| {
            Some(other.path(log))
                .filter(|path| path.exists())
                .unwrap_or_else(|| other.path(log).with_extension(CLOSING))
        };
        other
            .own(newest)
            .into_iter()
            .try_for_each(|log| self.take(log, &found(log)))
    }

    /// Opens a log before that of `newest`. Blocks while it is being finished, or for as long as the
    /// shared directory does.
    ///
    /// # Errors
    /// [`StoreError`] when its directory cannot be read, or holds another log.
    pub fn get(&self, newest: &StateDb, log: u32) -> Result<Option<Arc<EndedLog>>, StoreError> {
        match self.get_own(newest, log)? {
            None if log < newest.log() => self.shared.get(log),
            own => Ok(own),
        }
    }

    /// Opens this node's own copy, or closes it if it was moved away.
    pub(crate) fn get_own(
        &self,
        newest: &StateDb,
        log: u32,
    ) -> Result<Option<Arc<EndedLog>>, StoreError> {
        let mut open = self.open.lock();
        let path = self.path(log);
        let closing = self.path(log).with_extension(CLOSING);
        if log >= newest.log() {
            return Ok(None);
        }

        if let Some(known) = open.get(&log).filter(|_| path.exists()) {
            return Ok(Some(Arc::clone(known)));
        }
        open.remove(&log);

        let Some(end) = listing::genesis(newest, log + 1)?.and_then(|genesis| genesis.predecessor)
        else {
            return Ok(None);
        };
        if !path.exists() {
            if !closing.exists() {
                return Ok(None);
            }
            finish(
                StateDb::open(Arc::new(Directory::persistent(closing)), &self.caches)?,
                &path,
                &end,
            )?;
        }

        let opened = Arc::new(EndedLog::open_with(&path, &end, &self.caches)?);
        open.insert(log, Arc::clone(&opened));
        Ok(Some(opened))
    }
}

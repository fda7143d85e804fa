//! The logs that this node serves from the shared directory.
//!
//! Invariant: no lock is held while the mount is used, so only a reader of such a log can wait for it.
//! A log is open only while somebody reads it, so memory does not grow with the number of logs.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use proofline_proto::{logs, v1};

use super::{
    EndedLog, StoreError,
    copy_checks::CopyChecks,
    database::Caches,
    shared_dir::{SharedDir, check_files, check_whole},
};
use crate::time::unix_ns;

/// The mount hangs if a look at it takes longer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// Readers that a hanging mount may catch. The other threads stay free for verdicts.
const READERS_MAX: usize = 128;

/// Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct AttachedLogs {
    caches: Caches,
    known: Arc<Mutex<Known>>,
    /// A reader holds a clone while it opens a log.
    opening: Arc<()>,
}

#[derive(Debug, Default)]
struct Known {
    logs: BTreeMap<u32, AttachedLog>,
    checks: CopyChecks,
    /// When the probe that is running last made progress.
    probing_since: Option<Instant>,
}

#[derive(Debug)]
struct AttachedLog {
    copy: PathBuf,
    end: v1::Predecessor,
    /// With the time of its last use.
    open: Option<(Arc<EndedLog>, Instant)>,
}

impl Known {
    fn is_hanging(&self) -> bool {
        self.probing_since
            .is_some_and(|it| it.elapsed() > PROBE_TIMEOUT)
    }
}

impl AttachedLogs {
    pub(super) fn new(caches: Caches) -> Self {
        Self {
            caches,
            known: Arc::default(),
            opening: Arc::default(),
        }
    }

    /// Returns the logs that can be read now.
    pub(crate) fn served(&self) -> BTreeSet<u32> {
        let known = self.known.lock();
        let logs = known.logs.keys().copied();
        logs.filter(|_| !known.is_hanging()).collect()
    }

    pub(crate) fn copy_of(&self, log: u32) -> Option<PathBuf> {
        self.known.lock().logs.get(&log).map(|it| it.copy.clone())
    }

    pub(crate) fn is_hanging(&self) -> bool {
        self.known.lock().is_hanging()
    }

    /// Notes that a probe of the mount has begun or made progress, or that it has ended.
    pub(crate) fn set_probing(&self, is_running: bool) {
        self.known.lock().probing_since = is_running.then(Instant::now);
    }

    /// Opens a log; `None` if it is not attached, or cannot be read now.
    pub(super) fn get(&self, log: u32) -> Result<Option<Arc<EndedLog>>, StoreError> {
        let (copy, end, _opening) = {
            let mut known = self.known.lock();
            let open = known.logs.values().filter_map(|it| it.open.as_ref());
            let readers =
                open.map(|(it, _)| Arc::strong_count(it) + Arc::strong_count(&it.state) - 2);
            let readers = readers.sum::<usize>() + Arc::strong_count(&self.opening);
            let is_available = !known.is_hanging() && readers <= READERS_MAX;

            let Some(attached) = known.logs.get_mut(&log).filter(|_| is_available) else {
                return Ok(None);
            };
            if let Some((open, used)) = &mut attached.open {
                *used = Instant::now();
                return Ok(Some(Arc::clone(open)));
            }
            (
                attached.copy.clone(),
                attached.end.clone(),
                Arc::clone(&self.opening),
            )
        };

        let opened = EndedLog::open_with(&copy, &end, &self.caches.apart());
        let opened = Arc::new(opened.inspect_err(|it| self.suspend(&copy, &it.to_string()))?);
        if let Some(attached) = self
            .known
            .lock()
            .logs
            .get_mut(&log)
            .filter(|it| it.copy == copy)
        {
            attached
                .open
                .get_or_insert_with(|| (Arc::clone(&opened), Instant::now()));
        }
        Ok(Some(opened))
    }

    /// Attaches the first copy of a log that is in service and matches its end, or detaches the log
    /// if there is none.
    pub(crate) fn attach(&self, shared: &SharedDir, end: &v1::Predecessor) -> std::io::Result<()> {
        let log = logs::log_of(end.size);
        let current = self.copy_of(log);
        let mut copies = shared.copies(end)?;
        self.checks().list(end, &copies);

        copies.retain(|copy| {
            if self.checks().has_failed(copy) {
                return false;
            }
            let mut looked = check_files(copy);
            if looked.is_ok() && current.as_ref() != Some(copy) {
                looked = EndedLog::open_with(copy, end, &self.caches.apart()).map(drop);
            }
            looked
                .inspect_err(|error| self.suspend(copy, &error.to_string()))
                .is_ok()
        });

        // A check may have failed meanwhile.
        let mut known = self.known.lock();
        copies.retain(|copy| !known.checks.has_failed(copy));
        let attached = known.logs.get(&log);
        if attached.is_some_and(|it| copies.contains(&it.copy)) {
            return Ok(());
        }

        // Closing a log uses the mount, so it is dropped after the lock.
        let _replaced = match copies.into_iter().next() {
            Some(copy) => {
                let (end, open) = (end.clone(), None);
                known.logs.insert(log, AttachedLog { copy, end, open })
            }
            None => known.logs.remove(&log),
        };
        drop(known);
        Ok(())
    }

    /// Locks what is known of the copies.
    pub(crate) fn checks(&self) -> MappedMutexGuard<'_, CopyChecks> {
        MutexGuard::map(self.known.lock(), |known| &mut known.checks)
    }

    /// Reads all of a copy, and puts it into service or takes it out.
    pub(crate) fn check(
        &self,
        copy: &Path,
        end: &v1::Predecessor,
        step: impl Fn(),
    ) -> Result<(), StoreError> {
        let began = Instant::now();
        let checked = check_files(copy).and_then(|()| check_whole(copy, end, step));

        match &checked {
            Ok(()) => self.checks().record_pass(copy, unix_ns()),
            Err(error) => {
                self.checks()
                    .record_failed_check(copy, error, began.elapsed(), Instant::now());
                self.detach(copy);
            }
        }
        checked
    }

    /// Detaches every log, so that each is checked and opened again once the mount is back.
    pub(crate) fn detach_all(&self) {
        let _detached = std::mem::take(&mut self.known.lock().logs);
    }

    /// Closes the logs that nobody reads, and suspends those in which a read has failed.
    pub(crate) fn close_unused(&self) {
        let (mut closed, mut failed) = (Vec::new(), Vec::new());
        for attached in self.known.lock().logs.values_mut() {
            let open = attached.open.as_ref();
            let failure = open.and_then(|(it, _)| it.state.failed_read());
            failed.extend(failure.map(|reason| (attached.copy.clone(), reason.to_owned())));
            closed.extend(
                attached
                    .open
                    .take_if(|(_, used)| used.elapsed() > IDLE_TIMEOUT),
            );
        }

        for (copy, reason) in failed {
            self.suspend(&copy, &reason);
        }
    }

    /// Stops serving a copy until it has passed a whole check.
    fn suspend(&self, copy: &Path, reason: &str) {
        tracing::warn!(copy = %copy.display(), reason, "cannot read a shared log; will check it");
        self.checks()
            .record_failed_read(copy, reason, Instant::now());
        self.detach(copy);
    }

    fn detach(&self, copy: &Path) {
        let mut known = self.known.lock();
        let _detached: Vec<_> = known.logs.extract_if(.., |_, it| it.copy == copy).collect();
        drop(known);
    }
}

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

use parking_lot::Mutex;
use proofline_proto::{logs, v1};

use super::{
    EndedLog, StoreError,
    database::Caches,
    shared_dir::{SharedDir, check_files},
};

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
    /// Copies in which a read has found damage, each with the reason.
    damaged: BTreeMap<PathBuf, String>,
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

        let opened = Arc::new(EndedLog::open_with(&copy, &end, &self.caches.apart())?);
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

    /// Attaches the first copy of a log that matches its end, or detaches the log if there is none.
    /// Returns the damaged copies, each with the reason.
    pub(crate) fn attach(
        &self,
        shared: &SharedDir,
        end: &v1::Predecessor,
    ) -> std::io::Result<Vec<(PathBuf, String)>> {
        let log = logs::log_of(end.size);
        let current = self.copy_of(log);
        let (mut intact, mut damaged) = (None, Vec::new());

        for copy in shared.copies(end)? {
            let known_damage = self.known.lock().damaged.get(&copy).cloned();
            let is_checked = current.as_ref() == Some(&copy);
            let check = || {
                check_files(&copy)?;
                if !is_checked {
                    EndedLog::open_with(&copy, end, &self.caches.apart())?;
                }
                Ok(())
            };
            match known_damage.or_else(|| check().err().map(|it: StoreError| it.to_string())) {
                Some(reason) => damaged.push((copy, reason)),
                None if is_checked || intact.is_none() => intact = Some(copy),
                None => (),
            }
        }

        // Closing a log uses the mount, so it is dropped after the lock.
        let _replaced = match intact {
            Some(copy) if Some(&copy) == current.as_ref() => None,
            Some(copy) => {
                let (end, open) = (end.clone(), None);
                let attached = AttachedLog { copy, end, open };
                self.known.lock().logs.insert(log, attached)
            }
            None => self.known.lock().logs.remove(&log),
        };
        Ok(damaged)
    }

    /// Detaches every log, so that each is checked and opened again once the mount is back.
    pub(crate) fn detach_all(&self) {
        let _detached = std::mem::take(&mut self.known.lock().logs);
    }

    /// Stops serving a copy for as long as this process runs.
    pub(crate) fn note_damage(&self, copy: &Path, reason: String) {
        let mut known = self.known.lock();
        known.damaged.insert(copy.to_owned(), reason);
        let _detached: Vec<_> = known.logs.extract_if(.., |_, it| it.copy == copy).collect();
        drop(known);
    }

    /// Closes the logs that nobody reads, and detaches those in which a reader has met damage.
    pub(crate) fn close_unused(&self) {
        let (mut closed, mut damaged) = (Vec::new(), Vec::new());
        for attached in self.known.lock().logs.values_mut() {
            let damage = attached
                .open
                .as_ref()
                .and_then(|(it, _)| it.state.found_damage());
            damaged.extend(damage.map(|reason| (attached.copy.clone(), reason)));
            closed.extend(
                attached
                    .open
                    .take_if(|(_, used)| used.elapsed() > IDLE_TIMEOUT),
            );
        }

        for (copy, reason) in damaged {
            self.note_damage(&copy, reason);
        }
    }
}

//! What the tasks of `succession::sharing` have found, for those who must not wait for the mount.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use proofline_proto::v1;

use super::NodeContext;
use crate::config::SharedLogs;

/// A copy or a check hangs if it makes no progress for this long. A bucket uploads a file at its sync.
const STALL_TIMEOUT: Duration = Duration::from_mins(10);

/// What is known of the shared directory. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SharingStatus(Arc<Mutex<Found>>);

#[derive(Debug, Default)]
pub(crate) struct Found {
    shared: Option<PathBuf>,
    /// The logs before this one were probed.
    pub(crate) probed: u32,
    pub(crate) outage: Option<String>,
    /// By log.
    pub(crate) damage: BTreeMap<u32, String>,
    pub(crate) failure: Option<String>,
    /// When the move that is running last made progress.
    pub(crate) working_since: Option<Instant>,
    /// The same for a regular check, or one after a failed read.
    pub(crate) checking_since: Option<Instant>,
}

impl SharingStatus {
    pub(crate) fn new(settings: Option<&SharedLogs>) -> Self {
        let shared = settings.map(|it| it.directory.clone());
        Self(Arc::new(Mutex::new(Found {
            shared,
            ..Found::default()
        })))
    }

    /// Returns whether a log that this node lacks is, or may be, in its shared directory.
    pub(crate) fn may_have(&self, log: u32, members: &[v1::NodeStatus]) -> bool {
        let found = self.lock();
        let is_unknown = log >= found.probed || found.outage.is_some();
        let is_shared = members.iter().any(|it| it.shared_logs.contains(&log));
        found.shared.is_some() && (is_unknown || is_shared)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Found> {
        self.0.lock()
    }
}

impl NodeContext {
    /// Returns what is wrong with the shared directory, and the remedy. Does not use the mount.
    pub(crate) fn sharing_problem(&self) -> Option<String> {
        let found = self.sharing.lock();
        let shared = found.shared.as_ref()?.display();
        let mut progress = found.working_since.iter().chain(&found.checking_since);
        let is_stalled = progress.any(|it| it.elapsed() > STALL_TIMEOUT);

        if is_stalled || self.state.ended().shared().is_hanging() {
            return Some(format!("{shared} does not answer: repair its mount"));
        }
        let damage = found.damage.values().next();
        found
            .outage
            .as_ref()
            .or(damage)
            .or(found.failure.as_ref())
            .cloned()
    }
}

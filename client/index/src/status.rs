//! What the follower shares with the readers: where the file is, how far it has come, and what
//! keeps it from going on.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use proofline_client::ErrorKind;
use proofline_proto::logs;
use tokio::sync::{Notify, RwLock, watch};

use crate::model::Feed;

/// A result from the index, with what it covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Indexed<T> {
    pub value: T,
    pub coverage: Coverage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coverage {
    /// The index after the last entry that is covered.
    pub size: u64,
    /// The entries, of all tenants, that are covered, and those that have not been read yet.
    pub read: u64,
    pub behind: u64,
    /// The ended logs that nobody served, and that are missing in whole or in part.
    pub missing_logs: Vec<u32>,
    /// Why the index does not advance.
    pub problem: Option<(ErrorKind, String)>,
}

impl Coverage {
    /// Returns whether a result has everything that the log had when it was requested.
    pub fn is_complete(&self) -> bool {
        self.behind == 0 && self.missing_logs.is_empty() && self.problem.is_none()
    }
}

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) status: watch::Sender<Status>,
    /// The file, once it is known to be of this ledger. A reader holds the lock while it has the
    /// file open.
    pub(crate) path: Arc<RwLock<Option<PathBuf>>>,
    /// Starts the follower's next round at once.
    pub(crate) wake: Notify,
}

impl Shared {
    pub(crate) fn report_damage(&self) {
        self.status.send_modify(|status| status.is_damaged = true);
        self.wake.notify_one();
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// The next index of each feed. `None` while there is no file to read.
    pub(crate) feeds: Option<BTreeMap<Feed, u64>>,
    /// The size of each log, as far as it is known.
    pub(crate) sizes: BTreeMap<u32, u64>,
    pub(crate) problem: Option<(ErrorKind, String)>,
    pub(crate) is_damaged: bool,
}

impl Status {
    /// Returns how far a tenant's entries have been read, or `None` if no feed has them.
    pub(crate) fn position(&self, tenant: &str) -> Option<u64> {
        let feeds = self.feeds.as_ref()?;
        feeds
            .get(&Feed::AllTenants)
            .or_else(|| feeds.get(&Feed::new(tenant)))
            .copied()
    }

    /// Counts the entries of all logs before an index.
    pub(crate) fn entries_before(&self, index: u64) -> u64 {
        self.sizes
            .range(..logs::log_of(index))
            .map(|(_, size)| logs::within(*size))
            .sum::<u64>()
            + logs::within(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_counted_across_ended_logs() {
        let status = Status {
            sizes: [(0, 100), (1, logs::first(1) + 30), (2, logs::first(2) + 9)].into(),
            ..Status::default()
        };
        assert_eq!(
            [40, logs::first(1), logs::first(2) + 5].map(|index| status.entries_before(index)),
            [40, 100, 135]
        );
    }
}

//! A cache of the readers whose access this node recorded recently.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a reader stays cached. The ledger records at most one entry an hour.
const CACHE_TTL: Duration = Duration::from_mins(5);
/// Cache capacity; when it is full the cache is cleared, and readers are recorded again.
const CACHE_CAPACITY: usize = 4_096;

/// Recently recorded readers, with their purposes. Clones share the cache.
#[derive(Clone, Debug, Default)]
pub struct RecentReaderCache(Arc<Mutex<BTreeMap<(String, String), Instant>>>);

impl RecentReaderCache {
    /// Returns whether a reader was seen recently with this purpose.
    pub(crate) fn knows(&self, reading: &(String, String)) -> bool {
        self.0
            .lock()
            .get(reading)
            .is_some_and(|at| at.elapsed() < CACHE_TTL)
    }

    /// Caches a reader, and returns whether it was absent.
    pub(crate) fn is_new(&self, reader: String, purpose: String) -> bool {
        let mut known = self.0.lock();
        known.retain(|_, at| at.elapsed() < CACHE_TTL);
        if known.len() >= CACHE_CAPACITY {
            known.clear();
        }
        known.insert((reader, purpose), Instant::now()).is_none()
    }
}

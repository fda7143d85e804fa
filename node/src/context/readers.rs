//! Whose reading of the log a node had recorded lately.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How long this node knows that it had somebody recorded. The ledger makes one entry an hour of it.
const KNOWN_FOR: Duration = Duration::from_mins(5);
/// Readers that are known at once; past this all are forgotten, and recorded again.
const KNOWN_MAX: usize = 4_096;

/// Readers that this node had recorded, with their purposes. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Readers(Arc<Mutex<BTreeMap<(String, String), Instant>>>);

impl Readers {
    /// Tells whether a reader came lately, with this purpose.
    pub(crate) fn knows(&self, reading: &(String, String)) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(reading).is_some_and(|at| at.elapsed() < KNOWN_FOR)
    }

    /// Tells whether a reader came for the first time in a while.
    pub(crate) fn is_new(&self, reader: String, purpose: String) -> bool {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, at| at.elapsed() < KNOWN_FOR);
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert((reader, purpose), Instant::now()).is_none()
    }
}

//! Lets a request wait for background work that began before it.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Unfinished work, by key.
#[derive(Clone, Debug, Default)]
pub(crate) struct InFlight(Arc<Mutex<HashMap<String, Vec<CancellationToken>>>>);

/// Marks its work as finished when it is dropped.
pub(crate) struct InFlightGuard {
    of: InFlight,
    key: String,
    finished: CancellationToken,
}

impl InFlight {
    pub(crate) fn begin(&self, key: &str) -> InFlightGuard {
        let finished = CancellationToken::new();
        self.0
            .lock()
            .entry(key.to_owned())
            .or_default()
            .push(finished.clone());
        InFlightGuard {
            of: self.clone(),
            key: key.to_owned(),
            finished,
        }
    }

    /// Waits for the work that has begun under a key, and for none that begins later.
    pub(crate) async fn wait(&self, key: &str) {
        let begun = self.0.lock().get(key).cloned();
        for finished in begun.into_iter().flatten() {
            finished.cancelled().await;
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        self.finished.cancel();
        let mut all = self.of.0.lock();
        let left: Vec<_> = all
            .remove(&self.key)
            .into_iter()
            .flatten()
            .filter(|other| !other.is_cancelled())
            .collect();
        if !left.is_empty() {
            all.insert(std::mem::take(&mut self.key), left);
        }
    }
}

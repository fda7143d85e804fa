//! Tracks whether callers wait for this node to apply an entry. If so, the leader must notify it of
//! each commit at once.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long after a caller the next one is expected.
const EXPECTED_FOR: Duration = Duration::from_secs(60);

/// When the last such caller came. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ApplyWaiters(Arc<Mutex<Option<Instant>>>);

impl ApplyWaiters {
    pub(crate) fn register(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn are_expected(&self) -> bool {
        self.0
            .lock()
            .is_some_and(|last| last.elapsed() < EXPECTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiters_are_expected_briefly_after_the_last() {
        let waiters = ApplyWaiters::default();
        assert!(!waiters.are_expected());
        waiters.clone().register();
        tokio::time::advance(EXPECTED_FOR / 2).await;
        assert!(waiters.are_expected());
        tokio::time::advance(EXPECTED_FOR / 2).await;
        assert!(!waiters.are_expected());
    }
}

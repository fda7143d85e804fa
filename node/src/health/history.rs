//! Where the node and the cluster stood during the last half minute.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proofline_ledger::TreeSize;

use super::CHECKPOINT_TIMEOUT;

/// The progress at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProgressSample {
    /// The Raft index that the leader or a majority of the voters had applied.
    pub(crate) cluster_applied: u64,
    /// The size of this node's log.
    pub(crate) size: TreeSize,
    /// The same, if checkpoints are published without a request.
    pub(crate) size_to_publish: TreeSize,
}

/// Recent samples, the oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ProgressHistory(Arc<Mutex<VecDeque<(Instant, ProgressSample)>>>);

impl ProgressHistory {
    pub(crate) fn push(&self, now: Instant, sample: ProgressSample) {
        let mut samples = self.0.lock();
        samples.push_back((now, sample));
        while samples
            .get(1)
            .is_some_and(|(at, _)| now.duration_since(*at) >= CHECKPOINT_TIMEOUT)
        {
            samples.pop_front();
        }
    }

    /// Returns the newest sample of at least this age.
    pub(crate) fn before(&self, now: Instant, age: Duration) -> Option<ProgressSample> {
        self.0
            .lock()
            .iter()
            .rfind(|(at, _)| now.duration_since(*at) >= age)
            .map(|(_, sample)| *sample)
    }

    pub(crate) fn oldest(&self) -> Option<ProgressSample> {
        self.0.lock().front().map(|(_, sample)| *sample)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_covers_the_longest_timeout() {
        let (history, start) = (ProgressHistory::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let applied = |now, age| {
            history
                .before(at(now), Duration::from_secs(age))
                .map(|sample| sample.cluster_applied)
        };
        let push = |second| {
            history.push(
                at(second),
                ProgressSample {
                    cluster_applied: second,
                    size: TreeSize(0),
                    size_to_publish: TreeSize(0),
                },
            )
        };

        (0..4).for_each(push);
        assert_eq!((applied(4, 5), applied(7, 5)), (None, Some(2)));

        (4..=100).for_each(push);
        assert_eq!(
            (
                applied(100, 30),
                history.oldest().map(|sample| sample.cluster_applied)
            ),
            (Some(70), Some(70))
        );
    }
}

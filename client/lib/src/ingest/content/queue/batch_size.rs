//! Fits the size of uploads to the link, so that a slow one neither times out nor holds up the
//! verdicts that share it.

use std::time::Duration;

use crate::{RetryPolicy, ingest::payload::PAYLOAD_BATCH_BYTES_MAX};

const BYTES_MIN: u64 = 32 << 10;
const BYTES_INITIAL: u64 = 256 << 10;
/// How long a batch should take.
const TARGET: Duration = Duration::from_secs(2);
/// An attempt times out only on a link that is slower than this. A silent one is closed earlier, by
/// the connection's keep-alive.
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;

/// The most bytes that the next batch takes. A larger payload goes alone.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchSize(u64);

impl Default for BatchSize {
    fn default() -> Self {
        Self(BYTES_INITIAL)
    }
}

impl BatchSize {
    pub(super) fn bytes(self) -> u64 {
        self.0
    }

    /// Takes note of how long a batch took, whether or not it arrived.
    pub(super) fn observe(&mut self, bytes: u64, took: Duration) {
        if took > TARGET {
            self.0 = (self.0.min(bytes) / 2).max(BYTES_MIN);
        } else if took < TARGET / 2 {
            self.0 = self.0.max(2 * bytes).min(PAYLOAD_BATCH_BYTES_MAX as u64);
        }
    }
}

/// Extends a client's timeouts by the time that a batch may take to send.
pub(super) fn retry_policy(usual: RetryPolicy, bytes: u64) -> RetryPolicy {
    let sending = Duration::from_secs(bytes / BYTES_PER_SECOND_MIN);
    RetryPolicy {
        within: usual.within + sending,
        attempt: usual.attempt + sending,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how long a batch takes once the size has settled.
    fn settled(size: &mut BatchSize, bytes_per_second: u64) -> Duration {
        let mut send = || {
            let took = Duration::from_millis(size.bytes() * 1_000 / bytes_per_second);
            size.observe(size.bytes(), took);
            took
        };
        (0..10).fold(Duration::ZERO, |_, _| send())
    }

    #[test]
    fn batch_size_adapts_to_link_speed() {
        let mut size = BatchSize::default();
        for bytes_per_second in [250_000, 100_000_000, 30_000, 100_000_000] {
            let took = settled(&mut size, bytes_per_second);
            assert!(took <= TARGET, "{bytes_per_second}: {took:?}");
            assert!(
                took >= TARGET / 2 || size.bytes() == PAYLOAD_BATCH_BYTES_MAX as u64,
                "{bytes_per_second}: {took:?}"
            );
        }
    }
}

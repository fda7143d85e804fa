//! Exponential backoff, for the retry loops of the node and its clients.

use std::time::Duration;

/// A delay that doubles with each consecutive failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Starts at `first`. No delay exceeds `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// Returns the delay after this many earlier failures, for callers that count them themselves.
    pub fn delay(&self, failures: u32) -> Duration {
        self.first
            .saturating_mul(2_u32.saturating_pow(failures))
            .min(self.max)
    }

    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Starts again at the first delay.
    pub const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_its_limit_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!(
            [(); 5].map(|()| backoff.next_delay().as_secs()),
            [1, 2, 4, 5, 5]
        );
        assert_eq!(backoff.delay(u32::MAX).as_secs(), 5);
        backoff.reset();
        assert_eq!(backoff.next_delay().as_secs(), 1);
    }
}

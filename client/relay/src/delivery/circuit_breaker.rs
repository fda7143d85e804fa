//! Lets requests fail fast while the ledger is unreachable.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Once the ledger has been unreachable for this long, requests no longer wait for it.
pub(crate) const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// While failing fast, one request per interval still probes the ledger.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct CircuitBreaker {
    last_probe: Mutex<Option<Instant>>,
}

impl CircuitBreaker {
    /// Returns whether a request should try the ledger.
    pub(crate) fn admits(&self, unreachable_for: Option<Duration>) -> bool {
        if unreachable_for.is_none_or(|duration| duration < UNREACHABLE_TIMEOUT) {
            return true;
        }

        let mut last_probe = self.last_probe.lock();
        let is_due = last_probe.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        if is_due {
            *last_probe = Some(Instant::now());
        }
        is_due
    }
}

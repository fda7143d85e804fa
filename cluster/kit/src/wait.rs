//! Waits for what another task does in the background.

use std::time::{Duration, Instant};

/// Only a test that fails waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// How often a test looks at a condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until a condition holds. `what` describes it.
#[track_caller]
pub fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    let place = std::panic::Location::caller();
    async move {
        let deadline = Instant::now() + TIMEOUT;
        while !holds().await {
            assert!(
                Instant::now() < deadline,
                "{place}: timed out waiting until {what}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

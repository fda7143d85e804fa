//! The system's wall clock, in the units of the API. The ledger and the verifier never read it.

use std::time::{Duration, UNIX_EPOCH};

/// Returns the time since the Unix epoch. Linux refuses to set its clock before that.
#[must_use]
pub fn since_epoch() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO)
}

/// Returns the current time in nanoseconds since the Unix epoch.
#[must_use]
pub fn now_unix_ns() -> u64 {
    unix_ns_after(Duration::ZERO)
}

/// Returns the time `delay` from now in nanoseconds since the Unix epoch. Saturates in the year 2554.
#[must_use]
pub fn unix_ns_after(delay: Duration) -> u64 {
    u64::try_from(since_epoch().saturating_add(delay).as_nanos()).unwrap_or(u64::MAX)
}

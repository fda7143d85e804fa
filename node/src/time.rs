//! This machine's monotonic and wall clocks.

use std::time::Instant;

use proofline_proto::clock;

/// The maximum clock skew, in nanoseconds.
pub(crate) const CLOCK_SKEW_MAX_NS: i128 = 5_000_000_000;

/// One instant on both the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockInstant {
    pub(crate) monotonic: Instant,
    pub(crate) wall_ns: i128,
}

impl ClockInstant {
    pub(crate) fn now() -> Self {
        Self { monotonic: Instant::now(), wall_ns: i128::try_from(clock::system_since_epoch().as_nanos()).unwrap_or(i128::MAX) }
    }

    /// Returns whether the wall clock was stepped between this instant and `later`, by more than the maximum skew.
    pub(crate) fn was_stepped_before(self, later: Self) -> bool {
        let ran = later.monotonic.saturating_duration_since(self.monotonic).as_nanos();
        let shown = later.wall_ns - self.wall_ns;
        (shown - i128::try_from(ran).unwrap_or(i128::MAX)).abs() > CLOCK_SKEW_MAX_NS
    }
}

/// Nanoseconds since 1970 by this machine's clock.
#[must_use]
pub fn unix_ns() -> u64 {
    clock::now_unix_ns()
}

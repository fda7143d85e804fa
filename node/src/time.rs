//! The node's clock: the system's wall clock, without the large steps that the monotonic clock
//! contradicts.
//!
//! After such a step the node keeps the time that it had. It follows the system again once that is
//! set back, or the step is accepted. Monotonic time includes the time in which the machine slept.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use proofline_util::clock;
use rustix::time::{ClockId, clock_gettime};
use rustls_pki_types::UnixTime;

pub(crate) const SECOND_NS: i128 = 1_000_000_000;
/// The maximum clock skew, in nanoseconds.
pub(crate) const CLOCK_SKEW_MAX_NS: i128 = 5 * SECOND_NS;
/// The largest step that the node follows by itself.
pub(crate) const STEP_MAX_NS: i128 = 60 * SECOND_NS;

static FILTER: LazyLock<Mutex<StepFilter>> =
    LazyLock::new(|| Mutex::new(StepFilter::following(SystemClocks::read())));

/// Nanoseconds since 1970 by the node's clock.
pub fn unix_ns() -> u64 {
    saturate(filtered_ns()).saturating_add(nanos(clock::skipped()))
}

/// Returns by how much the system's clock is ahead of the node's, while a step is held back.
pub(crate) fn held_step_ns() -> Option<i128> {
    let mut filter = filter();
    let clocks = SystemClocks::read();
    Some(clocks.wall_ns - filter.read(clocks)).filter(|step| *step != 0)
}

/// Follows the system's clock, if the step that is held back is still about this large. Returns
/// whether it was.
pub(crate) fn accept_step(step_ns: i128) -> bool {
    filter().accept(SystemClocks::read(), step_ns)
}

/// Returns the monotonic time since the machine started.
pub(crate) fn uptime_ns() -> u64 {
    saturate(boot_ns()).saturating_add(nanos(clock::skipped()))
}

pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Describes a length of time in the largest unit that leaves two of it.
pub(crate) fn in_words(ns: i128) -> String {
    let seconds = (ns.abs() + SECOND_NS / 2) / SECOND_NS;
    let (length, unit) = [(86_400, "days"), (3_600, "hours"), (60, "minutes")]
        .into_iter()
        .find(|(length, _)| seconds >= 2 * length)
        .unwrap_or((1, "s"));
    format!("{} {unit}", (seconds + length / 2) / length)
}

/// Lets TLS judge certificates by the node's clock, so that a step does not make them expire.
#[derive(Debug)]
pub(crate) struct TlsClock;

impl TlsClock {
    pub(crate) fn now() -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_nanos(saturate(filtered_ns())))
    }
}

impl rustls::time_provider::TimeProvider for TlsClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(Self::now())
    }
}

/// One instant on both the monotonic clock and the node's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockInstant {
    pub(crate) monotonic: Instant,
    pub(crate) wall_ns: i128,
}

impl ClockInstant {
    pub(crate) fn now() -> Self {
        Self {
            monotonic: Instant::now(),
            wall_ns: filtered_ns(),
        }
    }

    /// Returns whether the node's clock followed a step between this instant and `later`, of more
    /// than the maximum skew.
    pub(crate) fn was_stepped_before(self, later: Self) -> bool {
        let ran = later
            .monotonic
            .saturating_duration_since(self.monotonic)
            .as_nanos();
        let shown = later.wall_ns - self.wall_ns;
        (shown - i128::try_from(ran).unwrap_or(i128::MAX)).abs() > CLOCK_SKEW_MAX_NS
    }
}

/// One reading of the system's clocks.
#[derive(Clone, Copy, Debug)]
struct SystemClocks {
    boot_ns: i128,
    wall_ns: i128,
}

impl SystemClocks {
    fn read() -> Self {
        Self {
            boot_ns: boot_ns(),
            wall_ns: nanos(clock::system_since_epoch()).into(),
        }
    }
}

/// Turns readings of the system's clocks into the node's time.
#[derive(Clone, Copy, Debug)]
struct StepFilter {
    /// The wall time of the boot, according to the last reading that was followed.
    booted_ns: i128,
}

impl StepFilter {
    fn following(clocks: SystemClocks) -> Self {
        Self {
            booted_ns: clocks.wall_ns - clocks.boot_ns,
        }
    }

    fn read(&mut self, clocks: SystemClocks) -> i128 {
        if self.step(clocks).abs() <= STEP_MAX_NS {
            *self = Self::following(clocks);
        }
        self.booted_ns + clocks.boot_ns
    }

    fn accept(&mut self, clocks: SystemClocks, step_ns: i128) -> bool {
        let is_same = (self.step(clocks) - step_ns).abs() <= CLOCK_SKEW_MAX_NS;
        if is_same {
            *self = Self::following(clocks);
        }
        is_same
    }

    fn step(self, clocks: SystemClocks) -> i128 {
        clocks.wall_ns - clocks.boot_ns - self.booted_ns
    }
}

fn filtered_ns() -> i128 {
    filter().read(SystemClocks::read())
}

fn filter() -> MutexGuard<'static, StepFilter> {
    FILTER.lock()
}

fn boot_ns() -> i128 {
    #[cfg(target_os = "linux")]
    let now = clock_gettime(ClockId::Boottime);
    #[cfg(not(target_os = "linux"))]
    let now = clock_gettime(ClockId::Monotonic);
    i128::from(now.tv_sec) * SECOND_NS + i128::from(now.tv_nsec)
}

fn saturate(ns: i128) -> u64 {
    u64::try_from(ns.max(0)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_S: i128 = 1_800_000_000;
    const YEAR_S: i128 = 31_536_000;

    /// The clocks `uptime_s` after the start, if the wall clock is off by `error_s`.
    fn clocks(uptime_s: i128, error_s: i128) -> SystemClocks {
        SystemClocks {
            boot_ns: uptime_s * SECOND_NS,
            wall_ns: (START_S + uptime_s + error_s) * SECOND_NS,
        }
    }

    /// Returns the error of the node's clock at each reading, ten seconds apart.
    fn errors<const N: usize>(wall_errors_s: [i128; N]) -> [i128; N] {
        let (mut filter, mut uptime_s) = (StepFilter::following(clocks(0, 0)), 0);
        wall_errors_s.map(|error_s| {
            uptime_s += 10;
            filter.read(clocks(uptime_s, error_s)) / SECOND_NS - START_S - uptime_s
        })
    }

    #[test]
    fn large_step_is_held_back_while_it_lasts() {
        assert_eq!(
            errors([0, YEAR_S, YEAR_S, -YEAR_S, 61, 1]),
            [0, 0, 0, 0, 0, 1]
        );
    }

    #[test]
    fn small_step_is_followed() {
        assert_eq!(errors([60, 30, -30]), [60, 30, -30]);
    }

    #[test]
    fn sleep_is_not_a_clock_step() {
        assert_eq!(
            StepFilter::following(clocks(0, 0)).read(clocks(YEAR_S, 0)),
            (START_S + YEAR_S) * SECOND_NS
        );
    }

    #[test]
    fn only_the_observed_step_is_accepted() {
        let mut filter = StepFilter::following(clocks(0, 0));
        assert!(!filter.accept(clocks(10, 2 * YEAR_S), YEAR_S * SECOND_NS));
        assert_eq!(filter.read(clocks(20, YEAR_S)), (START_S + 20) * SECOND_NS);

        assert!(filter.accept(clocks(30, YEAR_S), YEAR_S * SECOND_NS));
        assert_eq!(
            filter.read(clocks(40, YEAR_S)),
            (START_S + YEAR_S + 40) * SECOND_NS
        );
    }

    #[test]
    fn durations_are_rounded() {
        let described = [61, -600, 28_799, 2 * YEAR_S].map(|seconds| in_words(seconds * SECOND_NS));
        assert_eq!(described, ["61 s", "10 minutes", "8 hours", "730 days"]);
    }
}

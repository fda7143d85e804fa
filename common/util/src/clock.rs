//! The wall clock, in the units of the API. The ledger and the verifier never read it.
//!
//! It is the system's, except on a thread that has entered a test clock.

use std::{
    cell::RefCell,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use proofline_proto::test_limits;

thread_local! {
    static TEST_CLOCK: RefCell<Option<TestClock>> = const { RefCell::new(None) };
}

/// A clock that runs with the system's, and that a test can move ahead. Clones share the time.
#[derive(Clone, Debug, Default)]
pub struct TestClock {
    skipped: Arc<Mutex<Duration>>,
}

impl TestClock {
    /// Makes this the clock of the calling thread.
    pub fn enter(&self) {
        TEST_CLOCK.set(Some(self.clone()));
    }

    /// Moves the clock ahead.
    pub fn advance(&self, by: Duration) {
        *self.skipped.lock().unwrap_or_else(PoisonError::into_inner) += by;
    }

    /// Takes back some of what the clock was moved ahead by.
    pub fn rewind(&self, by: Duration) {
        *self.skipped.lock().unwrap_or_else(PoisonError::into_inner) -= by;
    }
}

/// Returns how far a test has moved this thread's clock ahead: zero in a program.
pub fn skipped() -> Duration {
    let of = |clock: &TestClock| *clock.skipped.lock().unwrap_or_else(PoisonError::into_inner);
    TEST_CLOCK.with_borrow(|clock| clock.as_ref().map_or(Duration::ZERO, of))
}

/// Returns a function that gives the thread that calls it the clock and the limits of this one.
pub fn inheritance() -> impl Fn() + Send + Sync + 'static {
    let clock = TEST_CLOCK.with_borrow(Clone::clone);
    let limits = test_limits::current();
    move || {
        TEST_CLOCK.set(clock.clone());
        test_limits::enter_small_limits(limits);
    }
}

/// Returns the time since the Unix epoch by the system's clock, whatever a test does. Linux refuses
/// to set its clock before the epoch.
pub fn system_since_epoch() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO)
}

/// Returns the time since the Unix epoch.
pub fn since_epoch() -> Duration {
    system_since_epoch() + skipped()
}

/// Returns the current time.
pub fn now() -> SystemTime {
    UNIX_EPOCH + since_epoch()
}

/// Returns the current time in nanoseconds since the Unix epoch.
pub fn now_unix_ns() -> u64 {
    unix_ns_after(Duration::ZERO)
}

/// Converts a time to nanoseconds since the Unix epoch. Saturates there, and in the year 2554.
pub fn to_unix_ns(time: SystemTime) -> u64 {
    u64::try_from(
        time.duration_since(UNIX_EPOCH)
            .unwrap_or(Duration::ZERO)
            .as_nanos(),
    )
    .unwrap_or(u64::MAX)
}

/// Returns the time `delay` from now in nanoseconds since the Unix epoch. Saturates in the
/// year 2554.
pub fn unix_ns_after(delay: Duration) -> u64 {
    u64::try_from(since_epoch().saturating_add(delay).as_nanos()).unwrap_or(u64::MAX)
}

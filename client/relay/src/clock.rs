//! The time by which stored records expire, and running calls become overdue.

use std::time::Duration;

use proofline_util::clock;
use tokio::time::Instant;

pub(crate) fn now_s() -> u64 {
    clock::now_unix_ns() / 1_000_000_000
}

/// A point in monotonic time, which passes also when a test moves the clock ahead.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Instant);

impl Deadline {
    pub(crate) fn after(delay: Duration) -> Self {
        Self(Instant::now() + clock::skipped() + delay)
    }

    pub(crate) fn has_passed(self) -> bool {
        self.0 < Instant::now() + clock::skipped()
    }
}

//! The time up to which this node lets payloads expire.
//!
//! It runs with the monotonic clock, and is never ahead of the node's clock. A node cannot tell a
//! long downtime from a clock that was wrong at its start, so a jump ahead counts only after a
//! pause in which operators can notice it.

use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;

use crate::time::{self, nanos};

/// A jump up to this size counts at once.
const JUMP_MIN: Duration = Duration::from_hours(1);
/// How long the node runs before a larger one counts: longer than a weekend.
const PAUSE: Duration = Duration::from_hours(72);

/// A jump that does not count yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPause {
    /// Its size.
    pub jump_ns: u64,
    /// How long the node must still run until it counts.
    pub left_ns: u64,
}

/// The clock of one payload store. Nothing expires until it is started.
#[derive(Debug)]
pub struct RetentionClock(Mutex<Option<RunningClock>>);

#[derive(Debug)]
struct RunningClock {
    row: RetentionClockRow,
    uptime_ns: u64,
}

/// The clock, as it is stored.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct RetentionClockRow {
    #[prost(uint64, tag = "1")]
    unix_ns: u64,
    /// 0 without a pause.
    #[prost(uint64, tag = "2")]
    jump_ns: u64,
    #[prost(uint64, tag = "3")]
    pause_left_ns: u64,
}

impl RetentionClock {
    pub(super) fn resume(row: Option<RetentionClockRow>) -> Self {
        Self(Mutex::new(row.map(|row| RunningClock {
            row,
            uptime_ns: time::uptime_ns(),
        })))
    }

    /// Starts the clock at a time that is known to have passed, unless it runs already.
    pub fn start_at(&self, unix_ns: u64) {
        self.0.lock().get_or_insert_with(|| RunningClock {
            row: RetentionClockRow::at(unix_ns),
            uptime_ns: time::uptime_ns(),
        });
    }

    /// Sets the clock to the node's, which an operator has found right.
    pub(crate) fn accept(&self) {
        *self.0.lock() = Some(RunningClock {
            row: RetentionClockRow::at(time::unix_ns()),
            uptime_ns: time::uptime_ns(),
        });
    }

    /// Returns the time; 0 before the start.
    pub(crate) fn now(&self) -> u64 {
        self.read().map_or(0, |row| row.unix_ns)
    }

    pub(crate) fn pause(&self) -> Option<RetentionPause> {
        self.read()
            .filter(|row| row.jump_ns > 0)
            .map(|row| RetentionPause {
                jump_ns: row.jump_ns,
                left_ns: row.pause_left_ns,
            })
    }

    pub(super) fn read(&self) -> Option<RetentionClockRow> {
        let mut running = self.0.lock();
        let running = running.as_mut()?;

        let uptime_ns = time::uptime_ns().max(running.uptime_ns);
        running
            .row
            .advance(uptime_ns - running.uptime_ns, time::unix_ns());
        running.uptime_ns = uptime_ns;
        Some(running.row)
    }
}

impl RetentionClockRow {
    fn at(unix_ns: u64) -> Self {
        Self {
            unix_ns,
            jump_ns: 0,
            pause_left_ns: 0,
        }
    }

    /// A jump during a pause gets a pause of its own afterwards. So a machine that is off every
    /// night falls behind by a bounded time.
    fn advance(&mut self, elapsed_ns: u64, clock_ns: u64) {
        self.unix_ns = self.unix_ns.saturating_add(elapsed_ns);
        self.pause_left_ns = self.pause_left_ns.saturating_sub(elapsed_ns);
        if self.pause_left_ns == 0 {
            self.unix_ns = self
                .unix_ns
                .saturating_add(std::mem::take(&mut self.jump_ns));
        }

        match clock_ns.saturating_sub(self.unix_ns) {
            gap if gap <= nanos(JUMP_MIN) => *self = Self::at(clock_ns),
            gap if self.jump_ns == 0 => (self.jump_ns, self.pause_left_ns) = (gap, nanos(PAUSE)),
            gap => self.jump_ns = self.jump_ns.min(gap),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: u64 = 3_600 * 1_000_000_000;
    const START: u64 = 400_000 * HOUR;

    /// Returns the retention time after each step, in hours since the start. A step is the hours
    /// that ran, and the clock after them.
    fn hours<const N: usize>(steps: [(u64, u64); N]) -> [u64; N] {
        let mut row = RetentionClockRow::at(START);
        steps.map(|(ran, clock)| {
            row.advance(ran * HOUR, START + clock * HOUR);
            (row.unix_ns - START) / HOUR
        })
    }

    #[test]
    fn jump_counts_after_three_days() {
        assert_eq!(hours([(0, 1_000), (71, 1_071), (1, 1_072)]), [0, 71, 1_072]);
    }

    #[test]
    fn jump_that_is_corrected_never_counts() {
        assert_eq!(hours([(0, 1_000), (50, 50), (100, 150)]), [0, 50, 150]);
    }

    #[test]
    fn second_jump_has_its_own_delay() {
        assert_eq!(
            hours([(0, 100), (71, 9_171), (1, 9_172), (71, 9_243), (1, 9_244)]),
            [0, 71, 172, 243, 9_244]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

        #[test]
        fn clock_error_under_three_days_is_ignored(errors in prop::collection::vec(2..100_000_u64, 1..72)) {
            let mut row = RetentionClockRow::at(START);
            for (hour, error) in (1..).zip(errors) {
                row.advance(HOUR, START + (hour + error) * HOUR);
                prop_assert_eq!(row.unix_ns, START + hour * HOUR);
            }
        }
    }
}

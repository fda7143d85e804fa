//! The local clock, in the log's unit.

use std::time::{SystemTime, UNIX_EPOCH};

pub const SECOND_NS: u64 = 1_000_000_000;
pub const HOUR_NS: u64 = 3_600 * SECOND_NS;

/// Returns the time in Unix nanoseconds.
pub fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

/// Parses an RFC 3339 time after the Unix epoch into nanoseconds.
pub fn parse_time(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_nanosecond()).ok().filter(|unix_ns| *unix_ns > 0)
}

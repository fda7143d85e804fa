//! The local clock, in the log's unit.

pub use proofline_proto::clock::now_unix_ns as now_ns;

pub const SECOND_NS: u64 = 1_000_000_000;
pub const HOUR_NS: u64 = 3_600 * SECOND_NS;

/// Parses an RFC 3339 time after the Unix epoch into nanoseconds.
pub fn parse_time(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_nanosecond()).ok().filter(|unix_ns| *unix_ns > 0)
}

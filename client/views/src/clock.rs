//! The local clock, in the log's unit.

use jiff::{Span, Timestamp, civil::DateTime, tz::TimeZone};
pub use proofline_proto::units::{HOUR_NS, SECOND_NS};
pub use proofline_util::clock::now_unix_ns as now_ns;

/// Parses a time after the Unix epoch into nanoseconds: RFC 3339, a date or a time without a zone,
/// `now`, `today`, `yesterday`, or how long ago it was, such as `24h` or `7d`. A day begins at
/// midnight in UTC.
pub fn parse_time(text: &str) -> Option<u64> {
    parse_time_at(text, Timestamp::from_nanosecond(now_ns().into()).ok()?)
}

fn parse_time_at(text: &str, now: Timestamp) -> Option<u64> {
    let now = now.to_zoned_datetime(TimeZone::UTC);
    let in_utc = || {
        TimeZone::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()
    };
    let ago = || {
        let span = text.parse::<Span>().ok()?.abs();
        Some(now.checked_sub(span).ok()?.timestamp())
    };

    let time = match text.to_ascii_lowercase().as_str() {
        "now" => now.timestamp(),
        "today" => now.start_of_day().ok()?.timestamp(),
        "yesterday" => now.yesterday().ok()?.start_of_day().ok()?.timestamp(),
        _ => text.parse().ok().or_else(in_utc).or_else(ago)?,
    };
    u64::try_from(time.as_nanosecond())
        .ok()
        .filter(|unix_ns| *unix_ns > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_absolute_or_relative() {
        let parse = |text| parse_time_at(text, "2026-07-08T15:30:00Z".parse().unwrap());
        let cases = [
            ("2026-07-01T02:00:00+02:00", "2026-07-01T00:00:00Z"),
            ("2026-07-01", "2026-07-01T00:00:00Z"),
            ("2026-07-01T02:00", "2026-07-01T02:00:00Z"),
            ("Yesterday", "2026-07-07T00:00:00Z"),
            ("24h", "2026-07-07T15:30:00Z"),
            ("7d ago", "2026-07-01T15:30:00Z"),
        ];
        for (text, expected) in cases {
            assert_eq!(parse(text).unwrap(), parse(expected).unwrap(), "{text}");
        }
        assert_eq!(
            ["", "24", "soon", "2026-13-01", "1969-01-01", "01/07/2026"].map(parse),
            [None; 6]
        );
    }
}

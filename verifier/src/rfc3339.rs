//! Formats timestamps in UTC, as RFC 3339 or in words. Pure arithmetic; reads no clock.

use proofline_proto::units::{DAY_S, SECOND_NS};

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// Formats seconds since the Unix epoch.
pub(crate) fn format_seconds(unix_s: u64) -> String {
    format!("{}Z", date_and_time(unix_s))
}

/// Formats nanoseconds since the Unix epoch, with all nine digits.
pub fn format_nanoseconds(unix_ns: u64) -> String {
    format!(
        "{}.{:09}Z",
        date_and_time(unix_ns / SECOND_NS),
        unix_ns % SECOND_NS
    )
}

/// Names the day of a time in nanoseconds, as in "14 November 2023".
pub(crate) fn day_in_words(unix_ns: u64) -> String {
    let (year, month, day) = civil(unix_ns / SECOND_NS / DAY_S);
    format!("{day} {} {year}", month_name(month))
}

/// Names a day where the year is known, as in "14 Nov".
pub(crate) fn day_and_month(unix_ns: u64) -> String {
    let (month, day) = month_and_day(unix_ns);
    format!("{day} {}", month_name(month).get(..3).unwrap_or_default())
}

/// Names a time in nanoseconds where the year is known, as in "14 Nov 22:13:20".
pub(crate) fn day_and_time(unix_ns: u64) -> String {
    format!("{} {}", day_and_month(unix_ns), time_of_day(unix_ns))
}

/// Returns the month and the day of a time in nanoseconds, both counted from 1.
pub(crate) fn month_and_day(unix_ns: u64) -> (u64, u64) {
    let (_, month, day) = civil(unix_ns / SECOND_NS / DAY_S);
    (month, day)
}

/// Returns the year and the month that begin exactly at a time in nanoseconds.
pub(crate) fn first_of_month(unix_ns: u64) -> Option<(u64, u64)> {
    let (year, month, day) = civil(unix_ns / SECOND_NS / DAY_S);
    (day == 1 && unix_ns != 0 && unix_ns.is_multiple_of(SECOND_NS * DAY_S)).then_some((year, month))
}

fn month_name(month: u64) -> &'static str {
    MONTHS
        .iter()
        .zip(1_u64..)
        .find(|(_, number)| *number == month)
        .map_or("", |(name, _)| *name)
}

/// Returns the hours, minutes and seconds of a time in nanoseconds, as in "22:13:20".
pub(crate) fn time_of_day(unix_ns: u64) -> String {
    let of_day = unix_ns / SECOND_NS % DAY_S;
    format!(
        "{:02}:{:02}:{:02}",
        of_day / 3600,
        of_day / 60 % 60,
        of_day % 60
    )
}

fn date_and_time(unix_s: u64) -> String {
    let (year, month, day) = civil(unix_s / DAY_S);
    let of_day = unix_s % DAY_S;
    format!(
        "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}",
        of_day / 3600,
        of_day / 60 % 60,
        of_day % 60
    )
}

/// Converts days since 1970-01-01 into year, month and day: Howard Hinnant's `civil_from_days`, for
/// dates after the epoch.
fn civil(days: u64) -> (u64, u64, u64) {
    let shifted = days + 719_468;
    let (era, of_era) = (shifted / 146_097, shifted % 146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted_month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted_month + 2) / 5 + 1;
    let month = if shifted_month < 10 {
        shifted_month + 3
    } else {
        shifted_month - 9
    };
    (year_of_era + era * 400 + u64::from(month <= 2), month, day)
}

#[cfg(test)]
mod tests {
    use super::{day_and_time, day_in_words, format_nanoseconds, format_seconds, time_of_day};

    #[test]
    fn known_instants_format_correctly() {
        let known = [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_700_000_000, "2023-11-14T22:13:20Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ];
        for (unix_s, text) in known {
            assert_eq!(format_seconds(unix_s), text);
        }
        assert_eq!(
            format_nanoseconds(1_700_000_000_000_000_007),
            "2023-11-14T22:13:20.000000007Z"
        );
        assert_eq!(day_in_words(1_700_000_000_000_000_007), "14 November 2023");
        assert_eq!(day_and_time(1_700_000_000_000_000_007), "14 Nov 22:13:20");
        assert_eq!(time_of_day(1_700_000_000_000_000_007), "22:13:20");
    }

    #[test]
    fn largest_numbers_do_not_overflow() {
        assert!(format_nanoseconds(u64::MAX).starts_with("2554-"));
        assert!(format_seconds(u64::MAX).ends_with('Z'));
    }
}

//! Calendar periods, such as a quarter. Their bounds are midnight in UTC.

use std::str::FromStr;

use jiff::{ToSpan as _, civil::Date, tz::TimeZone};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub from_unix_ns: u64,
    /// Exclusive.
    pub to_unix_ns: u64,
}

impl Period {
    /// Names the quarter of a time and the quarters before it, the newest first.
    pub fn recent_quarters(now_unix_ns: u64) -> impl Iterator<Item = String> {
        let now = jiff::Timestamp::from_nanosecond(now_unix_ns.into())
            .unwrap_or_default()
            .to_zoned_datetime(TimeZone::UTC);
        (0..=i32::from(now.year()) * 4 + i32::from(now.month() - 1) / 3)
            .rev()
            .map(|quarter| format!("{}-Q{}", quarter / 4, quarter % 4 + 1))
    }

    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_uppercase();
        let (year, part) = text.split_at_checked(4)?;

        let number = |digits: &str| {
            digits
                .parse::<u8>()
                .ok()
                .filter(|_| digits.bytes().all(|byte| byte.is_ascii_digit()))
        };
        let (ordinal, months) = match part.strip_prefix(['-', ' ']).unwrap_or(part) {
            _ if part.is_empty() => (1, 12),
            quarter if let Some(ordinal) = quarter.strip_prefix('Q') => (number(ordinal)?, 3),
            half if let Some(ordinal) = half.strip_prefix('H') => (number(ordinal)?, 6),
            month => (number(month).filter(|_| part.starts_with('-'))?, 1_u8),
        };

        let first_month = i8::try_from(ordinal.checked_sub(1)?.checked_mul(months)?)
            .ok()?
            .checked_add(1)?;
        let from = Date::new(year.parse().ok()?, first_month, 1).ok()?;

        let unix_ns = |day: Date| {
            let midnight = day.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp();
            u64::try_from(midnight.as_nanosecond())
                .ok()
                .filter(|unix_ns| *unix_ns > 0)
        };
        Some(Self {
            from_unix_ns: unix_ns(from)?,
            to_unix_ns: unix_ns(from.checked_add(i32::from(months).months()).ok()?)?,
        })
    }
}

impl FromStr for Period {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text).ok_or(
            "expected a quarter, a month, a half or a year, such as 2026-Q4, 2026-10, 2026-H2 or \
             2026",
        )
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;
    use crate::clock::parse_time;

    #[test]
    fn period_follows_the_calendar() {
        let cases = [
            ("2026-Q4", "2026-10-01", "2027-01-01"),
            (" 2026q1", "2026-01-01", "2026-04-01"),
            ("2026 H2", "2026-07-01", "2027-01-01"),
            ("2028-02", "2028-02-01", "2028-03-01"),
            ("2026", "2026-01-01", "2027-01-01"),
        ];
        for (text, from, to) in cases {
            assert_eq!(
                text.parse(),
                Ok(Period {
                    from_unix_ns: parse_time(from).unwrap(),
                    to_unix_ns: parse_time(to).unwrap()
                }),
                "{text}"
            );
        }
        for text in [
            "",
            "Q4",
            "2026-",
            "2026-Q0",
            "2026-Q5",
            "2026-H3",
            "2026-13",
            "20261",
            "2026-+1",
            "1969",
            "2026-10-01",
            "2026-Q99",
        ] {
            assert_error(text.parse::<Period>(), "expected a quarter");
        }
    }

    #[test]
    fn recent_quarters_begin_with_the_current_one() {
        let quarters: Vec<_> = Period::recent_quarters(parse_time("2027-03-31").unwrap())
            .take(3)
            .collect();
        assert_eq!(quarters, ["2027-Q1", "2026-Q4", "2026-Q3"]);
    }
}

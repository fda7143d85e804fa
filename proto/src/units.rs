//! Units of time, in nanoseconds and in seconds.

pub const MILLISECOND_NS: u64 = 1_000_000;
pub const SECOND_NS: u64 = 1_000 * MILLISECOND_NS;
pub const HOUR_NS: u64 = HOUR_S * SECOND_NS;
pub const DAY_NS: u64 = DAY_S * SECOND_NS;

pub const HOUR_S: u64 = 3_600;
pub const DAY_S: u64 = 24 * HOUR_S;

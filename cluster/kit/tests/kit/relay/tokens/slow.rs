//! Tests that take long, which the suite `slow` runs.

pub(crate) mod keys;
pub(crate) mod retries;
pub(crate) mod target_logs;

use super::*;

//! Tests that take long, which `make e2e` runs.

pub(crate) mod keys;
pub(crate) mod retries;
pub(crate) mod target_logs;

use super::*;

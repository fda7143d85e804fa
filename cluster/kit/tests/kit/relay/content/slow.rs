//! Tests that take long, which the suite `slow` runs.

pub(crate) mod reconciling;

use super::*;

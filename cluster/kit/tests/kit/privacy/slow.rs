//! Tests that take long, which the suite `slow` runs.

pub(crate) mod operators;
mod spellings;
pub(crate) mod viewing;

use super::*;

//! Tests that take long, which `make e2e` runs.

pub(crate) mod operators;
mod spellings;
pub(crate) mod viewing;

use super::*;

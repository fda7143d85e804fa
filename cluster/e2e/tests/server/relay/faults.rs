//! Tests that inject faults or load, or need planted bugs: the suite `faults`.

pub(crate) mod kills;

use super::*;

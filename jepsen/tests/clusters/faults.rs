//! Tests that inject faults or load, or need planted bugs: the suite `faults`.

pub(crate) mod evil;
pub(crate) mod log_changes;
pub(crate) mod planted;

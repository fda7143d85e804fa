//! Tests that inject faults or load, or need planted bugs: the suite `faults`.

pub(crate) mod catching_up;
pub(crate) mod crowd;
pub(crate) mod flood;
pub(crate) mod long_log;
pub(crate) mod slow_link;
pub(crate) mod under_load;

//! Tests that take long, which the suite `slow` runs.

pub(crate) mod audit;
pub(crate) mod extreme_values;
pub(crate) mod histories;
pub(crate) mod roles;
pub(crate) mod succession;
pub(crate) mod time_repair;
pub(crate) mod timestamps;

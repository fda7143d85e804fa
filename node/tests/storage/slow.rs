//! Tests that take long, which the suite `slow` runs.

pub(crate) mod raft_suite;

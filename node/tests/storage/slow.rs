//! Tests that take long, which `make e2e` runs.

pub(crate) mod raft_suite;

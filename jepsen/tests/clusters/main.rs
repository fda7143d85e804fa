//! Clusters of real processes: a hundred real agent runs and their rules, what the workloads
//! record, and nodes that lie.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod airline;
mod airline_lineage;
mod airline_rules;
mod evil;
mod gateway;
mod log_changes;
mod planted;
mod planting;
mod recorded;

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
mod faults;
mod gateway;
mod planting;
mod recorded;

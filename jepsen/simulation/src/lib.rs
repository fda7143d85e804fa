//! The replicated core in one thread, where a seed decides everything: no process, no real time, and no root.
//!
//! [`simulate`] runs one seed and [`simulate_all`] many. What clients asked and were answered is a [`history`], and the
//! predicates of [`checks`] judge it. The harness on real processes, `proofline-jepsen`, records the same histories of the same
//! [`workload`], and is judged by the same predicates: so all that needs no process of a node is here, with the forms in which
//! others can judge a run ([`export`]).
//! Always true: nothing here depends on that harness.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, clippy::cast_possible_truncation))]

pub mod checks;
mod cluster;
pub mod export;
pub mod history;
pub mod random;
pub mod workload;

pub use cluster::{Counts, Knobs, Planted, SimulatedFault, SimulatedRun, SimulationError, Summary, Topology, simulate, simulate_all};

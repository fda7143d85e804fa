//! Deterministic simulation of the replicated core on one thread. It needs no processes, no real
//! time and no root.
//!
//! [`simulate`] runs one seed and [`simulate_all`] many. The clients' requests and responses form a
//! [`history`], which the predicates of [`checks`] check. The harness for real processes,
//! `proofline-jepsen`, records the same histories of the same [`workload`] and uses the same
//! predicates. So everything that needs no node process is here, including the [`export`] to
//! third-party checkers. Invariant: nothing here depends on that harness.

#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::cast_possible_truncation
    )
)]

pub mod checks;
mod cluster;
pub mod export;
pub mod history;
pub mod random;
pub mod workload;

pub use cluster::{
    CampaignSummary, FaultCounts, Knobs, SimulatedBug, SimulatedFault, SimulatedRun,
    SimulationError, Topology, simulate, simulate_all,
};

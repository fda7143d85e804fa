//! Jepsen-style fault injection on real Proofline processes, with checkers for the results.
//!
//! It has the faults, with the network, disks and clocks that they need ([`run`] combines them);
//! concurrent workloads; and a reader of the disks of stopped nodes. For imports there is a
//! [`Census`]: which spans an input has, and what must be true of a ledger after they were imported
//! through crashes. It computes sessions, trees and counts independently, and says so wherever it
//! uses the ledger's code. The [`history`] of requests and responses, the predicates ([`checks`])
//! and the [`export`] to third-party checkers are shared with the [`simulation`], which runs the
//! replicated core alone.

#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::cast_possible_truncation
    )
)]

pub mod census;
pub mod faults;
pub mod guard;
pub mod leftovers;
pub mod network;
pub mod nodes;
pub mod offline;
pub mod planted;
pub mod program;
pub mod relay;
pub mod run;
pub mod schedule;
pub mod spans;
pub mod succession;
pub mod workload;
pub mod world;

pub use census::{Census, CensusMismatch};
pub use proofline_simulation::{self as simulation, checks, export, history, random};
pub use spans::{SpanKey, SpanKind};

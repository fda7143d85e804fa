//! Faults on real Proofline processes, and checkers that would notice.
//!
//! It holds the faults, with the network, disks and clocks that they need ([`run`] puts them together); workloads that ask a
//! cluster everything at once, and a reader of the disks of stopped nodes. For imports there is a [`Census`]: which spans an
//! input has, and what must be true of a ledger after they were imported through crashes. It computes sessions, trees and counts
//! on its own; what it takes from the ledger is named where it is taken.
//! The [`history`] of what was asked and answered, the predicates that judge it with the disks ([`checks`]), and the forms in
//! which others can judge them ([`export`]) are those of the [`simulation`], where the replicated core runs alone.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, clippy::cast_possible_truncation))]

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

pub use census::{Census, Difference};
pub use proofline_simulation::{self as simulation, checks, export, history, random};
pub use spans::{Span, SpanKind};

//! The shipped programs as processes, with a cluster for each test. Tests that need no process are in
//! `cluster/kit/tests/`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation,
    unreachable_pub
)]

mod certificates;
mod clock;
mod comparing;
mod containment;
mod damage;
mod demo_console;
mod discovery;
mod faults;
mod forgetting;
mod former_nodes;
mod governing;
mod guides;
mod joining;
mod json_output;
mod lineage;
mod lost_disks;
mod moving;
mod operating;
mod outlets;
mod payload_batches;
mod payload_repair;
mod program;
mod proposing;
mod reads;
mod relay;
mod serial;
mod service;
mod standstill;
mod stopping;
mod succession;
mod tour;
mod upgrading;
mod witness;

pub(crate) use faults::flood;

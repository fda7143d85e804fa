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

mod catching_up;
mod certificates;
mod clock;
mod comparing;
mod containment;
mod crowd;
mod cut_off;
mod damage;
mod demo_console;
mod discovery;
mod flood;
mod forgetting;
mod former_nodes;
mod governing;
mod guides;
mod joining;
mod json_output;
mod lineage;
mod long_log;
mod lost_disks;
mod membership;
mod moving;
mod operating;
mod outlets;
mod payload_batches;
mod payload_repair;
mod program;
mod proposing;
mod reads;
mod relay;
mod service;
mod slow_link;
mod standstill;
mod stopping;
mod succession;
mod tour;
mod under_load;
mod upgrading;
mod witness;

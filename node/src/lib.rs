//! The Proofline server as a library: `main` and the tests put the parts together.
#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing, clippy::cast_possible_truncation)
)]

pub mod access;
mod answer;
mod archive;
pub mod authentic;
pub mod certificates;
pub mod clock;
pub mod command_line;
pub mod comparing;
pub mod completeness;
pub mod config;
pub mod context;
mod contradiction;
pub mod cosigner;
mod damage;
pub mod data_dir;
pub mod directories;
mod durable;
pub mod elections;
mod error;
pub mod exit;
pub mod failure;
mod gauges;
pub mod genesis;
pub mod inbox;
pub mod journal;
pub mod leadership;
pub mod listeners;
pub mod log_keys;
mod member;
pub mod metrics;
mod moment;
pub mod neighbours;
mod open_files;
pub mod outlets;
pub mod payloads;
pub mod peer;
pub mod peers;
mod post;
pub mod proposer;
mod published;
pub mod publisher;
mod raft_types;
pub mod recheck;
pub mod recover;
pub mod replica;
pub mod rpc;
pub mod serve_log;
pub mod server;
pub mod shared_keys;
pub mod signed_tree;
mod sst;
pub mod store;
mod succession;
mod superseded;
pub mod tiles;
pub mod tls;
pub mod witnesses;

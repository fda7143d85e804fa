//! The Proofline server as a library: `main` and the tests put the parts together.
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::cast_possible_truncation
    )
)]

pub mod api;
pub mod checkpoint;
pub mod cli;
pub mod config;
pub mod context;
mod error;
pub mod exit;
pub mod failure;
pub mod genesis;
pub mod health;
pub mod index;
mod member;
pub mod metrics;
pub mod net;
pub mod outlets;
pub mod payloads;
pub mod raft;
pub mod raft_types;
pub mod schedule;
pub mod server;
pub mod storage;
pub mod succession;
mod time;

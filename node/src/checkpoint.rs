//! Checkpoints: the leader's `publisher` collects signatures from each node's `cosigner` and from
//! `witnesses`, and `gossip` compares the published results between nodes.

pub(crate) mod confirmed;
pub mod cosigner;
pub(crate) mod divergence_record;
pub mod gossip;
mod history_check;
pub(crate) mod pending;
pub mod publisher;
pub mod quorum;
pub mod recheck;
pub mod snapshot_check;
mod target;
pub mod timestamps;
pub mod witnesses;

//! Consensus: the Raft log, elections, the transport between nodes, and the write path.
//!
//! A submission waits in the `inbox`, the `proposer` batches it into a Raft entry, `log` syncs it,
//! `transport` replicates it, and `replica` applies it.

pub mod check_quorum;
pub mod clock_guard;
pub(crate) mod handover;
pub mod inbox;
pub mod leadership;
pub mod log;
pub mod peer_client;
pub mod peer_monitor;
pub mod proposer;
pub(crate) mod published;
pub mod replica;
pub mod transport;

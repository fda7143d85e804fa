//! What clusters are asked to write, real ones and simulated ones: events in families of sessions, and the signed batches that
//! carry them. It sends nothing.

pub mod batches;
pub mod event;
pub mod families;

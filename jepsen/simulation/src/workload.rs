//! The workload data for real and simulated clusters: events in families of sessions, and the
//! signed batches that carry them. It sends nothing.

pub mod batches;
pub mod event;
pub mod families;

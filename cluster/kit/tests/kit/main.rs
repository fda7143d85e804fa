//! The node, relays and the command line together, in one process.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod histories;
mod publishing;
mod relay;
mod releases;
mod time;

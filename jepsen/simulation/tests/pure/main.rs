//! Tests that need no cluster: checks, history, exports and simulation.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod checks;
mod exports;
mod faults;
mod history;
mod simulation;

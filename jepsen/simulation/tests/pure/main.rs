//! What needs no cluster: the checks, the history, what is exported, and the simulation.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod checks;
mod exports;
mod history;
mod simulation;

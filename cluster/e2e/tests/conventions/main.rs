//! Tests of the workspace as a whole: the direction of dependencies, and import cycles.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod imports;
mod modules;
mod packages;
mod workspace;

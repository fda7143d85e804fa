//! Tests of the workspace as a whole: the direction of dependencies, import cycles, and pages that must agree with the code.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod documents;
mod imports;
mod modules;
mod packages;
mod workspace;

//! Tests of the workspace as a whole: the direction of dependencies, import cycles, lock guards,
//! joins of calls, and the frozen layouts of audit files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod audit_layout;
mod fold;
mod imports;
mod locks;
mod modules;
mod packages;
mod workspace;

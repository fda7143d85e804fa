//! The ledger with bugs that can be chosen: a copy of its shipped sources, which the build script
//! changes as `bugs.diff` says.
// What is copied is linted where it is shipped.
#![allow(clippy::all)]

pub mod planted;

include!(concat!(env!("OUT_DIR"), "/src/lib.rs"));

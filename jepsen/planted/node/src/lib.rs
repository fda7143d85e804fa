//! The node with bugs and lies that can be chosen: a copy of its shipped sources, which the build
//! script changes as `bugs.diff` says.
// What is copied is linted where it is shipped.
#![allow(clippy::all)]

mod evil;

include!(concat!(env!("OUT_DIR"), "/src/lib.rs"));

//! The library's unit tests. They are few, so only their modules are compiled again, and not the
//! whole library.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

#[path = "../src/cbor.rs"]
mod cbor;
#[path = "../src/completeness/sample.rs"]
mod sample;

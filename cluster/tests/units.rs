//! The library's unit tests. They are few, so only their modules are compiled again, and not the
//! whole library.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

#[path = "../src/port.rs"]
mod port;

//! The library's unit tests. They are few, so only their modules are compiled again, and not the
//! whole library.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing
)]

#[path = "../src/chart/bars.rs"]
mod bars;
#[path = "../src/config.rs"]
mod config;
#[path = "../src/screens/graph/layout.rs"]
mod layout;
#[path = "../src/screens/graph/model.rs"]
mod model;
#[path = "../src/params.rs"]
mod params;
#[path = "../src/people.rs"]
mod people;
#[path = "../src/shell.rs"]
mod shell;

//! The library's unit tests. They are few, so only their modules are compiled again, and not the
//! whole library.
#![allow(
    dead_code,
    unreachable_pub,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    clippy::cast_possible_truncation
)]

use proofline_simulation::history;

#[path = "../src/workload/families.rs"]
mod families;
#[path = "../src/random.rs"]
mod random;

#[path = "../src/checks"]
mod checks {
    mod anomaly;
    mod entry;
    mod parallel;
    mod relay;
    mod tree;

    use self::anomaly::Judgement;
}

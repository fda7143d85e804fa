//! Gives Cedar's dependencies the same features in every program.
//!
//! `cargo install` resolves features for each program separately, and compiles Cedar again whenever
//! one of its dependencies differs. A test in `cluster/e2e/tests/conventions/` names a feature that
//! is missing from this package's manifest.

use {chrono as _, hashbrown as _, libc as _, num_traits as _, regex_automata as _};

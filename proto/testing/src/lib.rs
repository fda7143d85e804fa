//! Helpers that the tests of every crate may use.
#![allow(clippy::panic)]

use std::{env, fmt::Debug};

/// Returns how many cases, seeds or rounds to run: `full` if `PROOFLINE_FULL_TESTS` is set, as in the
/// acceptance suite `fresh-seeds`.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if env::var_os("PROOFLINE_FULL_TESTS").is_some() {
        full
    } else {
        quick
    }
}

/// Asserts that a result is an error whose debug form has `reason`, or one of several that `|`
/// separates. A bare `is_err()` would also pass on a timeout, or on a mistake in the test.
///
/// # Panics
/// If it is not.
#[track_caller]
pub fn assert_error<T, E: Debug>(result: Result<T, E>, reason: &str) {
    let Err(error) = result else {
        panic!("it succeeded, instead of failing with {reason:?}");
    };

    let error = format!("{error:?}");
    let error = error.split("Stack backtrace").next().unwrap_or(&error);
    assert!(
        reason.split('|').any(|reason| error.contains(reason)),
        "it failed, but not with {reason:?}: {error}"
    );
}

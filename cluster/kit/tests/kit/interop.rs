//! Gives files to the Python verifier, which follows `docs/reference/formats.md`.

use std::process::Command;

use proofline_kit::{Kit, expect, in_checkout, prelude::*};

/// Asserts that a script verifies a file of the kit, and how complete it calls it.
#[track_caller]
pub(crate) fn assert_verifies(kit: &Kit, script: &str, file: &str, completeness: &str) {
    let policy = kit.path("interop.policy");
    let _ = std::fs::remove_file(&policy);
    kit.text(&["cluster", "trust-policy", "--out", &policy]);

    let mut python = Command::new(in_checkout("verifier/interop/run.sh"));
    python.args([script, &kit.path(file), "--policy", &policy]);
    let code = if completeness == "incomplete" { 4 } else { 0 };
    expect(
        &python.output().unwrap(),
        code,
        &format!("{completeness:?}"),
    );
}

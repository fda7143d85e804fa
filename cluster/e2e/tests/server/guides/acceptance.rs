//! The guide that runs an agent of a real framework, which is installed on first use.

use std::process::Command;

use proofline_kit::in_checkout;

use super::{Setup, run_guide_after};

fn run_policy_guide(setup: &Setup) {
    let install = in_checkout("client/ingest/traces/tests/frameworks/environment.sh");
    let installed = Command::new(install).output().unwrap();
    assert!(installed.status.success(), "{installed:?}");

    let python = String::from_utf8(installed.stdout).unwrap();
    let preparation = format!(
        "python() {{ PYTHONPATH=\"$CHECKOUT/client/python/src\" '{}' -B \"$@\"; }}",
        python.trim()
    );
    run_guide_after(&preparation, "state_a_policy", setup);
}

#[test]
fn policy_guide() {
    run_policy_guide(&Setup::Practice);
}

#[test]
fn policy_guide_with_admitted_profiles() {
    run_policy_guide(&Setup::Admitted);
}

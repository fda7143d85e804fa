//! What the programs of another build can run.

use std::process::Command;

use anyhow::{Context as _, Result};
use proofline_cluster::Binaries;

/// Release 0.N has apply version N.
pub(crate) fn newest_apply_version(build: &Binaries) -> Result<u32> {
    let program = build.path("proofline-node");
    let output = Command::new(&program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;

    let text = String::from_utf8_lossy(&output.stdout);
    let minor = text.split('.').nth(1).and_then(|minor| minor.parse().ok());
    minor.with_context(|| format!("{} names no version: {text}", program.display()))
}

//! Where tests and benchmarks find other people's recordings, which are not in the repository.

use std::{env, path::PathBuf};

use anyhow::{Context as _, Result, ensure};

/// Returns the file of 100 runs of an airline's support agent, in the directory
/// `PROOFLINE_RECORDINGS`.
///
/// # Errors
/// When it is not there.
pub fn airline_runs() -> Result<PathBuf> {
    const HELP: &str = "see \"Recordings\" in CONTRIBUTING.md";
    let directory = env::var_os("PROOFLINE_RECORDINGS")
        .with_context(|| format!("PROOFLINE_RECORDINGS is not set: {HELP}"))?;

    let file = PathBuf::from(directory).join("airline-otlp.jsonl.gz");
    ensure!(file.is_file(), "there is no {}: {HELP}", file.display());
    Ok(file)
}

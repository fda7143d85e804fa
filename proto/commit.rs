//! Build script of every package with a binary: supplies the source commit for `--version` and
//! `status`.
//!
//! `make` names the commit in the environment. Without it an optimised build, such as that of
//! `cargo install --git`, asks git. A development build does not: cargo would compile these
//! packages again after every commit.

use std::{env, path::Path, process::Command};

fn main() {
    // Name an existing file; otherwise cargo watches every file of the package.
    println!("cargo::rerun-if-changed=Cargo.toml");
    if env::var("PROFILE").is_ok_and(|profile| profile == "debug")
        || env::var_os("PROOFLINE_COMMIT").is_some()
    {
        return;
    }
    let Some(commit) = git(&[
        "describe",
        "--always",
        "--abbrev=12",
        "--exclude=*",
        "--dirty=-changed",
    ]) else {
        return;
    };
    println!("cargo::rustc-env=PROOFLINE_COMMIT={commit}");
    println!(
        "cargo::rustc-env=PROOFLINE_VERSION={} ({commit})",
        env!("CARGO_PKG_VERSION")
    );
    // Git writes a line there whenever the commit changes.
    if let Some(moves) =
        git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|path| Path::new(path).exists())
    {
        println!("cargo::rerun-if-changed={moves}");
    }
}

/// Returns git's output, if git is installed and this is a checkout.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(arguments)
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

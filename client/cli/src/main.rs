//! `proofline`: the command line for collectors, auditors, responders and operators.

use std::process::ExitCode;

use proofline_workspace_hack as _;

/// With the commit, when the build knows it.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

fn main() -> ExitCode {
    proofline::main(VERSION)
}

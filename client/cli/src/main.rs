//! `proofline`: the command line for collectors, auditors, responders and operators.

use std::process::ExitCode;

use proofline_workspace_hack as _;

/// With the commit, when the build knows it.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

/// A long table of calls spent two fifths of its time in the C library's allocator.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    proofline::main(VERSION)
}

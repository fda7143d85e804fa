//! Command-line arguments.

use std::path::PathBuf;

use clap::{Parser, ValueEnum};

const AFTER_HELP: &str = "\
It prints each check by name, and what remains unproven even if all of them pass.

Examples:
  proofline-verify run-42.session-evidence --policy ledger.policy
  proofline-verify run-42.evidence.zip --policy ledger.policy --report run-42.html
  proofline-verify q4.audit.zip --policy ledger.policy --timestamp-roots authorities.pem --out-dir q4
  proofline-verify 41.cose-receipt --entry 41.entry --consistent-with 41.checkpoint --policy ledger.policy

Exit codes:
  0  every file is verified
  1  the arguments are wrong, or the policy cannot be read
  3  a file is proven wrong
  4  nothing is proven wrong, but a file could not be decided:
     a key, a registration or a format version is missing, or the file cannot be read;
     or a file is verified, but is incomplete or has a figure that is not proven;
     or --require-complete is given, and a file is not proven complete;
     or --require-time is given, and the time is in doubt";

/// Includes the commit if it is known at build time.
const VERSION: &str = match option_env!("PROOFLINE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

/// Verifies evidence of a Proofline ledger offline. It reads only the given files, and trusts only
/// the policy
#[derive(Debug, Parser)]
#[command(name = "proofline-verify", version = VERSION, after_help = AFTER_HELP)]
pub(crate) struct Arguments {
    /// Evidence files of any kind: .tlog-proof, .cose-receipt, .session-proof, .session-evidence,
    /// .evidence.zip, .dated-proof
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,

    /// Policy file (C2SP tlog-policy): the log key, and the cosignatures that a checkpoint needs
    #[arg(long, value_name = "POLICY")]
    pub(crate) policy: PathBuf,

    /// Exact bytes of the entry: a COSE receipt does not contain it
    #[arg(long, value_name = "ENTRY", conflicts_with = "report")]
    pub(crate) entry: Option<PathBuf>,

    /// Text for people, or versioned JSON for scripts
    #[arg(long, value_enum, default_value_t = OutputFormat::Human)]
    pub(crate) output: OutputFormat,

    /// Write a report for people as one HTML page; it shows no content of a file that is not
    /// verified
    #[arg(long, value_name = "HTML")]
    pub(crate) report: Option<PathBuf>,

    /// Write the report, the tables and rules of an audit and the trusted timestamps of one file into this
    /// new directory
    #[arg(long, value_name = "DIR", conflicts_with_all = ["entry", "report"])]
    pub(crate) out_dir: Option<PathBuf>,

    /// Root certificates of the timestamp authorities that you trust, in PEM; without them no
    /// timestamp counts
    #[arg(long, value_name = "FILE")]
    pub(crate) timestamp_roots: Option<PathBuf>,
    /// End with exit code 4 unless an authority or a witness that you trust dates every entry in time
    #[arg(long)]
    pub(crate) require_time: bool,
    /// End with exit code 4 unless each file is proven to hold every entry within its scope
    #[arg(long)]
    pub(crate) require_complete: bool,
    /// End with exit code 0 even if entries are missing, a figure is not proven, or a commit time is
    /// false. An audit pack with an incomplete period still gives 4
    #[arg(long, conflicts_with = "require_complete")]
    pub(crate) allow_incomplete: bool,
    /// In a terminal, print the whole report, as a file or a pipe gets it
    #[arg(long)]
    pub(crate) details: bool,

    /// Checkpoint that you kept earlier: proves that the log has only grown since
    #[arg(long, value_name = "OLDER_CHECKPOINT")]
    pub(crate) consistent_with: Option<PathBuf>,

    /// Consistency proof from that checkpoint to the one in the files; not needed if both have the
    /// same size
    #[arg(long, value_name = "PROOF", requires = "consistent_with")]
    pub(crate) consistency_proof: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    Human,
    Json,
}

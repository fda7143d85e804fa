//! Arguments of commands that read and prove.

use std::path::PathBuf;

use clap::Args;

use super::FilterArguments;

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline entry 41")]
pub(crate) struct EntryArguments {
    /// Entry index
    pub(crate) index: u64,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline prove --index 41 --out 41.tlog-proof
  proofline prove --receipt 41 --out 41.cose-receipt
  proofline prove --session run-42 --tenant acme --position 3 --out step-3.session-proof
  proofline prove --session run-42 --tenant acme --out run-42.session-evidence
  proofline prove --rows collectors --log 0 --out collectors.inherited-rows

A receipt proves only that the log key signed the tree. Verify it with the checkpoint, which has the cosignatures:
  proofline verify 41.cose-receipt --entry 41.entry --consistent-with 41.checkpoint --policy ledger.policy")]
pub(crate) struct ProveArguments {
    /// Prove one entry: writes a .tlog-proof
    #[arg(long, value_name = "N", required_unless_present_any = ["receipt", "session", "rows"], conflicts_with_all = ["receipt", "session", "rows", "log"])]
    pub(crate) index: Option<u64>,
    /// Prove one entry as a COSE receipt (RFC 9942); also writes the .entry and the .checkpoint
    #[arg(long, value_name = "N", conflicts_with_all = ["session", "rows", "log"])]
    pub(crate) receipt: Option<u64>,
    /// Prove a whole session (.session-evidence), or with --position one entry of it (.session-proof)
    #[arg(long, value_name = "ID", requires = "tenant")]
    pub(crate) session: Option<String>,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: Option<String>,
    /// Position of the entry in the session, from 0 in each log
    #[arg(long, value_name = "P", requires = "session")]
    pub(crate) position: Option<u64>,
    /// Prove up to 1000 rows of a table that an ended log left to its successor: writes an .inherited-rows
    #[arg(long, value_name = "TABLE", requires = "log", conflicts_with = "session")]
    pub(crate) rows: Option<String>,
    /// Key of the first row, in hex
    #[arg(long, value_name = "HEX", requires = "rows")]
    pub(crate) from_key: Option<String>,
    /// Log that left the rows, or the last log of the session to prove [default: the newest that has the session]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
    /// File to write
    #[arg(long, value_name = "FILE")]
    pub(crate) out: PathBuf,
    /// Replace existing files
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline verify run-42.session-evidence --policy ledger.policy")]
pub(crate) struct VerifyArguments {
    /// Evidence files of any kind
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Trust policy file [default: the profile's]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
    /// Exact bytes of the entry: a COSE receipt does not contain it
    #[arg(long, value_name = "ENTRY")]
    pub(crate) entry: Option<PathBuf>,
    /// Checkpoint that you kept earlier: proves that the log has only grown since
    #[arg(long, value_name = "CHECKPOINT")]
    pub(crate) consistent_with: Option<PathBuf>,
    /// Consistency proof from that checkpoint to the one in the files
    #[arg(long, value_name = "PROOF", requires = "consistent_with")]
    pub(crate) consistency_proof: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline tail
  proofline tail --once --from 0 --verdict deny
  proofline tail --from 0 --session run-42 --output json
  proofline tail --out /var/log/proofline --keep 20")]
pub(crate) struct TailArguments {
    /// Start at this entry index [default: ten entries before the end; with --out, 0]
    #[arg(long, value_name = "N")]
    pub(crate) from: Option<u64>,
    /// Show only entries of this session
    #[arg(long, value_name = "ID")]
    pub(crate) session: Option<String>,
    #[command(flatten)]
    pub(crate) filter: FilterArguments,
    /// Stop at the end of the log instead of waiting for new entries
    #[arg(long)]
    pub(crate) once: bool,
    #[command(flatten)]
    pub(crate) files: FilesArguments,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Files")]
pub(crate) struct FilesArguments {
    /// Verify every entry and write it into files here. If there are files already, continue them, whatever --from says
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["session", "verdict", "happened_from", "happened_to"])]
    pub(crate) out: Option<PathBuf>,
    /// OCSF events, or whole entries as JSON [default: that of the files; else json with --output json; else ocsf]
    #[arg(long, value_enum, requires = "out")]
    pub(crate) format: Option<FileFormat>,
    /// Begin a new file at this size: bytes, or with K, M or G
    #[arg(long, value_name = "SIZE", default_value = "64M", value_parser = size, requires = "out")]
    pub(crate) file_size: u64,
    /// Delete all but the newest N files, read or not [default: keep all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..), requires = "out")]
    pub(crate) keep: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FileFormat {
    Ocsf,
    Json,
}

fn size(text: &str) -> Result<u64, &'static str> {
    let text = text.to_ascii_uppercase();
    let text = text.trim_end_matches(['I', 'B']);
    let unit = [("K", 10), ("M", 20), ("G", 30)].into_iter().find_map(|(unit, bits)| Some((text.strip_suffix(unit)?, bits)));
    let (number, bits) = unit.unwrap_or((text, 0));
    number
        .trim()
        .parse::<u64>()
        .ok()
        .and_then(|it| it.checked_mul(1 << bits))
        .filter(|it| *it > 0)
        .ok_or("expected a size such as 500K or 64M")
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  proofline archive /srv/ledger        # then serve the directory with any web server

The files are `checkpoint`, `tile/<L>/<N>[.p/<W>]` and `tile/entries/<N>[.p/<W>]` (C2SP tlog-tiles). The command verifies
every tile, and writes the checkpoint last. `proofline replay --archive` needs nothing else. A successor log N goes to `log/N`.
An archive has no collector signatures, facts of decisions, payloads or trust policy.
Entries say what agents did: serve `tile/entries` to auditors only.")]
pub(crate) struct ArchiveArguments {
    /// Directory of the archive, created if missing
    pub(crate) directory: PathBuf,
    /// Archive only this log [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  proofline archive-check /srv/ledger --policy ledger.policy

Exit code 3: a file contradicts the checkpoint. Exit code 4: a file is missing, or does not belong there.")]
pub(crate) struct ArchiveCheckArguments {
    /// Directory of the archive
    pub(crate) directory: PathBuf,
    /// Check only this log [default: all]
    #[arg(long, value_name = "N")]
    pub(crate) log: Option<u32>,
    /// Trust policy file [default: the profile's]
    #[arg(long, value_name = "FILE")]
    pub(crate) policy: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  proofline replay --to 10000\n  proofline replay --archive /srv/ledger --policy ledger.policy")]
pub(crate) struct ReplayArguments {
    /// Stop before this entry index [default: the newest checkpoint]
    #[arg(long, value_name = "N", conflicts_with = "archive")]
    pub(crate) to: Option<u64>,
    /// Read this archive instead of the ledger; works offline
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) archive: Option<PathBuf>,
    /// Trust policy file for the archive's checkpoint [default: the profile's]
    #[arg(long, value_name = "FILE", requires = "archive")]
    pub(crate) policy: Option<PathBuf>,
}

//! Arguments of `proofline log tail`.

use std::path::PathBuf;

use clap::Args;

use crate::arguments::FilterArguments;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline log tail
  proofline log tail --once --from 0 --verdict deny
  proofline log tail --from 0 --session run-42 --output json
  proofline log tail --out /var/log/proofline --keep 20")]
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
    /// Verify every entry and write it into files here. If there are files already, continue them,
    /// whatever --from says
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["session", "verdict", "happened_from", "happened_to"])]
    pub(crate) out: Option<PathBuf>,
    /// OCSF events, or whole entries as JSON [default: that of the files; else json with --output
    /// json; else ocsf]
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
    let bytes = parse_size::Config::new().with_binary().parse_size(text);
    bytes
        .ok()
        .filter(|bytes| *bytes > 0)
        .ok_or("expected a size such as 500K or 64M")
}

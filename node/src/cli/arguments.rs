//! The command line of `proofline-node`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::config::ConfigSource;

/// The command line.
#[derive(Debug, Parser)]
#[command(
    name = "proofline-node",
    version,
    about = "One node of a Proofline ledger",
    after_help = "Example:\n  \
                  proofline-node init --config node-1.toml --bootstrap   # once, on each node of a \
                  new cluster\n  \
                  proofline-node run  --config node-1.toml\n\n\
                  Exit codes: 0 stopped, 1 failed, 2 usage, 10 storage damaged, 11 storage \
                  regressed, 12 data directory of another\n\
                  node or cluster, 13 disk failed, 14 diverged, 15 and 16 untrue state commitment, \
                  17 the log continued without this node.\n\
                  docs/operating/runbook.md says what to do after each."
)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Prepare the empty data directory of a new node, once
    Init {
        /// Which node.
        #[command(flatten)]
        source: ConfigSource,
        /// Create a new cluster with the members in the configuration, instead of waiting to be
        /// added to one
        #[arg(long)]
        bootstrap: bool,
        /// Then start the node: as a service if systemd has its unit, otherwise in the foreground
        #[arg(long)]
        start: bool,
    },
    /// Serve until SIGTERM or SIGINT
    Run {
        /// Which node.
        #[command(flatten)]
        source: ConfigSource,
    },
    /// Serve a log that has ended, read-only and without Raft
    #[command(after_help = "Example:\n  \
                            proofline-node serve-log --config log-0.toml\n\n\
                            docs/operating/end-a-log.md describes the file.")]
    ServeLog {
        /// Configuration file of this server (TOML)
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Serve without TLS, on loopback addresses only, for development: every caller has every
        /// role
        #[arg(long)]
        insecure_loopback: bool,
    },
    /// Continue in a new log after the disks of a majority are lost. The node must be stopped
    #[command(
        subcommand,
        after_help = "Example:\n  proofline-node recover plan --config node-1.toml --profile auditor.toml --reason 'fire in rack 2' --out plan\n  \
                      proofline access admit *.request --roots roots --recovers plan\n  \
                      proofline cluster logs sign plan/order\n  \
                      proofline-node recover begin --config node-1.toml --plan plan --start\n\ndocs/operating/end-a-log.md has all steps."
    )]
    Recover(RecoverCommand),
}

/// The two steps of a recovery, and its rehearsal.
#[derive(Debug, Subcommand)]
pub enum RecoverCommand {
    /// Report what would be lost, and write the order for two registrars to sign. The node's log
    /// does not change
    Plan(Box<RecoverPlanArgs>),
    /// Make this node the only member of the next log, by a signed order
    Begin {
        /// Which node.
        #[command(flatten)]
        source: ConfigSource,
        /// The directory that `recover plan` wrote
        #[arg(long, value_name = "DIR")]
        plan: PathBuf,
        /// Then start the node: as a service if systemd has its unit, otherwise in the foreground
        #[arg(long)]
        start: bool,
    },
    /// Restore a backup into a temporary directory, and delete that again. Needs no configuration,
    /// signature or connection
    #[command(after_help = "Example:\n  \
                      proofline-node recover rehearse --backup /srv/backup --payload-keys \
                      /etc/proofline/backup-keys")]
    Rehearse(RehearseArgs),
    /// Rebuild an ended log in the shared directory, from a backup. The nodes may be running
    #[command(after_help = "Example:\n  \
                      proofline-node recover shared-log --log 0 --backup /srv/backup --shared-logs \
                      /mnt/logs")]
    SharedLog(SharedLogArgs),
}

/// The arguments of `recover shared-log`.
#[derive(Debug, Args)]
pub struct SharedLogArgs {
    /// The number of the log
    #[arg(long, value_name = "N")]
    pub log: u32,
    /// The backup: a directory, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DIR")]
    pub backup: PathBuf,
    /// The nodes' shared directory
    #[arg(long, value_name = "DIR")]
    pub shared_logs: PathBuf,
    /// Where to replay the logs up to this one [default: $TMPDIR, or /tmp]
    #[arg(long, value_name = "DIR")]
    pub temp_dir: Option<PathBuf>,
}

/// What is restored of a backup.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Restore the payloads too, with the keys that `proofline cluster backup --keys` wrote
    #[arg(long, value_name = "DIR", requires = "backup")]
    pub payload_keys: Option<PathBuf>,
    /// Where the payloads are, if they were backed up with --payloads-to
    #[arg(long, value_name = "ADDRESS", requires = "payload_keys")]
    pub payloads_from: Option<PathBuf>,
    /// Replay only the last log. The node serves the others from the shared directory, and gets the
    /// payloads of all
    #[arg(long, requires = "backup")]
    pub last_log: bool,
    /// The shared directory of ended logs, which saves reading them in the backup [default: that of
    /// the node's configuration]
    #[arg(long, value_name = "DIR", requires = "last_log")]
    pub shared_logs: Option<PathBuf>,
}

/// The arguments of `recover rehearse`.
#[derive(Debug, Args)]
pub struct RehearseArgs {
    /// The backup: a directory, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "DIR")]
    pub backup: PathBuf,
    /// What to restore.
    #[command(flatten)]
    pub restore: RestoreArgs,
    /// Where to make the temporary directory, which grows as large as a node's [default: $TMPDIR,
    /// or /tmp]
    #[arg(long, value_name = "DIR")]
    pub temp_dir: Option<PathBuf>,
}

/// The arguments of `recover plan`.
#[derive(Debug, Args)]
pub struct RecoverPlanArgs {
    /// Which node.
    #[command(flatten)]
    pub source: ConfigSource,
    /// Start from this backup, when no node survived: a directory, or s3://BUCKET/PREFIX. The
    /// configuration is that of a new node, with a new id and key
    #[arg(long, value_name = "DIR", conflicts_with = "survivor")]
    pub backup: Option<PathBuf>,
    /// What to restore.
    #[command(flatten)]
    pub restore: RestoreArgs,
    /// Data directory of another survivor, or a copy of it: only the newest may continue
    #[arg(long, value_name = "DIR")]
    pub survivor: Vec<PathBuf>,
    /// A checkpoint to compare with, or a file of held checkpoints
    #[arg(long, value_name = "FILE")]
    pub checkpoint: Vec<PathBuf>,
    /// A profile whose held checkpoint to compare with
    #[arg(long, value_name = "FILE")]
    pub profile: Vec<PathBuf>,
    /// An archive to compare with. The witnesses of the configuration are always asked
    #[arg(long, value_name = "DIR")]
    pub archive: Vec<PathBuf>,
    /// What happened; the new genesis records it
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
    /// New directory for the order
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
}

//! `proofline evidence`: files that prove what the log says, and their verification.

pub(super) mod archive;
pub(super) mod audit_file;
pub(super) mod checkpoint;
mod controls;
pub(super) mod decision;
pub(super) mod export;
pub(super) mod options;
pub(super) mod prove;
pub(super) mod replay;
pub(super) mod verify;

use anyhow::Result;
use clap::Subcommand;
use proofline_views::Connection;

use self::archive::ArchiveCommand;
use crate::{arguments::GlobalOptions, output::CommandOutput};

#[derive(Debug, Subcommand)]
pub(crate) enum EvidenceCommand {
    /// Write the result of a query to a file that anyone can verify offline
    Export(Box<export::EvidenceArguments>),
    /// List the controls that `export --control` takes
    #[command(after_help = "Example:\n  proofline evidence controls")]
    Controls,
    /// Write the proof of an entry or a session, for offline verification
    Prove(prove::ProveArguments),
    /// Verify evidence files offline, as proofline-verify does
    Verify(verify::VerifyArguments),
    /// Fetch and verify the newest checkpoint, and compare it with the last one seen
    Checkpoint(checkpoint::CheckpointArguments),
    /// Export one decision, and recompute it offline
    #[command(subcommand)]
    Decision(decision::DecisionCommand),
    /// Export the whole log as C2SP tlog-tiles, and check such an archive offline
    #[command(subcommand)]
    Archive(ArchiveCommand),
    /// Recompute the log from its entries, and compare it with the verified checkpoint
    Replay(replay::ReplayArguments),
}

pub(super) async fn run(
    command: EvidenceCommand,
    global: &GlobalOptions,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        EvidenceCommand::Export(arguments) => export::run(*arguments, &connect()?).await,
        EvidenceCommand::Controls => Ok(controls::list()),
        EvidenceCommand::Prove(arguments) => prove::run(arguments, &connect()?).await,
        EvidenceCommand::Verify(arguments) => verify::run(&arguments, global),
        EvidenceCommand::Checkpoint(arguments) => {
            checkpoint::run(arguments.out.as_deref(), &connect()?).await
        }
        EvidenceCommand::Decision(arguments) => decision::run(arguments, connect).await,
        EvidenceCommand::Archive(ArchiveCommand::Export(arguments)) => {
            archive::export(&arguments, &connect()?).await
        }
        EvidenceCommand::Archive(ArchiveCommand::Check(arguments)) => {
            archive::check(&arguments, global)
        }
        EvidenceCommand::Replay(arguments) => replay::run(&arguments, global, connect).await,
    }
}

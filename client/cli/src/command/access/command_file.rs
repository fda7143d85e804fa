//! `proofline access command`

use std::{
    io::{self, BufRead as _, IsTerminal as _, Write as _},
    path::PathBuf,
};

use anyhow::{Result, bail, ensure};
use clap::Subcommand;
use proofline_views::{Connection, command_file::CommandFile};

use crate::{
    arguments::{SignerFile, signer},
    command::signing::{await_successor, command_text, send, written},
    output::CommandOutput,
};

#[derive(Debug, Subcommand)]
pub(crate) enum CommandFileCommand {
    /// Show a command and who has signed it
    #[command(after_help = "Example:\n  proofline access command show node-4.command")]
    Show {
        /// File that --sign-to wrote
        file: PathBuf,
    },
    /// Show a command, and add your signature; works offline
    #[command(after_help = "Example:\n  proofline access command sign node-4.command --signer bob=bob.key.pem")]
    Sign {
        /// File that --sign-to wrote; your signature is added to it
        file: PathBuf,
        /// Operator id and signing key file
        #[arg(long, value_name = "OPERATOR=KEYFILE", value_parser = signer)]
        signer: SignerFile,
        /// Sign without a confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Submit a command that has all its signatures
    #[command(after_help = "Example:\n  proofline access command submit node-4.command")]
    Submit {
        /// File that --sign-to wrote
        file: PathBuf,
    },
}

pub(super) async fn run(command: CommandFileCommand, connect: impl FnOnce() -> Result<Connection>) -> Result<CommandOutput> {
    match command {
        CommandFileCommand::Show { file } => {
            let command = CommandFile::read(&file)?;
            Ok(CommandOutput::new(command_text(&command)?, command.document()))
        }
        CommandFileCommand::Sign { file, signer, yes } => {
            let mut command = CommandFile::read(&file)?;
            let signatory = signer.load()?;
            if !yes {
                confirm(&command, &signer)?;
            }
            command.sign(&signatory)?;
            command.replace(&file)?;
            Ok(written(&command, &file)?.into())
        }
        CommandFileCommand::Submit { file } => {
            let (command, connection) = (CommandFile::read(&file)?, connect()?);
            command.check_ledger(&connection.profile.origin)?;
            let order = command.end_log().cloned();
            let answer = send(command.into_signed(), &connection).await?;
            Ok(match order {
                Some(order) => await_successor(&order, answer, &connection).await,
                None => answer.into(),
            })
        }
    }
}

/// Shows the command and prompts for a confirmation.
fn confirm(command: &CommandFile, signer: &SignerFile) -> Result<()> {
    ensure!(
        io::stdin().is_terminal(),
        "no terminal to confirm on: check the command with `proofline access command show`, then give --yes"
    );
    anstream::eprint!("{}\nSign this as {}? [y/N] ", command_text(command)?, proofline_verifier::escape(&signer.operator_id));
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => bail!("not signed"),
    }
}

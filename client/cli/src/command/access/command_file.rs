//! `proofline access command`

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use proofline_proto::v1::command::Action;
use proofline_verifier::escape;
use proofline_views::{Connection, command_file::CommandFile};

use crate::{
    arguments::{SignerFile, signer},
    command::{
        profile_policy::install_after_recovery,
        signing::{await_successor, command_text, send, signatories, written},
    },
    output::CommandOutput,
    prompt::confirm,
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
    #[command(after_help = "Examples:\n  \
                      proofline access command sign node-4.command --signer bob=bob.key.pem\n  \
                      proofline access command sign node-4.command --submit")]
    Sign {
        /// File that --sign-to wrote; your signature is added to it
        file: PathBuf,
        /// Operator id and signing key file [default: the profile's]
        #[arg(long, value_name = "OPERATOR=KEYFILE", value_parser = signer)]
        signer: Option<SignerFile>,
        /// Then submit the command, if it has all its signatures
        #[arg(long)]
        submit: bool,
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

pub(super) async fn run(
    command: CommandFileCommand,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        CommandFileCommand::Show { file } => {
            let command = CommandFile::read(&file)?;
            Ok(CommandOutput::new(
                command_text(&command)?,
                command.document(),
            ))
        }
        CommandFileCommand::Sign {
            file,
            signer,
            submit: submits,
            yes,
        } => {
            let mut command = CommandFile::read(&file)?;
            let signatory = match signer {
                Some(signer) => signer.load()?,
                None => signatories(&[], &connect()?)?.pop().context("no signer")?,
            };

            if !yes {
                if io::stdin().is_terminal() {
                    errln!("{}", command_text(&command)?);
                }
                let instead =
                    "check the command with `proofline access command show`, then give --yes";
                let question = format!("Sign this as {}?", escape(&signatory.operator_id));
                ensure!(confirm(&question, instead)?, "not signed");
            }

            command.sign(&signatory)?;
            command.replace(&file)?;
            if submits && command.is_signed_by_enough() {
                submit(command, &connect()?).await
            } else {
                Ok(written(&command, &file)?.into())
            }
        }
        CommandFileCommand::Submit { file } => submit(CommandFile::read(&file)?, &connect()?).await,
    }
}

async fn submit(command: CommandFile, connection: &Connection) -> Result<CommandOutput> {
    command.check_ledger(&connection.profile.origin)?;
    if matches!(command.action(), Action::ConfirmRecovery(_)) {
        install_after_recovery(connection).await;
    }

    let order = command.end_log().cloned();
    let answer = send(command.into_signed(), connection).await?;
    Ok(match order {
        Some(order) => await_successor(&order, answer, connection).await,
        None => answer.into(),
    })
}

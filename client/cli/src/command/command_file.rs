//! `proofline command`

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use anyhow::{Result, bail, ensure};

use super::{
    log::await_successor,
    signing::{send, written},
};
use crate::{
    arguments::{CommandFileCommand, SignerFile},
    command_file::{CommandFile, SCHEMA},
    connection::Connection,
    output::CommandOutput,
};

pub(super) async fn run(command: CommandFileCommand, connect: impl FnOnce() -> Result<Connection>) -> Result<CommandOutput> {
    match command {
        CommandFileCommand::Show { file } => {
            let command = CommandFile::read(&file)?;
            Ok(CommandOutput::new(SCHEMA, command.json(), command.text()))
        }
        CommandFileCommand::Sign { file, signer, yes } => {
            let mut command = CommandFile::read(&file)?;
            let signatory = signer.load()?;
            if !yes {
                confirm(&command, &signer)?;
            }
            command.sign(&signatory)?;
            command.replace(&file)?;
            Ok(written(&command, &file))
        }
        CommandFileCommand::Submit { file } => {
            let (command, connection) = (CommandFile::read(&file)?, connect()?);
            command.check_ledger(&connection.profile.origin)?;
            let order = command.end_log().cloned();
            let answer = send(command.into_signed(), &connection).await?;
            Ok(match order {
                Some(order) => await_successor(&order, answer, &connection).await,
                None => answer,
            })
        }
    }
}

/// Shows the command and prompts for a confirmation.
fn confirm(command: &CommandFile, signer: &SignerFile) -> Result<()> {
    ensure!(io::stdin().is_terminal(), "no terminal to confirm on: check the command with `proofline command show`, then give --yes");
    anstream::eprint!("{}\nSign this as {}? [y/N] ", command.text(), proofline_verifier::escape(&signer.operator_id));
    io::stderr().flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => bail!("not signed"),
    }
}

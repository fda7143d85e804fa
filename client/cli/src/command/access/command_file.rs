//! `proofline access command`

use std::{
    io::{self, IsTerminal as _},
    path::PathBuf,
};

use anyhow::{Result, ensure};
use clap::Subcommand;
use proofline_proto::v1::command::Action;
use proofline_verifier::escape;
use proofline_views::{
    Connection, command_file::CommandFile, error::in_one_line, rules::changes::RuleChanges,
};

use crate::{
    arguments::{SignerFile, signer},
    command::{
        profile_policy::install_after_recovery,
        signing::{
            await_successor, command_text, next_signatory, release_text, rule_changes_text, send,
            written,
        },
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
            let mut document = command.document();
            document.details.changes = rule_changes(&command, &connect).await;

            let mut text = command_text(&command)?;
            text.extend(
                document
                    .details
                    .changes
                    .iter()
                    .map(|changes| format!("\n{}", rule_changes_text(changes))),
            );
            text += &release_effects(&command, &connect).await;
            Ok(CommandOutput::new(text, document))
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
                None => next_signatory(&command, &connect()?)?,
            };

            if !yes && io::stdin().is_terminal() {
                errln!("{}", command_text(&command)?);
            }
            if let Some(changes) = rule_changes(&command, &connect).await {
                err!("{}", rule_changes_text(&changes));
            }
            err!("{}", release_effects(&command, &connect).await);
            if !yes {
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
        CommandFileCommand::Submit { file } => {
            let command = CommandFile::read(&file)?;
            err!("{}", release_effects(&command, &connect).await);
            submit(command, &connect()?).await
        }
    }
}

/// Says what a release would destroy. Signing works without a profile, so a failure only warns.
async fn release_effects(
    command: &CommandFile,
    connect: impl Fn() -> Result<Connection>,
) -> String {
    if !matches!(
        command.action(),
        Action::Release(_) | Action::ReleaseHold(_)
    ) {
        return String::new();
    }

    let connection = connect().and_then(|connection| {
        command.check_ledger(&connection.profile.origin)?;
        Ok(connection)
    });
    match connection {
        Ok(connection) => release_text(command.action(), &connection).await,
        Err(error) => format!(
            "warning: could not check what this release erases or lets expire: {}\n",
            escape(&in_one_line(&error))
        ),
    }
}

/// Returns what an activation of rules changes. Signing works offline, so a failure only warns.
async fn rule_changes(
    command: &CommandFile,
    connect: impl Fn() -> Result<Connection>,
) -> Option<RuleChanges> {
    let replaced = match command.action() {
        Action::ActivateRules(_) => "ALL rules and tool maps in force",
        Action::ActivateExceptions(_) => "all exceptions of its tenant",
        _ => return None,
    };
    let comparing = async {
        let connection = connect()?.with_short_timeout();
        command.check_ledger(&connection.profile.origin)?;
        RuleChanges::from_command(command.action(), &connection).await
    };

    let warn = |error: &anyhow::Error| {
        errln!(
            "warning: this command replaces {replaced}, and what it removes \
             could not be checked: {}",
            escape(&in_one_line(error))
        );
    };
    comparing.await.inspect_err(warn).ok()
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

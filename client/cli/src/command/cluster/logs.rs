//! `proofline cluster logs`

pub(super) mod end;
mod recovery;

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use itertools::Itertools as _;
use proofline_views::{
    self as views, Connection, Proto, cluster::logs::LogSummary, describe::time,
};

use crate::{
    arguments::{SignerFile, SigningArguments, signer},
    command::recovery_order::lost_entries,
    output::{CommandOutput, facts, not_proven},
};

pub(crate) const UNCONFIRMED: &str = "\nENTRIES WERE LOST: every call is denied until two people \
                                      with responder keys run `proofline cluster logs confirm`\n";

#[derive(Debug, Subcommand)]
pub(crate) enum LogsCommand {
    /// List the logs: how each one ended, and who serves it
    #[command(after_help = "Example:\n  proofline cluster logs list")]
    List,
    /// Have the nodes make the key of the next log, and print it for witnesses; exit code 7 while a
    /// node or witness is not ready
    #[command(after_help = "Examples:\n  \
                      proofline cluster logs prepare\n  \
                      proofline cluster logs prepare --log-key 9f3a61c0...")]
    Prepare {
        /// Public key that an earlier run printed [default: make a new key]
        #[arg(long, value_name = "HEX", value_parser = log_key)]
        log_key: Option<[u8; 32]>,
    },
    /// End the log; a successor with a new key inherits everything that is in force. Takes two
    /// registrars
    #[command(
        after_help = "This cannot be undone. Upgrade clients and verifiers first.\n\n\
        Examples:\n  proofline cluster logs end --reason 'year 2027' --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
        proofline cluster logs end --reason 'year 2027' --log-key 9f3a61c0... --sign-to end.command"
    )]
    End {
        /// Reason, recorded in both logs
        #[arg(long)]
        reason: String,
        /// Public key that `cluster logs prepare` printed [default: make a new key]
        #[arg(long, value_name = "HEX", value_parser = log_key)]
        log_key: Option<[u8; 32]>,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Sign the order that `proofline-node recover plan` wrote after a majority was lost; works
    /// offline
    #[command(after_help = "Example:\n  \
                      proofline cluster logs sign plan/order --signer alice=alice.key.pem")]
    Sign {
        /// Order file; the signatures are added to it
        file: PathBuf,
        /// Registrar and key file, repeatable [default: the profile's; without one, only show the
        /// order]
        #[arg(long = "signer", value_name = "OPERATOR=KEYFILE", value_parser = signer)]
        signers: Vec<SignerFile>,
        /// Sign without a confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Show what is in force after entries were lost, and allow calls again. Takes two responder
    /// keys
    #[command(
        after_help = "First repeat the revocations, containments, holds and erasures that were lost.\n\n\
        Example:\n  proofline cluster logs confirm --reason 'checked against the tickets' --signer rita=rita.key.pem --sign-to confirm.command"
    )]
    Confirm {
        /// What was checked, recorded in the log
        #[arg(long)]
        reason: String,
        /// Sign without a confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        signing: SigningArguments,
    },
}

pub(super) async fn run(
    command: LogsCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        LogsCommand::List => list(&connect()?).await,
        LogsCommand::Prepare { log_key } => {
            end::readiness(&end::prepare(log_key, &connect()?).await?)
        }
        LogsCommand::End {
            reason,
            log_key,
            signing,
        } => end::end(reason, None, log_key, &signing, &connect()?).await,
        LogsCommand::Sign { file, signers, yes } => recovery::sign(&file, &signers, yes, connect),
        LogsCommand::Confirm {
            reason,
            yes,
            signing,
        } => recovery::confirm(reason, yes, &signing, &connect()?).await,
    }
}

pub(super) fn log_key(text: &str) -> Result<[u8; 32], &'static str> {
    hex::FromHex::from_hex(text)
        .map_err(|_| "expected the 64 hex digits that `proofline cluster logs prepare` printed")
}

async fn list(connection: &Connection) -> Result<CommandOutput> {
    let list = views::cluster::logs::list(connection).await?.value;
    let logs = list.logs.iter().map(log_facts).join("\n");
    Ok(CommandOutput::new(
        format!(
            "{logs}{}\n{}",
            if list.unconfirmed { UNCONFIRMED } else { "" },
            not_proven(&list.not_proven)
        ),
        list,
    ))
}

fn log_facts(log: &LogSummary) -> String {
    let mut rows = vec![
        ("log", log.number.to_string()),
        ("origin", log.origin.clone()),
        ("verifier key", log.verifier_key.clone()),
    ];
    if let Some(end) = &log.ended {
        let how = if end.loss.is_some() {
            "after the loss of a majority"
        } else {
            "as planned"
        };
        rows.push((
            "ended",
            format!("{how}, with {} entries: {}", end.entries, end.reason),
        ));
        rows.push(("signed by", end.signed_by.join(", ")));
        rows.extend(end.loss.as_ref().map(|loss| ("lost", lost_entries(loss))));
        rows.extend(end.misdated.as_ref().map(|Proto(stretch)| {
            (
                "misdated",
                format!(
                    "entries written between {} and {}",
                    time(stretch.after_unix_ns),
                    time(stretch.until_unix_ns)
                ),
            )
        }));
    }
    rows.push((
        "served by",
        if log.served_by.is_empty() {
            "NOBODY in this profile".to_owned()
        } else {
            log.served_by.join(" ")
        },
    ));
    facts(rows)
}

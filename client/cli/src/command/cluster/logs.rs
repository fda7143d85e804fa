//! `proofline cluster logs`

mod end;
mod recovery;

use std::path::PathBuf;

use anyhow::Result;
use clap::Subcommand;
use proofline_client::Link;
use proofline_proto::{logs, v1};
use proofline_verifier::{KeyName, SignatureType, VerifierKey};
use serde_json::{Value, json};
use tokio::task::JoinSet;

pub(crate) use self::end::await_successor;
use crate::{
    arguments::{SignerFile, SigningArguments, signer},
    connection::Connection,
    output::{CommandOutput, facts},
};

pub(crate) const UNCONFIRMED: &str =
    "\nENTRIES WERE LOST: every action is denied until two people with responder keys run `proofline cluster logs confirm`\n";

#[derive(Debug, Subcommand)]
pub(crate) enum LogsCommand {
    /// List the logs: how each one ended, and who serves it
    #[command(after_help = "Example:\n  proofline cluster logs list")]
    List,
    /// Have the nodes make the key of the next log, and print it for witnesses; exit code 7 while a node or witness is not ready
    #[command(after_help = "Examples:\n  proofline cluster logs prepare\n  proofline cluster logs prepare --log-key 9f3a61c0...")]
    Prepare {
        /// Public key that an earlier run printed [default: make a new key]
        #[arg(long, value_name = "HEX", value_parser = log_key)]
        log_key: Option<[u8; 32]>,
    },
    /// End the log; a successor with a new key inherits everything that is in force. Takes two registrars
    #[command(after_help = "This cannot be undone. Programs of the first release can neither write to the successor nor read it.\n\n\
        Examples:\n  proofline cluster logs end --reason 'year 2027' --signer alice=alice.key.pem --signer bob=bob.key.pem\n  \
        proofline cluster logs end --reason 'year 2027' --log-key 9f3a61c0... --sign-to end.command")]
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
    /// Sign the order that `proofline-node recover plan` wrote after a majority was lost; needs no node and no profile
    #[command(after_help = "Example:\n  proofline cluster logs sign plan/order --signer alice=alice.key.pem")]
    Sign {
        /// Order file; the signatures are added to it
        file: PathBuf,
        /// Registrar and key file, repeatable [default: only show the order]
        #[arg(long = "signer", value_name = "OPERATOR=KEYFILE", value_parser = signer)]
        signers: Vec<SignerFile>,
        /// Sign without a confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Show what is in force after entries were lost, and allow actions again. Takes two responder keys
    #[command(after_help = "First repeat the revocations, containments, holds and erasures that were lost.\n\n\
        Example:\n  proofline cluster logs confirm --reason 'checked against the tickets' --signer rita=rita.key.pem --sign-to confirm.command")]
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

pub(super) async fn run(command: LogsCommand, connect: impl FnOnce() -> Result<Connection>) -> Result<CommandOutput> {
    match command {
        LogsCommand::List => list(&connect()?).await,
        LogsCommand::Prepare { log_key } => end::readiness(&end::prepare(log_key, &connect()?).await?),
        LogsCommand::End { reason, log_key, signing } => end::end(reason, log_key, &signing, &connect()?).await,
        LogsCommand::Sign { file, signers, yes } => recovery::sign(&file, &signers, yes),
        LogsCommand::Confirm { reason, yes, signing } => recovery::confirm(reason, yes, &signing, &connect()?).await,
    }
}

fn log_key(text: &str) -> Result<[u8; 32], &'static str> {
    hex::FromHex::from_hex(text).map_err(|_| "expected the 64 hex digits that `proofline cluster logs prepare` printed")
}

fn verifier_key(origin: &str, public_key: &[u8]) -> Result<String> {
    Ok(VerifierKey::new(KeyName::parse(origin)?, SignatureType::Ed25519, public_key)?.to_string())
}

async fn list_logs(link: Link) -> Result<tonic::Response<v1::ListLogsResponse>, tonic::Status> {
    link.logs_api().list_logs(v1::ListLogsRequest {}).await
}

pub(crate) async fn is_unconfirmed(connection: &Connection) -> Result<bool> {
    Ok(connection.client.call(list_logs).await?.unconfirmed)
}

fn lost_entries(loss: &v1::Loss) -> String {
    match loss.lost() {
        lost if lost.is_empty() && loss.from_backup => format!("every entry after the backup, from {} on", lost.start),
        lost if lost.is_empty() => "none that a known checkpoint covers".to_owned(),
        lost => format!("{}: entries {} to {}", lost.end - lost.start, lost.start, lost.end - 1),
    }
}

/// Calls every node and server of ended logs once, and returns the responses by endpoint.
async fn list_logs_on_all_nodes(connection: &Connection) -> Vec<(String, v1::ListLogsResponse)> {
    let client = connection.with_short_timeout().client;
    let mut links: Vec<_> = (0..=client.newest_log()).flat_map(|log| client.of_log(log).links().to_vec()).collect();
    links.sort_by(|one, other| one.endpoint().cmp(other.endpoint()));
    links.dedup_by(|one, other| one.endpoint() == other.endpoint());
    let within = client.retry().within;
    let ask = |link: Link| async move {
        Some((link.endpoint().to_owned(), tokio::time::timeout(within, list_logs(link)).await.ok()?.ok()?.into_inner()))
    };
    let mut answers: Vec<_> = links.into_iter().map(ask).collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect();
    answers.sort_by(|one, other| one.0.cmp(&other.0));
    answers
}

async fn list(connection: &Connection) -> Result<CommandOutput> {
    let all = match connection.client.learn_logs().await?.summaries() {
        [] => connection.client.call(list_logs).await?.logs,
        several => several.to_vec(),
    };
    let answers = list_logs_on_all_nodes(connection).await;
    let described = all.iter().map(|log| {
        // A lost machine that came back has the log, but not its end.
        let is_it = |its: &v1::LogSummary| its.here && its.origin == log.origin && its.end.is_some() == log.end.is_some();
        let serving = answers.iter().filter(|(_, answer)| answer.logs.iter().any(is_it));
        describe(log, &serving.map(|(endpoint, _)| endpoint.as_str()).collect::<Vec<_>>())
    });
    let (texts, json): (Vec<_>, Vec<_>) = described.collect::<Result<_>>()?;
    let unconfirmed = answers.iter().any(|(_, answer)| answer.unconfirmed && answer.logs.len() == all.len());
    let text = texts.join("\n") + if unconfirmed { UNCONFIRMED } else { "" } + "\n";
    let answer = CommandOutput::new("proofline.logs/v1", json!({ "logs": json, "unconfirmed": unconfirmed }), text);
    Ok(answer.with_unproven("this list is the word of the nodes; `proofline cluster trust-policy` verifies it"))
}

fn describe(log: &v1::LogSummary, served_by: &[&str]) -> Result<(String, Value)> {
    let (number, key) = (logs::number(&log.origin), verifier_key(&log.origin, &log.log_public_key)?);
    let mut lines = vec![("log", number.to_string()), ("origin", log.origin.clone()), ("verifier key", key.clone())];
    let mut ended = Value::Null;
    if let Some((end, order)) = log.end.as_ref().and_then(|end| Some((end, end.end_log()?))) {
        let signers: Vec<_> = end.order.iter().flat_map(|order| &order.signatures).map(|by| by.operator_id.as_str()).collect();
        let how = if order.loss.is_some() { "after the loss of a majority" } else { "as planned" };
        lines.push(("ended", format!("{how}, with {} entries: {}", logs::within(end.size), order.reason)));
        lines.push(("signed by", signers.join(", ")));
        lines.extend(order.loss.as_ref().map(|loss| ("lost", lost_entries(loss))));
        ended = json!({
            "entries": logs::within(end.size).to_string(),
            "reason": order.reason,
            "signed_by": signers,
            "after_loss": order.loss.is_some(),
            "lost_entries": order.loss.map_or(0, |loss| loss.lost().end - loss.size).to_string(),
        });
    }
    lines.push(("served by", if served_by.is_empty() { "NOBODY in this profile".to_owned() } else { served_by.join(" ") }));
    Ok((facts(lines), json!({ "number": number, "origin": log.origin, "verifier_key": key, "ended": ended, "served_by": served_by })))
}

//! `proofline log show`

use anyhow::Result;
use clap::Args;
use proofline_proto::logs;
use proofline_verifier::{EntryIndex, LogHash, TreeHash as _, TreeSize, VerifiedCheckpoint, escape};

use crate::{
    command::findings::FindingCounts,
    connection::Connection,
    describe::{DecodedEntry, ENTRY_SCHEMA},
    output::{CommandOutput, facts},
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline log show 41")]
pub(crate) struct EntryArguments {
    /// Entry index
    pub(crate) index: u64,
}

pub(super) async fn run(arguments: &EntryArguments, connection: &Connection) -> Result<CommandOutput> {
    let proven = connection.client.proven_entry(&connection.policy()?, EntryIndex(arguments.index)).await?;
    connection.compare(&proven.note).await?;
    let bytes = proven.exact;
    let entry = DecodedEntry::new(&bytes)?;
    let mut json = entry.json()?;
    let mut text = facts([
        ("entry", entry.index.to_string()),
        ("committed", entry.time()),
        ("what", entry.kind().to_owned()),
        ("session", entry.session_position()),
        ("who", entry.actor()),
        ("decision", entry.decision()),
        ("leaf hash", LogHash::leaf(&bytes).to_string()),
        ("proven", proven_by(&proven.checkpoint)),
    ]);
    let mut findings = FindingCounts::default();
    findings.add(entry.findings());
    text.push_str(&findings.in_words(connection).await);
    text.push_str(&format!("\n{}\n", printable(&json)?));
    if let Some(members) = json.as_object_mut() {
        members.insert("checkpoint_size".to_owned(), proven.checkpoint.size.to_string().into());
        members.insert("leaf_hash".to_owned(), LogHash::leaf(&bytes).to_string().into());
    }
    Ok(CommandOutput::new(ENTRY_SCHEMA, json, text))
}

fn proven_by(checkpoint: &VerifiedCheckpoint) -> String {
    match checkpoint.end {
        Some(_) => format!("in log {}, whose end the trust policy names", checkpoint.log()),
        None => format!("in the tree of {}, cosigned by {}", entries_in_words(checkpoint.size), cosigners(checkpoint)),
    }
}

/// Formats a tree size as a count of entries, naming the log unless it is the first.
pub(crate) fn entries_in_words(size: TreeSize) -> String {
    match logs::log_of(size.0) {
        0 => format!("{size} entries"),
        log => format!("{} entries of log {log}", size.within_log()),
    }
}

/// Returns the names of a checkpoint's cosigners.
pub(crate) fn cosigners(checkpoint: &VerifiedCheckpoint) -> String {
    checkpoint.cosigners.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(" ")
}

/// Pretty-prints JSON with terminal control characters escaped.
fn printable(json: &serde_json::Value) -> Result<String> {
    let text = serde_json::to_string_pretty(json)?;
    Ok(text.lines().map(escape).collect::<Vec<_>>().join("\n"))
}

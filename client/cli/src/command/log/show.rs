//! `proofline log show`

use anyhow::Result;
use clap::Args;
use proofline_verifier::{LogHash, TreeHash as _, VerifiedCheckpoint, escape};
use proofline_views::{
    self as views, Connection,
    describe::{cosigners, entries_in_words},
    entry::DecodedEntry,
};

use crate::{
    command::findings::FindingCounts,
    output::{CommandOutput, facts},
};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  proofline log show 41")]
pub(crate) struct EntryArguments {
    /// Entry index
    pub(crate) index: u64,
}

pub(super) async fn run(
    arguments: &EntryArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let proven = views::entry::verified(arguments.index, connection).await?;
    let entry = DecodedEntry::new(&proven.exact)?;
    let mut text = facts([
        ("entry", entry.index().to_string()),
        ("committed", entry.time()),
        ("what", entry.kind().to_owned()),
        ("session", entry.session_position()),
        ("who", entry.actor()),
        ("decision", entry.decision()),
        ("leaf hash", LogHash::leaf(&proven.exact).to_string()),
        ("proven", proven_by(&proven.checkpoint)),
    ]);
    let mut findings = FindingCounts::default();
    findings.add(entry.findings());
    text.push_str(&findings.in_words(connection).await);
    text.push_str(&format!(
        "\n{}\n",
        printable(&serde_json::to_value(&entry)?)?
    ));
    Ok(CommandOutput::new(text, entry.with_proof(&proven)))
}

fn proven_by(checkpoint: &VerifiedCheckpoint) -> String {
    match checkpoint.end {
        Some(_) => format!(
            "in log {}, whose end the trust policy names",
            checkpoint.log()
        ),
        None => format!(
            "in the tree of {}, cosigned by {}",
            entries_in_words(checkpoint.size),
            cosigners(checkpoint)
        ),
    }
}

/// Pretty-prints JSON with terminal control characters escaped.
fn printable(json: &serde_json::Value) -> Result<String> {
    let text = serde_json::to_string_pretty(json)?;
    Ok(text.lines().map(escape).collect::<Vec<_>>().join("\n"))
}

//! `proofline evidence checkpoint`

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use proofline_client::Comparison;
use proofline_verifier::EndedLog;
use serde_json::json;

use crate::{
    command::cluster::genesis::write_new,
    connection::{CheckedCheckpoint, Connection},
    exit::Exit,
    output::{CommandOutput, facts},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  proofline evidence checkpoint
  proofline evidence checkpoint --node node-2.example
  proofline evidence checkpoint --out may.checkpoint")]
pub(crate) struct CheckpointArguments {
    /// Write the signed checkpoint to this new file, for --consistent-with later
    #[arg(long, value_name = "FILE")]
    pub(super) out: Option<PathBuf>,
}

pub(super) async fn run(out: Option<&Path>, connection: &Connection) -> Result<CommandOutput> {
    let CheckedCheckpoint { note, checkpoint, comparison } = connection.checked_checkpoint().await?;
    out.map_or(Ok(()), |path| write_new(path, &note))?;
    let cosigners: Vec<_> = checkpoint.cosigners.iter().map(|it| it.name.clone()).collect();
    let mut rows = vec![
        ("origin", checkpoint.origin.to_string()),
        ("size", checkpoint.size.within_log().to_string()),
        ("root", checkpoint.root.to_string()),
        ("log key", checkpoint.log_key.id().to_string()),
        ("cosigned by", cosigners.join(" ")),
        ("compared", in_words(comparison)),
    ];
    let ended = connection.ended_logs()?;
    rows.extend(ended_rows(&ended));
    let mut json = json!({
        "origin": checkpoint.origin.to_string(),
        "size": checkpoint.size.to_string(),
        "root": checkpoint.root.to_string(),
        "cosigners": cosigners,
        "comparison": in_json(comparison),
        "checkpoint": String::from_utf8_lossy(&note),
    });
    add_ended(&mut json, &ended);
    // Other commands only warn. This one exists to compare.
    let exit = if connection.unproven()?.is_empty() { Exit::Done } else { Exit::Undecided };
    Ok(CommandOutput::new("proofline.checkpoint/v1", json, facts(rows)).with_exit(exit))
}

/// Describes how each earlier log ended, and which entries were lost.
pub(crate) fn ended_rows(all: &[EndedLog]) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    for ended in all {
        let how = if ended.end().is_loss() { "after the loss of a majority" } else { "as planned" };
        rows.push(("ended", format!("log {} with {} entries, {how}", ended.number(), ended.last().size.within_log())));
        rows.extend(ended.end().lost_in_words().map(|lost| ("LOST", lost)));
    }
    rows
}

/// Adds the ended logs to JSON output, if there are any.
pub(crate) fn add_ended(json: &mut serde_json::Value, all: &[EndedLog]) {
    let one = |ended: &EndedLog| {
        let (last, lost) = (ended.last(), ended.end().lost());
        json!({
            "log": ended.number(), "origin": last.origin.as_str(), "size": last.size.to_string(), "root": last.root.to_string(),
            "planned": !ended.end().is_loss(), "lost_entries": (lost.end - lost.start).to_string(),
        })
    };
    if let Some(members) = json.as_object_mut().filter(|_| !all.is_empty()) {
        members.insert("ended_logs".to_owned(), all.iter().map(one).collect());
    }
}

fn in_words(comparison: Comparison) -> String {
    match comparison {
        Comparison::First => "the first checkpoint of this log here; it is kept for later comparisons".to_owned(),
        Comparison::Same => "the same as the held checkpoint".to_owned(),
        Comparison::Grew { from } => format!("extends the held checkpoint of size {from}, and replaces it"),
        Comparison::Older { held } => format!("older than the held checkpoint of size {held}, which extends it"),
    }
}

fn in_json(comparison: Comparison) -> serde_json::Value {
    match comparison {
        Comparison::First => json!({ "result": "first" }),
        Comparison::Same => json!({ "result": "same" }),
        Comparison::Grew { from } => json!({ "result": "grew", "from": from.to_string() }),
        Comparison::Older { held } => json!({ "result": "older", "held": held.to_string() }),
    }
}

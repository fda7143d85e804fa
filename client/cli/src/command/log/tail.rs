//! `proofline log tail`

pub(crate) mod arguments;
mod feed;
mod files;

use anyhow::Result;
use proofline_client::{EntryReader, ReadMode};
use proofline_proto::logs;
use proofline_verifier::{EntryIndex, escape};
use proofline_views::{Connection, entry::DecodedEntry, rules::RuleDescriptions};

use self::arguments::TailArguments;
use crate::{
    arguments::OutputFormat,
    command::lineage,
    output::{CommandOutput, print_json, print_text},
};

/// Entries before the end that are shown by default.
const ENTRIES_SHOWN: u64 = 10;

pub(super) async fn run(
    arguments: TailArguments,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    if arguments.once {
        connection.catch_up().await;
    }
    if let Some(directory) = &arguments.files.out {
        return feed::run(directory, &arguments, connection, format).await;
    }

    // Verify the checkpoint even with `--from`, so that a rewritten log is not shown.
    let size = connection.checked_checkpoint().await?.checkpoint.size.0;
    let from = arguments
        .from
        .unwrap_or(size.saturating_sub(ENTRIES_SHOWN).max(logs::start(size)));
    let reading = if arguments.once {
        ReadMode::Published
    } else {
        ReadMode::Follow
    };
    let mut entries = EntryReader::new(connection.client.clone(), EntryIndex(from), reading);
    let descriptions = match format {
        OutputFormat::Table => RuleDescriptions::in_force(connection).await,
        OutputFormat::Json => RuleDescriptions::default(),
    };

    let mut shown = 0_u64;
    let mut log = logs::log_of(from);
    while let Some(run) = entries.next().await? {
        if logs::log_of(run.first.0) > log {
            // Show a successor only if the trust policy leads to it, and report entries lost before
            // it.
            connection.checked_checkpoint().await?;
            let ended_logs = connection.ended_logs()?;
            let ended = ended_logs.iter().find(|ended| ended.number() == log);
            if let Some(lost) = ended.and_then(|ended| ended.end().lost_in_words()) {
                errln!("{lost}");
            }
            log = logs::log_of(run.first.0);
        }

        for bytes in run.entries {
            let entry = DecodedEntry::new(&bytes)?;
            let is_other_session = arguments
                .session
                .as_deref()
                .is_some_and(|session| entry.session_id() != Some(session));
            if is_other_session || !lineage::matches_filter(&arguments.filter, &entry) {
                continue;
            }

            shown += 1;
            match format {
                OutputFormat::Table => print_text(&line(&entry, &descriptions))?,
                OutputFormat::Json => print_json(&entry)?,
            }
        }
    }

    // No output would suggest that the whole log has no match.
    if shown == 0 {
        let of = arguments
            .session
            .map_or_else(String::new, |session| format!(" of session {session}"));
        errln!(
            "{}",
            escape(&format!(
                "no entry{of} between {from} and {size}; start earlier with --from"
            ))
        );
    }
    Ok(CommandOutput::printed())
}

/// Formats an entry in one line, with the description of its most severe finding.
fn line(entry: &DecodedEntry, descriptions: &RuleDescriptions) -> String {
    let means = entry
        .most_severe_finding()
        .map(|finding| descriptions.get(&finding.rule_id))
        .filter(|means| !means.is_empty());

    let parts = [
        entry.time(),
        entry.kind().to_owned(),
        entry.session_position(),
        entry.what(),
        entry.actor(),
        entry.decision(),
    ];
    let shown: Vec<_> = parts
        .iter()
        .filter(|part| !part.is_empty())
        .map(|part| escape(part))
        .collect();

    format!(
        "{:>8}  {}{}",
        entry.index(),
        shown.join("  "),
        means
            .map(|means| format!(": {}", escape(means)))
            .unwrap_or_default()
    )
}

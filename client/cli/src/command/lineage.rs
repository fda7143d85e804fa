//! `proofline lineage`: queries that follow keys, verified page by page.

mod csv;

use anyhow::Result;
use clap::{Args, ValueEnum};
use proofline_ocsf::OcsfEntry;

use proofline_verifier::AnswerEntry;
use proofline_verifier::{
    LogEntry,
    model::{
        State,
        fold::{Calls, WholeCalls},
    },
};
use proofline_views::{
    self as views, Connection,
    clock::now_ns,
    entry::DecodedEntry,
    lineage::{LineageLine, QueryResult},
};

use super::{findings::FindingCounts, query, query_result, suggestion, targets};
use crate::{
    arguments::{FilterArguments, KeyArguments, OutputFormat, ScopeArguments},
    output::{CommandOutput, EntryRow, entry_table, print_json, print_text},
};

#[derive(Debug, Args)]
#[command(after_help = "\
The command verifies every page against the trust policy of the profile, and rejects a result that leaves something out. \
The log records each query. Exit code 4: the result was cut short, or its completeness cannot be proven.

Examples:
  proofline lineage --session run-42 --tenant acme
  proofline lineage --resource crm://customers/7 --tenant acme --direction up --depth 4
  proofline lineage --rule D06-blast-radius --tenant acme --from 2026-11-01T00:00:00Z --format ocsf > findings.jsonl")]
pub(crate) struct LineageArguments {
    #[command(flatten)]
    pub(crate) keys: KeyArguments,
    #[command(flatten)]
    pub(crate) reach: ScopeArguments,
    #[command(flatten)]
    pub(crate) filter: FilterArguments,
    /// Print lines for other systems: JSON events of the Open Cybersecurity Schema Framework
    /// (OCSF), or CSV
    #[arg(long, value_enum)]
    pub(crate) format: Option<LineFormat>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LineFormat {
    // JSON lines of the Open Cybersecurity Schema Framework.
    Ocsf,
    // Comma-separated values with a heading.
    Csv,
}

/// Output format of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryFormat {
    Text,
    Json,
    Ocsf,
    Csv,
}

/// The rows that wait for the last entry, which may change the state of a call.
#[derive(Default)]
struct Rows {
    table: Vec<(EntryRow, LogEntry)>,
    csv: Vec<(Vec<String>, LogEntry)>,
}

pub(super) async fn run(
    arguments: LineageArguments,
    connection: &Connection,
    format: OutputFormat,
) -> Result<CommandOutput> {
    let LineageArguments {
        keys,
        reach,
        filter,
        format: lines,
    } = arguments;
    let walk = query::from_keys(
        &keys,
        &reach,
        proofline_proto::v1::DataLinks::Memory,
        connection,
    )
    .await?;

    targets::warn_of_missing_digest_key(&keys, connection).await;

    let shown = match (lines, format) {
        (Some(LineFormat::Ocsf), _) => EntryFormat::Ocsf,
        (Some(LineFormat::Csv), _) => EntryFormat::Csv,
        (None, OutputFormat::Json) => EntryFormat::Json,
        (None, OutputFormat::Table) => EntryFormat::Text,
    };
    let mut rows = Rows::default();
    let mut calls = Calls::default();
    let mut findings = FindingCounts::default();
    let mut given = 0;
    let traced = views::lineage::trace(walk.clone(), reach.purpose.clone(), connection, |traced| {
        for (found, bytes) in traced.verified.found.iter().zip(traced.exact) {
            let log = proofline_proto::logs::log_of(found.entry.index.0);
            let origin = traced
                .origins
                .get(&log)
                .expect("an entry comes after its checkpoint");
            let decoded = DecodedEntry::new(bytes)?;
            if matches!(shown, EntryFormat::Text | EntryFormat::Csv) {
                calls.add(&found.entry);
            }
            if matches_filter(&filter, &decoded) {
                given += 1;
                findings.add(decoded.findings());
                show(found, &decoded, origin, shown, &mut rows)?;
            }
        }
        if shown == EntryFormat::Json {
            print_json(&LineageLine::from(traced.verified))
        } else {
            Ok(())
        }
        .map_err(Into::into)
    })
    .await?;

    let question = walk.question.unwrap_or_default();
    let has_answers =
        views::lineage::read_answers(&mut calls, &question, &reach.purpose, connection).await?;
    let calls = WholeCalls::from(&calls);
    // Without every answer, a label says only what its entry shows.
    let calls = has_answers.then_some(&calls);

    if shown == EntryFormat::Csv {
        print_text(&csv::heading())?;
        for (cells, entry) in rows.csv {
            let call = calls.and_then(|it| it.containing(entry.index.0));
            print_text(&csv::line(cells, State::from_entry(&entry, call, now_ns())))?;
        }
    } else if shown == EntryFormat::Text {
        rows.table.sort_by_key(|(row, _)| row.index);
        let rows = rows.table.into_iter();
        print_text(&entry_table(
            rows.map(|(row, entry)| row.labelled(&entry, calls))
                .collect(),
        ))?;
        print_text(&findings.in_words(connection).await)?;
    }

    let output = ended(&traced, shown, given)?;
    if traced.summary.entries > 0 {
        return Ok(output);
    }

    if let Some(start) = question.starts.first() {
        suggestion::warn_of_unknown_tenant(&start.tenant_id, connection).await;
    }
    let reason = suggestion::reason(&question, &reach.purpose, connection).await?;
    Ok(output.with_note(reason.unwrap_or_default()))
}

/// Returns whether an entry passes the filters.
pub(super) fn matches_filter(filter: &FilterArguments, entry: &DecodedEntry) -> bool {
    let happened = entry.happened_unix_ns();
    filter
        .verdict
        .is_none_or(|wanted| entry.verdict() == Some(wanted.verdict()))
        && filter.happened_from.is_none_or(|from| happened >= from)
        && filter.happened_to.is_none_or(|to| happened < to)
}

/// Prints an entry, or keeps its row.
fn show(
    found: &AnswerEntry,
    decoded: &DecodedEntry,
    origin: &str,
    shown: EntryFormat,
    rows: &mut Rows,
) -> Result<()> {
    match shown {
        EntryFormat::Text => rows.table.push((decoded.into(), found.entry.clone())),
        EntryFormat::Json => print_json(decoded)?,
        EntryFormat::Csv => rows
            .csv
            .push((csv::cells(found, decoded), found.entry.clone())),
        EntryFormat::Ocsf if found.entry.event.is_none() => (),
        EntryFormat::Ocsf => OcsfEntry {
            entry: &found.entry,
            leaf: found.leaf,
            origin,
        }
        .events()
        .iter()
        .try_for_each(|event| {
            let text = serde_json::to_string(event)?;
            print_text(&proofline_verifier::escape_json(&text))
        })?,
    }
    Ok(())
}

/// Prints the summary: after the rows, or to standard error if the rows are for other programs.
fn ended(traced: &QueryResult, shown: EntryFormat, given: u64) -> Result<CommandOutput> {
    let mut text = query_result::summary(traced);
    let summary = &traced.summary;
    if given < summary.entries {
        text.push_str(&format!(
            "shown: {given} of the {} entries that the proof covers\n",
            summary.entries
        ));
    }

    match shown {
        EntryFormat::Text => print_text(&format!("\n{text}"))?,
        EntryFormat::Json => print_json(&LineageLine::End {
            summary: Box::new(traced.clone()),
            shown: given.into(),
        })?,
        EntryFormat::Ocsf | EntryFormat::Csv => err!("{text}"),
    }
    Ok(CommandOutput::printed().with_exit(query_result::exit_of(traced.completeness())))
}

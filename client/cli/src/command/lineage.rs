//! `proofline lineage`: queries that follow keys, verified page by page.

mod csv;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use proofline_client::TracedPage;
use proofline_proto::{
    logs,
    v1::{self, Dimension},
};
use proofline_verifier::{AnswerEntry, AnswerExtent, AnswerSummary, EntryKey, LineageEdge, LineageNode, LogSegment, dimension_name};
use serde_json::{Value, json};

use super::{findings::FindingCounts, log::show::entries_in_words, query, suggestion};
use crate::{
    arguments::{DirectionName, FilterArguments, KeyArguments, OutputFormat, ScopeArguments, WindowBound},
    connection::Connection,
    describe::{DecodedEntry, EntryRow, entry_table},
    exit::Exit,
    ocsf::export::OcsfEntry,
    output::{CommandOutput, JsonLayout, facts, line_width, print_json, print_text, table},
};

const SCHEMA: &str = "proofline.lineage/v1";
const PAGE_ENTRIES: u32 = 500;
/// Depth of a blast radius: the maximum for any query.
const DEPTH_MAX: u32 = proofline_verifier::DEPTH_MAX;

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
    /// Print lines for other systems: JSON events of the Open Cybersecurity Schema Framework (OCSF), or CSV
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

/// The extent of a query's result, overall and for each log.
pub(super) struct QueryResult {
    pub(super) summary: AnswerSummary,
    /// Empty while the ledger has one log.
    stretches: Vec<LogSegment>,
}

/// Output format of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EntryFormat {
    Text,
    Json,
    Ocsf,
    Csv,
}

pub(super) async fn run(arguments: LineageArguments, connection: &Connection, format: OutputFormat) -> Result<CommandOutput> {
    let LineageArguments { keys, reach, filter, format: lines } = arguments;
    let question = query::of_keys(&keys, &reach)?;
    let shown = match (lines, format) {
        (Some(LineFormat::Ocsf), _) => EntryFormat::Ocsf,
        (Some(LineFormat::Csv), _) => EntryFormat::Csv,
        (None, OutputFormat::Json) => EntryFormat::Json,
        (None, OutputFormat::Table) => EntryFormat::Text,
    };
    if shown == EntryFormat::Csv {
        print_text(&csv::heading())?;
    }
    let (mut kept, mut rows, mut findings, mut given) = (EntryCache::default(), Vec::new(), FindingCounts::default(), 0);
    let traced = trace(question.clone(), reach.purpose.clone(), connection, |traced, origin| {
        kept.add(traced);
        for one in &traced.verified.found {
            let Some(bytes) = kept.bytes(one.entry.index.0) else { continue };
            let described = DecodedEntry::new(bytes)?;
            if matches_filter(&filter, &described) {
                given += 1;
                findings.add(described.findings());
                show(one, &described, origin, shown, &mut rows)?;
            }
        }
        if shown == EntryFormat::Json { print_json(SCHEMA, &page_json(traced), JsonLayout::Line) } else { Ok(()) }.map_err(Into::into)
    })
    .await?;
    rows.sort_by_key(|row| row.index);
    if shown == EntryFormat::Text {
        print_text(&entry_table(rows, line_width()))?;
        print_text(&findings.in_words(connection).await)?;
    }
    let answer = ended(&traced, shown, given)?;
    if traced.summary.entries > 0 {
        return Ok(answer);
    }
    let reason = suggestion::reason(&question, &reach.purpose, connection).await?;
    Ok(answer.with_note(reason.unwrap_or_default()))
}

/// Returns whether an entry passes the filters.
pub(super) fn matches_filter(filter: &FilterArguments, entry: &DecodedEntry) -> bool {
    let happened = entry.happened_unix_ns();
    filter.verdict.is_none_or(|wanted| entry.verdict() == Some(wanted.verdict()))
        && filter.happened_from.is_none_or(|from| happened >= from)
        && filter.happened_to.is_none_or(|to| happened < to)
}

/// Counts everything that keys lead to.
pub(super) async fn reached_from(
    keys: &KeyArguments,
    direction: DirectionName,
    to: Option<WindowBound>,
    purpose: String,
    schema: &'static str,
    connection: &Connection,
) -> Result<CommandOutput> {
    let reach = ScopeArguments { direction, depth: DEPTH_MAX, kind: Vec::new(), from: None, to, purpose: String::new() };
    let mut reached = BTreeMap::<Dimension, BTreeSet<String>>::new();
    let traced = trace(query::of_keys(keys, &reach)?, purpose, connection, |traced, _| {
        for node in &traced.verified.nodes {
            reached.entry(node.key.dimension).or_default().insert(node.key.value.clone());
        }
        // Downward queries do not follow agents, so take them from the entries.
        let agents = traced.verified.found.iter().filter_map(|one| one.entry.event.as_ref()?.attribution.as_ref()?.agent.as_ref());
        reached.entry(Dimension::Agent).or_default().extend(agents.map(|agent| agent.agent_id.clone()).filter(|id| !id.is_empty()));
        Ok(())
    })
    .await?;
    reached.retain(|_, values| !values.is_empty());
    let rows = reached.iter().map(|(dimension, values)| {
        let some: Vec<_> = values.iter().take(12).cloned().collect();
        let more = if values.len() > some.len() { format!(", and {} more", values.len() - some.len()) } else { String::new() };
        [dimension_name(*dimension).to_owned(), values.len().to_string(), format!("{}{more}", some.join(", "))]
    });
    let text = format!("{}\n{}", table(["KIND", "DISTINCT", "WHICH"], rows), traced.text());
    let kinds: serde_json::Map<String, Value> =
        reached.iter().map(|(dimension, values)| (dimension_name(*dimension).to_owned(), json!(values))).collect();
    let json = json!({ "reached": kinds, "summary": traced.json() });
    Ok(CommandOutput::new(schema, json, text).with_exit(exit_of(&traced.summary.extent)))
}

/// Runs a query. Passes each page to `each` after verifying it and comparing its checkpoint with the held one.
pub(super) async fn trace(
    question: v1::LineageQuestion,
    purpose: String,
    connection: &Connection,
    mut each: impl FnMut(&TracedPage, &str) -> Result<()>,
) -> Result<QueryResult> {
    let request =
        v1::TraceLineageRequest { question: Some(question), kind: v1::AccessKind::Lineage.into(), purpose, page_entries: PAGE_ENTRIES };
    let mut answer = connection.client.trace(connection.policy()?, request).await?;
    let (mut asked, mut origin) = (BTreeSet::new(), connection.profile.origin.clone());
    while let Some(traced) = answer.next().await? {
        let log = logs::note_size(&traced.page.checkpoint).map_or(0, logs::log_of);
        // The first part of each log fixes its window: only that one must be under the newest checkpoint.
        if asked.insert(log) {
            connection.compare_newest(&traced.page.checkpoint).await?;
        } else if traced.page.number == 0 {
            connection.compare(&traced.page.checkpoint).await?;
        }
        if traced.page.number == 0 {
            origin = proofline_verifier::Checkpoint::parse_note(&traced.page.checkpoint)?.origin.to_string();
        }
        each(&traced, &origin)?;
    }
    let stretches = answer.stretches().iter().filter(|it| it.is_one_of_several()).cloned().collect();
    Ok(QueryResult { summary: answer.finish().context("the ledger's answer has no page")?, stretches })
}

/// The exact bytes of the entries that a page may show: its own, and the boundary entries of the window.
#[derive(Default)]
struct EntryCache {
    first: BTreeMap<u64, Bytes>,
    own: BTreeMap<u64, Bytes>,
}

impl EntryCache {
    fn add(&mut self, page: &TracedPage) {
        self.own = page.page.entries.iter().map(|one| (one.index, one.entry.clone())).collect();
        if page.page.number == 0 {
            self.first = page
                .verified
                .beside
                .iter()
                .filter_map(|one| self.own.get_key_value(&one.entry.index.0))
                .map(|(index, bytes)| (*index, bytes.clone()))
                .collect();
        }
    }

    fn bytes(&self, index: u64) -> Option<&Bytes> {
        self.own.get(&index).or_else(|| self.first.get(&index))
    }
}

/// Prints an entry, or keeps it for the table, whose columns are as wide as their contents.
fn show(one: &AnswerEntry, described: &DecodedEntry, origin: &str, shown: EntryFormat, rows: &mut Vec<EntryRow>) -> Result<()> {
    match shown {
        EntryFormat::Text => rows.push(described.entry_row()),
        EntryFormat::Json => print_json(crate::describe::ENTRY_SCHEMA, &described.json()?, JsonLayout::Line)?,
        EntryFormat::Csv => print_text(&csv::line(one, described))?,
        EntryFormat::Ocsf if one.entry.event.is_none() => (),
        EntryFormat::Ocsf => OcsfEntry { entry: &one.entry, leaf: one.leaf, origin }.events().iter().try_for_each(|event| {
            let text = serde_json::to_string(event)?;
            print_text(&proofline_verifier::escape_json(&text))
        })?,
    }
    Ok(())
}

fn page_json(page: &TracedPage) -> Value {
    let key = |key: &EntryKey| json!({ "kind": dimension_name(key.dimension), "tenant_id": key.tenant_id, "value": key.value });
    let node = |it: &LineageNode| json!({ "key": key(&it.key), "distance": it.distance });
    let edge = |it: &LineageEdge| json!({ "from": key(&it.from), "to": key(&it.to), "by": it.by.to_string() });
    json!({
        "page": page.verified.number.to_string(),
        "nodes": page.verified.nodes.iter().map(node).collect::<Vec<_>>(),
        "edges": page.verified.edges.iter().map(edge).collect::<Vec<_>>(),
    })
}

/// Prints the summary: after the rows, or to standard error if the rows are for other programs.
fn ended(traced: &QueryResult, shown: EntryFormat, given: u64) -> Result<CommandOutput> {
    let (mut text, summary) = (traced.text(), &traced.summary);
    if given < summary.entries {
        text.push_str(&format!("shown: {given} of the {} entries that the proof covers\n", summary.entries));
    }
    match shown {
        EntryFormat::Text => print_text(&format!("\n{text}"))?,
        EntryFormat::Json => print_json(SCHEMA, &json!({ "summary": traced.json(), "shown": given.to_string() }), JsonLayout::Line)?,
        EntryFormat::Ocsf | EntryFormat::Csv => anstream::eprint!("{text}"),
    }
    Ok(CommandOutput::new(SCHEMA, Value::Null, String::new()).with_exit(exit_of(&summary.extent)))
}

fn extent(extent: &AnswerExtent) -> (&'static str, String) {
    match extent {
        AnswerExtent::Complete => ("complete", "the answer has every matching entry of the window".to_owned()),
        AnswerExtent::CutShort { list: Some(key), from } => ("incomplete", format!("cut short at position {from} of the list of {key}")),
        AnswerExtent::CutShort { list: None, from } => ("incomplete", format!("cut short at entry {from}")),
    }
}

impl QueryResult {
    pub(super) fn losses(&self) -> impl Iterator<Item = String> {
        self.stretches.iter().filter_map(|it| it.passed_end()?.lost_in_words())
    }

    pub(super) fn extent(&self) -> (&'static str, String) {
        let (completeness, why) = extent(&self.summary.extent);
        let mut losses = self.stretches.iter().filter_map(|it| it.passed_end()?.lost().next());
        let is_lost = losses.any(|from| self.summary.extent == AnswerExtent::CutShort { list: None, from });
        (completeness, if is_lost { "entries of the window are lost; what survived is here".to_owned() } else { why })
    }

    pub(super) fn text(&self) -> String {
        let (of, (completeness, why)) = (&self.summary, self.extent());
        let mut rows = vec![
            ("entries", of.entries.to_string()),
            ("window", format!("{} to {}, the last excluded", of.question.from, of.question.to)),
            (
                "commitment",
                of.commitment.map_or_else(String::new, |(index, size)| format!("entry {index}, over {}", entries_in_words(size))),
            ),
        ];
        rows.extend(self.stretches.iter().map(|it| ("stretch", it.to_string())));
        rows.extend(self.losses().map(|lost| ("LOST", lost)));
        rows.push(("completeness", format!("{completeness}: {why}")));
        facts(rows) + nothing_found(of)
    }

    pub(super) fn json(&self) -> Value {
        let stretch = |it: &LogSegment| {
            let lost = it.passed_end().map(|end| end.lost()).unwrap_or_default();
            json!({
                "log": it.log(), "origin": it.origin.as_str(), "from_index": it.from.to_string(), "to_index": it.to.to_string(),
                "entries": it.entries.to_string(), "unsigned": it.is_unsigned, "lost_entries": (lost.end - lost.start).to_string(),
            })
        };
        let mut json = summary_json(&self.summary);
        if let Some(members) = json.as_object_mut().filter(|_| !self.stretches.is_empty()) {
            members.insert("stretches".to_owned(), self.stretches.iter().map(stretch).collect());
            members.insert("detail".to_owned(), self.extent().1.into());
        }
        json
    }
}

/// An empty result is valid, but a misspelled key gives one too.
pub(super) fn nothing_found(summary: &AnswerSummary) -> &'static str {
    if summary.entries == 0 && summary.extent == AnswerExtent::Complete && !summary.question.starts.is_empty() {
        "proven: no entry of the window matches. Check the spelling and the tenant\n"
    } else {
        ""
    }
}

pub(super) fn summary_json(summary: &AnswerSummary) -> Value {
    let (completeness, why) = extent(&summary.extent);
    json!({
        "entries": summary.entries.to_string(),
        "pages": summary.pages.to_string(),
        "from_index": summary.question.from.to_string(),
        "to_index": summary.question.to.to_string(),
        "commitment": summary.commitment.map(|(index, size)| json!({ "index": index.to_string(), "size": size.to_string() })),
        "completeness": completeness,
        "detail": why,
    })
}

/// A result that is not proven complete is undecided.
pub(super) fn exit_of(extent: &AnswerExtent) -> Exit {
    match extent {
        AnswerExtent::Complete => Exit::Done,
        AnswerExtent::CutShort { .. } => Exit::Undecided,
    }
}

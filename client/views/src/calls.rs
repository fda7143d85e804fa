//! The table of calls: who asked for what, the verdict, and how it ended.

mod deciding;
mod filter;
mod row;
mod targets;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
};

use anyhow::{Context as _, Result};
use proofline_client::ErrorKind;
use proofline_proto::{cut, v1::Dimension};
use proofline_verifier::{LogEntry, csv_record, model::call};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    deciding::RuleCatalog,
    filter::CallFilter,
    row::{CallEnd, CallEvent, CallOutcome, CallReport, CallRow, CallVerdict},
    targets::{NOT_SEEN, check_targets},
};
use crate::{
    connection::Connection,
    describe,
    entry::TenantStream,
    error,
    json::Decimal,
    lineage::{self, QueryResult, Window, WindowBound},
    targets::TargetReport,
};

/// A query starts at the first of these that its filter has. They usually have the fewest entries.
const START_ORDER: [Dimension; 6] = [
    Dimension::Session,
    Dimension::Resource,
    Dimension::Rule,
    Dimension::Principal,
    Dimension::Tool,
    Dimension::Agent,
];

const CSV_COLUMNS: [&str; 16] = [
    "time",
    "person",
    "issuer",
    "agent",
    "outline",
    "tool",
    "resources",
    "amount",
    "verdict",
    "deciding_rules",
    "outcome",
    "session",
    "index",
    "outcome_index",
    "committed",
    "target",
];

/// What a table without a proof must say.
pub const UNPROVEN: &str = "one node reported these calls. For a proof, filter by a person, agent, session, tool, resource or rule";

/// The calls that match a filter.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CallTable {
    /// The newest first.
    pub calls: Vec<CallRow>,
    /// How many match. A limit may leave some of them out.
    pub total: Decimal,
    /// The proof that none is missing. Null if one node reported them, without a proof.
    pub summary: Option<QueryResult>,
    /// What targets recorded for them. Absent if no collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
}

/// Lists a tenant's calls. Without a key in the filter that reads every entry, and only a reader
/// of all tenants gets a proof. `progress` is called for each entry.
pub async fn query(
    tenant: &str,
    filter: &CallFilter,
    purpose: &str,
    connection: &Connection,
    progress: impl Fn(),
) -> Result<CallTable> {
    let start = START_ORDER
        .iter()
        .find_map(|wanted| filter.keys.iter().find(|(kind, _)| kind == wanted));
    let mut keys = Vec::new();
    if let Some((kind, values)) = start {
        keys.extend(values.iter().map(|it| lineage::key(tenant, *kind, it)));
    }

    // Nothing is committed before it happens, but it may be at any later time.
    let window = Window {
        from: filter.from_unix_ns.map(WindowBound::UnixNs),
        to: None,
        purpose: purpose.to_owned(),
    };
    let mut events = BTreeMap::new();
    let mut has_cut = false;
    let mut add = |entry: &LogEntry| {
        progress();
        if entry
            .event
            .as_ref()
            .is_some_and(|it| it.tenant_id == tenant)
        {
            match CallEvent::of(entry) {
                Some(CallEvent::Report(report, row)) => {
                    let row = row.filter(|row| filter.may_match(row));
                    events.insert(entry.index, CallEvent::Report(report, row));
                }
                end => events.extend(end.map(|end| (entry.index, end))),
            }
            has_cut |= has_cut_resources(entry);
        }
    };

    let mut lone_outcomes = LoneOutcomes::default();
    let walk = lineage::walk_of(window.entries_of(keys));
    let traced = lineage::trace(walk, purpose.to_owned(), connection, |page| {
        for found in &page.verified.found {
            lone_outcomes.add(&found.entry);
            add(&found.entry);
        }
        Ok(())
    });
    let mut summary = match traced.await {
        Err(refusal) if start.is_none() && error::kind(&refusal) == ErrorKind::Denied => {
            read_unproven(tenant, connection, &mut add).await?;
            None
        }
        traced => Some(traced?),
    };

    // A resource that only an outcome names does not lead to the call.
    if let Some((summary, (Dimension::Resource, _))) = summary.as_mut().zip(start) {
        let mut sessions = lone_outcomes.sessions();
        if sessions.remove("") {
            summary.gap = Some("an outcome has no session, so its call cannot be found".to_owned());
        }

        let keys: Vec<_> = sessions
            .iter()
            .map(|id| lineage::key(tenant, Dimension::Session, id))
            .collect();
        for result in lineage::each_entry(&keys, &window, connection, &mut add).await? {
            if result.completeness() != lineage::Completeness::Complete {
                summary.gap = Some(result.detail());
            }
        }
    }

    if let Some(summary) = summary
        .as_mut()
        .filter(|_| has_cut && !filter.prefixes.is_empty())
    {
        summary
            .gap
            .get_or_insert_with(|| "some calls list only a part of their resources".to_owned());
    }

    let mut calls = rows_of(events.into_values());
    calls.retain(|row| filter.matches(row));
    RuleCatalog::load(&calls, connection)
        .await
        .narrow_all(&mut calls);

    Ok(CallTable {
        targets: check_targets(&mut calls, tenant, purpose, connection).await?,
        total: calls.len().into(),
        calls,
        summary,
    })
}

/// Joins calls with their outcomes. Takes the events in log order, and returns the newest call first.
pub fn rows_of(events: impl IntoIterator<Item = CallEvent>) -> Vec<CallRow> {
    let mut calls = BTreeMap::new();
    let mut reports = HashMap::<_, CallReport>::new();
    for event in events {
        match event {
            CallEvent::Report(report, row) => {
                calls.extend(row.map(|row| (report.call, (0, *row))));
                let id = (report.session.clone(), report.event_id.clone());
                if reports
                    .get(&id)
                    .is_none_or(|known| report.is_blocked >= known.is_blocked)
                {
                    reports.insert(id, report);
                }
            }
            CallEvent::End(end) => {
                let id = (end.session.clone(), end.intent_event_id.clone());
                let named = reports.get(&id).filter(|_| end.call.is_none());
                let index = end.call.or(named.map(|report| report.call));
                let Some((known, row)) = index.and_then(|index| calls.get_mut(&index)) else {
                    continue;
                };

                row.add_resources(&end.resources);
                let (rank, outcome) = end.judged(row.verdict, named);
                if rank > *known {
                    *known = rank;
                    row.outcome = outcome;
                    row.outcome_index = Some(end.index.into());
                }
            }
        }
    }

    let mut rows: Vec<_> = calls.into_values().map(|(_, row)| row).collect();
    rows.sort_by_key(|row| Reverse((row.happened_unix_ns.0, row.index.0)));
    rows
}

/// Says how many of the calls were reported long after they happened.
pub fn late_notice(rows: &[CallRow]) -> Option<String> {
    let which = match rows.iter().filter(|row| row.is_late()).count() {
        0 => return None,
        1 => "1 of these calls was".to_owned(),
        late => format!("{late} of these calls were"),
    };
    Some(format!(
        "{which} reported more than an hour late. Times say when a call happened, by its collector's clock"
    ))
}

/// Writes calls as CSV, with a heading. Semicolons separate the members of a list.
pub fn csv(rows: &[CallRow]) -> String {
    let line = |row: &CallRow| {
        csv_record([
            describe::time(row.happened_unix_ns.0),
            row.person.clone(),
            row.issuer.clone(),
            row.agent.clone(),
            row.outline.clone(),
            row.tool.clone(),
            row.resources.join("; "),
            row.amount.clone(),
            row.verdict.name().to_owned(),
            row.deciding_rules.join("; "),
            row.outcome.name().to_owned(),
            row.session.clone(),
            row.index.to_string(),
            row.outcome_index
                .map_or_else(String::new, |it| it.to_string()),
            describe::time(row.committed_unix_ns.0),
            row.target.unwrap_or("").to_owned(),
        ])
    };
    std::iter::once(csv_record(CSV_COLUMNS))
        .chain(rows.iter().map(line))
        .collect()
}

/// Finds the outcomes that came without the first report of their call.
#[derive(Default)]
struct LoneOutcomes {
    /// By session and event id.
    first_reports: BTreeSet<(String, Vec<u8>)>,
    named: BTreeSet<(String, Vec<u8>)>,
}

impl LoneOutcomes {
    fn add(&mut self, entry: &LogEntry) {
        let id = |event_id: &Vec<u8>| (call::session_id(entry).to_owned(), event_id.clone());
        let first = entry
            .event
            .as_ref()
            .filter(|_| call::class(entry).is_some());
        self.first_reports.extend(first.map(|it| id(&it.event_id)));
        self.named
            .extend(call::outcome(entry).map(|it| id(&it.intent_event_id)));
    }

    fn sessions(&self) -> BTreeSet<&str> {
        self.named
            .difference(&self.first_reports)
            .map(|(session, _)| session.as_str())
            .collect()
    }
}

fn has_cut_resources(entry: &LogEntry) -> bool {
    let asked = call::intent(entry).into_iter().flat_map(|it| &it.resources);
    let accesses = call::outcome(entry).into_iter().flat_map(|it| &it.accesses);
    asked
        .chain(accesses.flat_map(|it| &it.resource))
        .any(|it| it.system == cut::SYSTEM)
}

async fn read_unproven(
    tenant: &str,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<()> {
    connection.catch_up().await;
    let end = connection.published_size().await?;

    let mut stream = TenantStream::open(tenant, 0, connection).await?;
    while stream.next_index < end {
        let next = tokio::time::timeout(connection.client.retry().within, stream.next(connection));
        match next.await.context("the node stopped sending entries")?? {
            Some(entries) => entries.iter().for_each(&mut each),
            None => stream = TenantStream::open(tenant, stream.next_index, connection).await?,
        }
    }
    Ok(())
}

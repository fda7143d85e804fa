//! The table of calls: who asked for what, the verdict, and how it ended.

mod deciding;
mod filter;
mod risks;
mod row;
mod targets;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
};

use anyhow::{Context as _, Result};
use proofline_client::ErrorKind;
use proofline_proto::{
    cut, logs,
    risk::Risk,
    v1::{self, Dimension, event::Body},
};
use proofline_verifier::{
    DEPTH_MAX, LogEntry, csv_record,
    model::{
        call,
        call_record::CallRecord,
        fold::{Call, Calls},
    },
};
use schemars::JsonSchema;
use serde::Serialize;

pub use proofline_verifier::model::call_record::money;

pub use self::{
    deciding::RuleCatalog,
    filter::CallFilter,
    risks::RiskGroup,
    row::{CallApproval, CallOutcome, CallReport, CallRow, CallVerdict},
    targets::{NOT_SEEN, check_targets},
};
use crate::{
    clock::{SECOND_NS, now_ns},
    connection::Connection,
    describe,
    entry::{TenantStream, command_of},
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

const CSV_COLUMNS: [&str; 22] = [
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
    "strictest_verdict",
    "strictest_rules",
    "approval",
    "reports",
    "records",
    "paid",
];

/// The columns of an audit pack that follow those.
const SHARED_COLUMNS: [&str; 7] = [
    "state",
    "server",
    "model",
    "asked_minor",
    "asked_currency",
    "paid_minor",
    "paid_currency",
];

/// Two reporters see one call within this time.
const SAME_CALL_WITHIN_NS: u64 = 60 * SECOND_NS;

/// What a table without a proof must say.
pub const UNPROVEN: &str = "one node reported these calls. For a proof, filter by a person, agent, session, tool, resource or rule";

/// The calls that match a filter.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CallTable {
    /// The newest first.
    pub calls: Vec<CallRow>,
    /// How many match. A limit may leave some of them out.
    pub total: Decimal,
    /// How many of them may repeat another, because nothing links their reports.
    pub possible_repeats: Decimal,
    /// The proof that none is missing. Null if one node reported them, without a proof.
    pub summary: Option<QueryResult>,
    /// What targets recorded for them. Absent if no collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
    /// The ended logs whose calls are missing, because nobody serves them. A query by a name says that
    /// in `summary` instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unserved_logs: Vec<u32>,
    /// The held calls by their risks. Absent unless asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_risk: Option<Vec<RiskGroup>>,
    /// The named risks of each call, by its entry.
    #[serde(skip)]
    risks: BTreeMap<u64, Vec<Risk>>,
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

    // An event can be committed long after it happened, so the window has no end.
    let window = Window {
        from: filter.from_unix_ns.map(WindowBound::UnixNs),
        to: None,
        purpose: purpose.to_owned(),
    };
    let start = start.map(|(kind, _)| *kind);
    let mut question = window.entries_of(keys);
    if start == Some(Dimension::Session) && !filter.without_sub_agents {
        question.set_direction(v1::LineageDirection::Down);
        (question.depth, question.kinds) = (DEPTH_MAX, vec![Dimension::Session.into()]);
    }

    let mut found = FoundCalls::new(tenant, filter);
    let mut children = BTreeMap::<_, Vec<_>>::new();
    let add_links = |entry: &LogEntry| {
        for (parent, child) in sub_agent_links(entry) {
            children
                .entry(parent.to_owned())
                .or_default()
                .push(child.to_owned());
        }
    };
    let walk = lineage::walk_of(question);
    let traced = lineage::trace_reading(walk, purpose.to_owned(), connection, add_links, |page| {
        for it in &page.verified.found {
            progress();
            found.add(&it.entry);
        }
        Ok(())
    });
    let mut traced = traced.await;

    let mut add = |entry: &LogEntry| {
        progress();
        found.add(entry);
    };
    let mut unserved_logs = Vec::new();
    if start.is_none() && traced.as_ref().is_err_and(error::is_unserved) {
        traced = read_served_logs(&window, &mut unserved_logs, connection, &mut add).await;
    }
    let mut summary = match traced {
        Err(refusal) if start.is_none() && error::kind(&refusal) == ErrorKind::Denied => {
            unserved_logs = read_unproven(tenant, connection, add).await?;
            None
        }
        traced => Some(traced?),
    };

    if let Some(summary) = &mut summary {
        let gap = found
            .read_sessions(start, purpose, connection, &progress)
            .await?;
        summary.gap = unserved_notice(&unserved_logs)
            .or(summary.gap.take())
            .or(gap);
        if found.has_cut {
            let gap = "some calls list only a part of their resources";
            summary.gap.get_or_insert_with(|| gap.to_owned());
        }
    }

    let mut filter = filter.clone();
    let Ok(()) = filter
        .add_sub_agents(|parent| Ok::<_, Infallible>(children.remove(parent).unwrap_or_default()));
    let mut calls = rows(&found.calls, |index| found.heads.remove(&index));
    calls.retain(|row| filter.matches(row));
    RuleCatalog::load(&calls, connection)
        .await
        .narrow_all(&mut calls);

    Ok(CallTable {
        targets: check_targets(&mut calls, tenant, purpose, connection).await?,
        total: calls.len().into(),
        possible_repeats: possible_repeats(&calls).into(),
        calls,
        summary,
        unserved_logs,
        by_risk: None,
        risks: found.risks,
    })
}

/// Passes on each entry of the log, or of one tenant for a caller who may read no others. Returns the
/// proof, which only the former gets, and the ended logs that nobody serves.
pub(crate) async fn scan_tenant(
    tenant: &str,
    purpose: &str,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<(Option<QueryResult>, Vec<u32>)> {
    let window = Window {
        purpose: purpose.to_owned(),
        ..Window::default()
    };
    let mut unserved = Vec::new();
    connection.client.learn_logs().await?;
    match read_served_logs(&window, &mut unserved, connection, &mut each).await {
        Err(refusal) if error::kind(&refusal) == ErrorKind::Denied => {
            Ok((None, read_unproven(tenant, connection, each).await?))
        }
        result => Ok((Some(result?), unserved)),
    }
}

/// Says which logs a table lacks.
pub fn unserved_notice(logs: &[u32]) -> Option<String> {
    let numbers: Vec<_> = logs.iter().map(u32::to_string).collect();
    (!logs.is_empty()).then(|| {
        format!(
            "nobody serves log {}, so its calls are missing (`proofline cluster logs list`)",
            numbers.join(", ")
        )
    })
}

/// Reads the window in each log that is served, and returns the result of the newest.
async fn read_served_logs(
    window: &Window,
    unserved: &mut Vec<u32>,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<QueryResult> {
    let newest = connection.client.newest_log();
    let mut log = 0;
    loop {
        let mut query = window.entries_of(Vec::new());
        (query.from_index, query.from_unix_ns) = (logs::first(log), 0);
        query.to_index = if log < newest {
            logs::first(log + 1)
        } else {
            0
        };

        let walk = lineage::walk_of(query);
        let traced = lineage::trace(walk, window.purpose.clone(), connection, |page| {
            page.verified.entries().for_each(&mut each);
            Ok(())
        });
        match Box::pin(traced).await {
            traced if log == newest => return traced,
            Err(error) if error::is_unserved(&error) => unserved.push(log),
            traced => drop(traced?),
        }
        log += 1;
    }
}

/// Returns the newest call first. `head` gives the [`CallRow::head`] of an entry.
pub fn rows(calls: &Calls, mut head: impl FnMut(u64) -> Option<CallRow>) -> Vec<CallRow> {
    let row = |call: Call| {
        let first = call.first_reports().next()?.index;
        Some(head(first)?.with(call))
    };
    let mut rows: Vec<_> = calls.whole().into_iter().filter_map(row).collect();
    rows.sort_by_key(|row| Reverse((row.happened_unix_ns.0, row.index.0)));
    rows
}

/// Returns each session that an event puts directly below another, as the parent and the child.
pub fn sub_agent_links(entry: &LogEntry) -> impl Iterator<Item = (&str, &str)> {
    let own = call::session_id(entry);
    let session = entry.event.as_ref().and_then(|it| it.session.as_ref());
    let parents = session
        .map(|it| &it.parent_session_id)
        .into_iter()
        .chain(call::relations(entry).map(|it| &it.spawned_by));
    let spawned = match call::event_body(entry) {
        Some(Body::SubAgentSpawned(spawn)) => Some((own, spawn.child_session_id.as_str())),
        _ => None,
    };

    let links = parents
        .map(move |parent| (parent.as_str(), own))
        .chain(spawned);
    let counts = !call::is_mismatch(entry);
    links.filter(move |(parent, child)| counts && !parent.is_empty() && !child.is_empty())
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
    let now_ns = now_ns();
    let line = |row: &CallRow| {
        let record = CallRecord {
            head: &row.head,
            call: &row.call,
            start: 0,
            is_carried_over: false,
            now_ns,
        };
        let own = [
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
            row.strictest_verdict.name().to_owned(),
            row.strictest()
                .map_or_else(String::new, |it| it.deciding_rules.join("; ")),
            row.approval
                .as_ref()
                .map_or_else(String::new, |it| it.summary.clone()),
            row.reports.len().to_string(),
            row.records.to_string(),
            row.paid.clone(),
        ];
        let named = CallRecord::COLUMNS.into_iter().zip(record.cells()?);
        let shared = named
            .filter(|(name, _)| SHARED_COLUMNS.contains(name))
            .map(|(_, cell)| cell);
        Some(csv_record(own.into_iter().chain(shared)))
    };
    let heading = csv_record(CSV_COLUMNS.into_iter().chain(SHARED_COLUMNS));
    std::iter::once(heading)
        .chain(rows.iter().filter_map(line))
        .collect()
}

/// Returns how many rows may only repeat another: reports from after the fact that nothing links to a
/// call of the same tool, which was asked for at that time in the same conversation.
pub fn possible_repeats(rows: &[CallRow]) -> u64 {
    let name = |row: &CallRow| {
        let conversation = row.session.split('/').next().unwrap_or_default();
        (
            conversation.to_owned(),
            row.tool.rsplit('/').next().unwrap_or_default().to_owned(),
        )
    };
    let is_late_report = |row: &&CallRow| row.call.reports.iter().all(|it| it.is_unasked);

    let mut asked = BTreeMap::<_, BTreeSet<_>>::new();
    for row in rows
        .iter()
        .filter(|row| !row.call.reports.iter().any(|it| it.is_unasked))
    {
        let last = row
            .call
            .first_reports()
            .last()
            .map_or(0, |it| it.happened_unix_ns());
        asked
            .entry(name(row))
            .or_default()
            .insert((last, row.index.0));
    }

    let mut take_match = |row: &CallRow| {
        let (times, at) = (asked.get_mut(&name(row))?, row.happened_unix_ns.0);
        let near = (at.saturating_sub(SAME_CALL_WITHIN_NS), 0)
            ..(at.saturating_add(SAME_CALL_WITHIN_NS), 0);
        let found = *times.range(near).next()?;
        times.take(&found)
    };
    rows.iter()
        .filter(is_late_report)
        .filter(|row| take_match(row).is_some())
        .count() as u64
}

/// Counts calls, as in "3 calls", or "at most 3 calls" if some may repeat others.
pub fn count_in_words(total: u64, possible_repeats: u64) -> String {
    let count = describe::count(proofline_verifier::model::grouped(total), "call");
    match possible_repeats {
        0 => count,
        some => format!("at most {count} ({some} reported afterwards may repeat others)"),
    }
}

/// The calls among the entries of a query.
struct FoundCalls<'a> {
    tenant: &'a str,
    filter: &'a CallFilter,
    calls: Calls,
    /// Only those that may match.
    heads: BTreeMap<u64, CallRow>,
    risks: BTreeMap<u64, Vec<Risk>>,
    has_cut: bool,
}

impl<'a> FoundCalls<'a> {
    fn new(tenant: &'a str, filter: &'a CallFilter) -> Self {
        Self {
            tenant,
            filter,
            calls: Calls::default(),
            heads: BTreeMap::new(),
            risks: BTreeMap::new(),
            has_cut: false,
        }
    }

    fn add(&mut self, entry: &LogEntry) {
        let of_event = entry.event.as_ref().map(|it| &it.tenant_id);
        let tenant = of_event.or(entry.session.as_ref().map(|it| &it.tenant_id));
        let command = command_of(entry);
        let tenant = tenant
            .map(String::as_str)
            .or(command.as_ref().and_then(|it| it.tenant_id()));
        if tenant != Some(self.tenant) {
            return;
        }

        self.calls.add(entry);
        let head = CallRow::head(entry).filter(|it| self.filter.may_match(it));
        let risks = head
            .as_ref()
            .map(|_| risks::risks_of(entry))
            .filter(|it| !it.is_empty());
        self.risks.extend(risks.map(|it| (entry.index.0, it)));
        self.heads.extend(head.map(|it| (entry.index.0, it)));
        self.has_cut |= has_cut_resources(entry, &self.filter.prefixes);
    }

    /// Reads the rest of each call from its session. Another reporter may name another tool, rule or
    /// person, an answer names none of them, and a request may precede the window.
    ///
    /// Returns why a call may still lack an entry.
    async fn read_sessions(
        &mut self,
        start: Option<Dimension>,
        purpose: &str,
        connection: &Connection,
        progress: &impl Fn(),
    ) -> Result<Option<String>> {
        let has_whole_sessions = matches!(start, None | Some(Dimension::Session));
        let may_lack_entries = |attempt: &&Call| match attempt.first_report() {
            Some(first) if !self.heads.contains_key(&first.index) => false,
            _ if !has_whole_sessions => true,
            // It may continue a call from before the window.
            Some(first) if first.is_blocked() && self.filter.from_unix_ns.is_some() => true,
            _ => attempt
                .retried_request()
                .is_some_and(|it| self.calls.attempt_of(it).is_none()),
        };
        let attempts = self.calls.attempts().filter(may_lack_entries);

        // A resource that only an outcome names leads to its call only through the session.
        let is_lost = |it: &Call| it.session.is_empty() && it.reports.is_empty();
        let mut gap = (start == Some(Dimension::Resource) && attempts.clone().any(is_lost))
            .then(|| "an outcome has no session, so its call cannot be found".to_owned());

        let of_guard =
            |it: &'_ Call| Some(it.first_report()?.guards_session(&it.session)?.to_owned());
        let guards = self
            .calls
            .attempts()
            .filter(|it| it.first.is_some_and(|it| self.heads.contains_key(&it)));
        let sessions: BTreeSet<_> = attempts
            .map(|it| it.session.clone())
            .chain(guards.filter_map(of_guard).filter(|_| start.is_some()))
            .filter(|it| !it.is_empty())
            .collect();
        let keys: Vec<_> = sessions
            .into_iter()
            .map(|id| lineage::key(self.tenant, Dimension::Session, &id))
            .collect();
        let earliest = |from: u64| from.saturating_sub(CallFilter::RETRY_DELAY_MAX_NS);
        let window = Window {
            from: self
                .filter
                .from_unix_ns
                .map(earliest)
                .map(WindowBound::UnixNs),
            to: None,
            purpose: purpose.to_owned(),
        };

        let add = |entry: &LogEntry| {
            progress();
            self.add(entry);
        };
        for result in lineage::each_entry(&keys, &window, connection, add).await? {
            if result.completeness() != lineage::Completeness::Complete {
                gap = Some(result.detail());
            }
        }
        Ok(gap)
    }
}

/// Returns whether an entry may have left out a resource that begins with one of the prefixes.
fn has_cut_resources(entry: &LogEntry, prefixes: &[String]) -> bool {
    let asked = call::intent(entry).into_iter().flat_map(|it| &it.resources);
    let accesses = call::outcome(entry).into_iter().flat_map(|it| &it.accesses);
    asked
        .chain(accesses.flat_map(|it| &it.resource))
        .any(|it| prefixes.iter().any(|prefix| cut::may_hide(it, prefix)))
}

async fn read_unproven(
    tenant: &str,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<Vec<u32>> {
    connection.catch_up().await;
    let end = connection.published_size().await?;

    let (mut next_index, mut unserved) = (0, Vec::new());
    while next_index < end {
        let log = logs::log_of(next_index);
        let mut stream = match TenantStream::open(tenant, next_index, connection).await {
            Err(error) if error::is_unserved(&error) => {
                unserved.push(log);
                next_index = logs::first(log + 1);
                continue;
            }
            opened => opened?,
        };

        while stream.next_index < end {
            let next =
                tokio::time::timeout(connection.client.retry().within, stream.next(connection));
            let Some(entries) = next.await.context("the node stopped sending entries")?? else {
                break;
            };
            entries.iter().for_each(&mut each);
        }
        next_index = stream.next_index;
    }
    Ok(unserved)
}

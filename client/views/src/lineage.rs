//! Lineage queries: the entries that keys lead to, verified page by page, with a proof that none is
//! left out.

mod blocked;
mod live;
mod query;
mod rejected;
mod result;
mod usage;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use proofline_client::{CallError, WalkPage};
use proofline_proto::{
    cut, logs,
    v1::{self, Dimension, LineageDirection},
};
use proofline_verifier::{
    Checkpoint, CutResources, DEPTH_MAX, EntryKey, EntryKeys, LogEntry, LogSegment, VerifiedPage,
    describe::{QuantityTally, reported_loss},
    dimension_name,
    model::{
        Currency, Totals,
        fold::{Calls, Report},
    },
};
use prost::bytes::Bytes;
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use self::blocked::Attempts;
pub use self::{
    live::{LiveLineage, ProofStatus, SessionNode},
    query::{Window, WindowBound, default_export_scope, key, principal_key, target_key},
    rejected::SessionSpans,
    result::{Completeness, LineageLine, QueryResult, QuerySummary},
    usage::{KeyUsage, Usage},
};
use crate::{
    basis::WithBasis, connection::Connection, error::unserved_log, json::Decimal, names,
    spool::SpooledEntries,
};

const PAGE_ENTRIES: u32 = 500;

/// Verified entries of a result.
pub struct ResultPage<'a> {
    pub verified: &'a VerifiedPage,
    /// The exact bytes of each.
    pub exact: &'a [Bytes],
    /// The origin of each log.
    pub origins: &'a BTreeMap<u32, String>,
}

impl ResultPage<'_> {
    /// Passes on each entry with its exact bytes.
    pub(crate) fn for_each(
        &self,
        mut each: impl FnMut(&LogEntry, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut entries = self.verified.entries().zip(self.exact);
        entries.try_for_each(|(entry, exact)| each(entry, exact))
    }
}

/// Passes every verified entry that a walk reads to `each`, also the links outside its window. An
/// entry may come more than once. The starts must be spelled as the log has them.
pub(crate) async fn each_read(
    query: v1::LineageQuestion,
    purpose: &str,
    connection: &Connection,
    each: impl FnMut(&LogEntry),
) -> Result<QueryResult> {
    let purpose = names::query_purpose(&query, purpose, connection);
    read_pages(walk_of(query), purpose, connection, each, |_| Ok(())).await
}

/// Runs a walk for the keys that it reaches. The starts must be spelled as the log has them.
pub(crate) async fn trace_links(
    walk: v1::WalkQuery,
    purpose: String,
    connection: &Connection,
    each: impl FnMut(&ResultPage<'_>) -> Result<()>,
) -> Result<QueryResult> {
    read_pages(walk, purpose, connection, |_| (), each).await
}

/// Passes the verified entries of any number of keys to `each`, with the outcomes of their calls.
pub async fn each_entry(
    keys: &[v1::Key],
    window: &Window,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<Vec<QueryResult>> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }

    let result = trace(
        walk_of(window.entries_of(keys.to_vec())),
        window.purpose.clone(),
        connection,
        |page| {
            page.verified.entries().for_each(&mut each);
            Ok(())
        },
    );
    Ok(vec![result.await?])
}

/// Adds the sessions of the held calls that a query found: an answer carries no key but its session's.
/// Returns whether all their answers are now known.
pub async fn read_answers(
    calls: &mut Calls,
    query: &v1::LineageQuestion,
    purpose: &str,
    connection: &Connection,
) -> Result<bool> {
    let Some(start) = query.starts.first() else {
        return Ok(true);
    };
    let has_end = query.to_unix_ns != 0 || query.to_index != 0;
    let is_read = |id: &str| {
        let mut starts = query.starts.iter();
        !has_end && starts.any(|it| it.dimension() == Dimension::Session && it.value == id)
    };

    let held = calls
        .attempts()
        .filter(|it| it.reports.iter().any(Report::is_request));
    let held = Vec::from_iter(held.filter(|it| !it.session.is_empty() && !is_read(&it.session)));
    let first = held.iter().filter_map(|it| it.first).min();
    let sessions = BTreeSet::from_iter(held.iter().map(|it| &it.session));
    let keys = Vec::from_iter(
        sessions
            .iter()
            .map(|id| key(&start.tenant_id, Dimension::Session, id)),
    );

    let window = Window {
        from: first.map(WindowBound::Index),
        to: None,
        purpose: purpose.to_owned(),
    };
    let results = each_entry(&keys, &window, connection, |entry| calls.add(entry)).await?;
    Ok(results
        .iter()
        .all(|it| it.completeness() == Completeness::Complete))
}

/// Returns the walk that follows a query through everything but stored data.
pub fn walk_of(question: v1::LineageQuestion) -> v1::WalkQuery {
    v1::WalkQuery {
        question: Some(question),
        ..Default::default()
    }
}

/// Runs a walk. Each page goes to `each` once it is verified and its checkpoint is consistent with
/// the stored one. The log records its queries and their purpose.
pub async fn trace(
    walk: v1::WalkQuery,
    purpose: String,
    connection: &Connection,
    each: impl FnMut(&ResultPage<'_>) -> Result<()>,
) -> Result<QueryResult> {
    trace_reading(walk, purpose, connection, |_| (), each).await
}

/// Like [`trace`]. `read` gets the entries that [`each_read`] would.
pub(crate) async fn trace_reading(
    mut walk: v1::WalkQuery,
    purpose: String,
    connection: &Connection,
    read: impl FnMut(&LogEntry),
    mut each: impl FnMut(&ResultPage<'_>) -> Result<()>,
) -> Result<QueryResult> {
    let query = walk.question.take().context("the walk has no query")?;
    let purpose = names::query_purpose(&query, &purpose, connection);
    let query = names::query(query, connection).await?;
    let mut people = BTreeMap::<_, Vec<_>>::new();
    for start in query
        .starts
        .iter()
        .filter(|start| start.dimension() == Dimension::Principal)
    {
        people
            .entry(start.tenant_id.clone())
            .or_default()
            .push(start.value.clone());
    }

    // An entry whose list of resources was cut may belong to the result without carrying a start
    // key. A second query finds those entries, so that the result can report them as a gap.
    let starts = cut_keys(&query, connection).await?;
    let cut_query = v1::LineageQuestion {
        starts,
        direction: LineageDirection::Unspecified.into(),
        depth: 0,
        ..query.clone()
    };
    let mut cut = CutResources::default();
    let mut count = |traced: &ResultPage<'_>| {
        for found in &traced.verified.found {
            cut.add(&found.entry);
        }
    };

    walk.question = Some(query);
    let mut sessions = SessionSpans::default();
    let result = read_pages(walk, purpose.clone(), connection, read, |traced| {
        count(traced);
        traced.verified.entries().for_each(|it| sessions.add(it));
        each(traced)
    })
    .await?;
    let rejected = sessions
        .rejected_reports(&result.summary, connection)
        .await?;
    if !cut_query.starts.is_empty() {
        read_pages(
            walk_of(cut_query),
            purpose,
            connection,
            |_| (),
            |traced| {
                count(traced);
                Ok(())
            },
        )
        .await?;
    }

    let mut other_issuers = Vec::new();
    for (tenant, keys) in people {
        let keys: Vec<_> = keys.iter().map(String::as_str).collect();
        other_issuers.extend(names::other_issuers(&tenant, &keys, connection).await);
    }

    Ok(QueryResult {
        gap: result
            .gap
            .or_else(|| cut.gap(&result.summary.question))
            .or_else(|| restore_gap(&result.segments, connection))
            .or(rejected)
            .or_else(|| connection.gap().map(str::to_owned)),
        other_issuers,
        ..result
    })
}

/// Describes a restore within the window that a trust policy of an earlier release does not record.
/// The nodes' word needs no proof here, because it can only make a result incomplete.
fn restore_gap(segments: &[LogSegment], connection: &Connection) -> Option<String> {
    let known = connection.client.known_logs();
    segments.iter().find_map(|segment| {
        let end = segment
            .passed_end()
            .filter(|end| end.lost_from().is_none())?;
        let log = logs::log_of(end.size().0);
        known.end(log)?.loss()?.from_backup.then(|| {
            format!("log {log} was restored from a backup, and any later entries of it are lost")
        })
    })
}

/// For a query that starts at resources or systems, returns the keys of the entries whose resources
/// were cut: any of them may belong to the result. A key is left out if the node reports no such
/// entry.
pub async fn cut_keys(
    query: &v1::LineageQuestion,
    connection: &Connection,
) -> Result<Vec<v1::Key>> {
    let affected = query
        .starts
        .iter()
        .filter(|start| matches!(start.dimension(), Dimension::Resource | Dimension::System));
    let mut systems = BTreeSet::new();
    for start in affected {
        systems.insert((&start.tenant_id, cut::SYSTEM.to_owned()));
        if start.dimension() == Dimension::Resource {
            systems.insert((&start.tenant_id, cut::system_for(&start.value)));
        }
    }
    let mut keys = Vec::from_iter(
        systems
            .iter()
            .map(|(tenant, system)| key(tenant, Dimension::System, system)),
    );
    keys.retain(|key| !query.starts.contains(key));

    match connection.count_keys(&keys, 0).await {
        Ok(counts) => Ok(keys
            .into_iter()
            .zip(counts)
            .filter(|(_, count)| count.entries > 0)
            .map(|(key, _)| key)
            .collect()),
        // Without a count, only the query can show whether such entries exist.
        Err(error) if error.downcast_ref::<CallError>().is_some_and(cannot_count) => Ok(keys),
        Err(error) => Err(error),
    }
}

/// Nodes of the first release cannot count, and nobody counts an ended log that is not served.
fn cannot_count(error: &CallError) -> bool {
    matches!(error, CallError::Refused(_)) || error.has_reason(proofline_proto::Reason::LogNotHere)
}

async fn read_pages(
    query: v1::WalkQuery,
    purpose: String,
    connection: &Connection,
    mut read: impl FnMut(&LogEntry),
    mut each: impl FnMut(&ResultPage<'_>) -> Result<()>,
) -> Result<QueryResult> {
    let access = v1::TraceLineageRequest {
        question: None,
        kind: v1::AccessKind::Lineage.into(),
        purpose,
        page_entries: PAGE_ENTRIES,
    };
    let held_before = connection.held_sizes()?;
    let mut walk = connection
        .client
        .walk(connection.policy()?, query, access)
        .await?;

    let mut origins = BTreeMap::new();
    let mut compared = Vec::new();
    while let Some(page) = walk.next().await? {
        let note = match page {
            WalkPage::Opening(traced) | WalkPage::Lists(traced) => {
                traced.verified.entries().for_each(&mut read);
                traced.page.checkpoint
            }
            WalkPage::Result(verified, exact) => {
                each(&ResultPage {
                    verified: &verified,
                    exact: &exact,
                    origins: &origins,
                })?;
                continue;
            }
        };
        if note == compared {
            continue;
        }

        // The first part of each log fixes its window: only that one must be under the newest
        // checkpoint.
        let Checkpoint { origin, size, .. } = Checkpoint::parse_note(&note)?;
        if origins
            .insert(logs::log_of(size.0), origin.to_string())
            .is_none()
        {
            connection.compare_newest(&note, &held_before).await?;
        } else {
            connection.compare(&note).await?;
        }
        compared = note;
    }

    let mut walk = walk.finish().context("the ledger's answer has no page")?;
    if let Some(log) = walk.missing_log {
        connection.skip_log(log);
    }
    walk.segments.retain(LogSegment::is_one_of_several);
    let reports = connection.client.loss_reports_of(&walk).await?;

    Ok(QueryResult {
        summary: walk.summary,
        segments: walk.segments,
        gap: walk.gap,
        depth_note: walk.depth_note,
        reported_losses: reports.iter().map(reported_loss).collect(),
        other_issuers: Vec::new(),
    })
}

/// Returns the verified entries that carry one of the keys, in log order. Without keys, every entry
/// of the window.
pub async fn entries(
    keys: Vec<v1::Key>,
    window: &Window,
    connection: &Connection,
) -> Result<(Vec<LogEntry>, QueryResult)> {
    entries_of_query(window.entries_of(keys), window, connection).await
}

/// Like [`entries`], for any number of them.
pub(crate) async fn spooled_entries(
    keys: Vec<v1::Key>,
    window: &Window,
    connection: &Connection,
) -> Result<(SpooledEntries, QueryResult)> {
    let mut entries = SpooledEntries::default();
    let walk = walk_of(window.entries_of(keys));
    let result = trace(walk, window.purpose.clone(), connection, |page| {
        page.for_each(|entry, exact| entries.push(entry, exact))
    });
    let result = result.await?;
    Ok((entries, result))
}

/// Passes the entries of the window that carry one of the keys to `read`, in log order.
pub(crate) async fn read_listed<T>(
    keys: Vec<v1::Key>,
    window: &Window,
    connection: &Connection,
    read: impl FnOnce(&mut dyn Iterator<Item = LogEntry>) -> T,
) -> Result<(T, QueryResult)> {
    // Only a query by keys goes on without an ended log by itself.
    let mut window = window.clone();
    let (entries, result) = loop {
        let read = spooled_entries(keys.clone(), &window, connection).await;
        let missing = read.as_ref().err().and_then(unserved_log);
        let Some(log) = missing.filter(|log| *log < connection.client.newest_log()) else {
            break read?;
        };

        let after = logs::first(log + 1);
        if matches!(window.from, Some(WindowBound::Index(from)) if from >= after)
            || matches!(window.to, Some(WindowBound::Index(to)) if to <= after)
        {
            break read?;
        }
        connection.skip_log(log);
        window.from = Some(WindowBound::Index(after));
    };
    let query = &result.summary.question;
    let starts: BTreeSet<_> = query.starts.iter().cloned().collect();
    let is_listed = |entry: &LogEntry| {
        starts.is_empty() || !EntryKeys::from_entry(entry).carried.is_disjoint(&starts)
    };
    let value = entries.read(&(query.from.0..query.to.0), |all| {
        read(&mut all.filter(is_listed))
    })?;
    Ok((value, result))
}

/// Returns the verified entries of a query, in log order. `window` gives the query's purpose.
pub async fn entries_of_query(
    query: v1::LineageQuestion,
    window: &Window,
    connection: &Connection,
) -> Result<(Vec<LogEntry>, QueryResult)> {
    let mut entries = Vec::new();
    let result = trace(
        walk_of(query),
        window.purpose.clone(),
        connection,
        |traced| {
            entries.extend(traced.verified.entries().cloned());
            Ok(())
        },
    )
    .await?;

    entries.sort_by_key(|entry| entry.index);
    Ok((entries, result))
}

/// Everything that some keys lead to.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BlastRadius {
    /// The distinct ids of each kind: `session`, `agent`, `resource` and so on.
    #[serde(serialize_with = "by_dimension_name")]
    #[schemars(with = "BTreeMap<String, BTreeSet<String>>")]
    pub reached: BTreeMap<Dimension, BTreeSet<String>>,
    /// The resources, systems, servers and tools that only denied or waiting calls name. They are
    /// not among the reached ones.
    #[serde(serialize_with = "by_dimension_name")]
    #[schemars(with = "BTreeMap<String, BTreeSet<String>>")]
    pub blocked: BTreeMap<Dimension, BTreeSet<String>>,
    /// The records that outcomes and data accesses report, also despite a block. Each call counts once.
    pub records: Decimal,
    /// The money that outcomes report as paid, in minor units. It adds up different currencies,
    /// which `paid` keeps apart.
    pub amount_minor: Decimal,
    /// The currency of that money. Null if the outcomes name none, or several.
    pub currency: Option<String>,
    /// The minor units that were paid in each currency. The key is empty for amounts without one.
    pub paid: BTreeMap<String, Decimal>,
    /// Whether these totals are lower bounds, because reports that the ledger did not link may be one
    /// call or two. Each session then counts by the reporter that saw most.
    pub at_least: bool,
    /// Those of the records that denied or held calls reached.
    pub records_despite_block: Decimal,
    /// The same for `paid`.
    pub paid_despite_block: BTreeMap<String, Decimal>,
    pub summary: QueryResult,
}

fn by_dimension_name<S: Serializer>(
    reached: &BTreeMap<Dimension, BTreeSet<String>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(
        reached
            .iter()
            .map(|(dimension, values)| (dimension_name(*dimension), values)),
    )
}

/// Follows keys as deep as a query may go.
pub async fn blast_radius(
    starts: Vec<v1::Key>,
    direction: LineageDirection,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<BlastRadius>> {
    let query = walk_of(window.query(starts, direction, DEPTH_MAX));
    blast_radius_of(query, &window.purpose, connection, |_| ()).await
}

pub(crate) async fn blast_radius_of(
    query: v1::WalkQuery,
    purpose: &str,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<WithBasis<BlastRadius>> {
    let mut builder = BlastRadiusBuilder::default();
    let summary = trace(query, purpose.to_owned(), connection, |page| {
        builder.add_page(page.verified);
        page.verified.entries().for_each(&mut each);
        Ok(())
    })
    .await?;

    Ok(WithBasis {
        basis: summary.basis(),
        value: builder.finish(summary),
    })
}

/// Accumulates a [`BlastRadius`] from the pages of a walk.
#[derive(Default)]
struct BlastRadiusBuilder {
    /// The keys that the entries name. The walk also passes through those of other times.
    named: BTreeSet<EntryKey>,
    reached: BTreeMap<Dimension, BTreeSet<String>>,
    tally: QuantityTally,
    attempts: Attempts,
}

impl BlastRadiusBuilder {
    fn add_page(&mut self, page: &VerifiedPage) {
        for found in &page.found {
            self.add_entry(&found.entry);
        }

        for node in page
            .nodes
            .iter()
            .filter(|it| it.distance == 0 || self.named.contains(&it.key))
        {
            self.reached
                .entry(node.key.dimension)
                .or_default()
                .insert(node.key.value.clone());
        }
    }

    fn add_entry(&mut self, entry: &LogEntry) {
        let keys = EntryKeys::from_entry(entry);
        self.named.extend(keys.carried.iter().cloned());
        self.tally.add(entry);
        self.attempts.add(entry, &keys);

        // A downward query visits neither the agents that acted nor their own credentials.
        let agent = entry
            .event
            .as_ref()
            .and_then(v1::Event::agent)
            .map(|agent| agent.agent_id.clone());
        self.reached
            .entry(Dimension::Agent)
            .or_default()
            .extend(agent.filter(|id| !id.is_empty()));
        self.reached
            .entry(Dimension::Credential)
            .or_default()
            .extend(entry.credential_id().map(str::to_owned));
    }

    fn finish(self, summary: QueryResult) -> BlastRadius {
        let mut reached = self.reached;
        let blocked = self.attempts.blocked(self.tally.calls());
        for (dimension, values) in &blocked {
            for value in values {
                reached.entry(*dimension).or_default().remove(value);
            }
        }
        reached.retain(|_, values| !values.is_empty());

        let totals = self.tally.totals();
        let total = totals.in_minor_units();
        let despite_block = self.tally.despite_block();
        let by_currency = |totals: Totals| {
            let code =
                |currency: Option<Currency>| currency.map_or_else(String::new, |it| it.to_string());
            totals
                .paid
                .into_iter()
                .map(|(currency, minor)| (code(currency), minor.into()))
                .collect()
        };
        BlastRadius {
            reached,
            blocked,
            records: total.records.into(),
            amount_minor: total.amount_minor.into(),
            currency: total.currency.map(|currency| currency.to_string()),
            paid: by_currency(totals),
            at_least: self.tally.is_lower_bound(),
            records_despite_block: despite_block.records.into(),
            paid_despite_block: by_currency(despite_block),
            summary,
        }
    }
}

/// Counts the entries of each key in all logs, and separately those since a time. The log does not
/// record this.
pub async fn count(
    keys: &[v1::Key],
    since_unix_ns: u64,
    connection: &Connection,
) -> Result<WithBasis<Vec<v1::KeyCount>>> {
    Ok(connection.reported(connection.count_keys(keys, since_unix_ns).await?))
}

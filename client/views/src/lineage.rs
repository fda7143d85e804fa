//! Lineage queries: the entries that keys lead to, verified page by page, with a proof that none is
//! left out.

mod blocked;
mod bystanders;
mod live;
mod query;
mod result;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use proofline_client::{CallError, TracedPage};
use proofline_proto::{
    cut, logs,
    v1::{self, Dimension, LineageDirection},
};
use proofline_verifier::{
    Checkpoint, CutResources, DEPTH_MAX, EntryIndex, EntryKeys, LogEnd, LogEntry, LogSegment,
    VerifiedPage,
    describe::{QuantityTally, reported_loss},
    dimension_name,
};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use self::bystanders::CredentialLeaves;
pub(crate) use self::bystanders::InstanceFilter;
pub use self::{
    blocked::Attempts,
    bystanders::{default_export_scope, for_export},
    live::{KeyUsage, LiveLineage, ProofStatus, SessionNode},
    query::{Window, WindowBound, key, principal_key, target_key},
    result::{Completeness, LineageLine, QueryResult, QuerySummary},
};
use crate::{basis::WithBasis, connection::Connection, entry::session_of, json::Decimal, names};

const PAGE_ENTRIES: u32 = 500;

/// Passes the verified entries of any number of keys to `each`.
pub(crate) async fn each_entry(
    keys: &[v1::Key],
    window: &Window,
    connection: &Connection,
    mut each: impl FnMut(&proofline_verifier::LogEntry),
) -> Result<Vec<QueryResult>> {
    let mut results = Vec::new();
    for starts in keys.chunks(proofline_verifier::STARTS_MAX) {
        let result = trace(
            window.entries_of(starts.to_vec()),
            window.purpose.clone(),
            connection,
            |page, _| {
                page.verified
                    .found
                    .iter()
                    .for_each(|found| each(&found.entry));
                Ok(())
            },
        );
        results.push(result.await?);
    }
    Ok(results)
}

/// Runs a query. Each page goes to `each`, with the origin of its log, once it is verified and its
/// checkpoint is consistent with the stored one. The log records the query and its purpose.
pub async fn trace(
    query: v1::LineageQuestion,
    purpose: String,
    connection: &Connection,
    mut each: impl FnMut(&TracedPage, &str) -> Result<()>,
) -> Result<QueryResult> {
    let purpose = names::query_purpose(&query, &purpose, connection)?;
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
    let mut count = |traced: &TracedPage| {
        for found in &traced.verified.found {
            cut.add(&found.entry);
        }
    };

    let result = read_pages(query, purpose.clone(), connection, |traced, origin| {
        count(traced);
        each(traced, origin)
    })
    .await?;
    if !cut_query.starts.is_empty() {
        read_pages(cut_query, purpose, connection, |traced, _| {
            count(traced);
            Ok(())
        })
        .await?;
    }

    let mut other_issuers = Vec::new();
    for (tenant, keys) in people {
        let keys: Vec<_> = keys.iter().map(String::as_str).collect();
        other_issuers.extend(names::other_issuers(&tenant, &keys, connection).await);
    }

    Ok(QueryResult {
        resource_gap: cut.gap(&result.summary.question),
        other_issuers,
        ..result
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
    let tenants: BTreeSet<_> = affected.map(|start| start.tenant_id.as_str()).collect();
    let mut keys: Vec<_> = tenants
        .into_iter()
        .map(|tenant| key(tenant, Dimension::System, cut::SYSTEM))
        .collect();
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
    matches!(error, CallError::Refused(_))
        || error
            .refusal()
            .is_some_and(|refusal| refusal.reason == proofline_proto::Reason::LogNotHere)
}

async fn read_pages(
    mut query: v1::LineageQuestion,
    purpose: String,
    connection: &Connection,
    mut each: impl FnMut(&TracedPage, &str) -> Result<()>,
) -> Result<QueryResult> {
    let mut leaves = CredentialLeaves::split_from(&mut query);
    let request = v1::TraceLineageRequest {
        question: Some(query),
        kind: v1::AccessKind::Lineage.into(),
        purpose,
        page_entries: PAGE_ENTRIES,
    };
    let held_before = connection.held_sizes()?;
    let mut pages = connection
        .client
        .trace(connection.policy()?, request)
        .await?;

    let mut seen_logs = BTreeSet::new();
    let mut origin = connection.profile.origin.clone();
    while let Some(mut traced) = pages.next().await? {
        let log = logs::note_size(&traced.page.checkpoint).map_or(0, logs::log_of);
        // The first part of each log fixes its window: only that one must be under the newest
        // checkpoint.
        if seen_logs.insert(log) {
            connection
                .compare_newest(&traced.page.checkpoint, &held_before)
                .await?;
        } else if traced.page.number == 0 {
            connection.compare(&traced.page.checkpoint).await?;
        }

        if traced.page.number == 0 {
            origin = Checkpoint::parse_note(&traced.page.checkpoint)?
                .origin
                .to_string();
        }
        if let Some(leaves) = &mut leaves {
            leaves.add_to(&mut traced.verified);
        }
        each(&traced, &origin)?;
    }

    let segments: Vec<_> = pages
        .stretches()
        .iter()
        .filter(|segment| segment.is_one_of_several())
        .cloned()
        .collect();
    let summary = pages.finish().context("the ledger's answer has no page")?;

    let ends = segments
        .iter()
        .filter_map(LogSegment::passed_end)
        .filter(LogEnd::is_loss);
    let lost: Vec<_> = ends.map(|end| logs::log_of(end.size().0)).collect();
    let reports = if lost.is_empty() {
        Vec::new()
    } else {
        connection
            .client
            .loss_reports_for(&summary.question.to_message())
            .await?
    };
    let reported_losses = reports
        .iter()
        .filter(|report| lost.contains(&report.log))
        .map(reported_loss)
        .collect();

    Ok(QueryResult {
        summary,
        segments,
        resource_gap: None,
        reported_losses,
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

/// Returns the verified entries of a query, in log order. `window` gives the query's purpose.
pub async fn entries_of_query(
    query: v1::LineageQuestion,
    window: &Window,
    connection: &Connection,
) -> Result<(Vec<LogEntry>, QueryResult)> {
    let mut entries = Vec::new();
    let result = trace(query, window.purpose.clone(), connection, |traced, _| {
        entries.extend(
            traced
                .verified
                .found
                .iter()
                .map(|found| found.entry.clone()),
        );
        Ok(())
    })
    .await?;

    entries.sort_by_key(|entry| entry.index);
    entries.dedup_by_key(|entry| entry.index);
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
    /// The records that outcomes and data accesses report. Where several reporters saw a session,
    /// the one that saw most counts.
    pub records: Decimal,
    /// The money that outcomes report as paid, in minor units. It adds up different currencies,
    /// which `paid` keeps apart.
    pub amount_minor: Decimal,
    /// The currency of that money. Null if the outcomes name none, or several.
    pub currency: Option<String>,
    /// The minor units that were paid in each currency. The key is empty for amounts without one.
    pub paid: BTreeMap<String, Decimal>,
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
    narrowed_blast_radius(
        starts,
        &InstanceFilter::default(),
        direction,
        window,
        connection,
    )
    .await
}

/// Like [`blast_radius`], where some of the starts are agents that stand for their instances.
pub(crate) async fn narrowed_blast_radius(
    starts: Vec<v1::Key>,
    filter: &InstanceFilter,
    direction: LineageDirection,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<BlastRadius>> {
    let start_session = match (starts.as_slice(), direction) {
        ([start], LineageDirection::Down) if start.dimension() == Dimension::Session => {
            Some(start.value.clone())
        }
        _ => None,
    };
    let mut builder = BlastRadiusBuilder {
        start_session,
        ..BlastRadiusBuilder::default()
    };

    // What belongs to an instance is known only after the last page.
    let mut deferred = Vec::new();
    let query = window.query(starts, direction, DEPTH_MAX);
    let summary = trace(query, window.purpose.clone(), connection, |traced, _| {
        if filter.instances.is_empty() {
            builder.add_page(&traced.verified);
        } else {
            deferred.push(traced.verified.clone());
        }
        Ok(())
    })
    .await?;

    filter.narrow(&mut deferred, window);
    deferred.iter().for_each(|page| builder.add_page(page));

    Ok(WithBasis {
        basis: summary.basis(),
        value: builder.finish(summary),
    })
}

/// Accumulates a [`BlastRadius`] from the pages of a query.
///
/// A credential also leads to the runs that used it earlier, which a session cannot have reached.
/// So if the query goes down from one session, keys that only earlier entries name are left out.
#[derive(Default)]
struct BlastRadiusBuilder {
    start_session: Option<String>,
    /// The first entry of `start_session`. A start key's entries come first in the result.
    session_began: Option<EntryIndex>,
    /// The keys that entries before `session_began` name.
    early_keys: BTreeSet<(Dimension, String)>,
    /// The keys that all other entries name.
    late_keys: BTreeSet<(Dimension, String)>,
    counted: BTreeSet<EntryIndex>,
    reached: BTreeMap<Dimension, BTreeSet<String>>,
    tally: QuantityTally,
    attempts: Attempts,
}

impl BlastRadiusBuilder {
    fn add_page(&mut self, page: &VerifiedPage) {
        let entries: Vec<_> = page
            .found
            .iter()
            .map(|found| &found.entry)
            .filter(|entry| self.counted.insert(entry.index))
            .collect();

        let own = entries
            .iter()
            .filter(|entry| Some(session_of(entry)) == self.start_session.as_deref());
        self.session_began = own.map(|entry| entry.index).chain(self.session_began).min();

        for entry in entries {
            self.add_entry(entry);
        }
        for node in &page.nodes {
            self.reached
                .entry(node.key.dimension)
                .or_default()
                .insert(node.key.value.clone());
        }
    }

    fn add_entry(&mut self, entry: &LogEntry) {
        let keys = EntryKeys::of(entry);
        let named = keys
            .carried
            .iter()
            .chain(&keys.down)
            .map(|key| (key.dimension, key.value.clone()));
        if self.session_began.is_some_and(|began| entry.index < began) {
            self.early_keys.extend(named);
            return;
        }

        self.late_keys.extend(named);
        self.tally.add(entry);
        self.attempts.add(entry, &keys);

        // A downward query does not visit agents, so take those that acted from the entries.
        let agent = entry
            .event
            .as_ref()
            .and_then(|event| event.attribution.as_ref()?.agent.as_ref())
            .map(|agent| agent.agent_id.clone());
        self.reached
            .entry(Dimension::Agent)
            .or_default()
            .extend(agent.filter(|id| !id.is_empty()));
    }

    fn finish(self, summary: QueryResult) -> BlastRadius {
        let mut reached = self.reached;
        for (dimension, value) in self.early_keys.difference(&self.late_keys) {
            reached.entry(*dimension).or_default().remove(value);
        }

        let blocked = self.attempts.blocked();
        for (dimension, values) in &blocked {
            for value in values {
                reached.entry(*dimension).or_default().remove(value);
            }
        }
        reached.retain(|_, values| !values.is_empty());

        let totals = self.tally.totals();
        let total = totals.in_minor_units();
        let paid = totals.paid.into_iter().map(|(currency, minor)| {
            let code = currency.map_or_else(String::new, |currency| currency.to_string());
            (code, minor.into())
        });
        BlastRadius {
            reached,
            blocked,
            records: total.records.into(),
            amount_minor: total.amount_minor.into(),
            currency: total.currency.map(|currency| currency.to_string()),
            paid: paid.collect(),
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

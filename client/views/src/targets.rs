//! What the targets' own logs say. Runs the verifier's reconciliation against a ledger, for every
//! view that shows it.

mod losses;
mod report;

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::{
    LogEntry,
    model::targets::{CLOCK_SKEW_NS, Lookup, Reconciler, Source, SourceTally, TargetRecord},
};

use self::losses::Losses;
pub use self::report::{
    CreatedCredential, RefusedIntent, TargetAccess, TargetReport, TargetSource,
};
use crate::{
    collector,
    connection::Connection,
    error::could_not_check,
    lineage::{self, Completeness, QueryResult, Window, WindowBound},
    names,
};
pub use proofline_verifier::model::targets::{AccessClass, INTENT_WINDOW_S, is_report};

/// A view about some agents reads up to this many records of everybody.
const RECORDS_MAX: u64 = 100_000;
/// How far before a collector's last entry its silent sources are looked for, in entries.
const LOOK_BACK: u64 = 10_000;

/// A reconciliation of what a tenant's collectors have reported for targets.
pub(crate) struct TargetQuery<'a> {
    pub(crate) tenant: &'a str,
    /// Selects the records by their commit. Their calls may be anywhere in the log.
    pub(crate) window: Window,
    pub(crate) reconciler: Reconciler,
    /// Leads to the records that matter most, if the window has too many.
    pub(crate) fallback: Option<v1::WalkQuery>,
    pub(crate) connection: &'a Connection,
}

/// Returns the keys of the collectors that may report for a target, revoked ones included.
pub async fn collectors(tenant: &str, connection: &Connection) -> Result<Vec<v1::Key>> {
    let list = collector::list(Some(tenant), connection).await?;
    let of_targets = list.registrations().filter(|it| {
        it.vantages()
            .any(|vantage| vantage == v1::Vantage::TargetObserved)
    });
    Ok(of_targets.map(collector::key).collect())
}

impl<'a> TargetQuery<'a> {
    /// Selects all records of what has happened since a time.
    pub(crate) fn since(
        unix_ns: u64,
        tenant: &'a str,
        purpose: &str,
        connection: &'a Connection,
    ) -> Self {
        let window = Window {
            from: Some(WindowBound::UnixNs(unix_ns.saturating_sub(CLOCK_SKEW_NS))),
            to: None,
            purpose: purpose.to_owned(),
        };
        Self {
            tenant,
            window,
            reconciler: Reconciler::default(),
            fallback: None,
            connection,
        }
    }

    /// Runs it for a view that is useful without it, so a failed read is only a gap. `None` if no
    /// collector reports for a target.
    pub(crate) async fn run_if_any(
        self,
        containments: impl Future<Output = Result<Vec<v1::ContainmentSummary>>>,
    ) -> Result<Option<TargetReport>> {
        let report = async {
            let collectors = collectors(self.tenant, self.connection).await?;
            if collectors.is_empty() {
                return Ok(None);
            }
            self.run(&collectors, containments, || ()).await.map(Some)
        };

        match Box::pin(report).await {
            Err(error)
                if crate::error::kind(&error) != proofline_client::ErrorKind::ProvenWrong =>
            {
                Ok(Some(TargetReport::unchecked(could_not_check(
                    "the targets' logs",
                    &error,
                ))))
            }
            result => result,
        }
    }

    /// `progress` is called for each entry.
    pub(crate) async fn run(
        mut self,
        collectors: &[v1::Key],
        containments: impl Future<Output = Result<Vec<v1::ContainmentSummary>>>,
        progress: impl Fn(),
    ) -> Result<TargetReport> {
        let (selection, other_gap) = self.select(collectors, &progress).await?;
        let record_gap =
            (selection.completeness() != Completeness::Complete).then(|| selection.detail());
        let mut summaries = vec![selection];

        let mut call_gap = None;
        for lookup in Lookup::ALL {
            let Some(query) = self.reconciler.query(lookup, self.tenant) else {
                continue;
            };
            let add = |entry: &LogEntry| {
                progress();
                self.reconciler.add(entry);
            };
            let result =
                lineage::each_read(query, &self.window.purpose, self.connection, add).await?;

            let is_decided = result.completeness() == Completeness::Complete
                || Losses::known(self.connection).is_conclusive(
                    lookup,
                    &result.summary.extent,
                    result.gap.as_deref(),
                );
            if !is_decided && call_gap.is_none() {
                call_gap = Some(result.detail());
            }
            summaries.push(result);
        }
        let call_gap = call_gap.or_else(|| self.gap_of_lost_tokens());

        let mut sources = self.reconciler.sources();
        for collector in collectors {
            self.add_earlier_sources(collector, &mut sources).await?;
        }

        // Fetched last, so that none is missing which began before a record.
        let mut containments = containments.await?;
        for containment in &mut containments {
            self.add_digests(&mut containment.targets);
        }

        let accesses = self.reconciler.accesses(&containments);
        let credentials = self.reconciler.created_credentials();
        Ok(TargetReport {
            sources: sources.0.into_iter().map(TargetSource::new).collect(),
            accesses: accesses.into_iter().map(TargetAccess::new).collect(),
            created_credentials: credentials
                .into_iter()
                .map(CreatedCredential::new)
                .collect(),
            lacks_calls: call_gap.is_some(),
            gap: record_gap.or(call_gap).or(other_gap),
            summaries,
        })
    }

    fn gap_of_lost_tokens(&self) -> Option<String> {
        let losses = Losses::known(self.connection);
        let mut tokens = self.reconciler.unknown_tokens().into_iter();
        tokens.find_map(|token| losses.gap_of_token(token))
    }

    /// A containment of a credential also covers the records that have its digest.
    fn add_digests(&self, covered: &mut Vec<v1::Target>) {
        let digests: Vec<_> = covered
            .iter()
            .filter(|it| it.kind() == v1::TargetKind::Credential)
            .filter_map(|it| {
                let id = names::credential_digest(self.tenant, &it.id, self.connection)?;
                Some(v1::Target { id, ..it.clone() })
            })
            .collect();
        covered.extend(digests);
    }

    /// Reads the records. Also returns why some may be missing although the query is complete.
    async fn select(
        &mut self,
        collectors: &[v1::Key],
        progress: impl Fn(),
    ) -> Result<(QueryResult, Option<String>)> {
        let mut walk = lineage::walk_of(self.window.entries_of(collectors.to_vec()));
        let mut gap = None;

        // Nobody counts a log that is not served. The walk says if it needs that one.
        if let (Some(fallback), Some(WindowBound::UnixNs(since))) =
            (self.fallback.take(), self.window.from)
            && let Ok(counts) = self.connection.count_keys(collectors, since).await
            && counts.iter().map(|it| it.recent).sum::<u64>() > RECORDS_MAX
        {
            walk = fallback;
            gap = Some(format!(
                "targets have reported more than {RECORDS_MAX} records since, so only those that \
                 tokens lead to were read. `proofline review unasked` reads all"
            ));
        }

        let mut rejected = Vec::new();
        let result = lineage::trace(walk, self.window.purpose.clone(), self.connection, |page| {
            for found in &page.verified.found {
                progress();
                self.reconciler.select(&found.entry);
                if matches!(&found.entry.body, v1::entry_core::Body::Rejection(it) if it.is_gap()) {
                    rejected.push(found.entry.index);
                }
            }
            Ok(())
        })
        .await?;

        let of_rejected = rejected.first().map(|first| {
            format!(
                "the ledger rejected {} of the targets' events; `proofline log show {first}` \
                 shows the first",
                rejected.len()
            )
        });
        Ok((result, gap.or(of_rejected)))
    }

    /// A source that has fallen silent matters most, so the collector's last entries are read.
    async fn add_earlier_sources(
        &self,
        collector: &v1::Key,
        sources: &mut SourceTally,
    ) -> Result<()> {
        let keys = std::slice::from_ref(collector);
        let counts = self.connection.count_keys(keys, 0).await;

        if let Ok([count]) = counts.as_deref()
            && self.window.from.is_some()
        {
            let is_short = count.entries <= LOOK_BACK;
            let from = count
                .last_index
                .saturating_sub(LOOK_BACK)
                .max(proofline_proto::logs::start(count.last_index));
            let window = Window {
                from: (!is_short).then_some(WindowBound::Index(from)),
                to: None,
                purpose: self.window.purpose.clone(),
            };

            let add = |entry: &LogEntry| {
                TargetRecord::all_of(entry)
                    .iter()
                    .for_each(|it| sources.add(it))
            };
            lineage::each_entry(keys, &window, self.connection, add).await?;
        }

        if !sources.has_collector(&collector.value) {
            sources.0.insert(
                Source {
                    collector: collector.value.clone(),
                    ..Source::default()
                },
                0,
            );
        }
        Ok(())
    }
}

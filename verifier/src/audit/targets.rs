//! What targets recorded in the period of a pack, reconciled from the further lists of its file.
//! Every byte of these tables is part of layout 3.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::Moment;
use proofline_proofs::internal::{MissingList, ProvenLists, WalkResult};
use proofline_proto::v1::{self, Dimension, Vantage, entry_core::Body};

use super::tables::{RanRow, Table, optional, time, words};
use super::{Audit, Difference};
use crate::control::Topic;
use crate::model::call::{self, BlockedCall};
use crate::model::targets::{
    AccessClass, Lookup, ReconciledAccess, Reconciler, Source, SourceTally,
};
use crate::model::{Quantities, released::CallTally};

/// Finds a blocked call by its first report.
type BlockedLookup<'a> = &'a dyn Fn(u64) -> Option<BlockedCall>;

#[derive(Clone, Debug, Default)]
pub(super) struct TargetLogs {
    /// The collectors that may report for targets, and whether each may report for agents too. The
    /// list of such a one would put all its events into the file.
    collectors: BTreeMap<String, bool>,
    sources: SourceTally,
    pub(super) accesses: Vec<ReconciledAccess>,
    /// The number of blocked calls whose run only these accesses show.
    pub(super) unreported_runs: usize,
    pub(super) has_gap: bool,
}

impl TargetLogs {
    pub(super) fn add_collector(&mut self, registration: &v1::RegisterCollector) {
        let has = |vantage| registration.vantages().any(|it| it == vantage);
        if has(Vantage::TargetObserved) {
            let is_shared = has(Vantage::GatewayObserved) || has(Vantage::SelfReported);
            *self
                .collectors
                .entry(registration.collector_id.clone())
                .or_default() |= is_shared;
        }
    }

    pub(super) fn tables(&self) -> [Table; 2] {
        [self.source_table(), self.access_table()]
    }

    fn source_table(&self) -> Table {
        let mut sources = self.sources.0.clone();
        for id in self
            .collectors
            .keys()
            .filter(|id| !self.sources.has_collector(id))
        {
            sources.insert(
                Source {
                    collector: id.clone(),
                    ..Source::default()
                },
                0,
            );
        }

        let is_read = |source: &Source| self.collectors.get(&source.collector) == Some(&false);
        let count = |source: &Source, class: Option<AccessClass>| {
            let own = self
                .accesses
                .iter()
                .filter(|it| it.record.source == *source);
            let count = own
                .filter(|it| class.is_none_or(|class| it.class == class))
                .count();
            optional(is_read(source).then_some(count))
        };
        let extent = |source: &Source| match (is_read(source), self.has_gap) {
            (false, _) => "not read",
            (true, true) => "incomplete",
            (true, false) => "complete",
        };

        Table::new(
            "target-sources",
            sources,
            &[
                ("collector", &|(source, _)| source.collector.clone()),
                ("format", &|(source, _)| source.format.clone()),
                ("system", &|(source, _)| source.system.clone()),
                ("accesses", &|(source, _)| count(source, None)),
                ("confirmed", &|(source, _)| {
                    count(source, Some(AccessClass::Confirmed))
                }),
                ("newest_record", &|(_, unix_ns)| time(*unix_ns)),
                ("reconciled", &|(source, _)| extent(source).to_owned()),
            ],
        )
    }

    fn access_table(&self) -> Table {
        let mut rows: Vec<_> = self.accesses.iter().collect();
        rows.sort_by_key(|it| std::cmp::Reverse(it.class.severity()));
        let ids = |ids: &[u64]| {
            ids.iter()
                .map(u64::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        };

        Table::new(
            "target-accesses",
            rows,
            &[
                ("entry", &|it| it.record.index.to_string()),
                ("happened", &|it| time(it.record.unix_ns)),
                ("class", &|it| it.class.name().to_owned()),
                ("identity", &|it| it.record.identity.subject.clone()),
                ("credential", &|it| it.record.credential.clone()),
                ("verb", &|it| words(it.record.verb.label())),
                ("resource", &|it| it.record.resource.clone()),
                ("resource_named", &|it| {
                    if it.record.names_resource {
                        "yes"
                    } else {
                        "no"
                    }
                    .to_owned()
                }),
                ("status", &|it| words(it.record.status.label())),
                ("session", &|it| it.call_session.clone()),
                ("call_entry", &|it| optional(it.call)),
                ("blocked_entry", &|it| {
                    optional(it.blocked.as_ref().map(|(index, ..)| index))
                }),
                ("containments", &|it| ids(&it.containments)),
                ("uncertain", &|it| ids(&it.uncertain)),
            ],
        )
    }
}

/// A reconciliation over the lists so far.
struct TargetWalks {
    reconciler: Reconciler,
    /// Of each walk.
    missing: Vec<Vec<MissingList>>,
    has_gap: bool,
}

impl Default for TargetWalks {
    fn default() -> Self {
        Self {
            reconciler: Reconciler::for_audit_pack(),
            missing: Vec::new(),
            has_gap: false,
        }
    }
}

impl TargetWalks {
    fn add(&mut self, walk: Option<WalkResult>) {
        self.has_gap |= walk.as_ref().is_none_or(|it| it.gap().is_some());
        self.missing.extend(walk.map(|it| it.missing));
    }
}

impl Audit {
    pub(super) fn missing_for_targets(&self, lists: &ProvenLists) -> Vec<Vec<MissingList>> {
        self.walk_targets(lists).missing
    }

    pub(super) fn reconcile_targets(&mut self, lists: &ProvenLists) {
        let walks = self.walk_targets(lists);
        let containments: Vec<_> = self
            .containments
            .since(0)
            .map(|it| it.summary.clone())
            .collect();

        self.targets.accesses = walks.reconciler.accesses(&containments);
        self.targets.sources = walks.reconciler.sources();
        self.targets.has_gap = walks.has_gap;
    }

    /// Adds the blocked calls that a target served, unless an event of the period showed their run.
    pub(super) fn add_runs_at_targets(&mut self, blocked: BlockedLookup<'_>, lists: &ProvenLists) {
        let reported = self.calls.ran.iter().flat_map(|ran| &ran.call);
        let mut counted: BTreeSet<_> = reported.map(|it| it.first_report).collect();

        for access in &self.targets.accesses {
            if let Some(ran) = served_call(access, blocked, lists)
                && ran
                    .call
                    .as_ref()
                    .is_some_and(|it| counted.insert(it.first_report))
            {
                self.calls.ran.push(ran);
                self.targets.unreported_runs += 1;
            }
        }
        self.calls.ran.sort_by_key(|ran| ran.outcome);
    }

    fn reads_target_logs(&self) -> bool {
        let counts_runs = |topic: &Topic| matches!(topic, Topic::Refusals | Topic::Access);
        self.scope.pack
            || (self.has(Difference::TargetRunsInControls) && self.topics.iter().any(counts_runs))
    }

    /// Returns whether the file leaves out logs of targets that a pack would reconcile.
    pub(super) fn omits_target_logs(&self) -> bool {
        !self.reads_target_logs()
            && self.has(Difference::TargetLogs)
            && self.targets.collectors.values().any(|is_shared| !is_shared)
    }

    /// Returns whether the logs of targets may show more blocked calls that ran.
    pub(super) fn may_lack_runs_at_targets(&self) -> bool {
        self.targets.has_gap || self.omits_target_logs()
    }

    fn walk_targets(&self, lists: &ProvenLists) -> TargetWalks {
        let mut walks = TargetWalks::default();
        let collectors = self
            .targets
            .collectors
            .iter()
            .filter(|(_, is_shared)| !**is_shared);
        let starts: Vec<_> = collectors
            .map(|(id, _)| v1::Key {
                dimension: Dimension::Collector.into(),
                tenant_id: String::new(),
                value: id.clone(),
            })
            .collect();
        if starts.is_empty() || !self.reads_target_logs() {
            return walks;
        }

        let period = self.listed_period();
        let horizon = self.listed_size();
        let walk = |question| {
            lists
                .walk(&v1::WalkQuery {
                    question: Some(question),
                    horizon,
                    ..Default::default()
                })
                .ok()
        };
        let reports = walk(v1::LineageQuestion {
            starts,
            from_index: period.start.min(period.end),
            to_index: period.end,
            ..Default::default()
        });

        let mut has_rejection = false;
        for (entry, _) in lists.entries(0..horizon) {
            if reports
                .as_ref()
                .is_some_and(|it| it.shown.contains(&entry.index.0))
            {
                has_rejection |= matches!(&entry.body, Body::Rejection(it) if it.is_gap());
                walks.reconciler.select(&entry);
            }
            if entry
                .event
                .as_ref()
                .is_some_and(|it| it.tenant_id == self.query.tenant_id)
            {
                walks.reconciler.add(&entry);
            }
        }
        walks.add(reports);

        for lookup in Lookup::ALL {
            if let Some(query) = walks.reconciler.query(lookup, &self.query.tenant_id) {
                walks.add(walk(v1::LineageQuestion {
                    from_unix_ns: 0,
                    to_index: horizon,
                    ..query
                }));
            }
        }
        walks.has_gap |=
            has_rejection || self.proof.commitment.is_none() || self.lacks_earlier_log();
        walks
    }
}

/// Returns the run of the blocked call that asked for an access, if the target served it.
fn served_call(
    access: &ReconciledAccess,
    blocked: BlockedLookup<'_>,
    lists: &ProvenLists,
) -> Option<RanRow> {
    let record = &access.record;
    if !record.is_served() {
        return None;
    }

    let asked_by = blocked(access.blocked.as_ref()?.0)?;
    let (entry, _) = lists.entries(record.index..record.index + 1).next()?;

    // The quantities of an outcome may be those of other accesses.
    let body = call::event_body(&entry).filter(|_| call::outcome(&entry).is_none());
    Some(RanRow {
        call: Some(asked_by),
        outcome: Moment::from_entry(&entry),
        session: access.call_session.clone(),
        tally: CallTally::from_totals(body.map(Quantities::from_body).unwrap_or_default().into()),
    })
}

//! What the subjects of each incident and containment reached, by a walk over the file's lists.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;
use proofline_proofs::internal::{MissingList, ProvenLists, WalkResult, walk_of_subjects};
use proofline_proto::v1;

use super::{Audit, Difference};
use crate::control::Topic;
use crate::model::{self, Containment, Incident, QuantityTally, Reach, call};

/// The kind and the id of each subject, and the entry at which their reach ends.
type ReachKey = (BTreeSet<(i32, String)>, Option<u64>);

pub(super) type WalkedReaches = BTreeMap<ReachKey, WalkedReach>;

/// The subjects of some containments.
pub(super) struct ReachQuery<'a> {
    subjects: Vec<&'a v1::Target>,
    /// The last of them to be released, if that ends the reach.
    pub(super) released: Option<&'a Containment>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct WalkedReach {
    /// With [`Difference::ReachPeriods`], `allowed` is the total, and `despite_block` a part of it.
    pub(super) reach: Reach,
    pub(super) is_complete: bool,
    /// Reports that the ledger did not link may be one call or two, and no walk covers a halt.
    pub(super) is_lower_bound: bool,
}

impl ReachQuery<'_> {
    fn key(&self) -> ReachKey {
        let subjects = self.subjects.iter().map(|it| (it.kind, it.id.clone()));
        (subjects.collect(), self.end())
    }

    fn end(&self) -> Option<u64> {
        self.released.map(|it| it.summary.released_by_index)
    }
}

impl Audit {
    pub(super) fn incident_reach<'a>(&'a self, incident: &'a Incident) -> ReachQuery<'a> {
        let ids = incident.summary.containments.iter();
        self.containment_reach(ids.filter_map(|id| self.containments.get(*id)))
    }

    pub(super) fn containment_reach<'a>(
        &'a self,
        containments: impl IntoIterator<Item = &'a Containment>,
    ) -> ReachQuery<'a> {
        let containments = Vec::from_iter(containments);
        let released = model::last_release(containments.iter().map(|it| &it.summary));
        let count = if self.has(Difference::ReachOfEveryTarget) {
            usize::MAX
        } else {
            1
        };
        let begun = containments.iter().filter(|it| it.began.is_some());
        ReachQuery {
            subjects: begun
                .flat_map(|it| it.summary.targets.iter().take(count))
                .collect(),
            released: released
                .filter(|_| self.has(Difference::ReachPeriods))
                .and_then(|it| self.containments.get(it.containment_id)),
        }
    }

    pub(super) fn reach_of(&self, query: &ReachQuery<'_>) -> Option<Reach> {
        if self.has(Difference::StatedRelations) {
            self.walked(query).map(|walked| walked.reach.clone())
        } else {
            self.reach.reach(query.subjects.iter().copied())
        }
    }

    pub(super) fn walked(&self, query: &ReachQuery<'_>) -> Option<&WalkedReach> {
        self.reaches.get(&query.key())
    }

    pub(super) fn has_whole_reaches(&self) -> bool {
        self.reaches.values().all(|walked| walked.is_complete)
    }

    pub(super) fn missing_for_reaches(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let queries = self.reach_queries();
        let walks = queries.iter().filter_map(|query| self.walk(query, lists));
        walks.flat_map(|walk| walk.missing).collect()
    }

    pub(super) fn walk_reaches(&mut self, lists: &ProvenLists) {
        let walked = self.reach_queries().into_iter().filter_map(|query| {
            walk_of_subjects(query.subjects.iter().copied())?;

            // A walk that failed is incomplete.
            let walk = self.walk(&query, lists);
            let mut reach = walk.map_or_else(WalkedReach::default, |walk| self.tally(&walk, lists));

            let has_halt = query
                .subjects
                .iter()
                .any(|it| it.kind() == v1::TargetKind::Tenant);
            reach.is_lower_bound |= has_halt && self.has(Difference::ReachOfEveryTarget);
            Some((query.key(), reach))
        });
        self.reaches = walked.collect();
    }

    fn tally(&self, walk: &WalkResult, lists: &ProvenLists) -> WalkedReach {
        let entries = walk
            .shown
            .iter()
            .flat_map(|index| lists.entries(*index..index + 1))
            .map(|(entry, _)| entry);
        let is_complete = walk.gap().is_none() && self.proof.commitment.is_some();
        if !self.has(Difference::CallFold) {
            return WalkedReach {
                reach: self.tally_reach(entries, &self.relations.despite_block),
                is_complete,
                is_lower_bound: false,
            };
        }

        let mut tally = if self.has(Difference::WholeCalls) {
            QuantityTally::default()
        } else {
            QuantityTally::for_layout_5()
        };
        let mut lacks_report = false;
        for entry in entries {
            tally.add(&entry);
            lacks_report |= self.has(Difference::RejectionsInReach) && self.may_lack_report(&entry);
        }
        WalkedReach {
            reach: Reach {
                allowed: tally.totals(),
                despite_block: tally.despite_block(),
            },
            is_complete,
            is_lower_bound: tally.is_lower_bound() || lacks_report,
        }
    }

    /// Returns whether the ledger has later rejected an event of an entry's session, or of an unknown one.
    /// A file without the gaps cannot rule that out.
    fn may_lack_report(&self, entry: &LogEntry) -> bool {
        !self.topics.contains(&Topic::Gaps)
            || self.gaps.iter().any(|gap| {
                (gap.sessions.contains(call::session_id(entry)) || gap.sessions.contains(""))
                    && gap.from_unix_ns.max(gap.to_unix_ns) >= entry.committed_unix_ns
            })
    }

    /// Returns a query for each incident and each containment that the tables show.
    fn reach_queries(&self) -> Vec<ReachQuery<'_>> {
        let mut queries = Vec::new();
        if self.topics.contains(&Topic::Incidents) {
            let open = self.open_incidents().into_iter();
            queries.extend(open.map(|it| self.incident_reach(it)));
        }
        if self.topics.contains(&Topic::Containments) {
            let in_force = self.containments.since(self.proof.context.start.index);
            queries.extend(in_force.map(|it| self.containment_reach([it])));
        }
        queries
    }

    /// The outcomes of its calls count until the period ends, also after a release.
    fn walk(&self, query: &ReachQuery<'_>, lists: &ProvenLists) -> Option<WalkResult> {
        let mut walk = walk_of_subjects(query.subjects.iter().copied())?;
        walk.horizon = self.listed_period().end;
        walk.question.as_mut()?.to_index =
            query.end().map_or(walk.horizon, |it| it.min(walk.horizon));
        lists.walk(&walk).ok()
    }
}

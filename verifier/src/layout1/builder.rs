//! Builds an audit from the entries of a verified record, in log order.

use proofline_proofs::{
    Activity, EntryIndex, EntryKinds, LogEntry, Placement, RecordProof, Unproven, action_of,
};
use proofline_proto::v1::{self, EntryKind, command::Action, entry_core::Body};
use prost::bytes::Bytes;

use super::agents::Agents;
use super::approvals::Approvals;
use super::calls::{Calls, rule_findings};
use super::changes::Changes;
use super::contents::{Audit, Tables};
use super::control::{Control, Topic};
use super::excerpt::PayloadReader;
use super::gaps::Gaps;
use super::responses::Responses;
use super::rules::RuleHistory;
use super::sample::Sessions;

#[derive(Debug)]
pub(crate) struct AuditBuilder {
    scope: v1::AuditScope,
    query: v1::TenantQuery,
    controls: Vec<Control>,
    topics: Vec<Topic>,
    proof: RecordProof,
    rules: RuleHistory,
    agents: Agents,
    approvals: Approvals,
    calls: Calls,
    responses: Responses,
    changes: Changes,
    gaps: Gaps,
    sessions: Sessions,
    /// The origin and the earliest true time of the oldest genesis.
    ledger: Option<(String, u64)>,
    has_own_entry: bool,
    has_collector: bool,
    evidence: Vec<EntryIndex>,
}

impl AuditBuilder {
    pub(crate) fn new(scope: v1::AuditScope, proof: RecordProof) -> Self {
        let controls: Vec<_> = scope
            .controls
            .iter()
            .filter_map(|id| Control::find(id))
            .collect();
        // Without an earlier log, what seems absent is unknown.
        let lacks_history = proof
            .unproven_before
            .iter()
            .chain(&proof.unproven)
            .any(|stretch| matches!(stretch, Unproven::Log(_)));
        Self {
            query: scope.query.clone().unwrap_or_default(),
            topics: if scope.pack {
                Topic::in_pack().collect()
            } else {
                controls
                    .iter()
                    .flat_map(|control| control.topics.clone())
                    .collect()
            },
            scope,
            controls,
            proof,
            rules: if lacks_history {
                RuleHistory::unknown()
            } else {
                RuleHistory::default()
            },
            agents: if lacks_history {
                Agents::without_history()
            } else {
                Agents::default()
            },
            approvals: Approvals::default(),
            calls: Calls::default(),
            responses: Responses::default(),
            changes: Changes::default(),
            gaps: Gaps::default(),
            sessions: Sessions::default(),
            ledger: None,
            has_own_entry: false,
            has_collector: false,
            evidence: Vec::new(),
        }
    }

    /// Adds the next entry, and returns whether it is evidence for the file's topics. Other entries
    /// only support a proof or a table.
    pub(crate) fn add(&mut self, entry: &LogEntry, exact: &Bytes) -> bool {
        let (EntryKinds { tenant, kinds, .. }, placement) = (
            EntryKinds::from_entry(entry, exact),
            self.proof.placement(entry, &self.query),
        );
        if let (Body::Genesis(genesis), None) = (&entry.body, &self.ledger) {
            self.ledger = Some((
                proofline_proto::logs::split(&genesis.origin).0.to_owned(),
                self.proof.earliest(entry),
            ));
        }
        self.has_own_entry |=
            tenant.as_ref() == Some(&self.query.tenant_id) && kinds != [EntryKind::Read];
        self.has_collector |= entry.event.is_some() && placement != Placement::After;
        if self.scope.sample.is_some() {
            self.sessions.add(entry, exact, &self.proof.sample);
        }
        if placement == Placement::Within {
            self.rules.begin_period();
            self.gaps.add(entry);
        }
        for kind in &kinds {
            match (kind, placement) {
                (EntryKind::Change, Placement::Before | Placement::Within) => {
                    self.add_change(entry, tenant.as_deref(), placement)
                }
                (EntryKind::Incident, Placement::Before | Placement::Within) => {
                    self.responses.add_incident(entry, placement)
                }
                (EntryKind::Review, _) => {
                    if let Some(Action::SignOffReview(review)) = action_of(entry) {
                        self.agents.add_review(entry, review, &self.query);
                    }
                }
                (EntryKind::Finding, Placement::Within)
                    if self.topics.contains(&Topic::Findings) =>
                {
                    self.calls.add_findings(entry)
                }
                (EntryKind::Refusal, Placement::Within)
                    if self.topics.contains(&Topic::Refusals) =>
                {
                    self.calls.add_refusal(entry)
                }
                (EntryKind::Approval, Placement::Within) => self.approvals.add(entry),
                (EntryKind::Containment, Placement::Within) => {
                    self.responses.add_containment(entry)
                }
                _ => (),
            }
        }
        let is_evidence = placement == Placement::Within
            && self
                .topics
                .iter()
                .any(|topic| self.is_about(*topic, entry, &kinds));
        self.evidence.extend(is_evidence.then_some(entry.index));
        is_evidence
    }

    fn is_about(&self, topic: Topic, entry: &LogEntry, kinds: &[EntryKind]) -> bool {
        match topic {
            Topic::Events => kinds.iter().any(|kind| {
                *kind != EntryKind::Read && self.query.kinds.contains(&i32::from(*kind))
            }),
            Topic::Findings => {
                rule_findings(entry).any(|finding| self.shows_rule(&finding.rule_id))
            }
            _ => topic.kind().is_some_and(|kind| kinds.contains(&kind)),
        }
    }

    /// A control's table leaves out only the rules that are known to be about something else.
    fn shows_rule(&self, id: &str) -> bool {
        self.scope.pack
            || self
                .controls
                .iter()
                .any(|control| self.rules.is_for(control, id))
            || self.rules.is_unclassified(id)
    }

    fn add_change(&mut self, entry: &LogEntry, tenant: Option<&str>, placement: Placement) {
        let Some(action) = action_of(entry) else {
            return;
        };
        self.has_collector |= matches!(action, Action::RegisterCollector(_));
        self.agents.add_change(entry, &action);
        let rule_changes = match &action {
            Action::ActivateRules(activation) => {
                Some(self.rules.activate(entry, placement, activation))
            }
            Action::StageRules(part) => return self.rules.stage(entry, part.clone()),
            _ => None,
        };
        if placement == Placement::Within {
            self.changes.add(entry, tenant, &action, rule_changes);
        }
    }

    /// `exported_unix_ns` is the exporter's claim. It decides only whether a record that stops
    /// early is open or cut short.
    pub(crate) fn finish(mut self, exported_unix_ns: u64, payloads: PayloadReader<'_>) -> Audit {
        self.rules.begin_period();
        for (name, tally) in &self.proof.activity {
            Activity::parse(name)
                .into_iter()
                .for_each(|activity| self.agents.add_activity(activity, *tally));
        }
        for segment in &mut self.proof.segments {
            segment.entries = self
                .evidence
                .iter()
                .filter(|index| (segment.from..segment.to).contains(*index))
                .count() as u64;
        }
        let (ledger, founded_unix_ns) = self.ledger.take().unwrap_or_default();
        let (refusals, mut findings) = std::mem::take(&mut self.calls).tables();
        let mut shown = findings
            .rows()
            .map(|row| self.shows_rule(row.get("rule")))
            .collect::<Vec<_>>()
            .into_iter();
        findings.rows.retain(|_| shown.next().unwrap_or(true));
        let (agents, (containments, incidents)) = (self.agents.tables(), self.responses.tables());
        let (sample, _) = self.sessions.table(&self.proof.sample, payloads);
        let tables = Tables {
            agents: agents.agents,
            reviews: agents.reviews,
            access: agents.access,
            approvals: self.approvals.table(),
            refusals,
            findings,
            containments,
            incidents,
            changes: self.changes.table(),
            gaps: self
                .gaps
                .table(&self.proof, &self.rules, &self.query, founded_unix_ns),
            sample,
        };
        Audit {
            evidence_entries: self.evidence.len() as u64,
            scope: self.scope,
            query: self.query,
            controls: self.controls,
            topics: self.topics,
            proof: self.proof,
            rules: self.rules,
            tables,
            ledger,
            founded_unix_ns,
            exported_unix_ns,
            has_own_entry: self.has_own_entry,
            has_collector: self.has_collector,
        }
    }
}

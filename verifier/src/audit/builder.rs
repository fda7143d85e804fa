//! Builds an audit from the entries of a verified record, in log order.

use proofline_proofs::internal::ProvenLists;
use proofline_proofs::{
    Activity, EntryKinds, EventRun, LogEntry, Moment, Placement, RecordProof, Unproven, action_of,
};
use proofline_proto::built_in::PAID_ABOVE_AUTHORIZATION;
use proofline_proto::v1::{self, EntryKind, command::Action, entry_core::Body};
use proofline_proto::{logs, relayed::is_lost_directory};
use prost::bytes::Bytes;

use super::plain_calls::PlainCalls;
use super::sample::{PayloadReader, Sessions};
use super::{Audit, Difference, layout2};
use crate::control::{Control, Topic};
use crate::model::call::{self, BlockedCalls, RanDespiteBlock};
use crate::model::{GapKind, Gaps, Grants, RuleHistory};

#[derive(Debug)]
pub(crate) struct AuditBuilder<'a> {
    lists: &'a ProvenLists,
    /// The entries of the lists before it were added.
    next_index: u64,
    audit: Audit,
    blocked: BlockedCalls,
    gaps: Gaps,
    sessions: Sessions,
    /// Since when no rule is in force; 0 for since the ledger began.
    without_rules_since: Option<u64>,
}

impl<'a> AuditBuilder<'a> {
    /// `exported_unix_ns` is the exporter's claim. It decides only whether a record that stops
    /// early is open or cut short.
    pub(crate) fn new(
        scope: v1::AuditScope,
        proof: RecordProof,
        coverage: proofline_proofs::RelationCoverage,
        lists: &'a ProvenLists,
        exported_unix_ns: u64,
    ) -> Self {
        let controls: Vec<_> = scope
            .controls
            .iter()
            .filter_map(|id| Control::find(id))
            .collect();
        let mut topics = Vec::new();
        let named = controls.iter().flat_map(Control::topics);
        for topic in named
            .filter(|_| !scope.pack)
            .chain(Topic::in_pack().filter(|_| scope.pack))
        {
            topics.extend((!topics.contains(&topic)).then_some(topic));
        }

        let mut audit = Audit {
            query: scope.query.clone().unwrap_or_default(),
            scope,
            controls,
            topics,
            proof,
            coverage,
            exported_unix_ns,
            ..Audit::default()
        };

        if !audit.has(Difference::MilderRulesInControls) {
            for control in &mut audit.controls {
                control.restrict_to_layout_2();
            }
        }

        // Without an earlier log, what seems absent is unknown.
        if audit.lacks_earlier_log() {
            audit.rules = RuleHistory::unknown();
            audit.grants = Grants::unknown();
        }
        Self {
            without_rules_since: audit.rules.has_no_rules().then_some(0),
            blocked: if audit.has(Difference::SelfTestsAreNotCalls) {
                BlockedCalls::default()
            } else {
                BlockedCalls::for_layout_2()
            },
            gaps: Gaps::default(),
            sessions: Sessions::new(&audit),
            lists,
            next_index: 0,
            audit,
        }
    }

    /// Reads a record's entries ahead, if its layout has a row for every call.
    pub(crate) fn set_plain_calls_aside<I: Iterator<Item = LogEntry>>(
        &mut self,
        entries: impl Fn() -> I,
    ) {
        if self.audit.scope.layout == 0 && self.audit.has_calls_table() {
            // The layout of a draft depends on it.
            let newest = entries().map(|entry| apply_version(&entry)).max();
            self.audit.apply_version = newest.unwrap_or(0);
        }
        let audit = &self.audit;
        if !audit.has_call_records() {
            return;
        }

        let placed = |entry: LogEntry| match audit.proof.placement(&entry, &audit.query) {
            Placement::After => None,
            placement => Some((entry, placement == Placement::Within)),
        };
        let listed = self.lists.entries(0..u64::MAX).map(|(entry, _)| entry);
        self.audit.plain = PlainCalls::find(|| entries().filter_map(placed), listed);
    }

    /// Adds the next entry, and returns whether it is evidence for the file's topics. Other entries
    /// only support a proof or a table.
    pub(crate) fn add(&mut self, entry: &LogEntry, exact: &Bytes) -> bool {
        self.add_listed(entry.index.0);
        self.audit.relations.add_commitment(entry);

        let EntryKinds { tenant, kinds, .. } = EntryKinds::from_entry(entry, exact);
        let audit = &mut self.audit;
        let placement = audit.proof.placement(entry, &audit.query);

        if let (Body::Genesis(genesis), true) = (&entry.body, audit.ledger.is_empty()) {
            logs::split(&genesis.origin).0.clone_into(&mut audit.ledger);
            audit.founded_unix_ns = audit.proof.earliest(entry);
        }
        audit.apply_version = audit.apply_version.max(apply_version(entry));
        audit.has_own_entry |=
            tenant.as_ref() == Some(&audit.query.tenant_id) && kinds != [EntryKind::Read];
        if audit.scope.sample.is_some() {
            self.sessions.add(entry);
        }

        // A review is signed off after its period. Nothing else counts from then.
        if kinds == [EntryKind::Review] {
            audit
                .agents
                .add_sign_off(entry, &audit.query, audit.proof.context.start.unix_ns);
        }
        if placement == Placement::After {
            return false;
        }

        let is_within = placement == Placement::Within;
        audit.has_collector |= entry.event.is_some();
        if entry.event.is_none() {
            audit.settings.add(entry);
            audit.erasures.add(entry);
            audit.folded.calls.add(entry);
        }
        for kind in &kinds {
            match kind {
                EntryKind::Change => self.add_change(entry, tenant.as_deref(), is_within),
                EntryKind::Event => self.add_event(entry, &kinds, is_within),
                EntryKind::Approval => self.audit.add_approval(entry),
                EntryKind::Containment | EntryKind::Incident => {
                    self.audit.containments.add(entry);
                    self.audit.incidents.add(entry);
                }
                _ => (),
            }
        }

        is_within && self.add_within(entry, &kinds)
    }

    /// `record` has the entries that were added, by their indexes. Only a sample reads it.
    pub(crate) fn finish(
        mut self,
        record: impl Iterator<Item = (u64, Bytes)>,
        payloads: PayloadReader<'_>,
    ) -> Audit {
        self.add_listed(u64::MAX);
        self.end_time_without_rules(None);
        let mut audit = self.audit;
        let context = &audit.proof.context;

        for (name, runs) in &context.activities {
            let Some(activity) = Activity::parse(name) else {
                continue;
            };
            for run in runs {
                audit.agents.add_events(activity, run, &audit.grants);
            }
        }

        let (population, drawn) = audit.draw();
        audit.population = population;
        let listed = self.lists.entries(0..u64::MAX);
        let listed = listed.map(|(entry, exact)| (entry.index.0, exact.clone()));
        self.sessions.load(&drawn, record.chain(listed));
        (audit.sample, audit.with_content) =
            self.sessions.chains(&drawn, &audit.approvals, payloads);
        audit.approvals.forget_before(context.start);

        let query = &audit.query;
        if !audit.lacks_earlier_log() && (1..audit.founded_unix_ns).contains(&query.from_unix_ns) {
            let end_ns = Some(query.to_unix_ns)
                .filter(|end| *end != 0)
                .unwrap_or(u64::MAX);
            self.gaps
                .add_time_before_ledger(query.from_unix_ns, audit.founded_unix_ns.min(end_ns));
        }
        self.gaps.add_record(&audit.proof, query);
        audit.gaps = self.gaps.into_sorted();
        if audit.has(Difference::UndecidedCallsInGaps) {
            for gap in audit
                .gaps
                .iter_mut()
                .filter(|it| it.kind == GapKind::Unasked)
            {
                "or got no verdict, and may not have run".clone_into(&mut gap.detail);
            }
        }

        for segment in &mut audit.proof.segments {
            let before = |end| audit.evidence.partition_point(|index| *index < end);
            segment.entries = before(segment.to).saturating_sub(before(segment.from)) as u64;
        }
        if !audit.has(Difference::StatedRelations) {
            audit.count_runs_despite_block();
        } else {
            audit.resolve_relations(self.lists.clone(), &self.blocked);
            audit.has_products = self.lists.links_from() <= audit.proof.context.end.index;
            if audit.has_products {
                audit.agents.inherit_from_products();
            }
        }
        audit
    }

    /// Adds the events before an index that only the further lists have. They join calls with their
    /// outcomes and prompts, and add no row of their own.
    fn add_listed(&mut self, before: u64) {
        let lists = self.lists;
        let covered = self.audit.proof.commitment.map_or(0, |(_, size)| size.0);
        let window = self.next_index.min(covered)..before.min(covered);
        self.next_index = before.saturating_add(1);

        for (entry, _) in lists
            .entries(window)
            .filter(|(entry, _)| entry.event.is_some())
        {
            let audit = &self.audit;
            if audit.scope.sample.is_some() {
                self.sessions.add(&entry);
            }
            match audit.proof.placement(&entry, &audit.query) {
                Placement::After => (),
                placement => self.add_event(
                    &entry,
                    &proofline_proofs::kinds_of(&entry),
                    placement == Placement::Within,
                ),
            }
        }
    }

    fn add_change(&mut self, entry: &LogEntry, tenant: Option<&str>, is_within: bool) {
        let Some(action) = action_of(entry) else {
            return;
        };

        let audit = &mut self.audit;
        if let Action::RegisterCollector(registration) = &action {
            audit.has_collector = true;
            audit.targets.add_collector(registration);
        }
        audit.agents.add_change(&action);
        audit.grants.add(entry);
        let rule_change = audit.rules.add(entry);
        audit
            .changes
            .add(entry, &action, tenant, rule_change, is_within);

        if !audit.rules.has_no_rules() {
            self.end_time_without_rules(Some((entry.committed_unix_ns, is_within)));
        } else if self.without_rules_since.is_none() {
            self.without_rules_since = Some(entry.committed_unix_ns);
        }
    }

    /// `activation` is the time of the entry that ends it, and whether that is in the period.
    fn end_time_without_rules(&mut self, activation: Option<(u64, bool)>) {
        let Some(since_ns) = self.without_rules_since.take() else {
            return;
        };

        let audit = &self.audit;
        let (until_ns, is_within) = activation.unwrap_or((0, true));
        let is_founded =
            audit.query.to_unix_ns == 0 || audit.founded_unix_ns < audit.query.to_unix_ns;
        if is_within && is_founded {
            let start_ns = audit.founded_unix_ns.max(audit.query.from_unix_ns);
            self.gaps
                .add_time_without_rules(since_ns.max(start_ns), until_ns);
        }
    }

    fn add_event(&mut self, entry: &LogEntry, kinds: &[EntryKind], is_within: bool) {
        let audit = &mut self.audit;
        if kinds.contains(&EntryKind::Refusal) {
            audit.calls.add_refusal(entry, is_within);
        }

        if audit.has(Difference::StatedRelations) {
            audit.add_statements(entry, is_within);
        }
        if audit.has(Difference::CallFold) {
            if !audit.plain.has(entry) {
                audit.add_to_fold(entry, is_within);
            }
            return;
        }

        let quantities = call::event_body(entry)
            .map(audit.quantities())
            .unwrap_or_default();
        match self.blocked.add(entry).filter(|_| is_within) {
            Some(RanDespiteBlock::Call(call)) => audit.calls.add_ran(entry, Some(call), quantities),
            Some(RanDespiteBlock::UnknownCall) => audit.calls.add_ran(entry, None, quantities),
            None if is_within => audit.add_later_outcome(entry, &self.blocked, quantities),
            None => (),
        }

        if audit.has(Difference::StatedRelations) {
            audit.add_relations(entry, &self.blocked, is_within);
        } else if audit.topics.contains(&Topic::Incidents)
            || audit.topics.contains(&Topic::Containments)
        {
            audit.reach.add(entry, self.blocked.has_outcome(entry));
        }
    }

    /// Adds an entry of the period, and returns whether it is evidence.
    fn add_within(&mut self, entry: &LogEntry, kinds: &[EntryKind]) -> bool {
        let audit = &mut self.audit;
        if entry.event.as_ref().is_some_and(is_lost_directory)
            && !audit.has(Difference::LostDirectories)
        {
            self.gaps.add(&layout2::without_lost_directory(entry));
        } else {
            self.gaps.add(entry);
        }

        let is_counted =
            audit.query.activity && entry.event.is_some() && audit.proof.unproven.is_empty();
        if !is_counted && !matches!(kinds, [] | [EntryKind::Read | EntryKind::Attestation]) {
            audit
                .uncounted
                .push(EventRun::single(Moment::from_entry(entry)));
        }

        let mut has_finding = false;
        let overpayments = call::findings(entry).filter(|it| {
            it.kind() == v1::FindingKind::BuiltIn && it.rule_id == PAID_ABOVE_AUTHORIZATION
        });
        let findings = call::rule_findings(entry).chain(overpayments);
        for finding in findings.filter(|_| audit.topics.contains(&Topic::Findings)) {
            let digest = entry
                .decision
                .as_ref()
                .map_or(&[][..], |decision| &decision.rule_set_digest);
            let rule = audit.rules.rule_of(digest, &finding.rule_id);
            let codes = rule.map_or(&[][..], |rule| &rule.codes);

            // A control's table leaves out only the rules that are known to be about something
            // else.
            let is_for = |control: &Control| control.takes_coded(&finding.rule_id, codes);
            if audit.scope.pack || codes.is_empty() || audit.controls.iter().any(is_for) {
                audit.calls.add_finding(entry, finding, rule);
                has_finding = true;
            }
        }

        let is_asked = |kind: &EntryKind| {
            *kind != EntryKind::Read && audit.query.kinds.contains(&i32::from(*kind))
        };
        let is_evidence = audit.topics.iter().any(|topic| match topic {
            Topic::Events => kinds.iter().any(is_asked),
            Topic::Findings => has_finding,
            _ => topic.kind().is_some_and(|kind| kinds.contains(&kind)),
        });
        audit.evidence.extend(is_evidence.then_some(entry.index));
        is_evidence
    }
}

impl Audit {
    fn add_approval(&mut self, entry: &LogEntry) {
        if !self.counts_approval(entry) {
            return;
        }
        if self.has(Difference::AnswersByRequest) {
            self.approvals.add(entry);
        } else {
            layout2::add_approval(&mut self.approvals, entry);
        }
    }

    fn counts_approval(&self, entry: &LogEntry) -> bool {
        if !self.has(Difference::ApprovalsOfLaterReports) {
            return call::intent(entry).is_none() || entry.same_call_as().is_none();
        }

        // An older request is in the file for another reason, and may lack its answer.
        let start = self.proof.context.start;
        entry.index.0 >= start.index
            || entry.committed_unix_ns
                >= start
                    .unix_ns
                    .saturating_sub(2 * crate::model::APPROVAL_WAIT_NS)
    }

    pub(super) fn lacks_earlier_log(&self) -> bool {
        let mut unproven = self
            .proof
            .unproven_before
            .iter()
            .chain(&self.proof.unproven);
        unproven.any(|stretch| matches!(stretch, Unproven::Log(_)))
    }
}

/// Returns the apply version that an entry sets; 0 if none.
fn apply_version(entry: &LogEntry) -> u32 {
    match (&entry.body, action_of(entry)) {
        (Body::Genesis(genesis), _) => genesis.apply_version,
        (_, Some(Action::RaiseApplyVersion(raise))) => raise.to,
        _ => 0,
    }
}

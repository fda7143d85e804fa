//! What layout 3 adds to the model of an audit: the ledger's judgements of calls, and what the
//! further lists of its file prove.
//!
//! Invariant: a figure is proven only if every list that could change it is in the file.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proofline_proofs::internal::{ListReader, MissingList, ProvenLists};
use proofline_proofs::{DEPTH_MAX, EntryKey, LogEntry};
use proofline_proto::built_in::{CONFIRMED_IN_AGENT, UNMATCHED_OUTCOME};
use proofline_proto::feature::Feature;
use proofline_proto::logs;
use proofline_proto::v1::{self, Dimension, EntryKind};

use super::tables::CallCells;
use super::{Audit, Difference};
use crate::control::Topic;
use crate::model::Quantities;
use crate::model::call::{self, BlockedCalls};
use crate::model::released::CallJudgements;

/// A session, and an event id in it.
type ReportId = (String, Vec<u8>);

#[derive(Clone, Debug, Default)]
pub(super) struct Relations {
    lists: ProvenLists,
    /// The newest that the record has.
    commitment: Option<LogEntry>,
    judgements: CallJudgements,
    reports: BTreeMap<ReportId, Report>,
    /// The first refusal of each session from before decisions stated their relations.
    early_refusals: BTreeMap<String, u64>,
    /// The entries that report on a blocked call.
    pub(super) despite_block: BTreeSet<u64>,
    pub(super) unmatched: Vec<UnmatchedOutcome>,
    /// The events of the period that exceed a purpose.
    pub(super) excesses: Vec<(CallCells, v1::Relations)>,
    /// The calls of the period that a scope allowed, each with the request of its approval.
    pub(super) scope_uses: Vec<(CallCells, u64)>,
    has_late_outcomes: bool,
    has_judged_calls: bool,
}

#[derive(Clone, Copy, Debug)]
struct Report {
    index: u64,
    is_blocked: bool,
    awaits_confirmation: bool,
}

/// An outcome of the period that belongs to no call.
#[derive(Clone, Debug)]
pub(super) struct UnmatchedOutcome {
    pub(super) cells: CallCells,
    pub(super) quantities: Quantities,
    pub(super) is_of_self_test: bool,
    pub(super) shows_run: bool,
    named: ReportId,
}

impl UnmatchedOutcome {
    pub(super) fn new(entry: &LogEntry, outcome: &v1::ActionOutcome) -> Self {
        Self {
            cells: CallCells::from_entry(entry),
            quantities: Quantities::from_outcome(outcome),
            is_of_self_test: false,
            shows_run: call::has_run(outcome),
            named: (
                call::session_id(entry).to_owned(),
                outcome.intent_event_id.clone(),
            ),
        }
    }
}

impl Relations {
    pub(super) fn add_commitment(&mut self, entry: &LogEntry) {
        if matches!(entry.body, v1::entry_core::Body::StateCommitment(_)) {
            self.commitment = Some(entry.clone());
        }
    }

    /// Returns the outcomes that may be those of blocked calls.
    pub(super) fn unmatched_runs(&self) -> impl Iterator<Item = &UnmatchedOutcome> {
        self.unmatched
            .iter()
            .filter(|it| it.shows_run && !it.is_of_self_test)
    }
}

impl Audit {
    /// Returns the further lists that its file has.
    pub fn lists(&self) -> &ProvenLists {
        &self.relations.lists
    }

    /// Returns the lists that its tables need beyond `lists`, the most important group first.
    pub fn missing_lists(&self, lists: &ProvenLists) -> Vec<Vec<MissingList>> {
        let mut of_calls = self.missing_for_late_outcomes(lists);
        of_calls.extend(self.missing_for_judgements(lists));
        of_calls.extend(self.missing_for_chains(lists));
        of_calls.extend(self.missing_for_retries(lists));
        of_calls.extend(self.missing_for_earlier_calls(lists));

        let mut groups = vec![of_calls, self.missing_for_reaches(lists)];
        groups.extend(self.missing_for_targets(lists));
        groups
    }

    /// Returns whether the file shows every blocked call that ran in the period.
    pub(super) fn has_blocked_calls_that_ran(&self) -> bool {
        let relations = &self.relations;
        self.proof.context.has_blocked_calls_that_ran
            && (!self.has(Difference::StatedRelations)
                || (relations.has_late_outcomes
                    && relations.unmatched_runs().next().is_none()
                    && self.has_kinds(&[EntryKind::UnmatchedOutcome])))
    }

    /// Returns whether the ledger has compared every call of the period with its purposes, and the
    /// file has all that it found.
    pub(super) fn has_judged_calls(&self) -> bool {
        !self.has(Difference::StatedRelations) || self.relations.has_judged_calls
    }

    pub(super) fn has_kinds(&self, kinds: &[EntryKind]) -> bool {
        kinds
            .iter()
            .all(|kind| !self.coverage.lacking_kinds.contains(kind))
    }

    /// Notes what the next event's decision states, or that it is too old to state anything.
    pub(super) fn add_statements(&mut self, entry: &LogEntry, is_within: bool) {
        let relations = &mut self.relations;
        if call::is_self_test(entry) {
            return;
        }

        let Some(stated) = call::relations(entry) else {
            let is_refusal = call::is_blocked(entry) || call::awaits_confirmation(entry);
            if is_refusal && call::intent(entry).is_some() {
                let session = call::session_id(entry).to_owned();
                relations
                    .early_refusals
                    .entry(session)
                    .or_insert(entry.index.0);
            }
            return;
        };
        if is_within && stated.exceeded != 0 {
            relations
                .excesses
                .push((CallCells::from_entry(entry), stated.clone()));
        }
        if is_within && stated.by_scope {
            relations
                .scope_uses
                .push((CallCells::from_entry(entry), stated.approval_index));
        }
    }

    /// Joins the next event from the period, or from before it, as layouts 3 and 4 do.
    pub(super) fn add_relations(
        &mut self,
        entry: &LogEntry,
        blocked: &BlockedCalls,
        is_within: bool,
    ) {
        let relations = &mut self.relations;
        let (index, session) = (entry.index.0, call::session_id(entry));
        relations.judgements.add(entry);
        relations
            .despite_block
            .extend(blocked.has_outcome(entry).then_some(index));

        if let Some(event) = entry
            .event
            .as_ref()
            .filter(|_| call::intent(entry).is_some())
        {
            let report = Report {
                index,
                is_blocked: call::is_blocked(entry),
                awaits_confirmation: call::awaits_confirmation(entry),
            };
            relations
                .reports
                .entry((session.to_owned(), event.event_id.clone()))
                .or_insert(report);
        }
        if !is_within || call::is_self_test(entry) {
            return;
        }

        let Some(outcome) = call::outcome(entry) else {
            return;
        };
        let named = (session.to_owned(), outcome.intent_event_id.clone());
        let shows_run = call::has_run(outcome);

        // The ledger may have forgotten a call with the end of its log.
        let is_confirmed = shows_run
            && relations
                .reports
                .get(&named)
                .is_some_and(|it| it.awaits_confirmation);
        if is_confirmed
            && call::ended_call(entry).is_none()
            && !call::has_built_in(entry, CONFIRMED_IN_AGENT)
        {
            self.approvals.confirm(entry);
        }

        let is_of_self_test = shows_run && blocked.ends_self_test(entry);
        if is_of_self_test || call::has_built_in(entry, UNMATCHED_OUTCOME) {
            relations.unmatched.push(UnmatchedOutcome {
                is_of_self_test,
                ..UnmatchedOutcome::new(entry, outcome)
            });
        }
    }

    /// Moves the blocked calls that ran from their agents' blocked calls to their uses.
    pub(super) fn count_runs_despite_block(&mut self) {
        for ran in &self.calls.ran {
            let Some(call) = &ran.call else { continue };

            let is_counted = call.at.index >= self.proof.context.start.index;
            self.agents
                .add_blocked_call_that_ran(call, ran.outcome, is_counted, &self.grants);
            self.relations
                .judgements
                .mark_run_despite_block(call.first_report);
        }
    }

    /// Applies the judgements and walks the lists, once all entries are added.
    pub(super) fn resolve_relations(&mut self, mut lists: ProvenLists, blocked: &BlockedCalls) {
        if let Some(commitment) = self.relations.commitment.take() {
            lists.add_commitment(&commitment);
        }

        self.reconcile_targets(&lists);
        if self.has(Difference::CallFold) {
            self.resolve_folded(&lists);
        } else {
            self.resolve_judgements(&lists, blocked);
        }

        let has_refusals =
            self.unjudged_after_end(&lists).is_empty() || self.coverage.has_earlier_refusals;
        self.relations.has_late_outcomes =
            has_refusals && self.missing_for_late_outcomes(&lists).is_empty();

        let first_event = self.proof.context.events.first().map(|run| run.first.index);
        self.relations.has_judged_calls = first_event
            .is_none_or(|index| index >= lists.links_from())
            && self.has_kinds(&[EntryKind::Excess, EntryKind::NotRun, EntryKind::HoldLifted])
            && self.missing_for_judgements(&lists).is_empty()
            && (!self.has(Difference::CallFold)
                || self.query.kinds().any(|it| it == EntryKind::Refusal));

        self.walk_reaches(&lists);
        self.relations.lists = lists;
    }

    fn resolve_judgements(&mut self, lists: &ProvenLists, blocked: &BlockedCalls) {
        self.add_runs_at_targets(&|first| blocked.get(first).cloned(), lists);
        self.count_runs_despite_block();

        // An outcome that came before its blocked intent is in no row of a call.
        let relations = &mut self.relations;
        let reports = std::mem::take(&mut relations.reports);
        relations.unmatched.retain(|outcome| {
            outcome.is_of_self_test
                || reports
                    .get(&outcome.named)
                    .is_none_or(|it| it.is_blocked && it.index > outcome.cells.at.index)
        });

        let exceptions = relations
            .judgements
            .exceptions(self.proof.context.start.index);
        for call in exceptions.filter_map(|(_, judgement)| judgement.recount()) {
            self.agents.recount(&call, &self.grants);
        }
    }

    /// Returns the part of the period in which the ledger may have forgotten a blocked call without
    /// leaving a mark.
    fn unjudged_after_end(&self, lists: &ProvenLists) -> Range<u64> {
        let period = self.listed_period();
        period.start.max(logs::first(1))..period.end.min(lists.links_from())
    }

    fn missing_for_late_outcomes(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let unjudged = self.unjudged_after_end(lists);
        for (session, refusal) in self
            .relations
            .early_refusals
            .iter()
            .filter(|_| self.has_calls())
        {
            let key = self.session_key(session);
            reader.read(
                &key,
                &key,
                unjudged.start.max(next_log(*refusal))..unjudged.end,
            );
        }
        reader.missing.extend(self.missing_for_later_blocks(lists));
        reader.missing
    }

    fn missing_for_judgements(&self, lists: &ProvenLists) -> Vec<MissingList> {
        if self.has(Difference::CallFold) {
            return self.missing_for_recounts(lists);
        }

        let mut reader = ListReader::new(lists);
        let period = self.listed_period();
        for (first, call) in self
            .relations
            .judgements
            .exceptions(period.start)
            .filter(|_| self.query.activity)
        {
            let key = self.session_key(&call.session);
            if call.report.is_none() {
                reader.read(&key, &key, first..first + 1);
            }
            // Another outcome may show that it ran after all.
            if call.result == v1::CallResult::NotRun {
                self.read_outcomes(&mut reader, &key, first..period.end);
            }
        }
        reader.missing
    }

    /// Returns the lists with the calls of outcomes, and with the chains of the sample.
    fn missing_for_chains(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let lacks_call = self.calls.ran.iter().filter(|ran| {
            ran.call
                .as_ref()
                .is_none_or(|it| logs::log_of(it.first_report) < logs::log_of(it.at.index))
        });
        let unmatched = self
            .relations
            .unmatched_runs()
            .map(|it| (&it.cells.session, it.cells.at));
        for (session, outcome) in lacks_call
            .map(|ran| (&ran.session, ran.outcome))
            .chain(unmatched)
            .filter(|_| self.has_calls())
        {
            let key = self.session_key(session);
            let end = next_log(outcome.index).min(self.listed_period().end);
            reader.read(&key, &key, 0..end);
        }

        // A node has searched the action's own log.
        for action in &self.sample {
            let (key, index) = (self.session_key(&action.call.session), action.call.at.index);
            if action.outcome.is_none() {
                self.read_outcomes(&mut reader, &key, index..self.listed_size());
            }
            if action.prompt.is_none() && logs::log_of(index) > 0 {
                let question = v1::LineageQuestion {
                    starts: vec![key.to_message()],
                    direction: v1::LineageDirection::Up.into(),
                    depth: DEPTH_MAX,
                    kinds: vec![Dimension::Session.into()],
                    to_index: self.listed_period().end,
                    ..Default::default()
                };
                let walk = lists.walk(&v1::WalkQuery {
                    question: Some(question),
                    ..Default::default()
                });
                reader
                    .missing
                    .extend(walk.into_iter().flat_map(|walk| walk.missing));
            }
        }
        reader.missing
    }

    pub(super) fn has_calls(&self) -> bool {
        self.query.activity
            || self.topics.contains(&Topic::Refusals)
            || self.topics.contains(&Topic::Approvals)
    }

    /// Returns the number of entries that the record's commitment has lists of.
    pub(super) fn listed_size(&self) -> u64 {
        self.proof.commitment.map_or(0, |(_, size)| size.0)
    }

    pub(super) fn listed_period(&self) -> Range<u64> {
        let context = &self.proof.context;
        context.start.index..context.end.index.min(self.listed_size())
    }

    /// Reads the outcomes in a window of the call whose first report begins that window.
    pub(super) fn read_outcomes(
        &self,
        reader: &mut ListReader<'_>,
        session: &EntryKey,
        window: Range<u64>,
    ) {
        let first = window.start;
        if Feature::OutcomesByPosition.is_in(self.apply_version) && !session.value.is_empty() {
            reader.read(session, session, first..first + 1);
        }
        reader.outcomes(session, &[(&[], first)], window);
    }

    pub(super) fn session_key(&self, session: &str) -> EntryKey {
        EntryKey {
            dimension: Dimension::Session,
            tenant_id: self.query.tenant_id.clone(),
            value: session.to_owned(),
        }
    }
}

fn next_log(index: u64) -> u64 {
    logs::first(logs::log_of(index) + 1)
}

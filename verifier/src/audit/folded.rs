//! The calls of an audit from layout 5 on, as the fold makes them.
//!
//! A file only counts most calls, by their first reports. It has the entries of those that turned out
//! otherwise, and these are counted again here.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::internal::{ListReader, MissingList, ProvenLists};
use proofline_proofs::{Activity, ActivityClass, LogEntry, Moment, activity_of};
use proofline_proto::built_in::{CONFIRMED_IN_AGENT, UNMATCHED_OUTCOME};
use proofline_proto::v1::Verdict;

use super::relations::UnmatchedOutcome;
use super::tables::{CallCells, RanRow};
use super::{Audit, Difference};
use crate::model::Recount;
use crate::model::call::{self, BlockedCall};
use crate::model::call_record::CallHead;
use crate::model::fold::{Call, Calls, Fate, Report};
use crate::model::released::CallTally;

#[derive(Clone, Debug, Default)]
pub(super) struct FoldedCalls {
    pub(super) calls: Calls,
    /// What the tables show of each report, by entry.
    reports: BTreeMap<u64, ReportCells>,
}

#[derive(Clone, Debug)]
struct ReportCells {
    cells: CallCells,
    head: CallHead,
    activity: Option<String>,
    purpose: String,
    tool: String,
}

impl FoldedCalls {
    pub(super) fn cells(&self, report: &Report) -> Option<&CallCells> {
        self.reports.get(&report.index).map(|it| &it.cells)
    }

    pub(super) fn head(&self, call: &Call) -> Option<&CallHead> {
        Some(&self.reports.get(&call.first_reports().next()?.index)?.head)
    }

    /// Returns an attempt by its first blocked report.
    pub(super) fn blocked(&self, first_report: u64) -> Option<BlockedCall> {
        let attempt = self.calls.attempt_of(first_report)?;
        let report = attempt.reports.iter().find(|it| it.is_blocked())?;
        let known = self.reports.get(&report.index)?;
        Some(BlockedCall {
            at: known.cells.at,
            first_report: report.attempt(),
            agent: known.cells.agent.clone(),
            purpose: known.purpose.clone(),
            tool: known.tool.clone(),
        })
    }

    /// Gives the cells of a call the verdict and the rules of a later report that was stricter.
    fn raise_verdict(&self, cells: &mut CallCells) {
        let strictest = self
            .calls
            .attempt_of(cells.at.index)
            .and_then(Call::strictest);
        if let Some(strictest) = strictest
            .filter(|it| it.is_blocked())
            .and_then(|it| self.cells(it))
        {
            cells.verdict = strictest.verdict;
            cells.is_unasked = false;
            cells.awaits_confirmation = false;
            cells.rules.clone_from(&strictest.rules);
        }
    }
}

impl Audit {
    /// Adds the next event from the period, or from before it.
    pub(super) fn add_to_fold(&mut self, entry: &LogEntry, is_within: bool) {
        let index = entry.index.0;
        self.folded.calls.add(entry);
        if let Some(intent) = call::intent(entry) {
            let cells = ReportCells {
                cells: CallCells::from_entry(entry),
                head: CallHead::new(entry).unwrap_or_default(),
                activity: activity_of(entry),
                purpose: entry.purpose_ids().next().unwrap_or("").to_owned(),
                tool: call::tool_name(intent).to_owned(),
            };
            self.folded.reports.insert(index, cells);
        }

        let outcome = call::outcome(entry).filter(|_| is_within && !call::is_self_test(entry));
        let Some((outcome, attempt)) = outcome.zip(self.folded.calls.attempt_of(index)) else {
            return;
        };
        let shows_run = call::has_run(outcome);

        // The ledger may have forgotten a call with the end of its log.
        let is_confirmed = attempt
            .report_of(index)
            .is_some_and(|it| it.awaits_confirmation);
        if shows_run
            && is_confirmed
            && call::ended_call(entry).is_none()
            && !call::has_built_in(entry, CONFIRMED_IN_AGENT)
        {
            self.approvals.confirm(entry);
        }

        let is_of_self_test = shows_run && attempt.is_self_test();
        if is_of_self_test || call::has_built_in(entry, UNMATCHED_OUTCOME) {
            let mut row = UnmatchedOutcome::new(entry, outcome);
            row.is_of_self_test = is_of_self_test;
            self.relations.unmatched.push(row);
        }
    }

    /// Fills in what depends on whole calls, once all entries are added.
    pub(super) fn resolve_folded(&mut self, lists: &ProvenLists) {
        let later = self.later_attempts();
        let folded = std::mem::take(&mut self.folded);
        let start = self.proof.context.start.index;

        self.calls
            .ran
            .extend(folded.calls.attempts().filter_map(|attempt| {
                let end = attempt
                    .run_despite_block()
                    .filter(|end| end.index >= start)?;
                Some(RanRow {
                    call: attempt.first.and_then(|first| folded.blocked(first)),
                    outcome: Moment {
                        index: end.index,
                        unix_ns: end.committed_unix_ns,
                    },
                    session: attempt.session.clone(),
                    tally: CallTally::from_totals(attempt.totals()),
                })
            }));
        self.add_runs_at_targets(&|first| folded.blocked(first), lists);
        self.count_runs_despite_block();
        self.recount_folded(&folded, &later);

        if self.has(Difference::EndedRequests) {
            // Some runs are known only from the records of a target.
            let listed: BTreeMap<_, _> = (self.calls.ran.iter())
                .filter_map(|ran| Some((ran.call.as_ref()?.first_report, ran.outcome)))
                .collect();

            let mut runs = BTreeMap::new();
            for call in folded.calls.whole() {
                let reported = call.run_despite_block().map(|end| Moment {
                    index: end.index,
                    unix_ns: end.committed_unix_ns,
                });
                let run = reported.or_else(|| {
                    let mut reports = call.reports.iter();
                    reports.find_map(|it| listed.get(&it.index).copied())
                });
                runs.extend(call.reports.iter().filter_map(|it| Some((it.index, run?))));
            }
            for request in &mut self.approvals.requests {
                let Some(run) = runs.get(&request.intent_index) else {
                    continue;
                };
                request.over_by_index = run.index;

                let was_valid = !(1..run.index).contains(&request.withdrawn_index)
                    && request.expires_unix_ns > run.unix_ns;
                if request.verdict() == Verdict::Allow && request.used_by_index == 0 && was_valid {
                    request.used_by_index = run.index;
                }
            }
        }

        self.calls
            .refusals_mut()
            .for_each(|cells| folded.raise_verdict(cells));
        for action in &mut self.sample {
            folded.raise_verdict(&mut action.call);
        }

        // An outcome that came before its blocked intent is in no row of a call.
        self.relations.unmatched.retain(|outcome| {
            let index = outcome.cells.at.index;
            let report = folded
                .calls
                .attempt_of(index)
                .and_then(|it| it.report_of(index));
            outcome.is_of_self_test || report.is_none_or(|it| it.is_blocked() && it.index > index)
        });
        self.folded = folded;
    }

    fn recount_folded(&mut self, folded: &FoldedCalls, later: &BTreeSet<u64>) {
        let ran = self.calls.ran.iter().filter_map(|ran| ran.call.as_ref());
        let ran: BTreeSet<_> = ran.map(|call| call.first_report).collect();

        for attempt in folded.calls.attempts().filter(|it| !it.is_self_test()) {
            let first = attempt
                .first_report()
                .and_then(|it| folded.reports.get(&it.index));
            let Some(first) =
                first.filter(|it| it.cells.at.index >= self.proof.context.start.index)
            else {
                continue;
            };
            let Some(activity) = first.activity.as_deref().and_then(Activity::parse) else {
                continue;
            };

            let has_row = ran.contains(&first.cells.at.index);
            let call = Recount {
                at: first.cells.at,
                activity,
                class: match attempt.strictest().filter(|it| it.is_blocked()) {
                    Some(report) if report.verdict() == Verdict::Deny => ActivityClass::Denied,
                    Some(_) => ActivityClass::Held,
                    None => activity.class,
                },
                ran_despite_block: has_row,
                exceeds_purpose: attempt.exceeds_purpose(),
                fate: if has_row { Fate::Ran } else { attempt.fate() },
            };

            let counted = if has_row {
                Fate::Ran
            } else {
                Fate::from_class(activity.class)
            };
            if self.query.activity
                && (call.fate != counted || call.class != activity.class || call.exceeds_purpose)
            {
                self.agents.recount(&call, &self.grants);
            }
            if self.query.activity && later.contains(&call.at.index) {
                self.agents.uncount(activity.agent, call.class);
            }
        }
    }

    /// Returns the lists with the outcomes of calls that only a later report blocked. Before apply
    /// version 6, the ledger does not flag all of those.
    pub(super) fn missing_for_later_blocks(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let period = self.listed_period();
        let is_later_block = |it: &Report| {
            it.is_blocked() && it.same_call_as.is_some() && period.contains(&it.index)
        };

        for attempt in self.folded.calls.attempts().filter(|_| self.has_calls()) {
            if let Some(first) = attempt
                .first
                .filter(|_| attempt.reports.iter().any(is_later_block))
            {
                let key = self.session_key(&attempt.session);
                reader.read(&key, &key, first..first + 1);
                self.read_outcomes(&mut reader, &key, first..period.end);
            }
        }
        reader.missing
    }

    /// Returns the lists that a recount needs.
    pub(super) fn missing_for_recounts(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let period = self.listed_period();

        for attempt in self.folded.calls.attempts().filter(|_| self.query.activity) {
            let Some(first) = attempt.first.filter(|first| period.contains(first)) else {
                continue;
            };
            let key = self.session_key(&attempt.session);
            let is_given_up = attempt.fate() == Fate::NotRun;

            let may_differ =
                is_given_up || attempt.exceeds_purpose() || !attempt.reports.is_empty();
            if may_differ && attempt.first_report().is_none() {
                reader.read(&key, &key, first..first + 1);
            }
            // Another outcome may show that it ran after all.
            if is_given_up {
                self.read_outcomes(&mut reader, &key, first..period.end);
            }
        }
        reader.missing
    }

    /// Returns the lists with the outcomes of the retries of sampled calls.
    pub(super) fn missing_for_retries(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let open = self.sample.iter().filter(|action| action.outcome.is_none());
        let open: BTreeSet<_> = open.map(|action| action.call.at.index).collect();

        for attempt in self.folded.calls.attempts() {
            let is_sampled = attempt
                .retried_request()
                .is_some_and(|it| open.contains(&it));
            if let Some(first) = attempt.first.filter(|_| is_sampled) {
                let key = self.session_key(&attempt.session);
                self.read_outcomes(&mut reader, &key, first..self.listed_size());
            }
        }
        reader.missing
    }
}

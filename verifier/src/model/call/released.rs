//! The blocked calls that ran, as audit layouts 2 to 4 and released programs find them. Frozen: every
//! other reader uses the fold.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{LogEntry, Moment, RAN_DESPITE_BLOCK};

use super::{
    ended_call, first_report, has_built_in, has_run, intent, is_blocked, is_self_test, outcome,
    session_id, shows_run, tool_name, was_blocked,
};

/// A call that the ledger denied or held before it ran.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedCall {
    /// The report that was blocked.
    pub at: Moment,
    /// The entry of its first report. That is another one if an earlier report was allowed.
    pub first_report: u64,
    /// The agent that made it.
    pub agent: String,
    /// The purpose that applied; empty if none did.
    pub purpose: String,
    /// Its tool.
    pub tool: String,
}

/// What an outcome shows of a blocked call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RanDespiteBlock<'a> {
    /// This call ran.
    Call(&'a BlockedCall),
    /// The ledger found that a blocked call ran, and that call was not added.
    UnknownCall,
}

/// Finds the blocked calls that ran.
#[derive(Clone, Debug, Default)]
pub struct BlockedCalls {
    calls: BTreeMap<u64, BlockedCall>,
    /// The first report for the session and the event id of each report.
    reports: BTreeMap<(String, Vec<u8>), u64>,
    ran: BTreeSet<u64>,
    self_tests: BTreeSet<u64>,
    is_of_layout_2: bool,
}

impl BlockedCalls {
    /// Counts as layout 2 does: a self-test is a call, and no report of a blocked call is allowed.
    pub(crate) fn for_layout_2() -> Self {
        Self {
            is_of_layout_2: true,
            ..Self::default()
        }
    }

    /// Adds the next entry, and says whether it is the first to show that some blocked call ran.
    pub fn add(&mut self, entry: &LogEntry) -> Option<RanDespiteBlock<'_>> {
        let event = entry.event.as_ref()?;
        let session = session_id(entry);

        if let Some(intent) = intent(entry) {
            let first = first_report(entry);
            if was_blocked(entry) && !self.calls.contains_key(&first) {
                let call = BlockedCall {
                    at: Moment::from_entry(entry),
                    first_report: first,
                    agent: entry.agent_id().to_owned(),
                    purpose: entry.purpose_ids().next().unwrap_or("").to_owned(),
                    tool: tool_name(intent).to_owned(),
                };
                self.calls.insert(first, call);
            }
            if is_self_test(entry) && !self.is_of_layout_2 {
                self.self_tests.insert(first);
            }
            if self.calls.contains_key(&first) && (is_blocked(entry) || self.is_of_layout_2) {
                self.reports
                    .insert((session.to_owned(), event.event_id.clone()), first);
            }
            return None;
        }

        let has_run = match (ended_call(entry), outcome(entry)) {
            (Some(_), _) => is_flagged(entry),
            (None, Some(outcome)) if self.is_of_layout_2 => {
                shows_run(outcome, outcome.amount_minor)
            }
            (None, outcome) => outcome.is_some_and(has_run),
        };
        if !has_run || self.ends_self_test(entry) {
            return None;
        }

        match self.call_of(entry) {
            Some(first) if self.ran.insert(first) => Some(
                self.calls
                    .get(&first)
                    .map_or(RanDespiteBlock::UnknownCall, RanDespiteBlock::Call),
            ),
            Some(_) => None,
            None => is_flagged(entry).then_some(RanDespiteBlock::UnknownCall),
        }
    }

    /// Returns whether an entry is an outcome of a blocked call.
    pub fn has_outcome(&self, entry: &LogEntry) -> bool {
        is_flagged(entry) || (ended_call(entry).is_none() && self.call_of(entry).is_some())
    }

    /// Returns the blocked call that an entry shows to have run, if the entry is an outcome.
    pub(crate) fn run_of_outcome(&self, entry: &LogEntry) -> Option<&BlockedCall> {
        outcome(entry).filter(|it| has_run(it) && self.has_outcome(entry))?;
        self.get(self.call_of(entry)?)
    }

    pub(crate) fn get(&self, first_report: u64) -> Option<&BlockedCall> {
        self.calls.get(&first_report)
    }

    pub(crate) fn ends_self_test(&self, entry: &LogEntry) -> bool {
        self.call_of(entry)
            .is_some_and(|first| self.self_tests.contains(&first))
    }

    /// A decision's `call_index` overrides the id that an outcome names.
    fn call_of(&self, entry: &LogEntry) -> Option<u64> {
        ended_call(entry).or_else(|| {
            let report = (
                session_id(entry).to_owned(),
                outcome(entry)?.intent_event_id.clone(),
            );
            self.reports.get(&report).copied()
        })
    }
}

/// Returns whether the ledger itself found that an outcome is of a blocked call that ran.
fn is_flagged(entry: &LogEntry) -> bool {
    has_built_in(entry, RAN_DESPITE_BLOCK)
}

//! What each call has added to its session's counters, so that they do not depend on who reports first.
//!
//! A call counts with the greatest quantities that its outcomes report, and each outcome adds the
//! difference that it makes. The successes that one reporter gives for one intent are separate runs, and
//! add up. The amount of a timeout counts until a success has an amount.
//!
//! For example, an agent reports a success without a count, and its gateway then reports 70,000 records.
//! The first adds a run, and the second adds the records.
//!
//! Readers compute the same with the verifier's fold, and a property compares the two.

use proofline_proto::v1::{self, OutcomeStatus};
use prost::Message;

use super::calls::CallsRow;
use super::intents;
use crate::ids::EntryIndex;
use crate::limits::COUNT_MAX;
use crate::model::act::EventSummary;
use crate::state::Ledger;
use crate::storage::key::RowKey;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{row, sets};

/// Further reporters of a call share the last sum, so that the call counts too much and never too little.
const REPORTERS_MAX: usize = 8;

/// What outcomes report.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Quantities {
    #[prost(uint64, tag = "1")]
    pub(super) records: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes_read: u64,
    #[prost(uint64, tag = "3")]
    pub(super) bytes_out: u64,
    #[prost(uint64, tag = "4")]
    pub(super) amount: u64,
    #[prost(uint64, tag = "5")]
    pub(super) successes: u64,
    #[prost(uint64, tag = "6")]
    pub(super) failures: u64,
}

/// What a call counted with before an outcome, and with it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Increase {
    pub(super) before: Quantities,
    pub(super) after: Quantities,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct CallTotals {
    #[prost(message, repeated, tag = "1")]
    runs: Vec<ReporterRuns>,
    /// The greatest of the successes that end a request to a relay, which runs once.
    #[prost(message, optional, tag = "2")]
    succeeded: Option<Quantities>,
    /// The greatest of all other outcomes.
    #[prost(message, optional, tag = "3")]
    unsuccessful: Option<Quantities>,
    /// The verdict by which a later report blocks the call.
    #[prost(enumeration = "v1::Verdict", tag = "4")]
    block: i32,
}

/// The sums of one reporter's successes, and the number of its failures.
#[derive(Clone, PartialEq, Message)]
struct ReporterRuns {
    #[prost(uint64, tag = "1")]
    intent: u64,
    #[prost(int32, tag = "2")]
    vantage: i32,
    #[prost(message, required, tag = "3")]
    sum: Quantities,
}

/// A row about one call, which is swept with the reports that it lists.
#[derive(Debug)]
pub(super) struct CallRow {
    key: RowKey,
    row: CallsRow,
}

impl CallRow {
    /// Reads a row, and its content if it has any.
    pub(super) fn open<T: Message + Default>(
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        tenant: &str,
        key: RowKey,
    ) -> Result<(Self, Option<T>), StoreFault> {
        let row: CallsRow = writes.read(Table::Members, &key)?.unwrap_or_default();

        // Only some nodes may have swept a row whose reports are all forgotten.
        let mut is_remembered = false;
        for report in row.firsts() {
            is_remembered =
                is_remembered || intents::is_remembered(ledger, writes, tenant, report)?;
        }
        if !is_remembered {
            let row = CallsRow::default();
            return Ok((Self { key, row }, None));
        }

        let content = row::decode(Table::Members, &key, &row.totals)?;
        Ok((Self { key, row }, Some(content)))
    }

    pub(super) fn write(
        mut self,
        writes: &mut WriteSet<'_>,
        report: EntryIndex,
        content: &impl Message,
    ) {
        self.row.list(report);
        self.row.totals = content.encode_to_vec();
        writes.put(Table::Members, self.key, &self.row);
    }
}

/// The totals of one call.
pub(super) struct CallTotalsRow {
    row: CallRow,
    totals: CallTotals,
}

impl CallTotalsRow {
    /// Reads the row of the call with this first report.
    pub(super) fn open(
        ledger: &Ledger,
        writes: &WriteSet<'_>,
        tenant: &str,
        scope: &[u8],
        first: EntryIndex,
    ) -> Result<Self, StoreFault> {
        let (row, totals) = CallRow::open(ledger, writes, tenant, sets::call_totals(scope, first))?;
        let totals = totals.unwrap_or_default();
        Ok(Self { row, totals })
    }

    /// Returns whether a later report was blocked, and none has lifted that.
    pub(super) fn is_blocked(&self) -> bool {
        self.totals.block() != v1::Verdict::Unspecified
    }

    /// Counts an outcome that names the intent in an entry.
    pub(super) fn add_outcome(
        mut self,
        writes: &mut WriteSet<'_>,
        intent: EntryIndex,
        event: &v1::Event,
        act: &EventSummary<'_>,
    ) -> Increase {
        let totals = &mut self.totals;
        let before = totals.counted();
        totals.add(intent, event, act);
        let after = totals.counted();

        self.row.write(writes, intent, &self.totals);
        Increase { before, after }
    }

    /// Notes the verdict on a later report. A denial stays, and a hold lasts until a report passes.
    /// Returns whether this report is the first of them to be denied.
    pub(super) fn add_report(
        mut self,
        writes: &mut WriteSet<'_>,
        report: EntryIndex,
        decision: &v1::Decision,
    ) -> bool {
        let block = match decision.verdict() {
            v1::Verdict::Allow => v1::Verdict::Unspecified,
            _ if decision.awaits_confirmation() => v1::Verdict::Unspecified,
            verdict => verdict,
        };
        if [block, v1::Verdict::Deny].contains(&self.totals.block()) {
            return false;
        }

        self.totals.set_block(block);
        self.row.write(writes, report, &self.totals);
        block == v1::Verdict::Deny
    }
}

impl CallTotals {
    pub(super) fn counted(&self) -> Quantities {
        let sums = self.runs.iter().map(|runs| runs.sum);
        let succeeded = sums
            .chain(self.succeeded)
            .fold(Quantities::default(), Quantities::most);

        let mut unsuccessful = self.unsuccessful.unwrap_or_default();
        if succeeded.amount > 0 {
            unsuccessful.amount = 0;
        }
        succeeded.most(unsuccessful)
    }

    pub(super) fn add(&mut self, intent: EntryIndex, event: &v1::Event, act: &EventSummary<'_>) {
        let reported = Quantities::from_event(act);
        let is_success = reported.successes > 0;
        let runs_once = event.request.is_some();
        if !is_success {
            self.unsuccessful = Some(reported.most(self.unsuccessful.unwrap_or_default()));
        } else if runs_once {
            self.succeeded = Some(reported.most(self.succeeded.unwrap_or_default()));
        }
        if runs_once {
            return;
        }

        let is_own = |runs: &ReporterRuns| (runs.intent, runs.vantage) == (intent.0, event.vantage);
        if !self.runs.iter().any(is_own) && self.runs.len() < REPORTERS_MAX {
            self.runs.push(ReporterRuns {
                intent: intent.0,
                vantage: event.vantage,
                sum: Quantities::default(),
            });
        }
        let own = self
            .runs
            .iter()
            .position(is_own)
            .unwrap_or(REPORTERS_MAX - 1);
        let failure = Quantities {
            failures: reported.failures,
            ..Quantities::default()
        };
        if let Some(runs) = self.runs.get_mut(own) {
            runs.sum = runs
                .sum
                .zip(if is_success { reported } else { failure }, super::add);
        }
    }
}

impl Quantities {
    /// A refused call touched nothing, and one that failed or was cancelled paid nothing.
    fn from_event(act: &EventSummary<'_>) -> Self {
        let is_refused = act.status == OutcomeStatus::Denied;
        let may_have_paid =
            !is_refused && !matches!(act.status, OutcomeStatus::Failed | OutcomeStatus::Cancelled);
        Self {
            records: if is_refused { 0 } else { act.records },
            bytes_read: act.bytes_read,
            bytes_out: act.bytes_out,
            amount: if may_have_paid { act.amount } else { 0 },
            successes: (act.status == OutcomeStatus::Succeeded).into(),
            failures: act.has_failed().into(),
        }
        .zip(Self::default(), super::add)
    }

    fn most(self, other: Self) -> Self {
        self.zip(other, u64::max)
    }

    fn zip(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            records: combine(self.records, other.records),
            bytes_read: combine(self.bytes_read, other.bytes_read),
            bytes_out: combine(self.bytes_out, other.bytes_out),
            amount: combine(self.amount, other.amount),
            successes: combine(self.successes, other.successes),
            failures: combine(self.failures, other.failures),
        }
    }
}

impl Increase {
    /// Returns what an event adds that is counted by itself.
    pub(super) fn for_event(act: &EventSummary<'_>) -> Self {
        // An intent only requests its quantities. They count when they are reported as done.
        if act.is_intent || act.is_duplicate {
            return Self::default();
        }

        let after = Quantities {
            records: act.records,
            bytes_read: act.bytes_read,
            bytes_out: act.bytes_out,
            amount: act.amount,
            successes: act.has_written().into(),
            failures: act.has_failed().into(),
        };
        Self {
            before: Quantities::default(),
            after,
        }
    }

    /// Moves a counter by the difference in one quantity. A counter at its bound no longer knows its
    /// true value, and stays there.
    pub(super) fn apply(&self, counter: &mut u64, quantity: fn(&Quantities) -> u64) {
        let (before, after) = (quantity(&self.before), quantity(&self.after));
        if after >= before {
            *counter = super::add(*counter, after - before);
        } else if *counter < COUNT_MAX {
            *counter = counter.saturating_sub(before - after);
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.after.failures > self.before.failures
    }
}

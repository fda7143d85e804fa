//! Adds up the quantities of many events, without counting twice what is reported twice.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use super::call;
use super::quantity::{Quantities, Totals};

/// The vantage and the kind of an event.
type Reporter = (i32, &'static str);

/// What one event reports.
#[derive(Clone, Debug)]
pub(super) struct QuantityReport {
    pub(super) session: String,
    reporter: Reporter,
    pub(super) quantities: Quantities,
    /// The credential that a target reports.
    credential: Option<String>,
    /// `None` if the report counts whatever else is reported.
    outcome: Option<CallOutcome>,
}

/// How an outcome relates to the others of its call.
#[derive(Clone, Debug)]
struct CallOutcome {
    /// The call's first report, if the ledger states it.
    call: Option<u64>,
    intent_id: Vec<u8>,
    has_succeeded: bool,
    is_repeat: bool,
    /// Whether a further success would be a further run. A caller's request runs once.
    may_run_again: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CallKey<'a> {
    FirstReport(u64),
    IntentId(&'a [u8]),
}

impl QuantityReport {
    /// Returns `None` for an event that reports no access, a refused one, or a repeated one.
    pub(super) fn of(entry: &LogEntry, quantities: fn(&Body) -> Quantities) -> Option<Self> {
        Self::of_any(entry, quantities).filter(|_| entry.same_call_as().is_none())
    }

    fn of_any(entry: &LogEntry, quantities: fn(&Body) -> Quantities) -> Option<Self> {
        let (event, body) = (entry.event.as_ref()?, call::event_body(entry)?);
        let status = match body {
            Body::ActionOutcome(outcome) => outcome.status(),
            Body::DataAccess(access) => access.status(),
            _ => return None,
        };
        let is_of_target = event.vantage() == v1::Vantage::TargetObserved;
        let credential = entry.credential_id().filter(|_| is_of_target);

        (status != OutcomeStatus::Denied).then(|| Self {
            session: call::session_id(entry).to_owned(),
            reporter: (event.vantage, body.name()),
            quantities: quantities(body),
            credential: credential.map(str::to_owned),
            outcome: None,
        })
    }
}

impl CallOutcome {
    /// Returns `None` unless the entry is an outcome that names a call.
    fn of(entry: &LogEntry) -> Option<Self> {
        let outcome = call::outcome(entry).filter(|it| !it.intent_event_id.is_empty())?;
        let is_repeat = entry.same_call_as().is_some();

        Some(Self {
            call: call::ended_call(entry),
            intent_id: outcome.intent_event_id.clone(),
            has_succeeded: outcome.status() == OutcomeStatus::Succeeded,
            is_repeat,
            may_run_again: !is_repeat && entry.event.as_ref()?.request.is_none(),
        })
    }
}

/// What the outcomes of one call report.
#[derive(Default)]
struct CallTotals {
    /// The sum of the successes that are each a run.
    runs: Totals,
    other_successes: Totals,
    /// The most that any other outcome reports.
    unsuccessful: Totals,
}

impl CallTotals {
    fn add(&mut self, outcome: &CallOutcome, reported: Totals) {
        let most = |known: &Totals| Totals::most([known, &reported].into_iter());
        match (outcome.has_succeeded, outcome.may_run_again) {
            (true, true) => self.runs = reported.plus(&self.runs),
            (true, false) => self.other_successes = most(&self.other_successes),
            (false, _) => self.unsuccessful = most(&self.unsuccessful),
        }
    }

    fn totals(mut self) -> Totals {
        let succeeded = Totals::most([&self.runs, &self.other_successes].into_iter());

        // A timeout only says what may have been paid.
        if !succeeded.paid.is_empty() {
            self.unsuccessful.paid.clear();
        }
        Totals::most([&succeeded, &self.unsuccessful].into_iter())
    }
}

/// Sums up [`Quantities`]. A call with several outcomes counts with the most that they report. A
/// gateway and a target may report the same records, so each session counts by the reporter that
/// saw most.
#[derive(Clone, Debug, Default)]
pub struct QuantityTally {
    /// Only those with a quantity.
    reports: Vec<QuantityReport>,
    /// The session that was granted each access token. A token's uses count for that session.
    tokens: BTreeMap<String, String>,
    /// The calls with an outcome that is no repeat. Only their repeats count, because the others
    /// may have been counted under another key, or in another tally.
    ended_calls: BTreeSet<u64>,
}

impl QuantityTally {
    /// Counts an entry. Add each entry once, in any order.
    pub fn add(&mut self, entry: &LogEntry) {
        self.add_token(entry);

        let outcome = CallOutcome::of(entry);
        let first = outcome.as_ref().filter(|it| !it.is_repeat);
        self.ended_calls.extend(first.and_then(|it| it.call));

        let report = match outcome {
            Some(_) => QuantityReport::of_any(entry, Quantities::of),
            None => QuantityReport::of(entry, Quantities::of),
        };
        if let Some(report) = report {
            self.add_report(QuantityReport { outcome, ..report });
        }
    }

    /// Like [`Self::add`], but the outcomes of a call add up, as in layout 3.
    pub(crate) fn add_in_layout_3(&mut self, entry: &LogEntry) {
        self.add_token(entry);

        if let Some(report) = QuantityReport::of(entry, Quantities::of) {
            self.add_report(report);
        }
    }

    fn add_token(&mut self, entry: &LogEntry) {
        if let Some((grant, _)) = call::token(entry) {
            self.tokens
                .insert(grant.token_id.clone(), call::session_id(entry).to_owned());
        }
    }

    pub(super) fn add_report(&mut self, report: QuantityReport) {
        if report.quantities != Quantities::default() {
            self.reports.push(report);
        }
    }

    /// Returns the sums over all sessions.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut sessions: BTreeMap<&str, BTreeMap<Reporter, Totals>> = BTreeMap::new();
        let mut count = |session, reporter, totals: Totals| {
            let reporters = sessions.entry(session).or_default();
            let sum = reporters.entry(reporter).or_default();
            *sum = totals.plus(sum);
        };

        for report in self.reports.iter().filter(|it| it.outcome.is_none()) {
            let session = self.session_of(report);
            count(session, report.reporter, report.quantities.into());
        }
        for ((session, reporter, _), call) in self.calls() {
            count(session, reporter, call.totals());
        }

        let sessions = sessions.values();
        sessions
            .map(|reporters| Totals::most(reporters.values()))
            .sum()
    }

    /// Returns [`Self::totals`] with one amount for all currencies.
    #[must_use]
    pub fn total(&self) -> Quantities {
        self.totals().in_minor_units()
    }

    /// Groups the outcomes by session, reporter and call.
    fn calls(&self) -> BTreeMap<(&str, Reporter, CallKey<'_>), CallTotals> {
        let outcomes = self
            .reports
            .iter()
            .filter_map(|report| Some((report, report.outcome.as_ref()?)))
            .filter(|(_, it)| {
                !it.is_repeat || it.call.is_some_and(|call| self.ended_calls.contains(&call))
            });

        // Before an upgrade, or after a log's end, an outcome may name its call only by id.
        let calls_by_id: BTreeMap<_, _> = outcomes
            .clone()
            .filter_map(|(report, it)| Some(((&report.session, &it.intent_id), it.call?)))
            .collect();

        let mut calls: BTreeMap<_, CallTotals> = BTreeMap::new();
        for (report, outcome) in outcomes {
            let named = || calls_by_id.get(&(&report.session, &outcome.intent_id));
            let key = match outcome.call.or_else(|| named().copied()) {
                Some(index) => CallKey::FirstReport(index),
                None => CallKey::IntentId(&outcome.intent_id),
            };

            let call = calls.entry((self.session_of(report), report.reporter, key));
            call.or_default().add(outcome, report.quantities.into());
        }
        calls
    }

    fn session_of<'a>(&'a self, report: &'a QuantityReport) -> &'a str {
        let granted = report
            .credential
            .as_ref()
            .and_then(|id| self.tokens.get(id));
        granted.unwrap_or(&report.session)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Currency;

    /// Each report is a session, a vantage, minor units and a currency.
    fn paid(reports: &[(&str, i32, u64, &str)]) -> Vec<String> {
        let mut tally = QuantityTally::default();
        for (session, vantage, amount_minor, currency) in reports {
            tally.add_report(QuantityReport {
                session: (*session).to_owned(),
                reporter: (*vantage, "outcome"),
                quantities: Quantities {
                    records: 0,
                    amount_minor: *amount_minor,
                    currency: Currency::parse(currency),
                },
                credential: None,
                outcome: None,
            });
        }
        tally.totals().phrases()
    }

    #[test]
    fn currencies_are_not_added_up() {
        assert_eq!(
            paid(&[
                ("a", 1, 90_000, "EUR"),
                ("a", 1, 95_000, "JPY"),
                ("a", 1, 7, ""),
                ("b", 1, 150, "EUR"),
            ]),
            ["7 minor units paid", "901.50 EUR paid", "95,000 JPY paid"]
        );
    }

    #[test]
    fn payment_that_two_reporters_saw_counts_once() {
        let relay = ("a", 1, 90_000, "EUR");
        assert_eq!(paid(&[relay, ("a", 2, 90_000, "EUR")]), ["900.00 EUR paid"]);
        assert_eq!(paid(&[relay, ("a", 2, 90_000, "")]), ["900.00 EUR paid"]);
        assert_eq!(
            paid(&[relay, ("a", 2, 90_005, "")]),
            ["5 minor units paid", "900.00 EUR paid"]
        );
    }
}

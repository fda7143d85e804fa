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
    vantage: i32,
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
        let event = entry.event.as_ref()?;
        let is_repeat = entry.same_call_as().is_some();

        Some(Self {
            call: call::ended_call(entry),
            intent_id: outcome.intent_event_id.clone(),
            vantage: event.vantage,
            has_succeeded: outcome.status() == OutcomeStatus::Succeeded,
            is_repeat,
            may_run_again: !is_repeat && event.request.is_none(),
        })
    }
}

/// What the outcomes of one call report.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallTally {
    /// The sums of the successes that are each a run, by their vantage and the intent that they
    /// name. Each reporter of a call has its own intent, and sees the same runs.
    runs: BTreeMap<(i32, Vec<u8>), Totals>,
    other_successes: Totals,
    /// The most that any other outcome reports.
    unsuccessful: Totals,
}

impl CallTally {
    /// Starts with what something other than an outcome reports, such as a target.
    pub(crate) fn of_access(quantities: Quantities) -> Self {
        Self {
            other_successes: quantities.into(),
            ..Self::default()
        }
    }

    /// Counts an event of the call.
    pub(crate) fn add(&mut self, entry: &LogEntry, quantities: Quantities) {
        match CallOutcome::of(entry) {
            Some(outcome) => self.add_outcome(&outcome, quantities),
            None => raise(&mut self.other_successes, quantities),
        }
    }

    fn add_outcome(&mut self, outcome: &CallOutcome, quantities: Quantities) {
        match (outcome.has_succeeded, outcome.may_run_again) {
            (true, true) => {
                let reporter = (outcome.vantage, outcome.intent_id.clone());
                let sum = self.runs.entry(reporter).or_default();
                *sum = Totals::from(quantities).plus(sum);
            }
            (true, false) => raise(&mut self.other_successes, quantities),
            (false, _) => raise(&mut self.unsuccessful, quantities),
        }
    }

    pub(crate) fn totals(&self) -> Totals {
        let succeeded = Totals::most(self.runs.values().chain([&self.other_successes]));

        // A timeout only says what may have been paid.
        let mut unsuccessful = self.unsuccessful.clone();
        if !succeeded.paid.is_empty() {
            unsuccessful.paid.clear();
        }
        Totals::most([&succeeded, &unsuccessful].into_iter())
    }
}

fn raise(most: &mut Totals, reported: Quantities) {
    *most = Totals::most([&*most, &reported.into()].into_iter());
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
    /// The intents whose outcomes state no call, by session and event id.
    unlinked: BTreeMap<String, BTreeMap<Vec<u8>, UnlinkedIntent>>,
}

#[derive(Clone, Debug, Default)]
struct UnlinkedIntent {
    /// The first report of its call, if the intent was added.
    call: Option<u64>,
    /// Whether it has an outcome that is no repeat.
    has_ended: bool,
}

impl QuantityTally {
    /// Counts an entry. Add each entry once, in any order.
    pub fn add(&mut self, entry: &LogEntry) {
        self.add_token(entry);
        self.add_intent(entry);

        let outcome = CallOutcome::of(entry);
        if let Some(first) = outcome.as_ref().filter(|it| !it.is_repeat) {
            match first.call {
                Some(call) => self.ended_calls.extend([call]),
                None => self.unlinked_intent(entry, &first.intent_id).has_ended = true,
            }
        }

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

    /// Notes the call of an intent from before apply version 5, whose outcomes do not state it.
    pub(crate) fn add_intent(&mut self, entry: &LogEntry) {
        if let Some(event) = &entry.event
            && call::intent(entry).is_some()
            && call::relations(entry).is_none()
        {
            let first = call::first_report(entry);
            let intent = self.unlinked_intent(entry, &event.event_id);
            intent.call = Some(intent.call.map_or(first, |known| known.min(first)));
        }
    }

    fn unlinked_intent(&mut self, entry: &LogEntry, id: &[u8]) -> &mut UnlinkedIntent {
        let session = self.unlinked.entry(call::session_id(entry).to_owned());
        session.or_default().entry(id.to_vec()).or_default()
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
    fn calls(&self) -> BTreeMap<(&str, Reporter, CallKey<'_>), CallTally> {
        let outcomes = self
            .reports
            .iter()
            .filter_map(|report| Some((report, report.outcome.as_ref()?)));

        // Before an upgrade, or after a log's end, an outcome may name its call only by id.
        let calls_by_id: BTreeMap<_, _> = outcomes
            .clone()
            .filter_map(|(report, it)| Some(((&report.session, &it.intent_id), it.call?)))
            .collect();

        let unlinked = self.unlinked.values().flat_map(BTreeMap::values);
        let mut ended_calls = self.ended_calls.clone();
        ended_calls.extend(unlinked.filter(|it| it.has_ended).filter_map(|it| it.call));

        let mut calls: BTreeMap<_, CallTally> = BTreeMap::new();
        for (report, outcome) in outcomes {
            let id = &outcome.intent_id;
            let first = outcome
                .call
                .or_else(|| calls_by_id.get(&(&report.session, id)).copied())
                .or_else(|| self.unlinked.get(&report.session)?.get(id)?.call);
            if outcome.is_repeat && !first.is_some_and(|call| ended_calls.contains(&call)) {
                continue;
            }

            let key = first.map_or(CallKey::IntentId(id), CallKey::FirstReport);
            let call = calls.entry((self.session_of(report), report.reporter, key));
            call.or_default().add_outcome(outcome, report.quantities);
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

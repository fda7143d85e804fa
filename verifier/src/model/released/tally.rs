//! Adds up the quantities of many events.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use crate::model::call;
use crate::model::quantity::{Quantities, Totals};

/// The vantage and the kind of an event.
type Reporter = (i32, &'static str);

/// What one event reports.
#[derive(Clone, Debug)]
pub(super) struct QuantityReport {
    index: u64,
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

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CallKey<'a> {
    FirstReport(u64),
    /// With its session.
    IntentId(&'a str, &'a [u8]),
    /// A report that counts by itself, by its position in the tally.
    Single(usize),
}

impl QuantityReport {
    /// Returns `None` for an event that reports no access, a refused one, or a repeated one.
    pub(super) fn from_entry(
        entry: &LogEntry,
        quantities: fn(&Body) -> Quantities,
    ) -> Option<Self> {
        Self::from_any(entry, quantities).filter(|_| entry.same_call_as().is_none())
    }

    fn from_any(entry: &LogEntry, quantities: fn(&Body) -> Quantities) -> Option<Self> {
        let (event, body) = (entry.event.as_ref()?, call::event_body(entry)?);
        let status = match body {
            Body::ActionOutcome(outcome) => outcome.status(),
            Body::DataAccess(access) => access.status(),
            _ => return None,
        };
        let is_of_target = event.vantage() == v1::Vantage::TargetObserved;
        let credential = entry.credential_id().filter(|_| is_of_target);

        (status != OutcomeStatus::Denied).then(|| Self {
            index: entry.index.0,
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
    fn from_entry(entry: &LogEntry) -> Option<Self> {
        let outcome = call::outcome(entry).filter(|it| !it.intent_event_id.is_empty())?;
        let event = entry.event.as_ref()?;

        Some(Self {
            call: call::ended_call(entry),
            intent_id: outcome.intent_event_id.clone(),
            vantage: event.vantage,
            has_succeeded: outcome.status() == OutcomeStatus::Succeeded,
            is_repeat: entry.same_call_as().is_some(),
            may_run_again: event.request.is_none(),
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
    /// Starts with totals that are known otherwise, such as those that a target reports.
    pub(crate) fn from_totals(totals: Totals) -> Self {
        Self {
            other_successes: totals,
            ..Self::default()
        }
    }

    /// Counts an event of the call.
    pub(crate) fn add(&mut self, entry: &LogEntry, quantities: Quantities) {
        self.add_report(CallOutcome::from_entry(entry).as_ref(), quantities);
    }

    fn add_report(&mut self, outcome: Option<&CallOutcome>, quantities: Quantities) {
        match outcome {
            Some(outcome) if !outcome.has_succeeded => raise(&mut self.unsuccessful, quantities),
            Some(outcome) if outcome.may_run_again => {
                let reporter = (outcome.vantage, outcome.intent_id.clone());
                let sum = self.runs.entry(reporter).or_default();
                *sum = Totals::from(quantities).plus(sum);
            }
            Some(_) | None => raise(&mut self.other_successes, quantities),
        }
    }

    pub(crate) fn totals(&self) -> Totals {
        let mut unsuccessful = self.unsuccessful.clone();
        if self.is_paid() {
            unsuccessful.paid.clear();
        }
        Totals::most(self.successes().chain([&unsuccessful]))
    }

    /// Returns whether a success has an amount. That replaces the amount of a timeout, which only
    /// says what may have been paid.
    fn is_paid(&self) -> bool {
        self.successes().any(|it| !it.paid.is_empty())
    }

    fn successes(&self) -> impl Iterator<Item = &Totals> {
        self.runs.values().chain([&self.other_successes])
    }
}

fn raise(most: &mut Totals, reported: Quantities) {
    *most = Totals::most([&*most, &reported.into()].into_iter());
}

/// Sums up [`Quantities`]. A call with several outcomes counts with the most that they report. A
/// gateway and a target may report the same records, so each session counts by the reporter that
/// saw most.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutcomeTally {
    /// Only those with a quantity.
    reports: Vec<QuantityReport>,
    /// The session that was granted each access token. A token's uses count for that session.
    tokens: BTreeMap<String, String>,
    /// The calls with an intent or an outcome that is no repeat. Only their repeats count, because
    /// the others may have been counted under another key, or in another tally.
    own_calls: BTreeSet<u64>,
    /// The call of each intent, by session and event id, for the outcomes that do not state it.
    intents: BTreeMap<String, BTreeMap<Vec<u8>, u64>>,
}

impl OutcomeTally {
    /// Counts an entry. Add each entry once, in any order.
    pub(crate) fn add(&mut self, entry: &LogEntry) {
        self.add_token(entry);
        self.add_intent(entry);

        let outcome = CallOutcome::from_entry(entry);
        let first = outcome.as_ref().filter(|it| !it.is_repeat);
        self.own_calls.extend(first.and_then(|it| it.call));

        let report = match outcome {
            Some(_) => QuantityReport::from_any(entry, Quantities::from_body),
            None => QuantityReport::from_entry(entry, Quantities::from_body),
        };
        if let Some(report) = report {
            self.add_report(QuantityReport { outcome, ..report });
        }
    }

    /// Like [`Self::add`], but the outcomes of a call add up, as in layout 3.
    pub(crate) fn add_in_layout_3(&mut self, entry: &LogEntry) {
        self.add_token(entry);

        if let Some(report) = QuantityReport::from_entry(entry, Quantities::from_body) {
            self.add_report(report);
        }
    }

    fn add_intent(&mut self, entry: &LogEntry) {
        let (Some(event), Some(_)) = (&entry.event, call::intent(entry)) else {
            return;
        };
        let first = call::first_report(entry);
        if entry.same_call_as().is_none() {
            self.own_calls.insert(first);
        }

        let session = self.intents.entry(call::session_id(entry).to_owned());
        let known = session.or_default().entry(event.event_id.clone());
        known.and_modify(|it| *it = first.min(*it)).or_insert(first);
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
    pub(crate) fn totals(&self) -> Totals {
        self.sum(self.calls().into_values())
    }

    /// Returns the sums of the calls with a quantity in one of these entries, and of all others.
    pub(crate) fn partition(&self, entries: &BTreeSet<u64>) -> (Totals, Totals) {
        let (with, without): (Vec<_>, Vec<_>) = self
            .calls()
            .into_values()
            .partition(|reports| reports.iter().any(|it| entries.contains(&it.index)));
        (self.sum(with), self.sum(without))
    }

    fn sum<'a>(&'a self, calls: impl IntoIterator<Item = Vec<&'a QuantityReport>>) -> Totals {
        let mut sessions: BTreeMap<&str, BTreeMap<Reporter, Totals>> = BTreeMap::new();
        for reports in calls {
            let mut reporters: BTreeMap<_, CallTally> = BTreeMap::new();
            for report in reports {
                let tally = reporters.entry((self.session_of(report), report.reporter));
                tally
                    .or_default()
                    .add_report(report.outcome.as_ref(), report.quantities);
            }

            let is_paid = reporters.values().any(CallTally::is_paid);
            for ((session, reporter), mut tally) in reporters {
                if is_paid {
                    tally.unsuccessful.paid.clear();
                }
                let sum = sessions
                    .entry(session)
                    .or_default()
                    .entry(reporter)
                    .or_default();
                *sum = tally.totals().plus(sum);
            }
        }

        let sessions = sessions.values();
        sessions
            .map(|reporters| Totals::most(reporters.values()))
            .sum()
    }

    /// Groups the reports that count by their calls.
    fn calls(&self) -> BTreeMap<CallKey<'_>, Vec<&QuantityReport>> {
        // Before an upgrade, or after a log's end, an outcome may name its call only by id.
        let calls_by_id: BTreeMap<_, _> = self
            .reports
            .iter()
            .filter_map(|report| {
                let outcome = report.outcome.as_ref()?;
                Some(((&report.session, &outcome.intent_id), outcome.call?))
            })
            .collect();

        let mut calls = BTreeMap::new();
        for (position, report) in self.reports.iter().enumerate() {
            let Some(outcome) = &report.outcome else {
                calls.insert(CallKey::Single(position), vec![report]);
                continue;
            };

            let id = &outcome.intent_id;
            let first = outcome
                .call
                .or_else(|| calls_by_id.get(&(&report.session, id)).copied())
                .or_else(|| self.intents.get(&report.session)?.get(id).copied());
            if outcome.is_repeat && !first.is_some_and(|call| self.own_calls.contains(&call)) {
                continue;
            }

            let key = first.map_or(CallKey::IntentId(&report.session, id), CallKey::FirstReport);
            calls.entry(key).or_default().push(report);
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

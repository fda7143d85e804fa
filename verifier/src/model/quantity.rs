//! The records and the money that events report.

use std::collections::BTreeMap;

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use super::call;
use super::money::{Currency, grouped};

/// What one event, or many, touched and paid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quantities {
    /// Records that were read or written.
    pub records: u64,
    /// Money that was paid out, in minor units.
    pub amount_minor: u64,
    /// The currency of that money; `None` if it is not named, or if there are several.
    pub currency: Option<Currency>,
}

impl Quantities {
    /// Returns what an outcome reports.
    #[must_use]
    pub fn of_outcome(outcome: &v1::ActionOutcome) -> Self {
        let accessed = outcome
            .accesses
            .iter()
            .map(|access| access.records)
            .fold(0, u64::saturating_add);
        Self {
            records: if outcome.records > 0 {
                outcome.records
            } else {
                accessed
            },
            amount_minor: outcome.amount_minor,
            currency: Currency::parse(&outcome.currency).filter(|_| outcome.amount_minor > 0),
        }
    }

    /// Returns what an outcome or a data access reports. An intent has touched nothing yet.
    #[must_use]
    pub fn of(body: &Body) -> Self {
        match body {
            Body::ActionOutcome(outcome) => Self::of_outcome(outcome),
            Body::DataAccess(access) => Self {
                records: access.records,
                ..Self::default()
            },
            _ => Self::default(),
        }
    }

    /// Names what is not zero, as in "48,112 records".
    #[must_use]
    pub fn phrases(self) -> Vec<String> {
        let paid = match self.currency {
            _ if self.amount_minor == 0 => None,
            Some(currency) => Some(format!("{} paid", currency.format(self.amount_minor))),
            None => Some(format!("{} minor units paid", grouped(self.amount_minor))),
        };
        self.records_phrase().into_iter().chain(paid).collect()
    }

    /// Formats the number of records, unless it is zero.
    pub(crate) fn records_phrase(self) -> Option<String> {
        let noun = if self.records == 1 {
            "record"
        } else {
            "records"
        };
        (self.records > 0).then(|| format!("{} {noun}", grouped(self.records)))
    }

    /// Returns the sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.merge(other, u64::saturating_add)
    }

    fn merge(self, other: Self, merge: fn(u64, u64) -> u64) -> Self {
        let currency = match (self.amount_minor, other.amount_minor) {
            (0, _) => other.currency,
            (_, 0) => self.currency,
            _ => self.currency.filter(|_| self.currency == other.currency),
        };
        Self {
            records: merge(self.records, other.records),
            amount_minor: merge(self.amount_minor, other.amount_minor),
            currency,
        }
    }
}

/// What one event reports.
#[derive(Clone, Debug)]
pub(super) struct QuantityReport {
    pub(super) session: String,
    /// The vantage and the kind of the event.
    reporter: (i32, &'static str),
    pub(super) quantities: Quantities,
}

impl QuantityReport {
    /// Returns `None` for an event that reports no access, a refused one, or a repeated one.
    pub(super) fn of(entry: &LogEntry) -> Option<Self> {
        let body = call::event_body(entry)?;
        let status = match body {
            Body::ActionOutcome(outcome) => outcome.status(),
            Body::DataAccess(access) => access.status(),
            _ => return None,
        };
        if status == OutcomeStatus::Denied || entry.same_call_as().is_some() {
            return None;
        }

        Some(Self {
            session: call::session_id(entry).to_owned(),
            reporter: (entry.event.as_ref()?.vantage, body.name()),
            quantities: Quantities::of(body),
        })
    }
}

/// Sums up [`Quantities`]. A gateway and a target may report the same records, so each session
/// counts by the reporter that saw most.
#[derive(Clone, Debug, Default)]
pub struct QuantityTally {
    /// By session, and then by reporter.
    sessions: BTreeMap<String, BTreeMap<(i32, &'static str), Quantities>>,
}

impl QuantityTally {
    /// Counts an entry. Add each entry once.
    pub fn add(&mut self, entry: &LogEntry) {
        if let Some(report) = QuantityReport::of(entry) {
            self.add_report(&report);
        }
    }

    pub(super) fn add_report(&mut self, report: &QuantityReport) {
        let session = self.sessions.entry(report.session.clone()).or_default();
        let sum = session.entry(report.reporter).or_default();
        *sum = sum.plus(report.quantities);
    }

    /// Returns the sum over all sessions.
    #[must_use]
    pub fn total(&self) -> Quantities {
        let most = |reporters: &BTreeMap<_, Quantities>| {
            let reports = reporters.values();
            reports.fold(Quantities::default(), |most, next| {
                most.merge(*next, u64::max)
            })
        };
        self.sessions
            .values()
            .map(most)
            .fold(Quantities::default(), Quantities::plus)
    }
}

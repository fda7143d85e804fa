//! The records and the money that events report.

use std::{collections::BTreeMap, iter::Sum};

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use super::call;
use super::money::{Currency, grouped};

/// What one event touched and paid.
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
    /// Returns what an outcome reports. A call that failed, or was refused or cancelled, paid
    /// nothing.
    #[must_use]
    pub fn of_outcome(outcome: &v1::ActionOutcome) -> Self {
        let named = Self::named_by(outcome);
        match outcome.status() {
            OutcomeStatus::Failed | OutcomeStatus::Denied | OutcomeStatus::Cancelled => Self {
                records: named.records,
                ..Self::default()
            },
            OutcomeStatus::Succeeded
            | OutcomeStatus::TimedOut
            | OutcomeStatus::Unknown
            | OutcomeStatus::Unspecified => named,
        }
    }

    /// Like [`Self::of`], but every amount counts as paid, as in layout 2.
    pub(crate) fn in_layout_2(body: &Body) -> Self {
        match body {
            Body::ActionOutcome(outcome) => Self::named_by(outcome),
            other => Self::of(other),
        }
    }

    fn named_by(outcome: &v1::ActionOutcome) -> Self {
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
        Totals::from(self).phrases()
    }

    /// Formats the number of records, unless it is zero.
    pub(crate) fn records_phrase(self) -> Option<String> {
        records_phrase(self.records)
    }

    /// Returns the sum of both, whatever their currencies. [`Totals`] keeps those apart.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Totals::from(self).plus(&other.into()).in_minor_units()
    }
}

fn records_phrase(records: u64) -> Option<String> {
    let noun = if records == 1 { "record" } else { "records" };
    (records > 0).then(|| format!("{} {noun}", grouped(records)))
}

/// What many events touched and paid. Amounts in different currencies are never added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// Records that were read or written.
    pub records: u64,
    /// The minor units that were paid in each currency, and under `None` in an unnamed one. No
    /// amount is zero.
    pub paid: BTreeMap<Option<Currency>, u64>,
}

impl From<Quantities> for Totals {
    fn from(one: Quantities) -> Self {
        let paid = (one.amount_minor > 0).then_some((one.currency, one.amount_minor));
        Self {
            records: one.records,
            paid: paid.into_iter().collect(),
        }
    }
}

impl Sum for Totals {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| sum.plus(&part))
    }
}

impl Totals {
    /// Names what is not zero, as in "48,112 records" and "9,000.00 EUR paid".
    #[must_use]
    pub fn phrases(&self) -> Vec<String> {
        let paid = self.paid.iter().map(|(currency, minor)| match currency {
            Some(currency) => format!("{} paid", currency.format(*minor)),
            None => format!("{} minor units paid", grouped(*minor)),
        });
        records_phrase(self.records)
            .into_iter()
            .chain(paid)
            .collect()
    }

    /// Returns the sum of both.
    #[must_use]
    pub fn plus(mut self, other: &Self) -> Self {
        self.records = self.records.saturating_add(other.records);
        for (currency, minor) in &other.paid {
            let sum = self.paid.entry(*currency).or_default();
            *sum = sum.saturating_add(*minor);
        }
        self
    }

    /// Adds up the minor units of all currencies. The result has a currency if there is only one.
    #[must_use]
    pub fn in_minor_units(&self) -> Quantities {
        let first = self.paid.keys().next().copied().flatten();
        Quantities {
            records: self.records,
            amount_minor: self.paid.values().copied().fold(0, u64::saturating_add),
            currency: first.filter(|_| self.paid.len() == 1),
        }
    }

    /// Returns the greatest part, in millionths, that an event has of the records or of the amount
    /// in its currency.
    pub(crate) fn share_of(&self, part: Quantities) -> u128 {
        let share = |part: u64, all: u64| u128::from(part) * 1_000_000 / u128::from(all.max(1));
        let paid = self.paid.get(&part.currency).copied().unwrap_or(0);
        share(part.records, self.records).max(share(part.amount_minor, paid))
    }

    /// Returns what happened at least, if several reporters may have seen the same events.
    fn most<'a>(reporters: impl Iterator<Item = &'a Self>) -> Self {
        let (mut most, mut most_minor) = (Self::default(), 0);
        for reporter in reporters {
            most.records = most.records.max(reporter.records);
            most_minor = most_minor.max(reporter.in_minor_units().amount_minor);
            for (currency, minor) in reporter.paid.iter().filter(|(it, _)| it.is_some()) {
                let known = most.paid.entry(*currency).or_default();
                *known = (*known).max(*minor);
            }
        }

        // An amount without a currency may be one that another reporter gave with it.
        let unnamed = most_minor.saturating_sub(most.in_minor_units().amount_minor);
        most.paid.extend((unnamed > 0).then_some((None, unnamed)));
        most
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
    pub(super) fn of(entry: &LogEntry, quantities: fn(&Body) -> Quantities) -> Option<Self> {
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
            quantities: quantities(body),
        })
    }
}

/// Sums up [`Quantities`]. A gateway and a target may report the same records, so each session
/// counts by the reporter that saw most.
#[derive(Clone, Debug, Default)]
pub struct QuantityTally {
    /// By session, and then by reporter.
    sessions: BTreeMap<String, BTreeMap<(i32, &'static str), Totals>>,
    /// The session that was granted each access token.
    tokens: BTreeMap<String, String>,
    /// What targets report under each credential. A token's uses count for its session.
    of_targets: Vec<(String, QuantityReport)>,
}

impl QuantityTally {
    /// Counts an entry. Add each entry once.
    pub fn add(&mut self, entry: &LogEntry) {
        if let Some((grant, _)) = call::token(entry) {
            self.tokens
                .insert(grant.token_id.clone(), call::session_id(entry).to_owned());
        }

        let Some(report) = QuantityReport::of(entry, Quantities::of) else {
            return;
        };
        let is_of_target = report.reporter.0 == i32::from(v1::Vantage::TargetObserved);
        match entry.credential_id().filter(|_| is_of_target) {
            Some(credential) => self.of_targets.push((credential.to_owned(), report)),
            None => self.add_report(&report),
        }
    }

    pub(super) fn add_report(&mut self, report: &QuantityReport) {
        let session = self.sessions.entry(report.session.clone()).or_default();
        let sum = session.entry(report.reporter).or_default();
        *sum = Totals::from(report.quantities).plus(sum);
    }

    /// Returns the sums over all sessions.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut all = Self {
            sessions: self.sessions.clone(),
            ..Self::default()
        };
        for (credential, report) in &self.of_targets {
            let session = self
                .tokens
                .get(credential)
                .unwrap_or(&report.session)
                .clone();
            all.add_report(&QuantityReport { session, ..*report });
        }

        let sessions = all.sessions.values();
        sessions
            .map(|reporters| Totals::most(reporters.values()))
            .sum()
    }

    /// Returns [`Self::totals`] with one amount for all currencies.
    #[must_use]
    pub fn total(&self) -> Quantities {
        self.totals().in_minor_units()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each report is a session, a vantage, minor units and a currency.
    fn paid(reports: &[(&str, i32, u64, &str)]) -> Vec<String> {
        let mut tally = QuantityTally::default();
        for (session, vantage, amount_minor, currency) in reports {
            tally.add_report(&QuantityReport {
                session: (*session).to_owned(),
                reporter: (*vantage, "outcome"),
                quantities: Quantities {
                    records: 0,
                    amount_minor: *amount_minor,
                    currency: Currency::parse(currency),
                },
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

//! The records and the money that events report.

use std::{collections::BTreeMap, iter::Sum};

use proofline_proto::v1::{self, OutcomeStatus, event::Body};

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
    pub fn from_outcome(outcome: &v1::ActionOutcome) -> Self {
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

    pub(super) fn named_by(outcome: &v1::ActionOutcome) -> Self {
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
    pub fn from_body(body: &Body) -> Self {
        match body {
            Body::ActionOutcome(outcome) => Self::from_outcome(outcome),
            Body::DataAccess(access) => Self {
                records: access.records,
                ..Self::default()
            },
            _ => Self::default(),
        }
    }

    /// Names what is not zero, as in "48,112 records".
    pub fn phrases(self) -> Vec<String> {
        Totals::from(self).phrases()
    }

    /// Formats the number of records, unless it is zero.
    pub(crate) fn records_phrase(self) -> Option<String> {
        records_phrase(self.records)
    }

    /// Returns the sum of both, whatever their currencies. [`Totals`] keeps those apart.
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
    pub fn plus(mut self, other: &Self) -> Self {
        self.records = self.records.saturating_add(other.records);
        for (currency, minor) in &other.paid {
            let sum = self.paid.entry(*currency).or_default();
            *sum = sum.saturating_add(*minor);
        }
        self
    }

    /// Adds up the minor units of all currencies. The result has a currency if there is only one.
    pub fn in_minor_units(&self) -> Quantities {
        let first = self.paid.keys().next().copied().flatten();
        Quantities {
            records: self.records,
            amount_minor: self.paid.values().copied().fold(0, u64::saturating_add),
            currency: first.filter(|_| self.paid.len() == 1),
        }
    }

    /// Returns the greatest share, in millionths, that a part has of the records or of the amount
    /// in one of its currencies.
    pub(crate) fn share_of(&self, part: &Self) -> u128 {
        let share = |part: u64, all: u64| u128::from(part) * 1_000_000 / u128::from(all.max(1));
        part.paid
            .iter()
            .filter_map(|(currency, minor)| Some(share(*minor, *self.paid.get(currency)?)))
            .fold(share(part.records, self.records), u128::max)
    }

    /// Returns what happened at least, if several reporters may have seen the same events.
    pub(super) fn most<'a>(reporters: impl Iterator<Item = &'a Self>) -> Self {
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

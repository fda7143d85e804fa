//! Adds up the quantities of many events, without counting twice what is reported twice.
//!
//! One reporter's calls are distinct, and so they add up. Two reporters may have seen the same call
//! without the ledger linking their reports. So each session counts by the reporter whose calls add up to
//! most, and the total is a lower bound if any other call has a quantity.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;
use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use super::call;
use super::fold::{Call, Calls};
use super::quantity::{Quantities, Totals};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reporter {
    /// The vantage of an intent or an outcome.
    OfCall(i32),
    /// The vantage of a data access.
    OfAccess(i32),
}

/// A call or a data access.
#[derive(Clone, Debug)]
struct Counted {
    session: String,
    reporters: BTreeSet<Reporter>,
    totals: Totals,
}

/// Sums up [`Quantities`]. A call with several outcomes counts with the most that they report.
#[derive(Clone, Debug, Default)]
pub struct QuantityTally {
    calls: Calls,
    /// The data accesses that have a quantity and belong to no call, by entry.
    accesses: BTreeMap<u64, Counted>,
    /// The credential that each report of a target names, by entry.
    target_credentials: BTreeMap<u64, String>,
    /// The session that was granted each access token. A token's uses count for that session.
    tokens: BTreeMap<String, String>,
    /// Layout 5 counts attempts, where later ones count whole calls.
    is_of_layout_5: bool,
}

impl QuantityTally {
    pub(crate) fn for_layout_5() -> Self {
        Self {
            is_of_layout_5: true,
            ..Self::default()
        }
    }

    /// Counts an entry. Entries may come in any order, and more than once.
    pub fn add(&mut self, entry: &LogEntry) {
        self.calls.add(entry);
        let Some(event) = &entry.event else { return };
        let (index, session) = (entry.index.0, call::session_id(entry));

        if let Some((grant, _)) = call::token(entry) {
            self.tokens
                .insert(grant.token_id.clone(), session.to_owned());
        }
        let is_of_target = event.vantage() == v1::Vantage::TargetObserved;
        if let Some(id) = entry.credential_id().filter(|_| is_of_target) {
            self.target_credentials.insert(index, id.to_owned());
        }

        if let Some(body @ Body::DataAccess(access)) = &event.body
            && access.records > 0
            && access.status() != OutcomeStatus::Denied
            && self.calls.attempt_of(index).is_none()
        {
            let counted = Counted {
                session: session.to_owned(),
                reporters: [Reporter::OfAccess(event.vantage)].into(),
                totals: Quantities::from_body(body).into(),
            };
            self.accesses.insert(index, counted);
        }
    }

    /// Returns the sums over all sessions.
    pub fn totals(&self) -> Totals {
        lower_bound(self.counted())
    }

    /// Returns [`Self::totals`] with one amount for all currencies.
    pub fn total(&self) -> Quantities {
        self.totals().in_minor_units()
    }

    /// Returns the part of the totals that blocked calls reached.
    pub fn despite_block(&self) -> Totals {
        let blocked = self
            .units()
            .into_iter()
            .filter(|it| it.run_despite_block().is_some());
        lower_bound(blocked.filter_map(|it| self.count(&it)))
    }

    /// Returns whether reports that the ledger did not link may be one call or two.
    pub fn is_lower_bound(&self) -> bool {
        self.counted().map(|it| it.totals).sum::<Totals>() != self.totals()
    }

    /// Like [`Totals::phrases`], with "at least" before a lower bound.
    pub fn phrases(&self) -> Vec<String> {
        let intro = if self.is_lower_bound() {
            "at least "
        } else {
            ""
        };
        let phrases = self.totals().phrases().into_iter();
        phrases.map(|phrase| format!("{intro}{phrase}")).collect()
    }

    /// Returns the calls that were counted.
    pub fn calls(&self) -> &Calls {
        &self.calls
    }

    fn units(&self) -> Vec<Call> {
        if self.is_of_layout_5 {
            self.calls.attempts().cloned().collect()
        } else {
            self.calls.whole()
        }
    }

    fn counted(&self) -> impl Iterator<Item = Counted> {
        let accesses = self.accesses.iter();
        let accesses = accesses.map(|(index, it)| self.in_session_of_token(it.clone(), *index));
        let calls = self.units().into_iter().filter_map(|it| self.count(&it));
        calls.chain(accesses)
    }

    /// A call of which only repeats were added counts where its first report is, which may be in
    /// another tally.
    fn count(&self, attempt: &Call) -> Option<Counted> {
        if attempt.first_report().is_none() && attempt.ends.iter().all(|end| end.is_repeat) {
            return None;
        }

        let of_reports = attempt
            .reports
            .iter()
            .map(|it| Reporter::OfCall(it.vantage));
        let of_ends = attempt.ends.iter().map(|end| {
            if end.is_outcome() {
                Reporter::OfCall(end.vantage)
            } else {
                Reporter::OfAccess(end.vantage)
            }
        });
        let counted = Counted {
            session: attempt.session.clone(),
            reporters: of_reports.chain(of_ends).collect(),
            totals: attempt.totals(),
        };
        Some(self.in_session_of_token(counted, attempt.ends.first()?.index))
    }

    fn in_session_of_token(&self, counted: Counted, entry: u64) -> Counted {
        let credential = self.target_credentials.get(&entry);
        match credential.and_then(|id| self.tokens.get(id)) {
            Some(session) => Counted {
                session: session.clone(),
                ..counted
            },
            None => counted,
        }
    }
}

fn lower_bound(all: impl Iterator<Item = Counted>) -> Totals {
    let mut sessions = BTreeMap::<_, BTreeMap<_, Totals>>::new();
    for counted in all {
        let sums = sessions.entry(counted.session).or_default();
        for reporter in counted.reporters {
            let sum = sums.entry(reporter).or_default();
            *sum = counted.totals.clone().plus(sum);
        }
    }
    sessions
        .values()
        .map(|sums| Totals::most(sums.values()))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Currency;

    /// Each report is a session, a vantage, minor units and a currency.
    fn paid(reports: &[(&str, i32, u64, &str)]) -> Vec<String> {
        let counted = reports
            .iter()
            .map(|(session, vantage, amount_minor, currency)| {
                let quantities = Quantities {
                    records: 0,
                    amount_minor: *amount_minor,
                    currency: Currency::parse(currency),
                };
                Counted {
                    session: (*session).to_owned(),
                    reporters: [Reporter::OfCall(*vantage)].into(),
                    totals: quantities.into(),
                }
            });
        lower_bound(counted).phrases()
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

//! The records and the money that events report.

use std::collections::BTreeMap;

use proofline_proto::v1::{self, OutcomeStatus, event::Body};

use crate::entry::LogEntry;

/// What one event, or many, touched and paid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Quantities {
    /// Records that were read or written.
    pub records: u64,
    /// Money that was paid out, in minor units.
    pub amount_minor: u64,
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
        }
    }

    /// Returns what an outcome or a data access reports. An intent has touched nothing yet.
    #[must_use]
    pub fn of(body: &Body) -> Self {
        match body {
            Body::ActionOutcome(outcome) => Self::of_outcome(outcome),
            Body::DataAccess(access) => Self {
                records: access.records,
                amount_minor: 0,
            },
            _ => Self::default(),
        }
    }

    /// Names what is not zero, as in "48,112 records".
    #[must_use]
    pub fn phrases(self) -> Vec<String> {
        let paid = (self.amount_minor > 0)
            .then(|| format!("{} minor units paid", grouped(self.amount_minor)));
        records(self.records).into_iter().chain(paid).collect()
    }

    fn merge(self, other: Self, merge: fn(u64, u64) -> u64) -> Self {
        Self {
            records: merge(self.records, other.records),
            amount_minor: merge(self.amount_minor, other.amount_minor),
        }
    }
}

/// Sums up [`Quantities`]. A gateway and a target may report the same records, so each session
/// counts by the reporter that saw most.
#[derive(Clone, Debug, Default)]
pub struct QuantityTally {
    /// By session, and then by vantage and kind of event.
    sessions: BTreeMap<String, BTreeMap<(i32, &'static str), Quantities>>,
}

impl QuantityTally {
    /// Counts an entry. Add each entry once.
    pub fn add(&mut self, entry: &LogEntry) {
        let Some((event, body)) = entry
            .event
            .as_ref()
            .and_then(|event| Some((event, event.body.as_ref()?)))
        else {
            return;
        };
        let is_refused = match body {
            Body::ActionOutcome(outcome) => outcome.status() == OutcomeStatus::Denied,
            Body::DataAccess(access) => access.status() == OutcomeStatus::Denied,
            _ => return,
        };
        if !is_refused && entry.same_call_as().is_none() {
            let session = self
                .sessions
                .entry(
                    entry
                        .session
                        .as_ref()
                        .map(|session| session.session_id.clone())
                        .unwrap_or_default(),
                )
                .or_default();
            let sum = session
                .entry((event.vantage, super::event_kind(body)))
                .or_default();
            *sum = sum.merge(Quantities::of(body), u64::saturating_add);
        }
    }

    /// Returns the sum over all sessions.
    #[must_use]
    pub fn total(&self) -> Quantities {
        let most = |reporters: &BTreeMap<_, Quantities>| {
            reporters
                .values()
                .fold(Quantities::default(), |most, next| {
                    most.merge(*next, u64::max)
                })
        };
        self.sessions
            .values()
            .map(most)
            .fold(Quantities::default(), |sum, next| {
                sum.merge(next, u64::saturating_add)
            })
    }
}

/// Formats a number of records, unless it is zero.
pub(super) fn records(count: u64) -> Option<String> {
    (count > 0).then(|| {
        format!(
            "{} record{}",
            grouped(count),
            if count == 1 { "" } else { "s" }
        )
    })
}

/// Formats a number with commas between thousands.
#[must_use]
pub fn grouped(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}

//! The fold, which makes calls from their entries. No other code joins an outcome to its call.
//!
//! The result depends only on the set of entries: they may come in any order, and more than once.
//! Each entry gives one [`Part`], and a [`Call`] derives everything from the parts that it has.
//!
//! | part | belongs to |
//! |---|---|
//! | a report, which is an intent | the call that its decision names in `same_call_as`, or else its own |
//! | an end, which is an outcome or a target's report of a blocked call | the call that its decision names in `call_index`, or else that of the report with the id that it names |
//! | an answer to an approval request | the calls that made, repeated or used the request |
//! | a forced seal | the calls of its session that may have run, and have no outcome |
//!
//! The ledger counts a held call, its repeats and its retry as separate calls, which are *attempts*
//! here. [`Calls::attempts`] keeps them apart, and [`Calls::whole`] gives them as one call.
//!
//! For example, a hook reports a payment in entry 10, and is allowed. A gateway reports it again in
//! entry 11, and is denied. In entry 12 the hook reports a success. That is one call: its strictest
//! verdict is the denial, and it ran despite the block.

mod call;
mod groups;
mod part;
mod whole;

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::LogEntry;

pub use self::call::{Approval, Call, Fate};
pub use self::groups::CallGrouper;
pub use self::part::{Answer, End, Part, Report};
pub use self::whole::WholeCalls;

/// A session, and an event id or an action digest in it.
type Name = (String, Vec<u8>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AttemptKey {
    FirstReport(u64),
    /// Outcomes that name a report which was not added.
    Unknown(Name),
    /// An outcome that names no report.
    Lone(u64),
}

/// The entries that have or name one event id.
#[derive(Clone, Debug, Default)]
struct Namesakes {
    /// By entry: the report's attempt, and whether it was blocked.
    reports: BTreeMap<u64, (u64, bool)>,
    /// The lowest attempt that the decision of such an outcome states.
    stated: Option<u64>,
    /// The outcomes whose decisions state none.
    unstated: Vec<u64>,
}

/// Some calls, as far as their entries were added.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    attempts: BTreeMap<AttemptKey, Call>,
    /// The attempt of each report and end, by entry.
    keys: BTreeMap<u64, AttemptKey>,
    names: BTreeMap<Name, Namesakes>,
    /// By request, and then by entry.
    answers: BTreeMap<(u64, u64), Answer>,
    /// The entry and the request of each answer, by the action that it is for.
    answered_actions: BTreeMap<Name, BTreeSet<(u64, u64)>>,
    /// The forced seal of each session.
    seals: BTreeMap<String, End>,
}

impl<'a> FromIterator<&'a LogEntry> for Calls {
    fn from_iter<I: IntoIterator<Item = &'a LogEntry>>(entries: I) -> Self {
        let mut calls = Self::default();
        entries.into_iter().for_each(|entry| calls.add(entry));
        calls
    }
}

impl Calls {
    /// Adds an entry. One that is no part of a call changes nothing.
    pub fn add(&mut self, entry: &LogEntry) {
        if let Some((session, part)) = Part::from_entry(entry) {
            self.add_part(&session, part);
        }
    }

    /// Adds what an entry of a session says.
    pub fn add_part(&mut self, session: &str, part: Part) {
        match part {
            Part::Report(report) if self.keys.contains_key(&report.index) => {}
            Part::End(end) if self.keys.contains_key(&end.index) => {}
            Part::Report(report) => self.add_report(session, *report),
            Part::End(end) => self.add_end(session, end),
            Part::Seal(end) => drop(self.seals.insert(session.to_owned(), end)),
            Part::Answer(answer) => {
                let action = (session.to_owned(), answer.action_digest.clone());
                let answered = self.answered_actions.entry(action).or_default();
                answered.insert((answer.index, answer.request));
                self.answers.insert((answer.request, answer.index), answer);
            }
        }
    }

    /// Returns the attempts in log order, and then the outcomes of unknown ones. They have no answers.
    pub fn attempts(&self) -> impl Iterator<Item = &Call> + Clone {
        self.attempts.values()
    }

    /// Returns the attempt that a report or an end belongs to, or that has this first report.
    pub fn attempt_of(&self, index: u64) -> Option<&Call> {
        let first = AttemptKey::FirstReport(index);
        self.attempts.get(self.keys.get(&index).unwrap_or(&first))
    }

    /// Returns whether a part continues a call of which a report was added.
    pub fn has_report_for(&self, session: &str, part: &Part) -> bool {
        let has = |index| {
            self.attempt_of(index)
                .is_some_and(|it| !it.reports.is_empty())
        };
        match part {
            Part::Report(report) => report.same_call_as.is_some_and(has),
            Part::Answer(answer) => has(answer.request),
            Part::Seal(_) => self.attempts().any(|it| it.session == session),
            Part::End(end) => {
                let named = self.names.get(&(session.to_owned(), end.report_id.clone()));
                end.stated_attempt.is_some_and(has)
                    || named.is_some_and(|it| !it.reports.is_empty())
            }
        }
    }

    fn add_report(&mut self, session: &str, report: Report) {
        let name = (session.to_owned(), report.event_id.clone());
        let namesakes = self.names.entry(name.clone()).or_default();
        let is_blocked = report.is_blocked();
        namesakes
            .reports
            .insert(report.index, (report.attempt(), is_blocked));

        let key = AttemptKey::FirstReport(report.attempt());
        self.place(key, session, report.index).add_report(report);
        self.rejoin(&name);
    }

    fn add_end(&mut self, session: &str, end: End) {
        let name = (session.to_owned(), end.report_id.clone());
        let (index, stated) = (end.index, end.stated_attempt);
        if name.1.is_empty() {
            let key = stated.map_or(AttemptKey::Lone(index), AttemptKey::FirstReport);
            return self.place_end(key, session, end);
        }

        let namesakes = self.names.entry(name.clone()).or_default();
        if let Some(attempt) = stated {
            namesakes.stated = Some(namesakes.stated.map_or(attempt, |it| it.min(attempt)));
            self.place_end(AttemptKey::FirstReport(attempt), session, end);
            self.rejoin(&name);
        } else {
            namesakes.unstated.push(index);
            self.place_end(self.key_by_name(&name, index), session, end);
        }
    }

    /// Returns the attempt of an outcome whose decision states none. As in the ledger, a blocked report
    /// keeps an id that its session reuses. Lanes are not ordered among each other, so the report may
    /// also follow its outcome.
    fn key_by_name(&self, name: &Name, outcome: u64) -> AttemptKey {
        let attempt = self.names.get(name).and_then(|namesakes| {
            let earlier = namesakes.reports.range(..outcome).map(|(_, it)| it);
            let named = earlier
                .max_by_key(|(_, is_blocked)| *is_blocked)
                .or_else(|| namesakes.reports.values().next());
            named.map(|(attempt, _)| *attempt).or(namesakes.stated)
        });
        attempt.map_or_else(
            || AttemptKey::Unknown(name.clone()),
            AttemptKey::FirstReport,
        )
    }

    /// Moves the outcomes that name an id to the attempt that it now stands for.
    fn rejoin(&mut self, name: &Name) {
        let outcomes = self.names.get(name).map(|it| it.unstated.clone());
        for index in outcomes.into_iter().flatten() {
            let key = self.key_by_name(name, index);
            let Some(old) = self.keys.get(&index).filter(|old| **old != key).cloned() else {
                continue;
            };
            let Some(mut attempt) = self.attempts.remove(&old) else {
                continue;
            };

            let moved = attempt.ends.extract_if(.., |end| end.index == index).next();
            if !(attempt.reports.is_empty() && attempt.ends.is_empty()) {
                self.attempts.insert(old, attempt);
            }
            if let Some(end) = moved {
                self.place_end(key, &name.0, end);
            }
        }
    }

    fn place_end(&mut self, key: AttemptKey, session: &str, end: End) {
        let call = self.place(key, session, end.index);
        call.add_end(End {
            attempt: call.first,
            ..end
        });
    }

    fn place(&mut self, key: AttemptKey, session: &str, index: u64) -> &mut Call {
        self.keys.insert(index, key.clone());
        self.attempts
            .entry(key)
            .or_insert_with_key(|key| Call::new(key, session))
    }
}

impl Call {
    fn new(key: &AttemptKey, session: &str) -> Self {
        Self {
            first: match key {
                AttemptKey::FirstReport(index) => Some(*index),
                AttemptKey::Unknown(_) | AttemptKey::Lone(_) => None,
            },
            session: session.to_owned(),
            ..Self::default()
        }
    }
}

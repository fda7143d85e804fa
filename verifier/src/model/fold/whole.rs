//! Joins attempts into whole calls.
//!
//! | an attempt | continues |
//! |---|---|
//! | that is held | the call that still waits for the same action |
//! | that uses an approval | the call that asked for it |
//! | that is denied while a refusal holds | the call that was refused |
//! | that telemetry reports in `CONVERSATION/AGENT` | the call with its id and its tool in `CONVERSATION` |
//!
//! Only the last continues a call that has run: each run is a call of its own.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::Verdict;

use super::{Answer, AttemptKey, Call, Calls, End, Fate, Report};
use crate::model::approvals::{APPROVAL_WAIT_NS, ApprovalAnswer};

/// Whole calls, which each of their entries leads to.
#[derive(Clone, Debug, Default)]
pub struct WholeCalls {
    calls: Vec<Call>,
    positions: BTreeMap<u64, usize>,
}

impl From<&Calls> for WholeCalls {
    fn from(calls: &Calls) -> Self {
        let calls = calls.whole();
        let mut positions = BTreeMap::new();
        for (position, call) in calls.iter().enumerate() {
            let reports = call.reports.iter().map(|it| it.index);
            let ends = call.ends.iter().filter(|it| !it.is_seal).map(|it| it.index);
            positions.extend(reports.chain(ends).map(|index| (index, position)));
        }
        Self { calls, positions }
    }
}

impl WholeCalls {
    /// Returns the call that a report or an end belongs to.
    pub fn containing(&self, index: u64) -> Option<&Call> {
        self.calls.get(*self.positions.get(&index)?)
    }

    /// Returns whether an entry is a report that an earlier one of its call stands for.
    pub fn is_repeat(&self, index: u64) -> bool {
        let later = self.containing(index).and_then(|it| it.reports.get(1..));
        later.is_some_and(|it| it.binary_search_by_key(&index, |it| it.index).is_ok())
    }

    /// Returns the calls that have a report, apart from tests of the rules.
    pub fn iter(&self) -> impl Iterator<Item = &Call> + Clone {
        let is_call = |it: &&Call| !it.reports.is_empty() && !it.is_self_test();
        self.calls.iter().filter(is_call)
    }
}

/// The calls that the attempts so far have made.
struct Joiner<'a> {
    source: &'a Calls,
    calls: BTreeMap<AttemptKey, Call>,
    /// The call of each attempt that continues another.
    continued: BTreeMap<&'a AttemptKey, AttemptKey>,
    /// The newest request for each action of a session, with its call.
    requests: BTreeMap<(&'a str, &'a [u8]), (&'a Report, AttemptKey)>,
    /// The newest attempt with each session, call id and tool, with its call.
    call_ids: BTreeMap<[&'a str; 3], (u64, AttemptKey)>,
}

impl<'a> Joiner<'a> {
    fn add(&mut self, key: &'a AttemptKey, attempt: &'a Call) {
        let (mut reports, mut ends) = (attempt.reports.clone(), attempt.ends.clone());
        let first = attempt.first_report();

        let earlier = if let Some((guarded, call)) = first.and_then(|it| self.guarded(attempt, it))
        {
            for report in &mut reports {
                report.other_session.clone_from(&attempt.session);
            }
            let moved = |end| End {
                attempt: Some(guarded),
                other_session: attempt.session.clone(),
                ..end
            };
            ends = ends.into_iter().map(moved).collect();
            Some(call)
        } else if let Some(request) = attempt.retried_request() {
            self.approved(attempt, request).filter(|call| call < key)
        } else {
            let waiting = first.and_then(|it| self.waiting(attempt, it));
            for report in &mut reports {
                report.learns_of_refusal =
                    waiting.is_some() && first.is_some_and(|it| !it.is_request());
            }
            waiting
        };

        self.continued
            .extend(earlier.clone().map(|call| (key, call)));
        let key = earlier.unwrap_or_else(|| key.clone());
        for report in attempt.reports.iter().filter(|it| !it.is_unasked) {
            if report.is_request() {
                self.requests.insert(
                    (&attempt.session, &report.action_key),
                    (report, key.clone()),
                );
            }
            if !report.call_id.is_empty() {
                self.call_ids.insert(
                    [&attempt.session, &report.call_id, &report.tool],
                    (report.attempt(), key.clone()),
                );
            }
        }

        let call = self
            .calls
            .entry(key)
            .or_insert_with_key(|key| Call::new(key, &attempt.session));
        reports.into_iter().for_each(|it| call.add_report(it));
        ends.into_iter().for_each(|it| call.add_end(it));
    }

    /// Returns the attempt and the call of a guard that telemetry reports again.
    fn guarded(&self, attempt: &Call, report: &Report) -> Option<(u64, AttemptKey)> {
        let session = report.guards_session(&attempt.session)?;
        self.call_ids
            .get(&[session, &report.call_id, &report.tool])
            .cloned()
    }

    /// Returns the call that made a request, or else the one that has repeated it since that ran.
    fn approved(&self, attempt: &Call, request: u64) -> Option<AttemptKey> {
        let own = AttemptKey::FirstReport(request);
        let asking = self.source.keys.get(&request).unwrap_or(&own);
        let call = self.continued.get(asking).unwrap_or(asking);
        if !self.has_run(call) {
            return Some(call.clone());
        }

        let reports = &self.calls.get(call)?.reports;
        let action = &reports.iter().find(|it| it.index == request)?.action_key;
        let (_, newest) = self
            .requests
            .get(&(attempt.session.as_str(), action.as_slice()))?;
        (!self.has_run(newest)).then(|| newest.clone())
    }

    /// Returns the call whose request a blocked report repeats, or whose refusal it learns of.
    fn waiting(&self, attempt: &Call, report: &Report) -> Option<AttemptKey> {
        let action = (attempt.session.as_str(), report.action_key.as_slice());
        let (request, call) = self.requests.get(&action)?;

        let continues = match self
            .source
            .last_answer(&attempt.session, request, report.index)
        {
            None => {
                let waited_ns = report
                    .committed_unix_ns
                    .saturating_sub(request.committed_unix_ns);
                report.is_request() && waited_ns <= APPROVAL_WAIT_NS
            }
            Some(answer) => {
                answer.kind() == ApprovalAnswer::Refused
                    && report.verdict() == Verdict::Deny
                    && report.committed_unix_ns < answer.expires_unix_ns
            }
        };
        (continues && !self.has_run(call)).then(|| call.clone())
    }

    fn has_run(&self, call: &AttemptKey) -> bool {
        self.calls.get(call).is_some_and(Call::shows_run)
    }
}

impl Calls {
    /// Returns the calls in the order of their first attempts, each with its answers.
    pub fn whole(&self) -> Vec<Call> {
        let mut joiner = Joiner {
            source: self,
            calls: BTreeMap::new(),
            continued: BTreeMap::new(),
            requests: BTreeMap::new(),
            call_ids: BTreeMap::new(),
        };
        for (key, attempt) in &self.attempts {
            joiner.add(key, attempt);
        }
        joiner
            .calls
            .into_values()
            .map(|it| self.completed(it))
            .collect()
    }

    /// Like [`Self::whole`] in layout 5, which joins only the retry after an approval.
    pub(crate) fn whole_in_layout_5(&self) -> Vec<Call> {
        let mut calls = BTreeMap::<_, Call>::new();
        for (key, attempt) in &self.attempts {
            let call = calls
                .entry(self.first_attempt(key))
                .or_insert_with_key(|key| Call::new(key, &attempt.session));
            attempt
                .reports
                .iter()
                .for_each(|it| call.add_report(it.clone()));
            attempt.ends.iter().for_each(|it| call.add_end(it.clone()));
        }
        calls.into_values().map(|it| self.completed(it)).collect()
    }

    /// Follows a retry back to the attempt whose request it used.
    fn first_attempt(&self, key: &AttemptKey) -> AttemptKey {
        let mut key = key.clone();
        while let Some(request) = self.attempts.get(&key).and_then(Call::retried_request) {
            let own = AttemptKey::FirstReport(request);
            let earlier = self.keys.get(&request).cloned().unwrap_or(own);
            if earlier >= key {
                break;
            }
            key = earlier;
        }
        key
    }

    /// Adds a call's answers, and the forced seal that gave it up.
    fn completed(&self, mut call: Call) -> Call {
        let requests: BTreeSet<_> = call
            .reports
            .iter()
            .filter_map(|report| self.request_of(&call.session, report))
            .collect();
        for request in requests {
            let answers = self.answers.range((request, 0)..=(request, u64::MAX));
            call.answers.extend(answers.map(|(_, it)| it.clone()));
        }
        call.answers.sort_by_key(|answer| answer.index);

        let is_open = call.outcome().is_none() && call.fate() == Fate::Ran;
        if let Some(seal) = self.seals.get(&call.session).filter(|_| is_open) {
            call.add_end(seal.clone());
        }
        call
    }

    /// Returns the last answer for a request's action that follows it, and precedes an entry.
    fn last_answer(&self, session: &str, request: &Report, before: u64) -> Option<&Answer> {
        let action = (session.to_owned(), request.action_digest.clone());
        let (index, answered) = *self
            .answered_actions
            .get(&action)?
            .range(..(before, 0))
            .next_back()?;
        self.answers
            .get(&(answered, index))
            .filter(|_| index > request.index)
    }

    /// Returns the request that a report used or made. One that only repeated a waiting request shares
    /// the next answer for its action.
    fn request_of(&self, session: &str, report: &Report) -> Option<u64> {
        if report.action_digest.is_empty() {
            return report.used_request.filter(|_| !report.is_in_scope);
        }

        let own = (report.index, 0)..=(report.index, u64::MAX);
        if self.answers.range(own).next().is_some() {
            return Some(report.index);
        }
        let action = (session.to_owned(), report.action_digest.clone());
        let (index, request) = *self
            .answered_actions
            .get(&action)?
            .range((report.index, 0)..)
            .next()?;
        let answer = self.answers.get(&(request, index))?;

        let waited_ns = answer
            .committed_unix_ns
            .saturating_sub(report.committed_unix_ns);
        (waited_ns <= APPROVAL_WAIT_NS && !answer.is_withdrawal).then_some(request)
    }
}

//! One call, and what its parts mean together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::mem::take;

use proofline_proofs::ActivityClass;
use proofline_proto::v1::{OutcomeStatus, Verdict};
use prost::Message;

use super::part::{Answer, End, Part, Report};
use crate::model::approvals::APPROVAL_WAIT_NS;
use crate::model::quantity::Totals;

/// A call, or one attempt at it. Each list is in log order.
#[derive(Clone, PartialEq, Message)]
pub struct Call {
    /// The entry of its first report, even if that was not added. `None` if nothing names it.
    #[prost(uint64, optional, tag = "1")]
    pub first: Option<u64>,
    /// Empty if it has none.
    #[prost(string, tag = "2")]
    pub session: String,
    /// Its intents.
    #[prost(message, repeated, tag = "3")]
    pub reports: Vec<Report>,
    /// Its outcomes, and the reports of targets that the ledger linked to it.
    #[prost(message, repeated, tag = "4")]
    pub ends: Vec<End>,
    /// The answers to its requests.
    #[prost(message, repeated, tag = "5")]
    pub answers: Vec<Answer>,
}

/// Whether an attempt counts as run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// An end shows that it ran, or nothing says otherwise: an outcome may be missing.
    Ran,
    /// It was denied or is still held, and no end shows a run.
    Blocked,
    /// It was not blocked, and was refused or cancelled without an effect.
    NotRun,
}

/// The state of a call's approval.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Approval<'a> {
    /// Nobody has answered yet.
    Waiting,
    /// Nobody answered before the call ended, or within a day.
    Unanswered,
    /// The ledger left it to the agent to ask its own user.
    LeftToAgent,
    /// The answer that the call used, or else the last one.
    Answered(&'a Answer),
    /// It used the approval of this request, whose answer was not added.
    Used(u64),
    /// The approval of this request has a scope that covers it.
    InScope(u64),
}

impl Fate {
    /// Returns what the first report alone says.
    pub fn from_class(class: ActivityClass) -> Self {
        match class {
            ActivityClass::Allowed | ActivityClass::LeftToConfirm | ActivityClass::Unasked => {
                Self::Ran
            }
            ActivityClass::Held | ActivityClass::Denied | ActivityClass::Other => Self::Blocked,
        }
    }
}

impl fmt::Display for Approval<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Waiting => out.write_str("waiting"),
            Self::Unanswered => out.write_str("not answered"),
            Self::LeftToAgent => out.write_str("left to the agent's user"),
            Self::Answered(it) => write!(out, "{} by {}", it.kind().label(), it.signers.join(", ")),
            Self::Used(request) => write!(out, "approved, as requested in entry {request}"),
            Self::InScope(request) => write!(out, "in the approved scope of entry {request}"),
        }
    }
}

impl Call {
    /// Returns its first report, if that was added.
    pub fn first_report(&self) -> Option<&Report> {
        self.reports
            .first()
            .filter(|it| Some(it.index) == self.first)
    }

    /// Returns the first report of each attempt that has one.
    pub fn first_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports
            .iter()
            .filter(|it| it.same_call_as.is_none() && it.other_session.is_empty())
    }

    /// Returns the report that the end in an entry names, or else the earliest one.
    pub fn report_of(&self, end: u64) -> Option<&Report> {
        let id = &self.ends.iter().find(|it| it.index == end)?.report_id;
        let named = self.reports.iter().find(|it| it.event_id == *id);
        named.or(self.reports.first())
    }

    /// Returns the first model that a report names; empty if none does.
    pub fn model(&self) -> &str {
        let mut models = self.reports.iter().map(|it| it.model.as_str());
        models.find(|it| !it.is_empty()).unwrap_or_default()
    }

    /// Returns whether it only tested the rules.
    pub fn is_self_test(&self) -> bool {
        self.reports.iter().any(|it| it.is_self_test)
    }

    /// Returns the earliest report with the strictest verdict. A verdict after the fact counts least.
    pub fn strictest(&self) -> Option<&Report> {
        let strictness = |report: &Report| match report.verdict() {
            _ if report.is_unasked || report.learns_of_refusal => 0,
            Verdict::Unspecified => 0,
            Verdict::Allow => 1,
            _ if report.awaits_confirmation => 2,
            Verdict::StepUp => 3,
            Verdict::RequireApproval => 4,
            Verdict::Deny => 5,
        };
        self.reports.iter().min_by_key(|it| Reverse(strictness(it)))
    }

    /// Returns the outcome that says most. Among equals, a definite end precedes a doubtful one.
    pub fn outcome(&self) -> Option<&End> {
        let doubt = |end: &End| match end.status() {
            OutcomeStatus::Succeeded | OutcomeStatus::Denied => 0,
            OutcomeStatus::Failed => 1,
            OutcomeStatus::Cancelled => 2,
            OutcomeStatus::TimedOut => 3,
            OutcomeStatus::Unknown | OutcomeStatus::Unspecified => 4,
        };
        let outcomes = self.ends.iter().filter(|end| end.is_outcome());
        outcomes.min_by_key(|end| (Reverse(end.rank), doubt(end)))
    }

    /// Returns whether it has ended, and nobody knows how.
    pub fn is_outcome_unknown(&self) -> bool {
        self.outcome()
            .is_some_and(|it| it.status() == OutcomeStatus::Unknown)
    }

    /// Returns whether an end shows that it ran.
    pub fn shows_run(&self) -> bool {
        self.ends.iter().any(|end| end.shows_run)
    }

    /// Returns the first end which shows that it ran while any of its reporters was blocked.
    pub fn run_despite_block(&self) -> Option<&End> {
        let follows_block = |end: &End| {
            // The ledger has compared an outcome that it matched with the call's first report. The
            // report that lifted a hold may not have been added.
            let reports = self.deciding_reports().filter(|report| {
                let is_judged = end.stated_attempt == Some(report.index);
                Some(report.attempt()) == end.attempt && report.index < end.index && !is_judged
            });
            end.shows_run && is_blocked_by(reports)
        };
        let mut ends = self.ends.iter().filter(|_| !self.is_self_test());
        ends.find(|end| end.is_flagged || follows_block(end))
    }

    /// Returns the first end by which a blocked attempt failed or timed out, and so may have had an
    /// effect. That of telemetry does not count, because frameworks report a denial as a failure.
    pub fn try_despite_block(&self) -> Option<&End> {
        let was_tried = |end: &&End| {
            matches!(
                end.status(),
                OutcomeStatus::Failed | OutcomeStatus::TimedOut
            ) && self.report_of(end.index).is_some_and(|it| !it.is_unasked)
        };
        let is_blocked = self.fate() == Fate::Blocked && !self.is_self_test();
        self.ends.iter().filter(|_| is_blocked).find(was_tried)
    }

    /// Returns whether an attempt counts as run.
    pub fn fate(&self) -> Fate {
        if self.shows_run() {
            Fate::Ran
        } else if is_blocked_by(self.deciding_reports()) {
            Fate::Blocked
        } else if self.ends.iter().any(|end| end.is_given_up) {
            Fate::NotRun
        } else {
            Fate::Ran
        }
    }

    /// Returns whether a report or a payment exceeds a purpose.
    pub fn exceeds_purpose(&self) -> bool {
        self.reports.iter().any(|it| it.exceeds_purpose)
            || self.ends.iter().any(|it| it.exceeds_purpose)
    }

    /// Returns the state of its approval at a time; `None` if it needed none.
    pub fn approval(&self, now_ns: u64) -> Option<Approval<'_>> {
        let used = self.reports.iter().rfind(|it| it.used_request.is_some());
        if let Some((report, request)) = used.and_then(|it| Some((it, it.used_request?))) {
            let is_used = |it: &&Answer| it.request == request && !it.is_withdrawal;
            return Some(match self.answers.iter().rfind(is_used) {
                _ if report.is_in_scope => Approval::InScope(request),
                Some(answer) => Approval::Answered(answer),
                None => Approval::Used(request),
            });
        }
        if let Some(answer) = self.answers.last() {
            return Some(Approval::Answered(answer));
        }

        let is_request = |it: &&Report| it.verdict() == Verdict::RequireApproval && !it.is_unasked;
        let request = self.reports.iter().rfind(is_request)?;
        let has_ended = self.ends.iter().any(|end| end.index > request.index);
        Some(if request.awaits_confirmation {
            Approval::LeftToAgent
        } else if has_ended || now_ns.saturating_sub(request.committed_unix_ns) > APPROVAL_WAIT_NS {
            Approval::Unanswered
        } else {
            Approval::Waiting
        })
    }

    /// Returns the records and the money of all its attempts.
    pub fn totals(&self) -> Totals {
        let attempts: BTreeSet<_> = self.ends.iter().map(|end| end.attempt).collect();
        let of = |attempt| totals_of(self.ends.iter().filter(|end| end.attempt == attempt));
        attempts.into_iter().map(of).sum()
    }

    /// Takes it apart, so that it can be added to other calls again. Each part comes with its session.
    pub fn into_parts(self) -> impl Iterator<Item = (String, Part)> {
        let reports = self
            .reports
            .into_iter()
            .map(|mut it| (take(&mut it.other_session), Part::Report(it.into())));
        let ends = self.ends.into_iter().map(|mut end| {
            let session = take(&mut end.other_session);
            (
                session,
                if end.is_seal {
                    Part::Seal(end)
                } else {
                    Part::End(end)
                },
            )
        });
        let answers = self
            .answers
            .into_iter()
            .map(|it| (String::new(), Part::Answer(it)));

        reports
            .chain(ends)
            .chain(answers)
            .map(move |(other, part)| {
                (
                    if other.is_empty() {
                        self.session.clone()
                    } else {
                        other
                    },
                    part,
                )
            })
    }

    /// If an attempt began by using an approval, returns that request.
    pub fn retried_request(&self) -> Option<u64> {
        let first = self.first_reports().next()?;
        first.used_request.filter(|_| !first.is_in_scope)
    }

    /// Leaves out the repeats of a request that was allowed, whose caller may hold that permission.
    fn deciding_reports(&self) -> impl Iterator<Item = &Report> {
        let is_permitted = |repeat: &Report| {
            let mut earlier = self.reports.iter().take_while(|it| it.index < repeat.index);
            !repeat.request_key.is_empty()
                && earlier.any(|it| {
                    it.request_key == repeat.request_key && it.verdict() == Verdict::Allow
                })
        };
        self.reports.iter().filter(move |it| !is_permitted(it))
    }

    pub(super) fn add_report(&mut self, report: Report) {
        let position = self.reports.partition_point(|it| it.index < report.index);
        self.reports.insert(position, report);
    }

    pub(super) fn add_end(&mut self, end: End) {
        let position = self.ends.partition_point(|it| it.index < end.index);
        self.ends.insert(position, end);
    }
}

/// A denial stays. A hold lasts until a later report passes, as after an approval.
fn is_blocked_by<'a>(reports: impl Iterator<Item = &'a Report>) -> bool {
    let mut is_held = false;
    for report in reports {
        if report.is_blocked() && report.verdict() == Verdict::Deny {
            return true;
        }
        is_held = report.is_blocked() || (is_held && report.is_refused());
    }
    is_held
}

/// Returns the greatest quantities that the ends of one attempt report.
///
/// The successes that one reporter gives for one intent are separate runs, and add up. The amount of a
/// timeout only says what may have been paid, so a success with an amount replaces it.
fn totals_of<'a>(ends: impl Iterator<Item = &'a End>) -> Totals {
    let mut runs = BTreeMap::<_, Totals>::new();
    let mut others = Vec::new();
    for end in ends {
        let reported = Totals::from(end.quantities());
        if end.status() == OutcomeStatus::Succeeded {
            let run = end.runs_once.then_some(end.index);
            let sum = runs.entry((end.vantage, &end.report_id, run)).or_default();
            *sum = reported.plus(sum);
        } else {
            others.push(reported);
        }
    }

    if runs.values().any(|it| !it.paid.is_empty()) {
        others.iter_mut().for_each(|it| it.paid.clear());
    }
    Totals::most(runs.values().chain(&others))
}

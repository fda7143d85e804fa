//! One call as a row. The index and the verified query both build on this.

use proofline_proto::v1::{self, OutcomeStatus, Verdict};
use proofline_verifier::{
    LogEntry,
    model::{
        Currency, State, call,
        call_record::{self, CallHead, money},
        fold::{Approval, Call, Calls, Report},
    },
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    clock::{HOUR_NS, now_ns},
    entry::happened,
    json::Decimal,
};

/// A call with all its reports, repeats and retries. An id that its event lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct CallRow {
    /// The entry of its first report.
    pub index: Decimal,
    /// By its collector's clock, and never after its commit.
    pub happened_unix_ns: Decimal,
    pub committed_unix_ns: Decimal,
    pub session: String,
    /// The subject of its initiator.
    pub person: String,
    pub issuer: String,
    pub agent: String,
    /// `SERVER/NAME`, or the name alone.
    pub tool: String,
    /// Its outline, or else its tool's name.
    pub outline: String,
    /// Those that it asked for, then those that only its outcomes name.
    pub resources: Vec<String>,
    /// The money that it asked to move, such as `12.00 EUR`.
    pub amount: String,
    /// The model that its agent reported.
    pub model: String,
    /// What became of it, by its verdicts, its approval and its result, such as `refused`.
    #[serde(serialize_with = "as_text")]
    #[schemars(with = "String")]
    pub state: State,
    /// The verdict on its first report.
    pub verdict: CallVerdict,
    /// The rules that gave that verdict, the most severe first. If the rules of that time cannot be
    /// read, all that may have.
    pub deciding_rules: Vec<String>,
    /// The ids of the findings of all its reports.
    pub findings: Vec<String>,
    /// The digest of the rules that judged it, in hex.
    pub rule_set: String,
    /// In log order.
    pub reports: Vec<CallReport>,
    /// The strictest verdict on any of them.
    pub strictest_verdict: CallVerdict,
    /// The entry of that report.
    pub strictest_index: Decimal,
    /// Null if it needed none.
    pub approval: Option<CallApproval>,
    pub outcome: CallOutcome,
    /// The entry that shows the outcome.
    pub outcome_index: Option<Decimal>,
    /// The most records that its outcomes report.
    pub records: Decimal,
    /// The same for money, such as `12.00 EUR`.
    pub paid: String,
    /// The gravest class among the accesses that targets recorded for it, or `not-seen`. Absent if
    /// the targets' logs were not read. A refused other request does not hide `confirmed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<&'static str>,
    /// The entry of that access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_index: Option<Decimal>,
    #[serde(skip)]
    pub head: CallHead,
    #[serde(skip)]
    pub call: Call,
}

fn as_text<S: serde::Serializer>(state: &State, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(state)
}

/// One reporter's intent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CallReport {
    pub index: Decimal,
    /// Who reported it, such as `gateway-observed`.
    pub vantage: String,
    pub verdict: CallVerdict,
    /// As for the call.
    pub deciding_rules: Vec<String>,
    #[serde(skip)]
    pub(super) rule_set: String,
    /// When it was committed, if it is a repeat or a retry.
    #[serde(skip)]
    pub(super) retried_unix_ns: Option<u64>,
}

/// What became of a call's approval request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CallApproval {
    /// `waiting`, `unanswered`, `left-to-agent`, `approved`, `confirmed`, `refused`, `withdrawn`, or
    /// `in-scope` of an approval for another call.
    pub state: &'static str,
    /// The operators who signed the answer.
    pub by: Vec<String>,
    /// The entry of the answer.
    pub index: Option<Decimal>,
    /// The same in words, such as `approved by rita`.
    pub summary: String,
}

/// The verdict on a report. `unasked` calls were reported after they had run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CallVerdict {
    Allow,
    Deny,
    RequireApproval,
    StepUp,
    #[default]
    Unasked,
}

/// How a call ended. `none` means that nobody has reported it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CallOutcome {
    #[default]
    None,
    Succeeded,
    Failed,
    TimedOut,
    Refused,
    Cancelled,
    Unknown,
    RanDespiteBlock,
}

impl CallVerdict {
    /// In the order of their numbers.
    pub const ALL: [Self; 5] = [
        Self::Allow,
        Self::Deny,
        Self::RequireApproval,
        Self::StepUp,
        Self::Unasked,
    ];

    /// The name that tables show, and filters take.
    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::RequireApproval => "require-approval",
            Self::StepUp => "step-up",
            Self::Unasked => "unasked",
        }
    }

    pub fn stops(self) -> bool {
        matches!(self, Self::Deny | Self::RequireApproval | Self::StepUp)
    }

    pub fn from_report(report: &Report) -> Self {
        match report.verdict() {
            _ if report.is_unasked => Self::Unasked,
            Verdict::Unspecified => Self::Unasked,
            Verdict::Allow => Self::Allow,
            Verdict::Deny => Self::Deny,
            Verdict::RequireApproval => Self::RequireApproval,
            Verdict::StepUp => Self::StepUp,
        }
    }
}

impl CallOutcome {
    /// In the order of their numbers.
    pub const ALL: [Self; 8] = [
        Self::None,
        Self::Succeeded,
        Self::Failed,
        Self::TimedOut,
        Self::Refused,
        Self::Cancelled,
        Self::Unknown,
        Self::RanDespiteBlock,
    ];

    /// The name that tables show, and filters take.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed-out",
            Self::Refused => "refused",
            Self::Cancelled => "cancelled",
            Self::Unknown => "unknown",
            Self::RanDespiteBlock => "ran-despite-block",
        }
    }

    /// Also returns the entry that shows it.
    pub fn from_call(call: &Call) -> (Self, Option<u64>) {
        match (call.run_despite_block(), call.outcome()) {
            (Some(end), _) => (Self::RanDespiteBlock, Some(end.index)),
            (None, Some(end)) => (Self::from_status(end.status()), Some(end.index)),
            (None, None) => (Self::None, None),
        }
    }

    fn from_status(status: OutcomeStatus) -> Self {
        match status {
            OutcomeStatus::Succeeded => Self::Succeeded,
            OutcomeStatus::Failed => Self::Failed,
            OutcomeStatus::TimedOut => Self::TimedOut,
            OutcomeStatus::Denied => Self::Refused,
            OutcomeStatus::Cancelled => Self::Cancelled,
            OutcomeStatus::Unknown | OutcomeStatus::Unspecified => Self::Unknown,
        }
    }
}

impl CallRow {
    /// Returns a call as its first report alone shows it; `None` for any other entry.
    pub fn from_entry(entry: &LogEntry) -> Option<Self> {
        let call = Calls::from_iter([entry]).whole().pop()?;
        Some(Self::head(entry)?.with(call))
    }

    /// Returns the cells that only the first report of a call gives; `None` for any other entry.
    pub fn head(entry: &LogEntry) -> Option<Self> {
        let head = CallHead::new(entry).filter(|_| call::class(entry).is_some())?;
        Some(Self {
            index: entry.index.into(),
            happened_unix_ns: happened(entry).into(),
            committed_unix_ns: entry.committed_unix_ns.into(),
            session: call::session_id(entry).to_owned(),
            rule_set: hex::encode(&entry.decision.as_ref()?.rule_set_digest),
            ..Self::from(head)
        })
    }

    /// Adds what the whole call says to a [`Self::head`].
    pub fn with(mut self, call: Call) -> Self {
        for report in &call.reports {
            let is_retry = report.same_call_as.is_none()
                && report.other_session.is_empty()
                && report.index != self.index.0;
            self.reports.push(CallReport {
                index: report.index.into(),
                vantage: report
                    .vantage()
                    .label()
                    .to_ascii_lowercase()
                    .replace('_', "-"),
                verdict: CallVerdict::from_report(report),
                deciding_rules: report.deciding_rules.clone(),
                rule_set: hex::encode(&report.rule_set),
                retried_unix_ns: is_retry.then_some(report.committed_unix_ns),
            });
            add_distinct(&mut self.findings, &report.findings);
        }
        if let Some(first) = self.reports.iter().find(|it| it.index == self.index) {
            self.verdict = first.verdict;
            self.deciding_rules = first.deciding_rules.clone();
        }
        if let Some(strictest) = call.strictest() {
            self.strictest_verdict = CallVerdict::from_report(strictest);
            self.strictest_index = strictest.index.into();
        }
        self.approval = call.approval(now_ns()).map(CallApproval::from);

        self.state = State::from_call(&call, now_ns());

        let (outcome, outcome_index) = CallOutcome::from_call(&call);
        (self.outcome, self.outcome_index) = (outcome, outcome_index.map(Decimal));
        self.resources = self.head.with_results(&call);
        if let Some(first) = call.first_reports().next() {
            self.amount = money(first.amount_minor, Currency::parse(&first.currency));
        }
        self.model = call.model().to_owned();

        let totals = call.totals();
        (self.records, self.paid) = (totals.records.into(), call_record::paid(&totals));
        self.call = call;
        self
    }

    /// Returns the report with the strictest verdict.
    pub fn strictest(&self) -> Option<&CallReport> {
        self.reports
            .iter()
            .find(|it| it.index == self.strictest_index)
    }

    /// Says what followed the first verdict, as in "approved by rita". Empty if nothing did.
    pub fn decision(&self) -> String {
        let later = self
            .strictest()
            .filter(|it| it.index != self.index && it.verdict.stops());
        let later = later.map(|report| {
            let rules = match report.deciding_rules.as_slice() {
                [] => String::new(),
                rules => format!(" ({})", rules.join(" ")),
            };
            let verdict = if report.verdict == CallVerdict::Deny {
                "denied"
            } else {
                "held"
            };
            format!("{verdict} in entry {}{rules}", report.index)
        });
        let approval = self.approval.as_ref().map(|it| it.summary.clone());
        Vec::from_iter(later.into_iter().chain(approval)).join("; ")
    }

    pub fn principal(&self) -> v1::Principal {
        v1::Principal {
            issuer: self.issuer.clone(),
            subject: self.person.clone(),
            ..Default::default()
        }
    }

    /// Returns whether it was reported more than an hour after it happened.
    pub fn is_late(&self) -> bool {
        self.committed_unix_ns
            .0
            .saturating_sub(self.happened_unix_ns.0)
            > HOUR_NS
    }
}

impl From<CallHead> for CallRow {
    fn from(head: CallHead) -> Self {
        Self {
            person: head.person.clone(),
            issuer: head.issuer.clone(),
            agent: head.agent.clone(),
            tool: head.tool.clone(),
            outline: head.outline.clone(),
            resources: head.resources.clone(),
            head,
            ..Self::default()
        }
    }
}

impl From<Approval<'_>> for CallApproval {
    fn from(approval: Approval<'_>) -> Self {
        let (state, answer) = match approval {
            Approval::Waiting => ("waiting", None),
            Approval::Unanswered => ("unanswered", None),
            Approval::LeftToAgent => ("left-to-agent", None),
            Approval::Answered(answer) => (answer.kind().label(), Some(answer)),
            Approval::Used(_) => ("approved", None),
            Approval::InScope(_) => ("in-scope", None),
        };
        Self {
            state,
            by: answer.map_or_else(Vec::new, |it| it.signers.clone()),
            index: answer.map(|it| it.index.into()),
            summary: approval.to_string(),
        }
    }
}

fn add_distinct<'a>(list: &mut Vec<String>, more: impl IntoIterator<Item = &'a String>) {
    for name in more {
        if !name.is_empty() && !list.contains(name) {
            list.push(name.clone());
        }
    }
}

//! The state of a call, and the label of an entry. Every screen, table and report takes its words from
//! here, so that none judges by the verdict alone.

use std::collections::BTreeMap;
use std::fmt;

use proofline_proofs::{LogEntry, RAN_DESPITE_BLOCK};
use proofline_proto::v1::{OutcomeStatus, Verdict, event::Body};

use super::approvals::ApprovalAnswer;
use super::call;
use super::fold::{Approval, Call, Calls, Fate};
use super::money::grouped;
use super::targets::is_report;

/// What became of a call, or of another event, by its verdict, its approval and its result. The gravest
/// is first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// It was denied or held, and ran.
    RanDespiteBlock,
    /// The ledger denied it, at any of its reporters.
    Denied,
    /// A person refused it.
    Refused,
    /// Its approval was withdrawn before it was used.
    Withdrawn,
    /// Nobody answered in time.
    Unanswered,
    /// Nobody has answered yet.
    Waiting,
    /// It needed an approval, and the entries that could answer were not read.
    Held,
    /// Its person must sign in again.
    NeedsSignIn,
    /// The ledger left it to the agent to ask its own user, and nothing shows their answer.
    LeftToConfirm,
    /// It was reported after it had run, or got no verdict.
    #[default]
    NotAsked,
    /// Its own person let it run.
    Confirmed,
    /// A second person let it run.
    Approved,
    /// No rule stopped it.
    Allowed,
    /// An outcome that a containment covered, of a call that it did not block.
    AfterContainment,
    /// A target refused the access.
    RefusedByTarget,
    /// A target tried to serve the access, and failed.
    FailedAtTarget,
    /// A target recorded the access.
    SeenByTarget,
}

/// How much attention a state deserves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concern {
    /// Nothing stopped it.
    None,
    /// Something is undecided.
    Open,
    /// It was stopped, or should have been.
    Grave,
}

impl State {
    /// Returns the state of a whole call at a time.
    pub fn from_call(call: &Call, now_ns: u64) -> Self {
        let verdict = call
            .strictest()
            .filter(|it| !it.is_unasked)
            .map(|it| it.verdict());
        let is_declined = call
            .outcome()
            .is_some_and(|it| it.status() == OutcomeStatus::Denied);

        match (verdict, call.approval(now_ns)) {
            _ if call.run_despite_block().is_some() => Self::RanDespiteBlock,
            (Some(Verdict::Deny), _) => Self::Denied,
            (_, Some(Approval::Waiting)) => Self::Waiting,
            (_, Some(Approval::Unanswered)) => Self::Unanswered,
            (_, Some(Approval::LeftToAgent)) if call.shows_run() => Self::Confirmed,
            (_, Some(Approval::LeftToAgent)) if is_declined => Self::Refused,
            (_, Some(Approval::LeftToAgent)) => Self::LeftToConfirm,
            (_, Some(Approval::Used(_) | Approval::InScope(_))) => Self::Approved,
            (_, Some(Approval::Answered(answer))) => match answer.kind() {
                ApprovalAnswer::Approved => Self::Approved,
                ApprovalAnswer::Confirmed => Self::Confirmed,
                ApprovalAnswer::Refused => Self::Refused,
                ApprovalAnswer::Withdrawn => Self::Withdrawn,
            },
            (Some(Verdict::StepUp), None) if call.fate() == Fate::Blocked => Self::NeedsSignIn,
            (None | Some(Verdict::Unspecified), None) => Self::NotAsked,
            (Some(_), None) => Self::Allowed,
        }
    }

    /// Labels an entry, which for a report is the state of `call`, the whole call that it belongs to.
    /// Without that, the label says only what the entry shows. `None` if there is nothing to say.
    pub fn from_entry(entry: &LogEntry, call: Option<&Call>, now_ns: u64) -> Option<Self> {
        let event = entry.event.as_ref().filter(|_| entry.decision.is_some())?;
        let shows_violation = call::has_built_in(entry, RAN_DESPITE_BLOCK)
            || call
                .and_then(Call::run_despite_block)
                .is_some_and(|end| end.index == entry.index.0);

        Some(match (event.body.as_ref()?, call::verdict(entry)) {
            _ if shows_violation => Self::RanDespiteBlock,
            (Body::DataAccess(access), _) if is_report(event) => match access.status() {
                OutcomeStatus::Denied => Self::RefusedByTarget,
                OutcomeStatus::Failed => Self::FailedAtTarget,
                _ => Self::SeenByTarget,
            },
            _ if is_report(event) => Self::SeenByTarget,
            (Body::ActionIntent(_), _) => match call {
                Some(call) => Self::from_call(call, now_ns),
                None => match Self::from_call(Calls::from_iter([entry]).whole().first()?, 0) {
                    Self::Waiting => Self::Held,
                    state => state,
                },
            },
            (Body::ActionOutcome(_), _) if call::has_built_in(entry, "built-in/contained") => {
                Self::AfterContainment
            }
            (Body::ActionOutcome(_), Verdict::Allow | Verdict::Unspecified) => return None,
            (_, Verdict::Unspecified) => Self::NotAsked,
            (_, Verdict::Allow) => Self::Allowed,
            (_, Verdict::Deny) => Self::Denied,
            (_, Verdict::RequireApproval) => Self::Held,
            (_, Verdict::StepUp) => Self::NeedsSignIn,
        })
    }

    /// Returns it in words. Layout 6 has these bytes.
    pub fn name(self) -> &'static str {
        match self {
            Self::RanDespiteBlock => "ran despite the block",
            Self::Denied => "denied",
            Self::Refused => "refused",
            Self::Withdrawn => "withdrawn",
            Self::Unanswered => "not answered",
            Self::Waiting => "waiting",
            Self::Held => "held",
            Self::NeedsSignIn => "needs sign-in",
            Self::LeftToConfirm => "left to confirm",
            Self::NotAsked => "not asked",
            Self::Confirmed => "confirmed",
            Self::Approved => "approved",
            Self::Allowed => "allowed",
            Self::AfterContainment => "after containment",
            Self::RefusedByTarget => "refused by the target",
            Self::FailedAtTarget => "failed at the target",
            Self::SeenByTarget => "seen by target",
        }
    }

    /// Returns whether the ledger has not let it run, whatever happened then.
    pub fn is_blocked(self) -> bool {
        self <= Self::NeedsSignIn
    }

    /// Returns how a page marks it.
    pub fn concern(self) -> Concern {
        match self {
            Self::RanDespiteBlock | Self::Denied | Self::Refused => Concern::Grave,
            Self::AfterContainment => Concern::Open,
            state if state <= Self::LeftToConfirm => Concern::Open,
            _ => Concern::None,
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// The number of calls in each state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateCounts(BTreeMap<State, u64>);

impl FromIterator<State> for StateCounts {
    fn from_iter<I: IntoIterator<Item = State>>(states: I) -> Self {
        let mut counts = BTreeMap::new();
        for state in states {
            *counts.entry(state).or_default() += 1;
        }
        Self(counts)
    }
}

impl StateCounts {
    /// Returns the number of all calls.
    pub fn total(&self) -> u64 {
        self.0.values().sum()
    }

    /// Returns each state that occurs with its count, as in "2 denied", the gravest first.
    pub fn phrases(&self) -> impl Iterator<Item = (State, String)> {
        self.0
            .iter()
            .map(|(state, count)| (*state, format!("{} {state}", grouped(*count))))
    }
}

impl fmt::Display for StateCounts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&Vec::from_iter(self.phrases().map(|(_, it)| it)).join(", "))
    }
}

//! Calls: what an agent asked to do, the ledger's verdict, and whether it ran.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{ActivityClass, LogEntry, Moment, RAN_DESPITE_BLOCK, is_unasked};
use proofline_proto::built_in::SELF_TEST;
use proofline_proto::v1::{self, FindingKind, Verdict, event::Body};

/// Returns the body of an entry that is an event.
#[must_use]
pub fn event_body(entry: &LogEntry) -> Option<&Body> {
    entry.event.as_ref()?.body.as_ref()
}

/// Returns the intent of an entry that reports a call.
#[must_use]
pub fn intent(entry: &LogEntry) -> Option<&v1::ActionIntent> {
    match event_body(entry)? {
        Body::ActionIntent(intent) => Some(intent),
        _ => None,
    }
}

/// Returns the outcome that an entry reports.
#[must_use]
pub fn outcome(entry: &LogEntry) -> Option<&v1::ActionOutcome> {
    match event_body(entry)? {
        Body::ActionOutcome(outcome) => Some(outcome),
        _ => None,
    }
}

/// Returns the id of an entry's session; empty if it has none.
#[must_use]
pub fn session_id(entry: &LogEntry) -> &str {
    entry.session.as_ref().map_or("", |place| &place.session_id)
}

/// Returns the name of a call's tool; empty if it names none.
#[must_use]
pub fn tool_name(intent: &v1::ActionIntent) -> &str {
    intent.tool.as_ref().map_or("", |tool| &tool.name)
}

/// Returns the index of the first report of what an entry reports.
#[must_use]
pub fn first_report(entry: &LogEntry) -> u64 {
    entry.same_call_as().unwrap_or(entry.index).0
}

/// Returns the ledger's verdict; unspecified for history, and for what is no event.
#[must_use]
pub fn verdict(entry: &LogEntry) -> Verdict {
    let decision = entry.decision.as_ref();
    decision.map_or(Verdict::Unspecified, v1::Decision::verdict)
}

/// Returns whether the ledger judged an entry, and neither allowed it nor left it to a confirmation
/// in the agent.
#[must_use]
pub fn is_blocked(entry: &LogEntry) -> bool {
    !matches!(verdict(entry), Verdict::Allow | Verdict::Unspecified) && !awaits_confirmation(entry)
}

/// Returns whether the ledger did not allow an event that had yet to happen. A verdict on a call
/// that was reported afterwards blocked nothing.
#[must_use]
pub fn was_blocked(entry: &LogEntry) -> bool {
    is_blocked(entry) && !entry.event.as_ref().is_some_and(is_unasked)
}

/// Returns whether the ledger left it to a call's agent to ask its own user.
#[must_use]
pub fn awaits_confirmation(entry: &LogEntry) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(v1::Decision::awaits_confirmation)
}

/// Returns whether the ledger made a built-in finding on an entry.
#[must_use]
pub fn has_built_in(entry: &LogEntry, id: &str) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(|decision| decision.has_built_in(id))
}

/// Returns the access token that a call was granted, and the access that it gives.
#[must_use]
pub fn token(entry: &LogEntry) -> Option<(&v1::TokenGrant, &v1::TokenRequest)> {
    let grant = entry.decision.as_ref()?.granted_token()?;
    Some((grant, entry.event.as_ref()?.token_request.as_ref()?))
}

/// Returns the ids of a call's credentials: its own or its session's, and its access token.
#[doc(hidden)]
pub fn credentials(entry: &LogEntry) -> impl Iterator<Item = &str> {
    let granted = token(entry).map(|(grant, _)| grant.token_id.as_str());
    entry.credential_id().into_iter().chain(granted)
}

/// Returns whether an entry only tested the rules. It is no call.
#[must_use]
pub fn is_self_test(entry: &LogEntry) -> bool {
    has_built_in(entry, SELF_TEST)
}

/// Returns what became of a call, if the entry is its first report. Only those count as actions.
#[must_use]
pub fn class(entry: &LogEntry) -> Option<ActivityClass> {
    intent(entry).filter(|_| entry.same_call_as().is_none() && !is_self_test(entry))?;

    Some(match verdict(entry) {
        _ if entry.event.as_ref().is_some_and(is_unasked) => ActivityClass::Unasked,
        _ if awaits_confirmation(entry) => ActivityClass::LeftToConfirm,
        Verdict::Allow => ActivityClass::Allowed,
        Verdict::Deny => ActivityClass::Denied,
        Verdict::RequireApproval | Verdict::StepUp => ActivityClass::Held,
        Verdict::Unspecified => ActivityClass::Unasked,
    })
}

/// Returns whether an outcome shows that its call ran: it succeeded, its program gave an exit code,
/// or it touched records or money.
#[must_use]
pub fn has_run(outcome: &v1::ActionOutcome) -> bool {
    let is_cancelled = outcome.status() == v1::OutcomeStatus::Cancelled;
    shows_run(
        outcome,
        if is_cancelled {
            0
        } else {
            outcome.amount_minor
        },
    )
}

/// Ranks the outcomes of a call. The first one of the highest rank says how the call ended.
#[doc(hidden)]
#[must_use]
pub fn outcome_rank(outcome: &v1::ActionOutcome) -> u8 {
    let state = proofline_proto::relayed::state_after(outcome);
    match state {
        v1::CallState::Succeeded => 5,
        _ if has_run(outcome) => 4,
        v1::CallState::Ended => 3,
        v1::CallState::Undelivered => 2,
        _ => 1,
    }
}

fn shows_run(outcome: &v1::ActionOutcome, amount_minor: u64) -> bool {
    let has_effects = outcome.records > 0
        || amount_minor > 0
        || outcome.accesses.iter().any(|access| access.records > 0);

    outcome.status() == v1::OutcomeStatus::Succeeded
        || outcome.error_type.starts_with("exit_code_")
        || (has_effects && outcome.status() != v1::OutcomeStatus::Denied)
}

/// Returns how the ledger related an event to earlier ones; `None` before apply version 5.
#[must_use]
pub fn relations(entry: &LogEntry) -> Option<&v1::Relations> {
    entry.decision.as_ref()?.relations.as_ref()
}

/// Returns the first report of the call that an event ends, if its decision states that.
#[must_use]
pub fn ended_call(entry: &LogEntry) -> Option<u64> {
    relations(entry)
        .map(|it| it.call_index)
        .filter(|index| *index != 0)
}

/// Returns the findings of an entry, built-in ones included.
pub fn findings(entry: &LogEntry) -> impl Iterator<Item = &v1::Finding> {
    entry
        .decision
        .iter()
        .flat_map(|decision| &decision.findings)
}

/// Returns the findings that rules made, unless they were only tested.
pub fn rule_findings(entry: &LogEntry) -> impl Iterator<Item = &v1::Finding> {
    let counts = !is_self_test(entry);
    findings(entry).filter(move |finding| counts && finding.kind() != FindingKind::BuiltIn)
}

/// Returns the rules that matched, and the built-in checks that deny.
pub fn deciding_rules(entry: &LogEntry) -> impl Iterator<Item = &str> {
    let decides = |finding: &&v1::Finding| match finding.kind() {
        FindingKind::BuiltIn => finding.severity() == v1::Severity::Critical,
        FindingKind::ObserveOnly => false,
        FindingKind::Unspecified
        | FindingKind::Match
        | FindingKind::RuleError
        | FindingKind::Approved => true,
    };
    findings(entry)
        .filter(decides)
        .map(|finding| finding.rule_id.as_str())
}

/// A call that the ledger denied or held before it ran.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedCall {
    /// The report that was blocked.
    pub at: Moment,
    /// The entry of its first report. That is another one if an earlier report was allowed.
    pub first_report: u64,
    /// The agent that made it.
    pub agent: String,
    /// The purpose that applied; empty if none did.
    pub purpose: String,
    /// Its tool.
    pub tool: String,
}

/// What an outcome shows of a blocked call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RanDespiteBlock<'a> {
    /// This call ran.
    Call(&'a BlockedCall),
    /// The ledger found that a blocked call ran, and that call was not added.
    UnknownCall,
}

/// Finds the blocked calls that ran.
#[derive(Clone, Debug, Default)]
pub struct BlockedCalls {
    calls: BTreeMap<u64, BlockedCall>,
    /// The first report for the session and the event id of each report.
    reports: BTreeMap<(String, Vec<u8>), u64>,
    ran: BTreeSet<u64>,
    self_tests: BTreeSet<u64>,
    is_of_layout_2: bool,
}

impl BlockedCalls {
    /// Counts as layout 2 does: a self-test is a call, and no report of a blocked call is allowed.
    pub(crate) fn of_layout_2() -> Self {
        Self {
            is_of_layout_2: true,
            ..Self::default()
        }
    }

    /// Adds the next entry, and says whether it is the first to show that some blocked call ran.
    pub fn add(&mut self, entry: &LogEntry) -> Option<RanDespiteBlock<'_>> {
        let event = entry.event.as_ref()?;
        let session = session_id(entry);

        if let Some(intent) = intent(entry) {
            let first = first_report(entry);
            if was_blocked(entry) && !self.calls.contains_key(&first) {
                let call = BlockedCall {
                    at: Moment::of(entry),
                    first_report: first,
                    agent: entry.agent_id().to_owned(),
                    purpose: entry.purpose_ids().next().unwrap_or("").to_owned(),
                    tool: tool_name(intent).to_owned(),
                };
                self.calls.insert(first, call);
            }
            if is_self_test(entry) && !self.is_of_layout_2 {
                self.self_tests.insert(first);
            }
            if self.calls.contains_key(&first) && (is_blocked(entry) || self.is_of_layout_2) {
                self.reports
                    .insert((session.to_owned(), event.event_id.clone()), first);
            }
            return None;
        }

        let has_run = match (ended_call(entry), outcome(entry)) {
            (Some(_), _) => is_flagged(entry),
            (None, Some(outcome)) if self.is_of_layout_2 => {
                shows_run(outcome, outcome.amount_minor)
            }
            (None, outcome) => outcome.is_some_and(has_run),
        };
        if !has_run || self.ends_self_test(entry) {
            return None;
        }

        match self.call_of(entry) {
            Some(first) if self.ran.insert(first) => Some(
                self.calls
                    .get(&first)
                    .map_or(RanDespiteBlock::UnknownCall, RanDespiteBlock::Call),
            ),
            Some(_) => None,
            None => is_flagged(entry).then_some(RanDespiteBlock::UnknownCall),
        }
    }

    /// Returns whether an entry is an outcome of a blocked call.
    #[must_use]
    pub fn has_outcome(&self, entry: &LogEntry) -> bool {
        is_flagged(entry) || (ended_call(entry).is_none() && self.call_of(entry).is_some())
    }

    /// Returns the blocked call that an entry shows to have run, if the entry is an outcome.
    pub(crate) fn run_of_outcome(&self, entry: &LogEntry) -> Option<&BlockedCall> {
        outcome(entry).filter(|it| has_run(it) && self.has_outcome(entry))?;
        self.get(self.call_of(entry)?)
    }

    pub(crate) fn get(&self, first_report: u64) -> Option<&BlockedCall> {
        self.calls.get(&first_report)
    }

    pub(crate) fn ends_self_test(&self, entry: &LogEntry) -> bool {
        self.call_of(entry)
            .is_some_and(|first| self.self_tests.contains(&first))
    }

    /// The ledger's word counts. Without it, an outcome is matched by the id that it names.
    fn call_of(&self, entry: &LogEntry) -> Option<u64> {
        ended_call(entry).or_else(|| {
            let report = (
                session_id(entry).to_owned(),
                outcome(entry)?.intent_event_id.clone(),
            );
            self.reports.get(&report).copied()
        })
    }
}

/// Returns whether the ledger itself found that an outcome is of a blocked call that ran.
fn is_flagged(entry: &LogEntry) -> bool {
    has_built_in(entry, RAN_DESPITE_BLOCK)
}

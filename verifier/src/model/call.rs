//! What one entry says of a call. The fold makes a whole call from its entries.

mod released;

use proofline_proofs::{ActivityClass, LogEntry, is_unasked};
use proofline_proto::built_in::SELF_TEST;
use proofline_proto::v1::{self, FindingKind, Verdict, event::Body};

pub use self::released::{BlockedCall, BlockedCalls, RanDespiteBlock};

/// Returns the body of an entry that is an event.
pub fn event_body(entry: &LogEntry) -> Option<&Body> {
    entry.event.as_ref()?.body.as_ref()
}

/// Returns the intent of an entry that reports a call.
pub fn intent(entry: &LogEntry) -> Option<&v1::ActionIntent> {
    match event_body(entry)? {
        Body::ActionIntent(intent) => Some(intent),
        _ => None,
    }
}

/// Returns the outcome that an entry reports.
pub fn outcome(entry: &LogEntry) -> Option<&v1::ActionOutcome> {
    match event_body(entry)? {
        Body::ActionOutcome(outcome) => Some(outcome),
        _ => None,
    }
}

/// Returns the id of an entry's session; empty if it has none.
pub fn session_id(entry: &LogEntry) -> &str {
    entry.session.as_ref().map_or("", |place| &place.session_id)
}

/// Returns the name of a call's tool; empty if it names none.
pub fn tool_name(intent: &v1::ActionIntent) -> &str {
    intent.tool.as_ref().map_or("", |tool| &tool.name)
}

/// Returns the model that an event's agent reported; empty if it named none.
pub fn model(entry: &LogEntry) -> &str {
    let agent = entry.event.as_ref().and_then(v1::Event::agent);
    agent.map_or("", |it| &it.model_name)
}

/// Returns the index of the first report of what an entry reports.
pub fn first_report(entry: &LogEntry) -> u64 {
    entry.same_call_as().unwrap_or(entry.index).0
}

/// Returns the ledger's verdict; unspecified for history, and for what is no event.
pub fn verdict(entry: &LogEntry) -> Verdict {
    let decision = entry.decision.as_ref();
    decision.map_or(Verdict::Unspecified, v1::Decision::verdict)
}

/// Returns whether the ledger judged an entry, and neither allowed it nor left it to a confirmation
/// in the agent.
pub fn is_blocked(entry: &LogEntry) -> bool {
    !matches!(verdict(entry), Verdict::Allow | Verdict::Unspecified) && !awaits_confirmation(entry)
}

/// Returns whether the ledger did not allow an event that had yet to happen. A verdict on a call
/// that was reported afterwards blocked nothing.
pub fn was_blocked(entry: &LogEntry) -> bool {
    is_blocked(entry) && !entry.event.as_ref().is_some_and(is_unasked)
}

/// Returns whether the ledger left it to a call's agent to ask its own user.
pub fn awaits_confirmation(entry: &LogEntry) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(v1::Decision::awaits_confirmation)
}

/// Returns whether the ledger made a built-in finding on an entry.
pub fn has_built_in(entry: &LogEntry, id: &str) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(|decision| decision.has_built_in(id))
}

/// Returns the access token that a call was granted, and the access that it gives.
pub fn token(entry: &LogEntry) -> Option<(&v1::TokenGrant, &v1::TokenRequest)> {
    let grant = entry.decision.as_ref()?.granted_token()?;
    Some((grant, entry.event.as_ref()?.token_request.as_ref()?))
}

/// Returns the ids of a call's credentials: its own or its session's, and its access token.
pub fn credentials(entry: &LogEntry) -> impl Iterator<Item = &str> {
    let granted = token(entry).map(|(grant, _)| grant.token_id.as_str());
    entry.credential_id().into_iter().chain(granted)
}

/// Returns whether an entry only tested the rules. It is no call.
pub fn is_self_test(entry: &LogEntry) -> bool {
    has_built_in(entry, SELF_TEST)
}

/// Returns whether an entry is a report that contradicts its session, and so says nothing about that.
pub fn is_mismatch(entry: &LogEntry) -> bool {
    entry
        .decision
        .as_ref()
        .is_some_and(v1::Decision::is_mismatch)
}

/// Returns what became of a call, if the entry is its first report. Only those count as actions.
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
pub fn relations(entry: &LogEntry) -> Option<&v1::Relations> {
    entry.decision.as_ref()?.relations.as_ref()
}

/// Returns the first report of the call that an event ends, if its decision states that.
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

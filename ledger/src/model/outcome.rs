//! What an outcome says about its call.

pub use proofline_format::EXIT_CODE;
use proofline_proto::v1;

/// The error type of a result that reached the agent, and that its collector could not read.
pub const UNREADABLE_RESULT: &str = "unreadable_result";

/// Returns whether an outcome shows that its call ran. A command that exited with an error code
/// did, and so did a call that failed after it had touched records or money.
pub(crate) fn has_run(outcome: &v1::ActionOutcome) -> bool {
    let has_effects = outcome.records > 0
        || outcome.amount_minor > 0
        || outcome.accesses.iter().any(|access| access.records > 0);

    outcome.status() == v1::OutcomeStatus::Succeeded
        || outcome.error_type.starts_with(EXIT_CODE)
        || (has_effects && outcome.status() != v1::OutcomeStatus::Denied)
}

/// Like [`has_run`], except that the amount of a cancelled call shows nothing.
pub(crate) fn shows_run(outcome: &v1::ActionOutcome) -> bool {
    match outcome.status() {
        v1::OutcomeStatus::Cancelled => has_run(&v1::ActionOutcome {
            amount_minor: 0,
            ..outcome.clone()
        }),
        _ => has_run(outcome),
    }
}

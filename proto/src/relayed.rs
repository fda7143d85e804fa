//! What the ledger and its readers know of the events that relays make.

use crate::v1::{self, CallState, OutcomeStatus};

/// The `Correlation::protocol` of a heartbeat which says that a relay's directory was replaced. Its
/// observed time is the start of the gap, and its count only marks it as one.
pub const LOST_DIRECTORY: &str = "proofline-relay/lost-directory";

/// The `Correlation::protocol` of a report that repeats a running shell call, to get a token with the
/// reading scopes.
pub const SHELL_READ: &str = "proofline-relay/shell-read";
/// The same for a token that also has the writing scopes.
pub const SHELL_WRITE: &str = "proofline-relay/shell-write";

/// The `Correlation::protocol_version` of an event whose agent has its workload, instance and
/// deployment from verified tokens. No release up to 0.5.0 writes it, or lets a caller write it.
pub const VERIFIED_AGENT: &str = "verified-agent/1";

/// Returns whether an event requests a token for a running shell call.
pub fn requests_shell_token(event: &v1::Event) -> bool {
    let protocol = event.correlation.as_ref().map(|it| it.protocol.as_str());
    event.token_request.is_some() && matches!(protocol, Some(SHELL_READ | SHELL_WRITE))
}

/// Returns whether an event reports a lost directory.
pub fn is_lost_directory(event: &v1::Event) -> bool {
    matches!(&event.body, Some(v1::event::Body::Heartbeat(it)) if it.dropped_since_last > 0)
        && event
            .correlation
            .as_ref()
            .is_some_and(|it| it.protocol == LOST_DIRECTORY)
}

/// Returns the product of an agent that claims admit: its id before the last `~`.
pub fn product_of(agent: &str) -> Option<&str> {
    agent
        .rsplit_once('~')
        .map(|(product, _)| product)
        .filter(|product| !product.is_empty())
}

/// Returns whether a product's registration applies in place of its agent's own. One that stops the
/// product always does.
pub fn product_prevails(own: v1::AgentState, product: v1::AgentState) -> bool {
    use v1::AgentState::{Decommissioned, Suspended, Unregistered, Unspecified};

    match (own, product) {
        (Decommissioned, _) | (_, Unspecified | Unregistered) => false,
        (Unspecified | Unregistered, _) | (_, Suspended | Decommissioned) => true,
        _ => false,
    }
}

/// Returns the state in which an outcome leaves its call.
pub fn state_after(outcome: &v1::ActionOutcome) -> CallState {
    match outcome.status() {
        OutcomeStatus::Cancelled if outcome.report_digest.is_empty() => CallState::Undelivered,
        OutcomeStatus::Unknown | OutcomeStatus::Unspecified => CallState::Unknown,
        OutcomeStatus::Succeeded => CallState::Succeeded,
        OutcomeStatus::Cancelled
        | OutcomeStatus::Denied
        | OutcomeStatus::Failed
        | OutcomeStatus::TimedOut => CallState::Ended,
    }
}

/// Returns an instance, `AGENT/INSTANCE`, under the name of its agent's product.
pub fn instance_of_product(instance: &str, agent: &str) -> Option<String> {
    let own = instance.strip_prefix(agent)?.strip_prefix('/')?;
    Some(format!("{}/{own}", product_of(agent)?))
}

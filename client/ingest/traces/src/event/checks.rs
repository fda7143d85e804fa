//! Validates events before they are sent: a rejection by the ledger stays in the log forever, and
//! gives little detail.

use proofline_ledger::{
    limits::{EVENT_BYTES_MAX, ID_BYTES_MAX},
    misformed,
};
use proofline_proto::v1;
use prost::Message as _;

use crate::error::SpanError;

const SHOWN_CHARACTERS: usize = 40;

/// Returns a fault if an event is too long.
pub(super) fn size_fault(event: &v1::Event) -> Option<SpanError> {
    let bytes = event.encoded_len();
    (bytes > EVENT_BYTES_MAX).then_some(SpanError::LongEvent {
        bytes,
        max: EVENT_BYTES_MAX,
    })
}

/// Returns what is wrong with the form of an event.
pub(super) fn form_fault(event: &v1::Event) -> Option<SpanError> {
    let part = misformed(event)?;
    Some(
        ids(event)
            .find_map(|(what, id)| fault_of_id(what, id))
            .unwrap_or(SpanError::Event(part)),
    )
}

fn ids(event: &v1::Event) -> impl Iterator<Item = (&'static str, &str)> {
    let session = event
        .session
        .as_ref()
        .map(|it| ("the session's id", it.session_id.as_str()));
    let above = event
        .session
        .as_ref()
        .map(|it| ("the parent session's id", it.parent_session_id.as_str()));
    let by = event.attribution.as_ref();
    let agent = by
        .and_then(|it| it.agent.as_ref())
        .map(|it| ("the agent's id", it.agent_id.as_str()));
    let user = by
        .and_then(|it| it.initiator.as_ref())
        .map(|it| ("the user's id", it.subject.as_str()));
    let issuer = by
        .and_then(|it| it.initiator.as_ref())
        .map(|it| ("the issuer", it.issuer.as_str()));
    let body = match &event.body {
        Some(v1::event::Body::ActionIntent(it)) => it
            .tool
            .as_ref()
            .map(|it| ("the id of the tool's server", it.server_id.as_str())),
        Some(v1::event::Body::SubAgentSpawned(it)) => {
            Some(("the called agent's id", it.child_agent_id.as_str()))
        }
        Some(v1::event::Body::McpConnected(it)) => Some(("the server's id", it.server_id.as_str())),
        _ => None,
    };
    [session, above, agent, user, issuer, body]
        .into_iter()
        .flatten()
}

fn fault_of_id(what: &'static str, id: &str) -> Option<SpanError> {
    let begins = || id.chars().take(SHOWN_CHARACTERS).collect();
    if id.len() > ID_BYTES_MAX {
        return Some(SpanError::LongId {
            what,
            bytes: id.len(),
            max: ID_BYTES_MAX,
            begins: begins(),
        });
    }
    id.contains(char::is_control).then(|| SpanError::Control {
        what,
        found: begins(),
    })
}

//! Validates events before they are sent: a rejection by the ledger stays in the log forever, and
//! gives little detail.

use proofline_format::{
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
    let session = event.session.as_ref();
    let parent = session.map(|session| {
        (
            "the parent session's id",
            session.parent_session_id.as_str(),
        )
    });
    let session = session.map(|session| ("the session's id", session.session_id.as_str()));

    let attribution = event.attribution.as_ref();
    let agent = attribution
        .and_then(|attribution| attribution.agent.as_ref())
        .map(|agent| ("the agent's id", agent.agent_id.as_str()));
    let initiator = attribution.and_then(|attribution| attribution.initiator.as_ref());
    let user = initiator.map(|user| ("the user's id", user.subject.as_str()));
    let issuer = initiator.map(|user| ("the issuer", user.issuer.as_str()));

    let body = match &event.body {
        Some(v1::event::Body::ActionIntent(intent)) => intent
            .tool
            .as_ref()
            .map(|tool| ("the id of the tool's server", tool.server_id.as_str())),
        Some(v1::event::Body::SubAgentSpawned(spawn)) => {
            Some(("the called agent's id", spawn.child_agent_id.as_str()))
        }
        Some(v1::event::Body::McpConnected(server)) => {
            Some(("the server's id", server.server_id.as_str()))
        }
        _ => None,
    };

    [session, parent, agent, user, issuer, body]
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

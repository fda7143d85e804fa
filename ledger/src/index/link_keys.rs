//! The keys under which links are listed: docs/reference/formats.md, section 17.8.
//!
//! Invariant: they have a dimension of their own, so every other list is what it would be without
//! them.

use proofline_proto::relayed::product_of;
use proofline_proto::v1;
use v1::event::Body;

use crate::ids::EntryIndex;
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The outcomes of a session's calls share a key for each run of this many positions in it.
const POSITION_BLOCK: u64 = 16;
/// For calls without a stated position, the run is of the log's entries.
const OUTCOME_BLOCK: u64 = 256;
const LINKS_FROM: [u8; 1] = [Set::LinksFrom as u8];

/// Records the entry after which events carry link keys.
pub(crate) fn record_upgrade(writes: &mut WriteSet<'_>, index: EntryIndex) {
    writes.put(Table::Members, LINKS_FROM, &index.0);
}

/// Returns that entry; 0 if the ledger began with them.
pub(crate) fn links_from(writes: &WriteSet<'_>) -> Result<u64, StoreFault> {
    Ok(writes.read(Table::Members, &LINKS_FROM)?.unwrap_or(0))
}

/// Calls `each` with the name and the id of each link key of an event. Keys may repeat.
pub(super) fn for_each_event_key(
    event: &v1::Event,
    decision: &v1::Decision,
    mut each: impl FnMut(&str, &str),
) {
    let Some(relations) = &decision.relations else {
        return;
    };
    let mut link = |name: &str, id: &str| {
        if !id.is_empty() {
            each(name, id);
        }
    };
    let own = event.session_id();

    link("inherited", &decision.credential_id);
    if relations.new_identity {
        identity_keys(event, &mut link);
    }
    if let Some(token) = decision.granted_token() {
        link("session", own);
        link("issuer", &token.token_id);
    }
    if relations.writer_index != 0 {
        link("readers", &relations.writer_index.to_string());
    }
    if is_data_link(event) {
        link("data", own);
    }

    let is_outcome = matches!(event.body, Some(Body::ActionOutcome(_)));
    match (relations.call_index, relations.call_position) {
        (0, _) if is_outcome => link("unmatched", own),
        (0, _) => (),
        (_, Some(position)) => link("ends", &format!("{} {own}", position / POSITION_BLOCK)),
        (call, None) => link("outcomes", &format!("{} {own}", call / OUTCOME_BLOCK)),
    }

    match &event.body {
        Some(Body::SubAgentSpawned(spawned)) => {
            link("session", own);
            link("session", &spawned.child_session_id);
            link("credential", id_of(spawned.child_credential.as_ref()));
        }
        Some(Body::HandedOff(handoff)) => {
            link("session", own);
            link("session", &handoff.to_session_id);
        }
        Some(Body::CredentialIssued(issued)) => {
            link("session", own);
            link("issuer", id_of(issued.credential.as_ref()));
        }
        Some(Body::CredentialUsed(used)) => link("credential", id_of(used.credential.as_ref())),
        _ => (),
    }
}

fn identity_keys(event: &v1::Event, link: &mut impl FnMut(&str, &str)) {
    if let Some(session) = &event.session {
        link("session", &session.session_id);
        link("session", &session.parent_session_id);
    }

    let Some(attribution) = &event.attribution else {
        return;
    };
    link(
        "agent",
        attribution.agent.as_ref().map_or("", |it| &it.agent_id),
    );
    link(
        "product",
        attribution
            .agent
            .as_ref()
            .and_then(|it| product_of(&it.agent_id))
            .unwrap_or(""),
    );
    link("credential", id_of(attribution.credential.as_ref()));
    for principal in principals(attribution).filter(|it| !it.subject.is_empty()) {
        link("principal", &principal.key());
    }
}

/// Returns the principals that an event acts for: the initiator, and both ends of every delegation.
pub(crate) fn principals(attribution: &v1::Attribution) -> impl Iterator<Item = &v1::Principal> {
    let hops = attribution.delegation.iter();
    attribution
        .initiator
        .iter()
        .chain(hops.flat_map(|hop| hop.from.iter().chain(&hop.to)))
}

/// Returns whether an event accesses a memory, or may write another resource.
fn is_data_link(event: &v1::Event) -> bool {
    use v1::ActionVerb::ResourceWrite;

    match &event.body {
        Some(Body::MemoryAccess(_)) => true,
        Some(Body::ActionIntent(intent)) => {
            let has_writing_tool = intent
                .tool
                .as_ref()
                .is_some_and(|tool| tool.tier() > v1::RiskTier::Read);
            !intent.resources.is_empty() && (intent.verb() == ResourceWrite || has_writing_tool)
        }
        Some(Body::DataAccess(access)) => access.verb() == ResourceWrite,
        Some(Body::ActionOutcome(outcome)) => {
            outcome.accesses.iter().any(|it| it.verb() == ResourceWrite)
        }
        _ => false,
    }
}

fn id_of(credential: Option<&v1::Credential>) -> &str {
    credential.map_or("", |credential| &credential.credential_id)
}

//! Reads a tenant's token keys, and whether a granted token may be handed out again.

use proofline_proto::v1::{self, AgentState, TokenRefusal, entry_core::Body};

use crate::commands::containment::cover_of_event;
use crate::commands::token_keys::{TokenKeysRow, is_registered};
use crate::entry;
use crate::events::tokens::is_contained;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::ParsedEntry;
use crate::state::session::SessionCache;
use crate::storage::row::{self, AgentRow, HeadRow};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};
use crate::storage::{key, sets};

/// Lists the keys that may sign a tenant's access tokens, oldest first.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn token_keys(
    store: &impl Store,
    tenant: &str,
) -> Result<Vec<v1::RegisteredTokenKey>, StoreFault> {
    let row: Option<TokenKeysRow> = row::read(store, Table::Members, &sets::token_keys(tenant))?;
    let mut keys = row.unwrap_or_default().keys;

    for key in &mut keys {
        key.entry = entry::entry(store, EntryIndex(key.index))?.unwrap_or_default();
    }
    Ok(keys)
}

/// Returns what now speaks against the token in an entry, apart from its expiry. Returns `None` if
/// the entry grants the collector no token.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn check_token(
    store: &impl Store,
    collector_id: &str,
    index: EntryIndex,
) -> Result<Option<TokenRefusal>, StoreFault> {
    let parsed = entry::entry(store, index)?.and_then(|exact| ParsedEntry::parse(exact.into()));
    let Some((event, request, grant)) = parsed.as_ref().and_then(|it| granted(it, collector_id))
    else {
        return Ok(None);
    };

    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let mut memory = RowCache::default();
    let mut sessions = SessionCache::of_log(TreeSize(head.size).log());
    let writes = WriteSet::new(store, &mut memory);

    let tenant = event.tenant_id.as_str();
    let attribution = event.attribution.as_ref();
    let agent = attribution.and_then(|attribution| attribution.agent.as_ref());
    let agent = agent.map_or("", |agent| &agent.agent_id);
    let state = row::read::<AgentRow>(store, Table::Agents, &key::scoped(tenant, agent))?;
    let is_suspended = state.is_some_and(|row| {
        matches!(
            row.state(),
            AgentState::Suspended | AgentState::Decommissioned
        )
    });

    let is_stopped = is_suspended
        || head.unconfirmed
        || !cover_of_event(&mut sessions, &writes, event, agent)?.is_empty()
        || is_contained(&writes, tenant, grant)?;
    Ok(Some(if is_stopped {
        TokenRefusal::Contained
    } else if !is_registered(&writes, tenant, collector_id, &request.key_id)? {
        TokenRefusal::UnknownKey
    } else {
        TokenRefusal::Unspecified
    }))
}

fn granted<'a>(
    entry: &'a ParsedEntry,
    collector_id: &str,
) -> Option<(&'a v1::Event, &'a v1::TokenRequest, &'a v1::TokenGrant)> {
    let Some(Body::Event(recorded)) = &entry.core.body else {
        return None;
    };
    if recorded.at.as_ref()?.collector_id != collector_id {
        return None;
    }

    let event = entry.event.as_ref()?;
    let grant = entry.core.decision.as_ref()?.granted_token()?;
    Some((event, event.token_request.as_ref()?, grant))
}

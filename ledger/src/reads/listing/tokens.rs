//! Reads a tenant's token keys, and whether a granted token may be handed out again.

use proofline_proto::v1::{self, TokenRefusal, entry_core::Body};

use crate::commands::token_keys::{TokenKeysRow, is_registered};
use crate::entry;
use crate::events::tokens::is_contained;
use crate::ids::EntryIndex;
use crate::index::entry_keys::ParsedEntry;
use crate::storage::row::{self};
use crate::storage::sets;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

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

    let mut memory = RowCache::default();
    let writes = WriteSet::new(store, &mut memory);
    let tenant = event.tenant_id.as_str();
    let is_stopped =
        super::calls::is_stopped(&writes, event)? || is_contained(&writes, tenant, grant)?;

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

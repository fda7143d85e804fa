//! Reads a tenant's token keys, and whether a granted token may still be used.

use proofline_proto::v1::{self, CallState, TokenRefusal, entry_core::Body};

use crate::commands::token_keys::{TokenKeysRow, is_registered};
use crate::entry;
use crate::events::tokens::is_contained;
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::entry_keys::ParsedEntry;
use crate::state::requests::{RequestRow, row_key};
use crate::storage::row::{self, HeadRow};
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
    let token = parsed.as_ref().and_then(LoggedToken::of);

    let own = token.filter(|token| token.collector_id == collector_id);
    own.map(|token| token.refusal(store)).transpose()
}

/// Like [`check_token`], for a token of any of a tenant's collectors. One whose call has ended counts
/// as expired.
///
/// # Errors
/// [`StoreFault`] when the store fails.
#[doc(hidden)]
pub fn review_token(
    store: &impl Store,
    tenant: &str,
    token_id: &str,
) -> Result<Option<TokenRefusal>, StoreFault> {
    let index = token_id.split_once('-').and_then(|it| it.0.parse().ok());
    let Some(index) = index.map(EntryIndex) else {
        return Ok(None);
    };

    let parsed = entry::entry(store, index)?.and_then(|exact| ParsedEntry::parse(exact.into()));
    let token = parsed.as_ref().and_then(LoggedToken::of);
    let Some(token) = token.filter(|it| it.event.tenant_id == tenant && it.id() == token_id) else {
        return Ok(None);
    };

    Ok(Some(match token.refusal(store)? {
        TokenRefusal::Unspecified if !token.is_of_open_call(store)? => TokenRefusal::Expired,
        refusal => refusal,
    }))
}

struct LoggedToken<'a> {
    collector_id: &'a str,
    event: &'a v1::Event,
    decision: &'a v1::Decision,
    key_id: &'a str,
    grant: &'a v1::TokenGrant,
}

impl<'a> LoggedToken<'a> {
    fn of(entry: &'a ParsedEntry) -> Option<Self> {
        let Some(Body::Event(recorded)) = &entry.core.body else {
            return None;
        };
        let (event, decision) = entry.event.as_ref().zip(entry.core.decision.as_ref())?;

        Some(Self {
            collector_id: &recorded.at.as_ref()?.collector_id,
            key_id: &event.token_request.as_ref()?.key_id,
            grant: decision.granted_token()?,
            event,
            decision,
        })
    }

    fn id(&self) -> &str {
        &self.grant.token_id
    }

    fn refusal(&self, store: &impl Store) -> Result<TokenRefusal, StoreFault> {
        let mut memory = RowCache::default();
        let writes = WriteSet::new(store, &mut memory);
        let tenant = self.event.tenant_id.as_str();
        let is_stopped = super::calls::is_stopped(&writes, self.event)?
            || is_contained(&writes, tenant, self.grant)?;

        Ok(if is_stopped {
            TokenRefusal::Contained
        } else if !is_registered(&writes, tenant, self.collector_id, self.key_id)? {
            TokenRefusal::UnknownKey
        } else {
            TokenRefusal::Unspecified
        })
    }

    fn is_of_open_call(&self, store: &impl Store) -> Result<bool, StoreFault> {
        let tenant = self.event.tenant_id.as_str();
        let call = match self.decision.same_call_as {
            0 => self.grant.index,
            first => first,
        };
        let Some(request) = &self.event.request else {
            let row = store.get(
                Table::Unresolved,
                &sets::unresolved(tenant, EntryIndex(call)),
            )?;
            return Ok(row.is_some());
        };

        let mut memory = RowCache::default();
        let writes = WriteSet::new(store, &mut memory);
        let head: HeadRow = writes.read(Table::Head, key::SINGLE)?.unwrap_or_default();
        let key = row_key(tenant, self.event.vantage(), &request.key);
        let row = RequestRow::find(&writes, &key, UnixNanos(head.last_unix_ns))?;

        // A later call may have taken the request's id.
        Ok(row.is_some_and(|row| row.state() == CallState::Open && row.index <= self.grant.index))
    }
}

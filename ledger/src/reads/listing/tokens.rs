//! Reads a tenant's token keys, and whether a granted token may still be used.

use proofline_proto::v1::{self, TokenRefusal, entry_core::Body};

use crate::commands::containment::{self, cover_of_event};
use crate::commands::token_keys::{TokenKeysRow, is_registered};
use crate::entry;
use crate::events::running_calls::{CallCheck, RunningCall};
use crate::ids::EntryIndex;
use crate::index::entry_keys::ParsedEntry;
use crate::model::target::target;
use crate::state::live_tokens;
use crate::state::session::SessionCache;
use crate::storage::row::{self, CaseRow};
use crate::storage::sets;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// The newest tokens that are compared with a containment.
const COMPARED_MAX: usize = 10_000;

/// Lists the keys that may sign a tenant's access tokens, oldest first.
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
pub fn check_token(
    store: &impl Store,
    collector_id: &str,
    index: EntryIndex,
) -> Result<Option<TokenRefusal>, StoreFault> {
    let parsed = parsed_entry(store, index)?;
    let token = parsed.as_ref().and_then(LoggedToken::from_entry);

    let own = token.filter(|token| token.collector_id == collector_id);
    own.map(|token| token.refusal(store)).transpose()
}

/// Like [`check_token`], for a token of any of a tenant's collectors.
pub fn review_token(
    store: &impl Store,
    tenant: &str,
    token_id: &str,
) -> Result<Option<TokenRefusal>, StoreFault> {
    let index = token_id.split_once('-').and_then(|it| it.0.parse().ok());
    let Some(index) = index.map(EntryIndex) else {
        return Ok(None);
    };

    let parsed = parsed_entry(store, index)?;
    let token = parsed.as_ref().and_then(LoggedToken::from_entry);
    let Some(token) = token.filter(|it| it.event.tenant_id == tenant && it.id() == token_id) else {
        return Ok(None);
    };

    token.refusal(store).map(Some)
}

/// Lists the newest `limit` tokens that a containment covers and that had not expired when it began,
/// and says whether those are all.
pub(super) fn covered_tokens(
    store: &impl Store,
    tenant: Option<&str>,
    containment_id: u64,
    limit: usize,
) -> Result<(Vec<v1::LiveToken>, bool), StoreFault> {
    let head = super::head(store)?;
    let mut memory = RowCache::default();
    let writes = WriteSet::new(store, &mut memory);
    let mut sessions = SessionCache::for_log(head.size.log());
    let case = writes.read::<CaseRow>(Table::ContainmentCases, &containment_id.to_be_bytes())?;
    let began = case.map_or(u64::MAX, |it| it.began_unix_ns);

    let rows = live_tokens::newest(&writes, COMPARED_MAX)?;
    let mut is_whole = rows.len() < COMPARED_MAX;
    let mut tokens = Vec::new();
    for row in rows {
        if row.expires_unix_ns <= began || tenant.is_some_and(|it| it != row.tenant_id) {
            continue;
        }
        let parsed = parsed_entry(store, EntryIndex(row.index))?;
        let Some(token) = parsed.as_ref().and_then(LoggedToken::from_entry) else {
            is_whole = false;
            continue;
        };

        let own = target(v1::TargetKind::Credential, &row.tenant_id, token.id());
        let cover = cover_of_event(&mut sessions, &writes, token.event, token.event.agent_id())?;
        if cover.all.contains(&containment_id)
            || containment::cases(&writes, &own)?.contains(&containment_id)
        {
            tokens.push(v1::LiveToken {
                token_id: token.id().to_owned(),
                session_id: token.event.session_id().to_owned(),
                audience: token.request.audience.clone(),
                scopes: token.request.scopes.clone(),
                expires_unix_ns: row.expires_unix_ns,
            });
        }
    }

    is_whole &= tokens.len() <= limit;
    tokens.truncate(limit);
    Ok((tokens, is_whole))
}

fn parsed_entry(store: &impl Store, index: EntryIndex) -> Result<Option<ParsedEntry>, StoreFault> {
    Ok(entry::entry(store, index)?.and_then(|exact| ParsedEntry::parse(exact.into())))
}

struct LoggedToken<'a> {
    collector_id: &'a str,
    event: &'a v1::Event,
    decision: &'a v1::Decision,
    request: &'a v1::TokenRequest,
    grant: &'a v1::TokenGrant,
}

impl<'a> LoggedToken<'a> {
    fn from_entry(entry: &'a ParsedEntry) -> Option<Self> {
        let Some(Body::Event(recorded)) = &entry.core.body else {
            return None;
        };
        let (event, decision) = entry.event.as_ref().zip(entry.core.decision.as_ref())?;

        Some(Self {
            collector_id: &recorded.at.as_ref()?.collector_id,
            request: event.token_request.as_ref()?,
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
        let mut sessions = SessionCache::default();
        let mut check = CallCheck::load(&mut sessions, &writes)?;

        // Only the report that has used an approval names it.
        let first_report = match self.decision.same_call_as {
            0 => self.grant.index,
            first => first,
        };
        let request = check.request_of(self.event)?;
        let allowed = EntryIndex(request.map_or(first_report, |it| it.index));
        let allowed = parsed_entry(store, allowed)?.and_then(|it| it.core.decision);
        let relations = allowed.iter().chain([self.decision]);
        let relations = relations.filter_map(|it| it.relations.as_ref());

        let call = RunningCall {
            event: self.event,
            index: EntryIndex(self.grant.index),
            first_report: EntryIndex(first_report),
            approval_index: relations.map(|it| it.approval_index).max().unwrap_or(0),
            token: Some(self.grant),
        };
        let (tenant, key_id) = (&self.event.tenant_id, &self.request.key_id);
        Ok(match check.refusal(call)? {
            Some(refusal) => refusal,
            None if is_registered(&writes, tenant, self.collector_id, key_id)? => {
                TokenRefusal::Unspecified
            }
            None => TokenRefusal::UnknownKey,
        })
    }
}

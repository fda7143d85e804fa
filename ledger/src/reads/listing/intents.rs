//! Reads intents: those without an outcome, and those that ran although they were stopped.

use proofline_proto::v1;

use super::next_key;
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::entry_kinds::RAN_DESPITE_BLOCK;
use crate::limits::TENANTS_SKIPPED_MAX;
use crate::model::outcome::has_run;
use crate::storage::key::{self, RowKey};
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::session_scope;
use crate::storage::sets;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

/// A query for unresolved intents.
#[derive(Clone, Debug)]
pub struct UnresolvedQuery<'a> {
    /// The tenant; `None` lists all tenants, one after another.
    pub tenant: Option<&'a str>,
    /// The cursor from the previous page.
    pub after: Option<(&'a str, EntryIndex)>,
    /// Only intents committed before this time.
    pub before: Option<UnixNanos>,
    /// The page size.
    pub limit: usize,
}

/// A page of unresolved intents.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UnresolvedPage {
    /// In log order for each tenant.
    pub intents: Vec<v1::UnresolvedIntent>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<(String, EntryIndex)>,
}

/// Returns allowed intents that have no outcome. Reads only the entries that it returns. When
/// listing all tenants, it skips at most [`TENANTS_SKIPPED_MAX`] with nothing old enough, then
/// returns a cursor.
pub fn unresolved(
    store: &impl Store,
    query: &UnresolvedQuery<'_>,
) -> Result<UnresolvedPage, StoreFault> {
    let all_tenants = (RowKey::new(), key::prefix_end(&[]));
    let (first, end) = query.tenant.map_or(all_tenants, |tenant| {
        (key::text(tenant), key::prefix_end(&key::text(tenant)))
    });
    let mut from = query.after.map_or(first, |(tenant, index)| {
        next_key(sets::unresolved(tenant, index))
    });

    let mut page = UnresolvedPage::default();
    for _ in 0..TENANTS_SKIPPED_MAX {
        let remaining = query.limit - page.intents.len();
        let rows = store.scan(
            Table::Unresolved,
            KeyRange {
                from: &from,
                to: &end,
            },
            Direction::Ascending,
            remaining,
        )?;

        let mut too_recent = None;
        for row in rows {
            let (tenant, index, committed) = unresolved_row(&row)?;
            if query.before.is_some_and(|before| committed >= before) {
                // Commit times are monotonic, so this tenant's later intents are newer still.
                too_recent = Some(tenant.to_owned());
                break;
            }
            page.next = Some((tenant.to_owned(), index));
            page.intents.push(unresolved_intent(store, index)?);
        }

        // When all tenants are listed, continue after the one whose remaining intents are too
        // recent.
        match too_recent {
            Some(tenant) if query.tenant.is_none() => {
                from = key::prefix_end(&key::text(&tenant));
                page.next = Some((tenant, EntryIndex(u64::MAX)));
            }
            _ if page.intents.len() < query.limit => {
                return Ok(UnresolvedPage { next: None, ..page });
            }
            _ => return Ok(page),
        }
    }

    Ok(page)
}

fn unresolved_row(row: &Row) -> Result<(&str, EntryIndex, UnixNanos), StoreFault> {
    let parsed_key = sets::parse_unresolved(&row.key);
    let committed = row.value.as_slice().try_into().ok().map(u64::from_be_bytes);
    let read = parsed_key
        .zip(committed)
        .map(|((tenant, index), committed)| (tenant, index, UnixNanos(committed)));
    read.ok_or_else(|| Table::Unresolved.damaged(&row.key))
}

/// Reads an entry that records an event.
pub(super) fn recorded_at(
    store: &impl Store,
    index: EntryIndex,
) -> Result<(v1::EntryCore, v1::Event), StoreFault> {
    let damaged = || entry::damaged(index);

    let (_, core) = store
        .get(Table::Entries, &key::entry(index))?
        .and_then(|exact| entry::parse(&exact))
        .ok_or_else(damaged)?;
    let Some(v1::entry_core::Body::Event(recorded)) = &core.body else {
        return Err(damaged());
    };
    let event = recorded.decode_event().map_err(|_| damaged())?;
    Ok((core, event))
}

/// Returns at most `limit` entries that record events rejected after a session's seal. Rejections
/// before apply version 2 do not record their session.
pub fn rejected(
    store: &impl Store,
    tenant: &str,
    session: &str,
    limit: usize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let owner = lists::session(tenant, session);
    let found = lists::page(
        store,
        ListKind::Rejected,
        &[owner.as_str()],
        ListFilter::Open,
        0,
        limit,
    )?;
    Ok(found
        .into_iter()
        .map(|(index, _)| EntryIndex(index))
        .collect())
}

/// If an event shows that a call ran although its intent was denied or held, returns that intent
/// and its entry. An intent that was swept with its log is empty; before apply version 5 it is not
/// found.
pub fn carried_out(
    store: &impl Store,
    outcome: &v1::EntryCore,
) -> Result<Option<(EntryIndex, v1::ActionIntent)>, StoreFault> {
    if let Some(decision) = &outcome.decision
        && let Some(relations) = &decision.relations
    {
        let call = EntryIndex(relations.call_index);
        if !decision.has_built_in(RAN_DESPITE_BLOCK) {
            return Ok(None);
        }
        if entry::entry(store, call)?.is_none() {
            return Ok(Some((call, v1::ActionIntent::default())));
        }
        return match recorded_at(store, call)?.1.body {
            Some(v1::event::Body::ActionIntent(intent)) => Ok(Some((call, intent))),
            _ => Err(entry::damaged(call)),
        };
    }

    let named = named_intent(store, outcome, sets::IntentAllowed::No)?;
    Ok(named
        .filter(|it| it.has_run && it.was_stopped)
        .map(|it| (it.first_report, it.intent)))
}

/// The intent that an outcome names.
pub(super) struct NamedIntent {
    pub(super) first_report: EntryIndex,
    pub(super) intent: v1::ActionIntent,
    was_stopped: bool,
    /// Whether the outcome shows a run.
    has_run: bool,
}

/// Finds the intent of an outcome from before apply version 5, whose decision does not state it.
pub(super) fn named_intent(
    store: &impl Store,
    outcome: &v1::EntryCore,
    allowed: sets::IntentAllowed,
) -> Result<Option<NamedIntent>, StoreFault> {
    let Some(v1::entry_core::Body::Event(recorded)) = &outcome.body else {
        return Ok(None);
    };
    let Ok(event) = recorded.decode_event() else {
        return Ok(None);
    };
    let Some(v1::event::Body::ActionOutcome(outcome)) = &event.body else {
        return Ok(None);
    };

    let session = event.session_id();
    let scope = session_scope::read(store, &event.tenant_id, session)?;
    let key = sets::intent(&scope, &outcome.intent_event_id, allowed);
    let Some(index) = store.get(Table::Intents, &key)? else {
        return Ok(None);
    };
    let index = index.try_into().map(u64::from_be_bytes);
    let index = index.map_err(|_| Table::Intents.damaged(&key))?;

    // A sweep may have dropped the entry but not yet its index row.
    if entry::entry(store, EntryIndex(index))?.is_none() {
        return Ok(None);
    }
    let (core, event) = recorded_at(store, EntryIndex(index))?;
    let decision = core.decision.unwrap_or_default();
    let is_stopped = matches!(
        decision.verdict(),
        v1::Verdict::Deny | v1::Verdict::RequireApproval | v1::Verdict::StepUp
    );
    let Some(v1::event::Body::ActionIntent(intent)) = event.body else {
        return Ok(None);
    };

    let first = if decision.same_call_as == 0 {
        index
    } else {
        decision.same_call_as
    };
    Ok(Some(NamedIntent {
        first_report: EntryIndex(first),
        intent,
        was_stopped: is_stopped && !decision.awaits_confirmation(),
        has_run: has_run(outcome),
    }))
}

pub(super) fn unresolved_intent(
    store: &impl Store,
    index: EntryIndex,
) -> Result<v1::UnresolvedIntent, StoreFault> {
    let (core, event) = recorded_at(store, index)?;
    let tool = match &event.body {
        Some(v1::event::Body::ActionIntent(intent)) => intent
            .tool
            .as_ref()
            .map(|tool| tool.name.clone())
            .unwrap_or_default(),
        _ => String::new(),
    };
    let agent = event
        .attribution
        .and_then(|attribution| attribution.agent)
        .map(|agent| agent.agent_id);

    Ok(v1::UnresolvedIntent {
        awaits_confirmation: core
            .decision
            .as_ref()
            .is_some_and(v1::Decision::awaits_confirmation),
        index: core.index,
        committed_unix_ns: core.committed_unix_ns,
        tenant_id: event.tenant_id,
        session_id: event
            .session
            .map(|session| session.session_id)
            .unwrap_or_default(),
        agent_id: agent.unwrap_or_default(),
        tool,
        event_id: event.event_id,
    })
}

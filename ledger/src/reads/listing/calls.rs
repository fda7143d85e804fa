//! Reads calls: for a relay that continues another's, and those that a containment finds open.

use proofline_proto::{
    feature::Feature,
    relayed::state_after,
    v1::{self, CallState, event::Body},
};

use super::intents::{named_intent, recorded_at, unresolved_intent};
use crate::commands::containment::cover_of_event;
use crate::entry::{self, damaged};
use crate::events::batch::collector::check_scope;
use crate::events::collector_memory;
use crate::events::facts::calls::{CallsRow, keys};
use crate::events::running_calls::CallCheck;
use crate::ids::{EntryIndex, Position, UnixNanos};
use crate::index::entry_keys::ParsedEntry;
use crate::model::event::is_unasked;
use crate::reads::session_proof::{session_at, session_entries};
use crate::state::requests::{RequestRow, row_key};
use crate::state::session::SessionCache;
use crate::storage::row::HeadRow;
use crate::storage::sets::{self, Set};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};
use crate::storage::{key, session_scope};

const HOOK: &str = "proofline-relay/hook";
/// The entries of a session that are searched for the end of a call.
const SEARCHED_MAX: usize = 256;
/// The newest calls of each list that are compared with a containment.
const COMPARED_MAX: usize = 10_000;

/// Returns the calls that a request names, as far as its collector could have recorded them.
pub fn calls(
    store: &impl Store,
    collector: &v1::RegisterCollector,
    request: &v1::GetCallRequest,
) -> Result<v1::GetCallResponse, StoreFault> {
    let mut cache = RowCache::default();
    let writes = WriteSet::new(store, &mut cache);
    let tenant = collector.tenant_id.as_str();
    let head: HeadRow = writes.read(Table::Head, key::SINGLE)?.unwrap_or_default();
    let now = UnixNanos(head.last_unix_ns);
    let row_of =
        |key: &[u8]| RequestRow::find(&writes, &row_key(tenant, request.vantage(), key), now);

    let named =
        row_of(&request.request_key)?.filter(|_| collector.vantages.contains(&request.vantage));
    let mut indexes = hooked_calls(&writes, tenant, request)?;
    indexes.extend(named.as_ref().map(|row| row.index));
    indexes.sort_unstable();
    indexes.dedup();

    let mut calls = Vec::new();
    for index in indexes {
        let named = named.clone().filter(|row| row.index == index);
        let Some(entry) = entry::entry(store, EntryIndex(index))? else {
            calls.extend(named.map(logged_call));
            continue;
        };
        let (core, event) = recorded_at(store, EntryIndex(index))?;
        if check_scope(collector, &event).is_err()
            || (named.is_none() && !is_shared_hook(&event, request))
        {
            continue;
        }

        let call = match &event.request {
            Some(own) => row_of(&own.key)?
                .filter(|row| row.index == index)
                .map(logged_call),
            None => Some(search_outcome(store, &core, &event)?),
        };
        if let Some(call) = call {
            let mut sessions = SessionCache::default();
            let stopped = call.state() == CallState::Open
                && CallCheck::load(&mut sessions, &writes)?.is_stopped(&event)?;
            calls.push(v1::LoggedCall {
                entry,
                stopped,
                ..call
            });
        }
    }
    Ok(v1::GetCallResponse {
        calls,
        other_keys: collector_memory::has_other_keys(store, tenant, &request.keys)?,
    })
}

/// Returns whether an entry is a request that a collector could have recorded.
pub fn shares_call(
    store: &impl Store,
    collector: &v1::RegisterCollector,
    index: EntryIndex,
) -> Result<bool, StoreFault> {
    Ok(event_at(store, index)?
        .is_some_and(|event| event.request.is_some() && check_scope(collector, &event).is_ok()))
}

/// Returns whether a request names the key of an entry that its collector could have recorded.
pub fn has_request_key(
    store: &impl Store,
    request: &v1::ProveOwnEntryRequest,
    entry: &[u8],
) -> Result<bool, StoreFault> {
    let event = ParsedEntry::parse(entry.to_vec().into()).and_then(|it| it.event);
    let Some(event) = event.filter(|event| {
        event
            .request
            .as_ref()
            .is_some_and(|it| it.key == request.request_key)
    }) else {
        return Ok(false);
    };
    let collector = super::collector(store, &request.collector_id)?.and_then(|it| it.registration);
    Ok(collector.is_some_and(|it| check_scope(&it, &event).is_ok()))
}

/// Returns the call that an entry ends, if the store has it.
pub fn ended_call(
    store: &impl Store,
    core: &v1::EntryCore,
) -> Result<Option<(EntryIndex, v1::ActionIntent)>, StoreFault> {
    let relations = core.decision.as_ref().and_then(|it| it.relations.as_ref());
    let Some(relations) = relations else {
        let named = match named_intent(store, core, sets::IntentAllowed::Yes)? {
            None => named_intent(store, core, sets::IntentAllowed::No)?,
            allowed => allowed,
        };
        return Ok(named.map(|it| (it.first_report, it.intent)));
    };
    if relations.call_index == 0 {
        return Ok(None);
    }

    let call = EntryIndex(relations.call_index);
    Ok(match event_at(store, call)?.and_then(|event| event.body) {
        Some(Body::ActionIntent(intent)) => Some((call, intent)),
        _ => None,
    })
}

/// Lists the calls that a containment covers and that may still run, and their tokens: the newest
/// `limit` of each.
pub fn open_calls(
    store: &impl Store,
    tenant: Option<&str>,
    containment_id: u64,
    limit: usize,
) -> Result<v1::ListUnresolvedResponse, StoreFault> {
    let (tokens, are_tokens_whole) =
        super::tokens::covered_tokens(store, tenant, containment_id, limit)?;
    let lists_tokens = Feature::RunningCalls.is_in(super::apply_version(store)?);

    let tenant = tenant.map(key::text).unwrap_or_default();
    let prompts = key::join(&[&[Set::OpenPrompts as u8], &tenant]);
    let (mut indexes, mut is_whole) = (Vec::new(), true);
    for (table, prefix) in [(Table::Unresolved, tenant), (Table::Members, prompts)] {
        let range = KeyRange {
            from: &prefix,
            to: &key::prefix_end(&prefix),
        };
        let rows = store.scan(table, range, Direction::Descending, COMPARED_MAX)?;
        is_whole &= rows.len() < COMPARED_MAX;
        indexes.extend(
            rows.iter()
                .filter_map(|row| row.key.last_chunk().copied().map(u64::from_be_bytes)),
        );
    }
    indexes.sort_unstable();

    let mut cache = RowCache::default();
    let writes = WriteSet::new(store, &mut cache);
    let mut sessions = SessionCache::for_log(super::head(store)?.size.log());
    let mut intents = Vec::new();
    for index in indexes.into_iter().map(EntryIndex) {
        let (core, event) = recorded_at(store, index)?;
        if cover_of_event(&mut sessions, &writes, &event, event.agent_id())?
            .all
            .contains(&containment_id)
            && !is_dismissed_prompt(store, &core)?
        {
            intents.push(unresolved_intent(store, index)?);
        }
    }

    is_whole &= intents.len() <= limit;
    intents.drain(..intents.len().saturating_sub(limit));
    Ok(v1::ListUnresolvedResponse {
        intents,
        is_whole: Some(is_whole),
        tokens,
        are_tokens_whole: lists_tokens.then_some(are_tokens_whole),
        ..Default::default()
    })
}

/// Agents do not report a refused confirmation. It is over once the person has typed again, or the
/// run has ended.
fn is_dismissed_prompt(store: &impl Store, core: &v1::EntryCore) -> Result<bool, StoreFault> {
    if !core
        .decision
        .as_ref()
        .is_some_and(v1::Decision::awaits_confirmation)
    {
        return Ok(false);
    }

    for later in later_in_session(store, core)? {
        match event_at(store, later)?
            .filter(|it| !is_unasked(it))
            .and_then(|event| event.body)
        {
            Some(Body::IntentDeclared(prompt)) if prompt.template.is_empty() => return Ok(true),
            Some(Body::RunEnded(_)) => return Ok(true),
            _ => (),
        }
    }
    Ok(false)
}

fn event_at(store: &impl Store, index: EntryIndex) -> Result<Option<v1::Event>, StoreFault> {
    let Some(exact) = entry::entry(store, index)? else {
        return Ok(None);
    };
    Ok(ParsedEntry::parse(exact.into())
        .ok_or_else(|| damaged(index))?
        .event)
}

/// Returns the newest calls of a session with an id or a content, from the rows that match reports.
fn hooked_calls(
    writes: &WriteSet<'_>,
    tenant: &str,
    request: &v1::GetCallRequest,
) -> Result<Vec<u64>, StoreFault> {
    let Some(intent) = &request.intent else {
        return Ok(Vec::new());
    };
    let scope = session_scope::read(&writes.store(), tenant, &request.session_id)?;
    let [by_id, by_content] = keys(writes, &scope, &v1::Event::default(), intent);
    let Some(key) = by_id.or(by_content) else {
        return Ok(Vec::new());
    };
    Ok(writes
        .read::<CallsRow>(Table::Members, &key)?
        .unwrap_or_default()
        .firsts()
        .collect())
}

fn is_shared_hook(event: &v1::Event, request: &v1::GetCallRequest) -> bool {
    event.vantage == request.vantage
        && event
            .correlation
            .as_ref()
            .is_some_and(|it| it.protocol == HOOK)
        && event
            .collector_memory
            .as_ref()
            .is_none_or(|it| it.keys == request.keys)
}

fn logged_call(row: RequestRow) -> v1::LoggedCall {
    v1::LoggedCall {
        index: row.index,
        state: row.state,
        outcome_index: row.outcome_index,
        report_digest: row.report_digest,
        ..Default::default()
    }
}

/// Finds how a call without a request has ended. A resolved one whose outcome is too far is unknown.
fn search_outcome(
    store: &impl Store,
    core: &v1::EntryCore,
    intent: &v1::Event,
) -> Result<v1::LoggedCall, StoreFault> {
    let index = EntryIndex(core.index);
    let mut call = v1::LoggedCall {
        index: index.0,
        state: CallState::Open.into(),
        ..Default::default()
    };
    if store
        .get(
            Table::Unresolved,
            &sets::unresolved(&intent.tenant_id, index),
        )?
        .is_some()
    {
        return Ok(call);
    }
    if core
        .decision
        .as_ref()
        .is_some_and(|it| it.verdict() == v1::Verdict::Allow)
    {
        call.set_state(CallState::Unknown);
    }

    for later in later_in_session(store, core)? {
        if let Some(Body::ActionOutcome(outcome)) =
            event_at(store, later)?.and_then(|event| event.body)
            && outcome.intent_event_id == intent.event_id
        {
            // Nothing marks a caller's own report here, so a cancellation counts as one.
            let state = Some(state_after(&outcome)).filter(|it| *it != CallState::Undelivered);
            call.set_state(call.state().max(state.unwrap_or(CallState::Ended)));
            call.outcome_index = later.0;
        }
        if call.state() == CallState::Succeeded {
            break;
        }
    }
    Ok(call)
}

/// Returns the next entries of an entry's session.
fn later_in_session(
    store: &impl Store,
    core: &v1::EntryCore,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let index = EntryIndex(core.index);
    let size = super::head(store)?.size;
    let Some(place) = &core.session else {
        return Ok(Vec::new());
    };
    let Some(session) = session_at(store, &place.tenant_id, &place.session_id, size)? else {
        return Ok(Vec::new());
    };
    let next = Position(if size.contains(index) {
        place.position + 1
    } else {
        0
    });
    let entries = session_entries(store, &session, next, SEARCHED_MAX)?;
    Ok(entries.into_iter().map(|(index, _)| index).collect())
}

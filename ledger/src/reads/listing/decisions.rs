//! Reads decision-related state: facts, rule sets, approvals, unresolved intents, servers, tools
//! and holds.

use proofline_proto::v1;

use super::{next_key, page_start, scoped_id};
use crate::commands::approvals::approval_digest;
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::index::entry_kinds::RAN_DESPITE_BLOCK;
use crate::limits::TENANTS_SKIPPED_MAX;
use crate::model::outcome::has_run;
use crate::storage::fact_rows::ToolRow;
use crate::storage::key::{self, RowKey};
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::row::{self, ApprovalRow, HoldRow, IncidentRow, RuleSetRow, ServerRow, decode};
use crate::storage::session_scope;
use crate::storage::sets;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

/// Returns the facts of an event on which a rule fired.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn facts(store: &impl Store, index: EntryIndex) -> Result<Option<v1::Facts>, StoreFault> {
    let key = key::entry(index);
    store
        .get(Table::DecisionFacts, &key)?
        .map(|exact| decode(Table::DecisionFacts, &key, &exact))
        .transpose()
}

/// Returns at most `limit` activated rule sets, newest first.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn rule_sets(
    store: &impl Store,
    limit: usize,
) -> Result<Vec<(v1::RuleSetSummary, String)>, StoreFault> {
    let range = KeyRange {
        from: &[],
        to: &key::prefix_end(&[]),
    };
    let rows = store.scan(Table::RuleSets, range, Direction::Descending, limit)?;

    rows.into_iter()
        .map(|row| {
            let set: RuleSetRow = decode(Table::RuleSets, &row.key, &row.value)?;
            let index = row.key.as_slice().try_into().map(u64::from_be_bytes);
            let activated_index = index.map_err(|_| StoreFault::Damaged {
                table: Table::RuleSets,
                key: row.key.clone(),
            })?;

            let activated_by = match entry::entry(store, EntryIndex(activated_index))?
                .and_then(|exact| entry::parse(&exact)?.1.body)
            {
                Some(v1::entry_core::Body::Command(signed)) => signed
                    .signatures
                    .into_iter()
                    .map(|signature| signature.operator_id)
                    .collect(),
                _ => Vec::new(),
            };

            let summary = v1::RuleSetSummary {
                activated_by,
                activated_index,
                activated_unix_ns: set.activated_unix_ns,
                digest: set.digest,
                simulation_digest: set.simulation_digest,
            };
            Ok((summary, set.rules))
        })
        .collect()
}

/// Returns the bundle that an entry activated, with its whole stream.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn rule_bundle(
    store: &impl Store,
    activated: EntryIndex,
) -> Result<Option<v1::RuleBundle>, StoreFault> {
    Ok(
        row::read::<RuleSetRow>(store, Table::RuleSets, &key::entry(activated))?
            .and_then(|row| row.bundle),
    )
}

/// Returns the active rule set as collectors get it: only its summary if entry `known_index`
/// activated it.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn active_rules(
    store: &impl Store,
    known_index: u64,
) -> Result<v1::GetRulesResponse, StoreFault> {
    let mut response = v1::GetRulesResponse {
        apply_version: super::apply_version(store)?,
        ..Default::default()
    };

    if let Some((summary, rules)) = rule_sets(store, 1)?.pop() {
        if summary.activated_index != known_index {
            let index = EntryIndex(summary.activated_index);
            response.bundle = rule_bundle(store, index)?;
            response.rules = rules;
            response.entry = entry::entry(store, index)?.unwrap_or_default();
        }
        response.rule_set = Some(summary);
    }

    Ok(response)
}

/// Lists at most `limit` approval requests of a tenant, after the intent `after`.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn approvals(
    store: &impl Store,
    tenant: &str,
    wanted: ListFilter,
    after: EntryIndex,
    limit: usize,
) -> Result<Vec<v1::Approval>, StoreFault> {
    let found = lists::page(
        store,
        ListKind::Approvals,
        &[tenant],
        wanted,
        after.0,
        limit,
    )?;

    let approval = |(_, key): (u64, Vec<u8>)| match store.get(Table::Approvals, &key)? {
        Some(row) => {
            let summary = decode::<ApprovalRow>(Table::Approvals, &key, &row)?.summary();
            let (_, event) = recorded_at(store, EntryIndex(summary.intent_index))?;
            let intent = match event.body {
                Some(v1::event::Body::ActionIntent(intent)) => Some(intent),
                _ => None,
            };
            let v1::Event {
                payloads,
                observed_unix_ns,
                provenance,
                ..
            } = event;
            Ok(v1::Approval {
                intent,
                payloads,
                observed_unix_ns,
                provenance,
                ..summary
            })
        }
        None => Err(StoreFault::Damaged {
            table: Table::Listed,
            key,
        }),
    };

    found.into_iter().map(approval).collect()
}

/// Returns who signed the command in an entry. `None` for index 0, which stands for no entry, for
/// other entries, and for those that only an ended log has.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn operator_decision(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<v1::OperatorDecision>, StoreFault> {
    if index.0 == 0 {
        return Ok(None);
    }
    let Some(exact) = entry::entry(store, index)? else {
        return Ok(None);
    };

    let (_, core) = entry::parse(&exact).ok_or_else(|| StoreFault::Damaged {
        table: Table::Entries,
        key: key::entry(index).to_vec(),
    })?;

    Ok(core
        .body
        .and_then(|body| v1::OperatorDecision::of(index.0, core.committed_unix_ns, &body)))
}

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
///
/// # Errors
/// [`StoreFault`] when the store fails.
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
    read.ok_or_else(|| StoreFault::Damaged {
        table: Table::Unresolved,
        key: row.key.clone(),
    })
}

/// Reads an entry that records an event.
pub(super) fn recorded_at(
    store: &impl Store,
    index: EntryIndex,
) -> Result<(v1::EntryCore, v1::Event), StoreFault> {
    let key = key::entry(index);
    let damaged = || StoreFault::Damaged {
        table: Table::Entries,
        key: key.to_vec(),
    };

    let (_, core) = store
        .get(Table::Entries, &key)?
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
///
/// # Errors
/// [`StoreFault`] when the store fails.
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
///
/// # Errors
/// [`StoreFault`] when the store fails.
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

    let session = event
        .session
        .as_ref()
        .map_or("", |session| session.session_id.as_str());
    let scope = session_scope::read(store, &event.tenant_id, session)?;
    let key = sets::intent(&scope, &outcome.intent_event_id, allowed);
    let Some(index) = store.get(Table::Intents, &key)? else {
        return Ok(None);
    };
    let index = index.try_into().map(u64::from_be_bytes);
    let index = index.map_err(|_| StoreFault::Damaged {
        table: Table::Intents,
        key: key.to_vec(),
    })?;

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

/// Returns the collector and the approval request of an intent; `None` if the entry requested no
/// approval.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn asked_in(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<(String, v1::Approval)>, StoreFault> {
    let core = store
        .get(Table::Entries, &key::entry(index))?
        .and_then(|exact| entry::parse(&exact))
        .map(|(_, core)| core);
    let Some(v1::EntryCore {
        session: Some(session),
        decision: Some(decision),
        body,
        ..
    }) = core
    else {
        return Ok(None);
    };
    let Some(v1::entry_core::Body::Event(v1::RecordedEvent { at: Some(at), .. })) = body else {
        return Ok(None);
    };

    let mut key = key::scoped(&session.tenant_id, &session.session_id);
    key.extend_from_slice(&decision.action_digest);
    // Only a decision that requires approval has an action digest, and the session prefix alone
    // matches no row.
    let row = row::read::<ApprovalRow>(store, Table::Approvals, &key)?;
    Ok(row.map(|row| (at.collector_id, row.summary())))
}

/// As [`asked_in`], for a later attempt that an approver's denial of its action has stopped.
///
/// # Errors
/// [`StoreFault`] when the store fails.
#[doc(hidden)]
pub fn refused_in(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<(String, v1::Approval)>, StoreFault> {
    let exact = store.get(Table::Entries, &key::entry(index))?;
    let attempt = || {
        let (_, core) = entry::parse(&exact?)?;
        let v1::entry_core::Body::Event(recorded) = core.body? else {
            return None;
        };
        let event = recorded.decode_event().ok()?;
        let v1::event::Body::ActionIntent(intent) = event.body? else {
            return None;
        };

        let session = event.session?.session_id;
        let agent = event.attribution?.agent?.agent_id;
        let mut key = key::scoped(&event.tenant_id, &session);
        key.extend_from_slice(&approval_digest(&event.tenant_id, &session, &agent, &intent).0);
        (core.decision?.verdict() == v1::Verdict::Deny).then_some((recorded.at?.collector_id, key))
    };
    let Some((collector, key)) = attempt() else {
        return Ok(None);
    };

    let row = row::read::<ApprovalRow>(store, Table::Approvals, &key)?;
    let refusal = row.filter(|row| row.verdict() == v1::Verdict::Deny);
    Ok(refusal.map(|row| (collector, row.summary())))
}

/// Lists at most `limit` MCP servers of a tenant, registered or only observed, after `after`.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn servers(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::ServerSummary>, StoreFault> {
    let range = KeyRange {
        from: &page_start(tenant, after),
        to: &key::prefix_end(&key::text(tenant)),
    };
    let rows = store.scan(Table::Servers, range, Direction::Ascending, limit)?;
    rows.iter()
        .map(|row| {
            let server: ServerRow = decode(Table::Servers, &row.key, &row.value)?;
            Ok(v1::ServerSummary {
                server_id: scoped_id(tenant, row),
                registration: server.registration,
                first_seen_unix_ns: server.first_seen_unix_ns,
            })
        })
        .collect()
}

/// Lists at most `limit` declared purposes of a tenant, after `after`.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn purposes(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::DeclarePurpose>, StoreFault> {
    let range = KeyRange {
        from: &page_start(tenant, after),
        to: &key::prefix_end(&key::text(tenant)),
    };
    let rows = store.scan(Table::Purposes, range, Direction::Ascending, limit)?;
    rows.iter()
        .map(|row| decode(Table::Purposes, &row.key, &row.value))
        .collect()
}

/// Lists at most `limit` incidents of a tenant, after `after`.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn incidents(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::IncidentSummary>, StoreFault> {
    let range = KeyRange {
        from: &page_start(tenant, after),
        to: &key::prefix_end(&key::text(tenant)),
    };
    let rows = store.scan(Table::Incidents, range, Direction::Ascending, limit)?;
    rows.iter()
        .map(|row| {
            Ok(
                decode::<IncidentRow>(Table::Incidents, &row.key, &row.value)?
                    .summary(scoped_id(tenant, row)),
            )
        })
        .collect()
}

/// Lists at most `limit` tools of a tenant with their observed and pinned definitions, after the
/// cursor `after`. Also returns the next cursor, which is empty on the last page.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn tools(
    store: &impl Store,
    tenant: &str,
    after: &[u8],
    limit: usize,
) -> Result<(Vec<v1::ToolSummary>, Vec<u8>), StoreFault> {
    let prefix = key::text(tenant);
    let from = if after.is_empty() {
        prefix.clone()
    } else {
        next_key(RowKey::from_slice(&[&prefix, after].concat()))
    };
    let rows = store.scan(
        Table::ToolDefinitions,
        KeyRange {
            from: &from,
            to: &key::prefix_end(&prefix),
        },
        Direction::Ascending,
        limit,
    )?;

    let last = rows.last().filter(|_| rows.len() == limit);
    let next = last
        .and_then(|row| row.key.get(prefix.len()..))
        .unwrap_or_default()
        .to_vec();

    let found = rows
        .iter()
        .map(|row| Ok(decode::<ToolRow>(Table::ToolDefinitions, &row.key, &row.value)?.summary()));
    Ok((found.collect::<Result<_, StoreFault>>()?, next))
}

/// Lists at most `limit` holds of a tenant, including global ones, by number, after `after`.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn holds(
    store: &impl Store,
    tenant: &str,
    wanted: ListFilter,
    after: u64,
    limit: usize,
) -> Result<Vec<v1::HoldSummary>, StoreFault> {
    let tenants = ["*", tenant];
    let tenants = if tenant == "*" {
        &tenants[..1]
    } else {
        &tenants[..]
    };

    let found = lists::page(store, ListKind::Holds, tenants, wanted, after, limit)?;
    let damaged = |id: u64| StoreFault::Damaged {
        table: Table::Holds,
        key: id.to_be_bytes().to_vec(),
    };
    found
        .into_iter()
        .map(|(id, _)| hold(store, id)?.ok_or_else(|| damaged(id)))
        .collect()
}

/// Returns a hold by its number.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn hold(store: &impl Store, id: u64) -> Result<Option<v1::HoldSummary>, StoreFault> {
    let found: Option<HoldRow> = row::read(store, Table::Holds, &id.to_be_bytes())?;
    Ok(found.map(|row| row.summary(id)))
}

impl HoldRow {
    pub(crate) fn summary(self, hold_id: u64) -> v1::HoldSummary {
        v1::HoldSummary {
            hold_id,
            target: self.target,
            matter: self.matter,
            authority: self.authority,
            placed_index: self.placed_index,
            containment_id: self.containment_id,
            released_by_index: self.released_by.unwrap_or(0),
        }
    }
}

impl ApprovalRow {
    pub(crate) fn summary(self) -> v1::Approval {
        v1::Approval {
            verdict: self.verdict,
            tenant_id: self.tenant_id,
            session_id: self.session_id,
            agent_id: self.agent_id,
            intent_index: self.intent_index,
            requester: self.requester,
            rules: self.rules,
            action_digest: self.action_digest,
            asked_unix_ns: self.asked_unix_ns,
            expires_unix_ns: self.expires_unix_ns,
            resolved_index: self.resolved_index,
            used_by_index: self.used_by.unwrap_or(0),
            withdrawn_index: self.withdrawn_by.unwrap_or(0),
            intent: None,
            payloads: Vec::new(),
            observed_unix_ns: 0,
            over_by_index: 0,
            provenance: None,
            resolution: None,
            withdrawal: None,
            confirmation: self.is_confirmation,
            scope_until_unix_ns: self.scope_until_unix_ns,
        }
    }
}

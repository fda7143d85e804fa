//! What an erasure would cover, from the bindings and holds that the ledger has stored.
//!
//! Every log inherits these rows, so the result needs no ended log.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{feature::Feature, v1};
use v1::command::Action;

use crate::commands::erasure::standing;
use crate::commands::{check_signers, erasure, holds, incidents};
use crate::entry;
use crate::ids::EntryIndex;
use crate::index::entry_keys::ParsedEntry;
use crate::limits::{APPLY_VERSION, ERASED_SESSIONS_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::subject::Subject;
use crate::prepare::PreparedCommand;
use crate::state::log::Log;
use crate::storage::key;
use crate::storage::row::{self, CaseRow, HeadRow, SessionRow, SpawnsRow};
use crate::storage::scan::each_row_under;
use crate::storage::store::{Row, Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// Returns a session and the descendants that the ledger has bound to it, by their parent or by a
/// spawn for their agent. `None` if they are more than one erasure can name.
///
/// # Errors
///
/// [`StoreFault`] when the store fails.
pub fn with_sub_agents(
    store: &impl Store,
    tenant: &str,
    session: &str,
) -> Result<Option<BTreeSet<String>>, StoreFault> {
    let prefix = key::text(tenant);
    let id_of = |table: Table, stored: &Row| {
        let id = stored.key.get(key::scoped(tenant, "").len()..);
        let id = id.and_then(|id| String::from_utf8(id.to_vec()).ok());
        id.ok_or_else(|| table.damaged(&stored.key))
    };

    // Each child comes with whether it has begun. One that has not may still have descendants.
    let mut children = BTreeMap::<String, Vec<(String, bool)>>::new();
    each_row_under(store, Table::Sessions, &prefix, |stored| {
        let child: SessionRow = row::decode(Table::Sessions, &stored.key, &stored.value)?;
        if !child.parent.is_empty() {
            children
                .entry(child.parent)
                .or_default()
                .push((id_of(Table::Sessions, stored)?, true));
        }
        Ok(())
    })?;
    each_row_under(store, Table::Spawns, &prefix, |stored| {
        let spawns: SpawnsRow = row::decode(Table::Spawns, &stored.key, &stored.value)?;
        let child: Option<SessionRow> = row::read(store, Table::Sessions, &stored.key)?;
        for spawner in spawns.above(child.as_ref().map(|child| child.agent_id.as_str())) {
            children
                .entry(spawner)
                .or_default()
                .push((id_of(Table::Spawns, stored)?, child.is_some()));
        }
        Ok(())
    })?;

    let mut found = BTreeSet::new();
    let mut queue = vec![(session.to_owned(), true)];
    while let Some((id, has_begun)) = queue.pop() {
        queue.extend(children.remove(&id).into_iter().flatten());
        found.extend(has_begun.then_some(id));
    }
    Ok((found.len() <= ERASED_SESSIONS_MAX).then_some(found))
}

/// Returns the hold that a release would end, and the erasures that would follow.
///
/// # Errors
///
/// [`StoreFault`] when the store fails.
pub fn preview_release(
    store: &impl Store,
    request: v1::PreviewReleaseRequest,
) -> Result<v1::PreviewReleaseResponse, StoreFault> {
    let mut memory = RowCache::default();
    let mut writes = WriteSet::new(store, &mut memory);
    let case_key = request.containment_id.to_be_bytes();
    let case = writes.read::<CaseRow>(Table::ContainmentCases, &case_key)?;
    let id = case.map_or(request.hold_id, |case| case.own_hold);

    let hold = incidents::hold_in_force(&writes, id)?;
    let Some(target) = hold.and_then(|(_, row)| row.target) else {
        return Ok(v1::PreviewReleaseResponse::default());
    };
    holds::end(&mut writes, &target, id);

    Ok(v1::PreviewReleaseResponse {
        hold_id: id,
        erasures: standing::pass_hold(&Log::open(store)?, &mut writes, id)?,
        expiring: Vec::new(),
    })
}

/// Returns a hold that covers what a command erases, and that the log's apply version would
/// overlook. A leader must not propose such a command.
///
/// # Errors
///
/// [`StoreFault`] when the store fails.
pub fn overlooked_hold(
    store: &impl Store,
    command: v1::SignedCommand,
) -> Result<Option<u64>, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let version = head.apply_version;
    if Feature::EffectiveIdentities.is_in(version) {
        return Ok(None);
    }

    // Apply refuses a command without authority, and its sender must learn nothing of holds.
    let Ok(command) = PreparedCommand::new(command, &head.origin) else {
        return Ok(None);
    };
    match check_signers(
        &WriteSet::new(store, &mut RowCache::default()),
        &command,
        version,
    ) {
        Err(ApplyError::Store(fault)) => Err(fault),
        Err(ApplyError::Refused(_)) => Ok(None),
        Ok(_) if hold_under(store, &command.action, version)?.is_some() => Ok(None),
        Ok(_) => hold_under(store, &command.action, APPLY_VERSION),
    }
}

fn hold_under(
    store: &impl Store,
    action: &Action,
    version: u32,
) -> Result<Option<u64>, StoreFault> {
    let mut memory = RowCache::default();
    let writes = WriteSet::new(store, &mut memory);
    let request = match action {
        Action::ErasePayloads(request) => request,
        Action::EraseSubject(request) => {
            let subject = Subject::new(&request.tenant_id, &request.issuer, &request.subject);
            return subject.map_or(Ok(None), |it| holds::on_subject(&writes, &it, version));
        }
        _ => return Ok(None),
    };

    let linked_from = erasure::upgraded_at(&writes)?;
    for session in request.session_ids.iter().take(ERASED_SESSIONS_MAX) {
        if let Some(hold) =
            holds::on_session(&writes, &request.tenant_id, session, linked_from, version)?
        {
            return Ok(Some(hold));
        }
    }

    if entry::entry(store, EntryIndex(request.entry_index))?.is_none() {
        return Ok(None);
    }
    let ParsedEntry { core, event } = ParsedEntry::read(store, request.entry_index)?;
    match event
        .filter(|event| event.tenant_id == request.tenant_id)
        .zip(core.decision)
    {
        Some((event, decision)) => {
            holds::on_event(&writes, &event, &decision.credential_id, version)
        }
        None => Ok(None),
    }
}

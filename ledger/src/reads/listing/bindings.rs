//! Reads what sessions are bound to.

use std::collections::BTreeSet;

use proofline_proto::v1;

use super::page_start;
use crate::commands::holds;
use crate::events::collector_memory;
use crate::model::event::is_identifier;
use crate::model::target::{names_something, target_key};
use crate::storage::fact_rows::{SessionCounts, SessionTraits};
use crate::storage::key;
use crate::storage::row::{self, AgentRow, SessionRow, TargetRow};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};

/// The sessions that one page of [`find_issuers`] reads.
const SESSIONS_PER_PAGE: usize = 20_000;

/// Returns the initiator, agent and parent that a session is bound to.
pub fn session_binding(
    store: &impl Store,
    tenant: &str,
    session: &str,
) -> Result<v1::GetSessionBindingResponse, StoreFault> {
    let key = key::scoped(tenant, session);
    let Some(bound) = row::read::<SessionRow>(store, Table::Sessions, &key)? else {
        return Ok(v1::GetSessionBindingResponse::default());
    };

    let counts = row::read::<SessionCounts>(store, Table::SessionCounts, &key)?;
    let traits = row::read::<SessionTraits>(store, Table::SessionTraits, &key)?;
    Ok(v1::GetSessionBindingResponse {
        known: true,
        initiator: bound.initiator,
        parent_session_id: bound.parent,
        agent_id: bound.agent_id,
        has_calls: Some(counts.is_some_and(|counts| counts.calls > 0)),
        purpose_id: traits.unwrap_or_default().bound_purpose().to_owned(),
        ..Default::default()
    })
}

/// Returns whether the ledger keeps state for an agent id: its events, its registration or a
/// containment. A privacy filter must not rename such an agent.
pub fn is_agent_known(store: &impl Store, tenant: &str, agent: &str) -> Result<bool, StoreFault> {
    if !is_identifier(agent) {
        return Ok(false);
    }

    let target = v1::Target {
        kind: v1::TargetKind::Agent.into(),
        tenant_id: tenant.to_owned(),
        id: agent.to_owned(),
    };
    Ok(
        row::read::<AgentRow>(store, Table::Agents, &key::scoped(tenant, agent))?.is_some()
            || row::read::<TargetRow>(store, Table::Contained, &target_key(&target))?.is_some(),
    )
}

/// Returns whether a containment in force names a target of a tenant, and whether a hold does. A
/// privacy filter must not rename such a target.
pub fn target_standing(
    store: &impl Store,
    tenant: &str,
    target: v1::Target,
) -> Result<(bool, bool), StoreFault> {
    let target = v1::Target {
        tenant_id: tenant.to_owned(),
        ..target
    };
    if !names_something(&target) {
        return Ok((false, false));
    }

    let is_contained = store.get(Table::Contained, &target_key(&target))?.is_some();
    Ok((is_contained, holds::names(store, &target)?))
}

/// Returns a session's binding, with the project that collectors of a vantage first named.
pub fn session_binding_for(
    store: &impl Store,
    tenant: &str,
    session: &str,
    vantage: v1::Vantage,
) -> Result<v1::GetSessionBindingResponse, StoreFault> {
    let (project, project_path) =
        collector_memory::project(store, &key::scoped(tenant, session), vantage)?;
    Ok(v1::GetSessionBindingResponse {
        project,
        project_path,
        ..session_binding(store, tenant, session)?
    })
}

/// Lists the initiators that have one of some subjects, in one page of a tenant's sessions.
pub fn find_issuers(
    store: &impl Store,
    request: &v1::FindIssuersRequest,
) -> Result<v1::FindIssuersResponse, StoreFault> {
    let tenant = key::text(&request.tenant_id);
    let from = page_start(&request.tenant_id, &request.after);
    let rows = scan::page(store, Table::Sessions, &tenant, &from, SESSIONS_PER_PAGE)?;

    let mut found = BTreeSet::new();
    for row in &rows {
        let bound: SessionRow = row::decode(Table::Sessions, &row.key, &row.value)?;
        found.extend(
            bound
                .initiator
                .filter(|person| request.subjects.contains(&person.subject))
                .map(|person| (person.issuer, person.subject)),
        );
    }

    // After the tenant, a key has the length of the session's id and then the id.
    let last = rows.get(SESSIONS_PER_PAGE - 1);
    let last_id = last.and_then(|row| row.key.get(tenant.len() + 2..));
    let initiator = |(issuer, subject)| v1::Principal {
        issuer,
        subject,
        ..Default::default()
    };
    Ok(v1::FindIssuersResponse {
        initiators: found.into_iter().map(initiator).collect(),
        next_after: String::from_utf8_lossy(last_id.unwrap_or_default()).into_owned(),
    })
}

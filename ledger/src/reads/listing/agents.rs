//! Lists a tenant's agents, each with the registration that applies to it.

use proofline_proto::v1;

use super::{LOOKED_AT_MAX, apply_version, scoped_id, tenant_page};
use crate::state::products;
use crate::storage::row::{AgentRow, decode};
use crate::storage::store::{Row, Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// Lists a tenant's agents in one state, or in any if `state` is unspecified, and returns the next
/// cursor. Scans at most [`LOOKED_AT_MAX`] agents, so a page may be short or empty without being
/// the last.
pub fn agents(
    store: &impl Store,
    tenant: &str,
    state: v1::AgentState,
    after: &str,
    limit: usize,
) -> Result<(Vec<v1::AgentSummary>, String), StoreFault> {
    let mut found = Vec::new();
    let version = apply_version(store)?;
    let mut cache = RowCache::default();
    let writes = WriteSet::new(store, &mut cache);
    let in_any = state == v1::AgentState::Unspecified;
    let looked_at = if in_any { limit } else { LOOKED_AT_MAX };
    let rows = tenant_page(store, Table::Agents, tenant, after, looked_at)?;

    for row in &rows {
        let agent = agent_summary(&writes, tenant, row, version)?;
        if in_any || agent.state() == state {
            found.push(agent);
        }
        if found.len() >= limit {
            return Ok((found, scoped_id(tenant, row)));
        }
    }

    let next = rows
        .last()
        .filter(|_| rows.len() >= looked_at)
        .map_or_else(String::new, |row| scoped_id(tenant, row));
    Ok((found, next))
}

fn agent_summary(
    writes: &WriteSet<'_>,
    tenant: &str,
    row: &Row,
    version: u32,
) -> Result<v1::AgentSummary, StoreFault> {
    let agent: AgentRow = decode(Table::Agents, &row.key, &row.value)?;
    let product = products::prevailing(
        writes,
        tenant,
        &scoped_id(tenant, row),
        Some(&agent),
        version,
    )?;
    let effective = product.as_ref().unwrap_or(&agent);
    let owners = effective.registration.clone().unwrap_or_default();
    Ok(v1::AgentSummary {
        tenant_id: tenant.to_owned(),
        agent_id: scoped_id(tenant, row),
        state: effective.state,
        first_seen_index: agent.first_seen_index,
        first_seen_unix_ns: agent.first_seen_unix_ns,
        business_owner: owners.business_owner,
        technical_owner: owners.technical_owner,
        revocation_paths: owners.revocation_paths,
        deployment: owners.deployment,
        name: owners.name,
    })
}

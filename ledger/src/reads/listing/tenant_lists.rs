//! Lists the servers, tools, purposes, incidents and holds of a tenant.

use proofline_proto::v1;

use super::{next_key, scoped_id, tenant_page};
use crate::storage::fact_rows::ToolRow;
use crate::storage::key::{self, RowKey};
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::row::{self, HoldRow, IncidentRow, ServerRow, decode};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};

/// Lists at most `limit` MCP servers of a tenant, registered or only observed, after `after`.
pub fn servers(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::ServerSummary>, StoreFault> {
    let rows = tenant_page(store, Table::Servers, tenant, after, limit)?;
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
pub fn purposes(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::DeclarePurpose>, StoreFault> {
    let rows = tenant_page(store, Table::Purposes, tenant, after, limit)?;
    rows.iter()
        .map(|row| decode(Table::Purposes, &row.key, &row.value))
        .collect()
}

/// Lists at most `limit` incidents of a tenant, after `after`.
pub fn incidents(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::IncidentSummary>, StoreFault> {
    let rows = tenant_page(store, Table::Incidents, tenant, after, limit)?;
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
        next_key(RowKey::from([&prefix, after].concat()))
    };
    let rows = scan::page(store, Table::ToolDefinitions, &prefix, &from, limit)?;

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
    let damaged = |id: u64| Table::Holds.damaged(&id.to_be_bytes());
    found
        .into_iter()
        .map(|(id, _)| hold(store, id)?.ok_or_else(|| damaged(id)))
        .collect()
}

/// Returns a hold by its number.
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

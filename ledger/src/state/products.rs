//! Agents that claims admit have ids of their own, and share the registration of their product.

use proofline_proto::{
    feature::Feature,
    relayed::{product_of, product_prevails},
};

use crate::storage::key;
use crate::storage::row::AgentRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Returns an agent's product, if the apply version has products.
pub(crate) fn product_name(agent: &str, version: u32) -> Option<&str> {
    product_of(agent).filter(|_| Feature::Products.is_in(version))
}

/// Returns the row of an agent's product, if that applies in place of its own.
pub(crate) fn prevailing(
    writes: &WriteSet<'_>,
    tenant: &str,
    agent: &str,
    own: Option<&AgentRow>,
    version: u32,
) -> Result<Option<AgentRow>, StoreFault> {
    let Some(product) = product_name(agent, version) else {
        return Ok(None);
    };
    let row = writes.read::<AgentRow>(Table::Agents, &key::scoped(tenant, product))?;
    Ok(row
        .filter(|row| product_prevails(own.map(AgentRow::state).unwrap_or_default(), row.state())))
}

/// Returns the row that applies to an agent.
pub(crate) fn registration(
    writes: &WriteSet<'_>,
    tenant: &str,
    agent: &str,
    version: u32,
) -> Result<Option<AgentRow>, StoreFault> {
    let own = writes.read(Table::Agents, &key::scoped(tenant, agent))?;
    Ok(prevailing(writes, tenant, agent, own.as_ref(), version)?.or(own))
}

//! A collector's registration, and what it permits: a signing key, a tenant, vantages and agents.

use std::sync::Arc;

use proofline_proto::v1;

use crate::ids::EntryIndex;
use crate::model::refusal::Refusal;
use crate::storage::key;
use crate::storage::row::CollectorRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

pub(super) struct CollectorRegistration<'a> {
    pub(super) registration: &'a v1::RegisterCollector,
    revoked_at: Option<u64>,
    pub(super) is_map_exempt: bool,
}

impl<'a> CollectorRegistration<'a> {
    pub(super) fn from_row(row: Option<&'a CollectorRow>) -> Option<Self> {
        Some(Self {
            registration: row?.registration.as_ref()?,
            revoked_at: row?.revoked_at,
            is_map_exempt: row?.map_exempt,
        })
    }
}

pub(super) fn read_collector(
    writes: &WriteSet<'_>,
    id: &str,
) -> Result<Option<Arc<CollectorRow>>, StoreFault> {
    writes.shared(writes.find(Table::Collectors, &key::text(id))?)
}

pub(super) fn check_key(
    collector: &CollectorRegistration<'_>,
    public_key: &[u8],
) -> Result<(), Refusal> {
    let name = &collector.registration.collector_id;
    match collector.revoked_at {
        Some(at) => Err(Refusal::CollectorRevoked {
            collector: name.clone(),
            at: EntryIndex(at),
        }),
        None if collector.registration.public_key != public_key => {
            Err(Refusal::KeyNotRegistered(name.clone()))
        }
        None => Ok(()),
    }
}

/// Checks that a collector may report an event. One that names no agent passes here, and is judged
/// by the agent of its session.
pub(crate) fn check_scope(
    registration: &v1::RegisterCollector,
    event: &v1::Event,
) -> Result<(), v1::RejectionReason> {
    if event.tenant_id != registration.tenant_id {
        return Err(v1::RejectionReason::TenantOutOfScope);
    }
    if !registration.vantages.contains(&event.vantage) {
        return Err(v1::RejectionReason::VantageOutOfScope);
    }
    if event.history && registration.no_history {
        return Err(v1::RejectionReason::HistoryOutOfScope);
    }

    let agent = named_agent(event);
    if agent.is_empty() || is_agent_in_scope(registration, agent) {
        Ok(())
    } else {
        Err(v1::RejectionReason::AgentOutOfScope)
    }
}

pub(super) fn named_agent(event: &v1::Event) -> &str {
    event
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.agent.as_ref())
        .map_or("", |agent| &agent.agent_id)
}

pub(super) fn is_agent_in_scope(registration: &v1::RegisterCollector, agent: &str) -> bool {
    registration
        .agents
        .iter()
        .any(|allowed| allowed == "*" || allowed == agent)
}

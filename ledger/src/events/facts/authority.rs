//! Facts from declarations and registrations: an event's purpose, its agent, and the agent's owners.

use proofline_proto::v1;

use super::Ancestor;
use crate::act::{self, EventSummary};
use crate::ids::UnixNanos;
use crate::key;
use crate::row::{AgentRow, SessionRow};
use crate::store::{Store, StoreFault, Table};
use crate::writes::{RowHandle, WriteSet};

/// Compares an event with its declared purpose. A limit that is not declared is never exceeded.
pub(super) fn purpose<S: Store>(
    writes: &WriteSet<'_, S>,
    event: &v1::Event,
    act: &EventSummary<'_>,
    facts: &mut v1::Facts,
    now: UnixNanos,
) -> Result<(), StoreFault> {
    facts.tool_in_purpose = true;
    facts.resources_in_purpose = true;
    facts.classification_in_purpose = true;
    facts.regions_in_purpose = true;
    let id = event.attribution.as_ref().map_or("", |it| it.purpose_id.as_str());
    id.clone_into(&mut facts.purpose);
    if id.is_empty() {
        return Ok(());
    }
    let Some(declared) = writes.read::<v1::DeclarePurpose>(Table::Purposes, &key::scoped(&event.tenant_id, id))? else { return Ok(()) };
    facts.purpose_declared = true;
    facts.purpose_expired = declared.expires_unix_ns != 0 && now.0 > declared.expires_unix_ns;
    let (tools, uris) = (&declared.allowed_tools, &declared.allowed_resources);
    facts.tool_in_purpose = tools.is_empty() || facts.tool.is_empty() || tools.contains(&facts.tool);
    facts.resources_in_purpose = uris.is_empty() || facts.resources.iter().all(|uri| uris.iter().any(|allowed| covers(allowed, uri)));
    let highest = act.resources.iter().map(|it| it.classification).max().unwrap_or_default();
    facts.classification_in_purpose = declared.classification_max == 0 || highest <= declared.classification_max;
    facts.regions_in_purpose = declared.regions.is_empty() || facts.regions.iter().all(|region| declared.regions.contains(region));
    Ok(())
}

/// Whether an allowed URI, or a prefix followed by a star, matches a URI.
fn covers(allowed: &str, uri: &str) -> bool {
    allowed.strip_suffix('*').map_or(allowed == uri, |beginning| uri.starts_with(beginning))
}

/// Fills in the agent's registration facts and returns its state. Ownership is inherited from the agents of ancestor sessions that spawned
/// it.
pub(super) fn agent<S: Store>(
    writes: &WriteSet<'_, S>,
    event: &v1::Event,
    found: RowHandle,
    above: &[Ancestor],
    facts: &mut v1::Facts,
) -> Result<v1::AgentState, StoreFault> {
    let row = writes.shared::<AgentRow>(found)?;
    let state = row.as_deref().map(AgentRow::state).unwrap_or_default();
    act::agent_state_name(state).clone_into(&mut facts.agent_state);
    facts.owned = row.as_deref().is_some_and(AgentRow::is_owned);
    for session in above.iter().take_while(|it| it.is_vouched) {
        if facts.owned {
            break;
        }
        let Some(bound) = writes.read::<SessionRow>(Table::Sessions, &session.key)? else { break };
        let key = key::scoped(&event.tenant_id, &bound.agent_id);
        facts.owned = writes.read::<AgentRow>(Table::Agents, &key)?.as_ref().is_some_and(AgentRow::is_owned);
    }
    Ok(state)
}

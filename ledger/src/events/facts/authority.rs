//! Facts from declarations and registrations: an event's purpose, its agent, and the agent's
//! owners.

use proofline_proto::{feature::Feature, v1};

use super::{Ancestor, SessionContext};
use crate::ids::UnixNanos;
use crate::model::act::{self, EventSummary};
use crate::model::purpose::{PurposeCheck, PurposeLimit};
use crate::storage::key;
use crate::storage::row::{AgentRow, SessionRow};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

/// Compares an event with every declared purpose that limits it.
pub(super) fn purposes(
    context: &SessionContext<'_>,
    act: &EventSummary<'_>,
    facts: &mut v1::Facts,
    (now, version): (UnixNanos, u32),
) {
    facts.purpose.clone_from(&context.purpose);
    facts.purpose_declared = !context.limits.is_empty();
    facts.purpose_expired = context
        .limits
        .iter()
        .any(|declared| declared.expires_unix_ns != 0 && now.0 > declared.expires_unix_ns);
    let action = PurposeCheck {
        tool: act.tool_name(),
        resources: &act.resources,
        amount_minor: act.amount,
    };
    let keeps = |limit| {
        context
            .limits
            .iter()
            .all(|declared| !action.exceeds(declared, limit))
    };
    facts.tool_in_purpose = keeps(PurposeLimit::Tools);
    facts.resources_in_purpose = keeps(PurposeLimit::Resources);
    facts.classification_in_purpose = keeps(PurposeLimit::Classification);
    facts.regions_in_purpose = keeps(PurposeLimit::Regions);
    facts.amount_in_purpose = Feature::PurposeAmounts
        .is_in(version)
        .then(|| keeps(PurposeLimit::Amount));
}

/// Fills in the agent's registration facts and returns its state. Ownership is inherited from the
/// agents of ancestor sessions that spawned it.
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
        let Some(bound) = writes
            .read::<SessionRow>(Table::Sessions, &key::scoped(&event.tenant_id, &session.id))?
        else {
            break;
        };
        let key = key::scoped(&event.tenant_id, &bound.agent_id);
        facts.owned = writes
            .read::<AgentRow>(Table::Agents, &key)?
            .as_ref()
            .is_some_and(AgentRow::is_owned);
    }
    Ok(state)
}

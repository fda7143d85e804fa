//! Facts from declarations, registrations and approvals: an event's purpose, its agent, the agent's
//! owners, and what was approved for it.

use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use super::ancestors::Ancestor;
use super::context::SessionContext;
use crate::ids::UnixNanos;
use crate::model::act::{self, EventSummary};
use crate::model::purpose::{PurposeCheck, PurposeLimit};
use crate::state::approval_scope::{self, Scope};
use crate::state::products;
use crate::storage::key;
use crate::storage::row::{AgentRow, SessionRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

/// Compares an event with every declared purpose that limits it.
pub(super) fn purposes(
    context: &SessionContext<'_>,
    act: &EventSummary<'_>,
    facts: &mut v1::Facts,
    now: UnixNanos,
    version: u32,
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
    let is_within = |limit| {
        context
            .limits
            .iter()
            .all(|declared| !action.exceeds(declared, limit))
    };

    facts.tool_in_purpose = is_within(PurposeLimit::Tools);
    facts.resources_in_purpose = is_within(PurposeLimit::Resources);
    facts.classification_in_purpose = is_within(PurposeLimit::Classification);
    facts.regions_in_purpose = is_within(PurposeLimit::Regions);
    facts.amount_in_purpose = Feature::PurposeAmounts
        .is_in(version)
        .then(|| is_within(PurposeLimit::Amount));
}

/// Fills in the agent's registration facts and returns its state. Ownership is inherited from the
/// agents of ancestor sessions that spawned it.
pub(super) fn agent(
    writes: &WriteSet<'_>,
    event: &v1::Event,
    agent: &str,
    agent_row: RowHandle,
    ancestors: &[Ancestor],
    version: u32,
    facts: &mut v1::Facts,
) -> Result<v1::AgentState, StoreFault> {
    let own = writes.shared::<AgentRow>(agent_row)?;
    let product = products::prevailing(writes, &event.tenant_id, agent, own.as_deref(), version)?;
    let row = product.as_ref().or(own.as_deref());
    let state = row.map(AgentRow::state).unwrap_or_default();
    act::agent_state_name(state).clone_into(&mut facts.agent_state);
    facts.owned = row.is_some_and(AgentRow::is_owned);

    for ancestor in ancestors.iter().take_while(|ancestor| ancestor.is_vouched) {
        if facts.owned {
            break;
        }

        let Some(session) = writes.read::<SessionRow>(
            Table::Sessions,
            &key::scoped(&event.tenant_id, &ancestor.id),
        )?
        else {
            break;
        };
        facts.owned = products::registration(writes, &event.tenant_id, &session.agent_id, version)?
            .as_ref()
            .is_some_and(AgentRow::is_owned);
    }

    Ok(state)
}

/// Returns the request whose approval covers an intent. `scope` is the key of the agent within its
/// tenant.
pub(super) fn approval_covers(
    writes: &WriteSet<'_>,
    event: &v1::Event,
    agent: &str,
    scope: &[u8],
    now: UnixNanos,
) -> Result<Option<u64>, StoreFault> {
    match &event.body {
        Some(Body::ActionIntent(intent)) if !agent.is_empty() => {
            approval_scope::covers(writes, Scope::Implied, scope, intent, now)
        }
        _ => Ok(None),
    }
}

/// Returns the request whose chosen scope covers an intent.
pub(super) fn scope_covers(
    writes: &WriteSet<'_>,
    event: &v1::Event,
    scope: &[u8],
    now: UnixNanos,
) -> Result<Option<u64>, StoreFault> {
    // The event's initiator is its session's: the ledger rejects any other.
    let person = event
        .attribution
        .as_ref()
        .and_then(|attribution| attribution.initiator.as_ref());
    match (&event.body, person) {
        (Some(Body::ActionIntent(intent)), Some(person))
            if approval_scope::can_be_chosen(intent) =>
        {
            approval_scope::covers(writes, Scope::Chosen(person), scope, intent, now)
        }
        _ => Ok(None),
    }
}

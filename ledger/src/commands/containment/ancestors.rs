//! The ancestor sessions of an event. Containing any of them covers the event.

use proofline_proto::v1;

use crate::limits::{sessions_above_max, spawners_max};
use crate::model::event::{facts_tenant, is_identifier};
use crate::state::hand_offs;
use crate::state::session::{SessionCache, SessionClaim};
use crate::storage::key;
use crate::storage::row::{ANY_AGENT, Spawner, SpawnsRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Records that a session reported spawning another, for an agent within its collector's scope.
pub(crate) fn record_spawn(
    writes: &mut WriteSet<'_>,
    event: &v1::Event,
    spawned: &v1::SubAgentSpawned,
) -> Result<(), StoreFault> {
    let Some(claim) = SessionClaim::from_event(event) else {
        return Ok(());
    };
    if !is_identifier(&spawned.child_session_id) || spawned.child_session_id == claim.id {
        return Ok(());
    }

    let spawner = Spawner {
        session_id: claim.id.to_owned(),
        child_agent: spawned.child_agent_id.clone(),
    };
    let child = key::scoped(&facts_tenant(event), &spawned.child_session_id);
    add_spawner(writes, &child, spawner)
}

/// Keeps the parent of a session that was rejected for its depth. Its descendants can still begin,
/// and so stay below their ancestors.
pub(crate) fn record_too_deep(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    session: &v1::SessionRef,
) -> Result<(), StoreFault> {
    let spawner = Spawner {
        session_id: session.parent_session_id.clone(),
        child_agent: ANY_AGENT.to_owned(),
    };
    add_spawner(writes, &key::scoped(tenant, &session.session_id), spawner)
}

fn add_spawner(
    writes: &mut WriteSet<'_>,
    child: &[u8],
    spawner: Spawner,
) -> Result<(), StoreFault> {
    let mut row = writes
        .read::<SpawnsRow>(Table::Spawns, child)?
        .unwrap_or_default();
    if row.spawners.len() < spawners_max() && !row.spawners.contains(&spawner) {
        row.spawners.push(spawner);
        writes.put(Table::Spawns, child, &row);
    }
    Ok(())
}

/// Returns a claim's session and its ancestors, nearest first. If there are more than the limit,
/// returns one extra.
pub(crate) fn with_ancestors(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    claim: SessionClaim<'_>,
) -> Result<Vec<String>, StoreFault> {
    let mut found = vec![claim.id.to_owned()];
    let mut next = 0;
    while let Some(id) = found.get(next).cloned() {
        next += 1;
        for parent in parents(sessions, writes, claim, &id)? {
            // Spawn records may contradict declared parents, so guard against cycles.
            if !found.contains(&parent) {
                found.push(parent);
            }
            if found.len() > sessions_above_max() {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

/// Returns a session's direct parents: the declared parent and the sessions that spawned it.
pub(super) fn parents(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    claim: SessionClaim<'_>,
    id: &str,
) -> Result<Vec<String>, StoreFault> {
    let key = key::scoped(claim.tenant, id);
    let (mut parents, agent) = match sessions.find(writes, &key)? {
        Some(session) => (
            vec![session.parent().to_owned()],
            Some(session.agent().to_owned()),
        ),
        None => (Vec::new(), None),
    };

    if let Some(row) = writes.read::<SpawnsRow>(Table::Spawns, &key)? {
        parents.extend(row.above(agent.as_deref()));
    }

    parents.retain(|parent| !parent.is_empty());
    Ok(parents)
}

/// Returns the further sessions that hand-offs lead up to from a session and its `ancestors`: the
/// nearest, as far as the limit goes.
pub(super) fn above_hand_offs(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    claim: SessionClaim<'_>,
    ancestors: &[String],
) -> Result<Vec<String>, StoreFault> {
    let mut found = Vec::new();
    let mut next = 0;
    while let Some(id) = ancestors.iter().chain(&found).nth(next).cloned() {
        let mut above = hand_offs::senders(sessions, writes, claim.tenant, &id)?;
        if next >= ancestors.len() {
            above.extend(parents(sessions, writes, claim, &id)?);
        }
        next += 1;

        for id in above {
            if found.len() == sessions_above_max() {
                return Ok(found);
            }
            if !ancestors.contains(&id) && !found.contains(&id) {
                found.push(id);
            }
        }
    }
    Ok(found)
}

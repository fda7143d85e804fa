//! The sessions above an event: what it is reached by when one of them is contained.

use proofline_proto::v1;

use crate::event::is_identifier;
use crate::key;
use crate::limits::{SESSIONS_ABOVE_MAX, SPAWNERS_MAX};
use crate::row::{Spawner, SpawnsRow};
use crate::session::{Claim, Sessions};
use crate::store::{Store, StoreFault, Table};
use crate::writes::Writes;

/// Remembers that a session said it spawned another, for an agent that its collector may speak for.
pub(crate) fn note_spawn<S: Store>(writes: &mut Writes<'_, S>, event: &v1::Event, of: &v1::SubAgentSpawned) -> Result<(), StoreFault> {
    let Some(claim) = Claim::of(event) else { return Ok(()) };
    if !is_identifier(&of.child_session_id) || of.child_session_id == claim.id {
        return Ok(());
    }
    let key = key::scoped(claim.tenant, &of.child_session_id);
    let mut row = writes.read::<SpawnsRow>(Table::Spawns, &key)?.unwrap_or_default();
    let spawner = Spawner { session_id: claim.id.to_owned(), child_agent: of.child_agent_id.clone() };
    if row.spawners.len() < SPAWNERS_MAX && !row.spawners.contains(&spawner) {
        row.spawners.push(spawner);
        writes.put(Table::Spawns, key, &row);
    }
    Ok(())
}

/// Returns the session of a claim and those above it, the nearest first; one more than are looked at when there are more.
pub(super) fn above<S: Store>(sessions: &mut Sessions, writes: &Writes<'_, S>, claim: Claim<'_>) -> Result<Vec<String>, StoreFault> {
    let mut found = vec![claim.id.to_owned()];
    let mut next = 0;
    while let Some(id) = found.get(next).cloned() {
        next += 1;
        for parent in parents(sessions, writes, claim, &id)? {
            // Spawns may contradict what sessions say of their parents: a walk that comes back to where it was goes no further.
            if !found.contains(&parent) {
                found.push(parent);
            }
            if found.len() > SESSIONS_ABOVE_MAX {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

/// Returns the sessions directly above one: the parent that it names, and those that spawned it.
fn parents<S: Store>(sessions: &mut Sessions, writes: &Writes<'_, S>, claim: Claim<'_>, id: &str) -> Result<Vec<String>, StoreFault> {
    let key = key::scoped(claim.tenant, id);
    let (mut parents, agent) = match sessions.find(writes, &key)? {
        Some(session) => (vec![session.parent().to_owned()], Some(session.agent().to_owned())),
        None => (Vec::new(), None),
    };
    if let Some(row) = writes.read::<SpawnsRow>(Table::Spawns, &key)? {
        parents.extend(row.above(agent.as_deref()));
    }
    parents.retain(|parent| !parent.is_empty());
    Ok(parents)
}

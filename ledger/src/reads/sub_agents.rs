//! Finds the sessions below a session, in the key index of the newest log.

use std::collections::BTreeSet;

use proofline_proto::v1;
use v1::Dimension;

use crate::crypto::hash::map_key;
use crate::entry::{self, damaged};
use crate::ids::EntryIndex;
use crate::index::entry_keys::ParsedEntry;
use crate::limits::ERASED_SESSIONS_MAX;
use crate::reads::completeness::KeyList;
use crate::storage::key;
use crate::storage::row::{self, SessionRow, SpawnsRow};
use crate::storage::store::{Store, StoreFault, Table};

/// Most entries that one lookup reads.
const ENTRIES_MAX: u64 = 500_000;

/// Returns a session and its descendants: the sessions that name it as their parent or that it
/// spawned, and theirs. `None` if they are more than one erasure can name, or have more than
/// 500,000 entries.
///
/// # Errors
/// [`StoreFault`] when the store fails.
pub fn with_sub_agents(
    store: &impl Store,
    tenant: &str,
    session: &str,
) -> Result<Option<BTreeSet<String>>, StoreFault> {
    let mut found = BTreeSet::from([session.to_owned()]);
    let mut queue = vec![session.to_owned()];
    let mut entries = 0;

    while let Some(parent) = queue.pop() {
        let mut candidates = BTreeSet::new();
        for dimension in [Dimension::ParentSession, Dimension::Session] {
            let mut list = KeyList::open(store, map_key(dimension, tenant, &parent))?;
            entries += list.count();
            if entries > ENTRIES_MAX {
                return Ok(None);
            }

            for position in 0..list.count() {
                let index = EntryIndex(list.index(position)?);
                let parsed = entry::entry(store, index)?
                    .and_then(|entry| ParsedEntry::parse(entry.into()))
                    .ok_or_else(|| damaged(index))?;
                let Some(event) = parsed.event else { continue };
                candidates.extend(event.session.map(|session| session.session_id));
                if let Some(v1::event::Body::SubAgentSpawned(spawned)) = event.body {
                    candidates.insert(spawned.child_session_id);
                }
            }
        }

        // The lists only suggest candidates. The stored rows say which of them are children.
        for child in candidates {
            if is_child(store, tenant, &child, &parent)? && found.insert(child.clone()) {
                queue.push(child);
            }
        }
        if found.len() > ERASED_SESSIONS_MAX {
            return Ok(None);
        }
    }

    Ok(Some(found))
}

fn is_child(
    store: &impl Store,
    tenant: &str,
    child: &str,
    parent: &str,
) -> Result<bool, StoreFault> {
    let key = key::scoped(tenant, child);
    let Some(session) = row::read::<SessionRow>(store, Table::Sessions, &key)? else {
        return Ok(false);
    };

    let spawns = row::read::<SpawnsRow>(store, Table::Spawns, &key)?.unwrap_or_default();
    Ok(session.parent == parent
        || spawns
            .above(Some(&session.agent_id))
            .any(|spawner| spawner == parent))
}

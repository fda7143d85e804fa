//! Notices when the calls of one tree of sessions are described from two memories.
//!
//! A relay judges a call's targets by what the session has read. If another relay has served a part
//! of the tree, neither knows all of that. Such a tree is *split* for good, and an event that
//! claims a whole memory of it is rejected. Collectors of different vantages each see the same
//! calls, so their memories are not compared.

use proofline_proto::v1;
use prost::Message;

use crate::commands::containment::with_ancestors;
use crate::state::session::{SessionCache, SessionClaim};
use crate::storage::fact_rows::SessionCounts;
use crate::storage::key::{self, RowKey};
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{row, sets};

/// Who serves a session, or a descendant of one that has not begun.
#[derive(Clone, PartialEq, Message)]
struct ServedRow {
    #[prost(string, tag = "1")]
    collector_id: String,
    /// Empty until the session has an event of its own.
    #[prost(bytes = "vec", tag = "2")]
    memory_id: Vec<u8>,
    #[prost(bool, tag = "3")]
    is_split: bool,
    #[prost(bytes = "vec", tag = "4")]
    project: Vec<u8>,
    /// No event of the session or of a descendant has brought text from outside.
    #[prost(bool, tag = "5")]
    is_local: bool,
    #[prost(bytes = "vec", tag = "6")]
    project_path: Vec<u8>,
}

/// The keys that a tenant's collectors used last, and who began to use them.
#[derive(Clone, PartialEq, Message)]
struct KeysRow {
    #[prost(string, tag = "1")]
    collector_id: String,
    #[prost(bytes = "vec", tag = "2")]
    fingerprint: Vec<u8>,
}

/// The rows of an event's session and its ancestors, the session's first.
struct ServedTree<'a> {
    rows: Vec<(RowKey, Option<ServedRow>)>,
    collector_id: &'a str,
    memory: &'a v1::CollectorMemory,
    /// Whether all earlier events of the tree were local. Unknown unless the event says or claims so.
    is_local: bool,
}

/// Returns whether an event claims a whole memory of a tree that another memory has served. It
/// changes nothing, because a rejection is replayed without its event.
pub(super) fn is_stale(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    collector_id: &str,
    event: &v1::Event,
) -> Result<bool, StoreFault> {
    if !memory_of(event).is_some_and(|memory| memory.claims_whole || memory.claims_local_past) {
        return Ok(false);
    }

    let tree = ServedTree::read(sessions, writes, collector_id, event)?;
    Ok(tree.is_some_and(|tree| {
        (tree.memory.claims_whole && tree.is_split())
            || (tree.memory.claims_local_past && !tree.is_local)
    }))
}

/// Records which memory has served an admitted event.
pub(super) fn record(
    sessions: &mut SessionCache,
    writes: &mut WriteSet<'_>,
    collector_id: &str,
    event: &v1::Event,
) -> Result<(), StoreFault> {
    let Some(tree) = ServedTree::read(sessions, writes, collector_id, event)? else {
        return Ok(());
    };
    let is_split = tree.is_split();

    for (position, (key, before)) in tree.rows.into_iter().enumerate() {
        let mut row = before.clone().unwrap_or_else(|| ServedRow {
            collector_id: collector_id.to_owned(),
            ..ServedRow::default()
        });

        row.is_split |= is_split;
        row.is_local = tree.is_local && tree.memory.local_only;
        if position == 0 && row.memory_id.is_empty() {
            row.memory_id.clone_from(&tree.memory.id);
        }
        if row.project.is_empty() {
            row.project.clone_from(&tree.memory.project);
            row.project_path.clone_from(&tree.memory.project_path);
        }

        if before.as_ref() != Some(&row) {
            writes.put(Table::Members, key, &row);
        }
    }
    Ok(())
}

/// Records the keys that an event names. Returns whether another collector has used other ones.
pub(super) fn record_keys(
    writes: &mut WriteSet<'_>,
    collector_id: &str,
    event: &v1::Event,
) -> Result<bool, StoreFault> {
    let Some(memory) = memory_of(event).filter(|memory| !memory.keys.is_empty()) else {
        return Ok(false);
    };

    let key = sets::tenant_keys(&event.tenant_id);
    let before = writes.read::<KeysRow>(Table::Members, &key)?;
    if before
        .as_ref()
        .is_some_and(|row| row.fingerprint == memory.keys)
    {
        return Ok(false);
    }

    let row = KeysRow {
        collector_id: collector_id.to_owned(),
        fingerprint: memory.keys.clone(),
    };
    writes.put(Table::Members, key, &row);
    Ok(before.is_some_and(|before| before.collector_id != collector_id))
}

/// Returns the digests of a session's project and of its path; empty if no memory of this vantage has named one.
pub(crate) fn project(
    store: &impl Store,
    session_key: &[u8],
    vantage: v1::Vantage,
) -> Result<(Vec<u8>, Vec<u8>), StoreFault> {
    let row = row::read::<ServedRow>(store, Table::Members, &sets::served(session_key, vantage))?;
    Ok(row
        .map(|row| (row.project, row.project_path))
        .unwrap_or_default())
}

/// Returns whether a tenant's collectors last used other keys than these.
pub(crate) fn has_other_keys(
    store: &impl Store,
    tenant: &str,
    keys: &[u8],
) -> Result<bool, StoreFault> {
    let row = row::read::<KeysRow>(store, Table::Members, &sets::tenant_keys(tenant))?;
    Ok(row.is_some_and(|row| row.fingerprint != keys))
}

/// History must not change what live events are judged by.
fn memory_of(event: &v1::Event) -> Option<&v1::CollectorMemory> {
    event.collector_memory.as_ref().filter(|_| !event.history)
}

impl<'a> ServedTree<'a> {
    fn read(
        sessions: &mut SessionCache,
        writes: &WriteSet<'_>,
        collector_id: &'a str,
        event: &'a v1::Event,
    ) -> Result<Option<Self>, StoreFault> {
        let Some((memory, claim)) = memory_of(event).zip(SessionClaim::from_event(event)) else {
            return Ok(None);
        };

        // Before its first entry, only the claim has the session's parent.
        let mut ids = with_ancestors(sessions, writes, claim)?;
        if !claim.parent.is_empty() && !ids.iter().any(|id| id == claim.parent) {
            let parent = SessionClaim {
                id: claim.parent,
                ..claim
            };
            ids.extend(with_ancestors(sessions, writes, parent)?);
        }

        let mut rows = Vec::new();
        let mut is_local = memory.local_only || memory.claims_local_past;
        for id in &ids {
            // Anybody can name a parent, which must not split another person's tree.
            let session_key = key::scoped(claim.tenant, id);
            let bound = sessions.find(writes, &session_key)?;
            let is_foreign = bound
                .and_then(|session| session.initiator())
                .zip(claim.initiator)
                .is_some_and(|(bound, own)| bound.key() != own.key());
            if is_foreign && !rows.is_empty() {
                continue;
            }

            let key = sets::served(&session_key, event.vantage());
            let row: Option<ServedRow> = writes.read(Table::Members, &key)?;
            is_local = is_local
                && match &row {
                    Some(row) => row.is_local,
                    None => writes
                        .read::<SessionCounts>(Table::SessionCounts, &session_key)?
                        .is_none_or(|counts| counts.calls == 0),
                };
            rows.push((key, row));
        }

        Ok(Some(Self {
            rows,
            collector_id,
            memory,
            is_local,
        }))
    }

    fn is_split(&self) -> bool {
        let own = self.rows.first().and_then(|(_, row)| row.as_ref());
        let was_forgotten =
            own.is_some_and(|row| !row.memory_id.is_empty() && row.memory_id != self.memory.id);

        let mut rows = self.rows.iter().filter_map(|(_, row)| row.as_ref());
        was_forgotten || rows.any(|row| row.is_split || row.collector_id != self.collector_id)
    }
}

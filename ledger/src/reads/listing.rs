//! Paginated reads of the registry: sessions, agents, collectors, roles, and the commands that
//! register keys.

mod agents;
mod approval_wait;
mod bindings;
mod calls;
mod containment;
mod decisions;
mod intents;
mod lanes;
mod series;
mod signatures;
mod succession;
mod tenant_lists;
mod tokens;

use proofline_proto::units::HOUR_NS;
use proofline_proto::v1;

use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{Hash, LogHash};
use crate::entry;
use crate::ids::{EntryIndex, Lane, TreeSize, UnixNanos};
use crate::limits::LOOKED_AT_MAX;
use crate::reads::session_proof::{SessionAt, covered};
use crate::storage::key::{self, RowKey};
use crate::storage::row::{
    self, CollectorRow, HeadRow, LaneRow, OperatorRow, PasskeysRow, QuotaRow, SessionRow, decode,
};
use crate::storage::scan;
use crate::storage::store::{Direction, KeyRange, Row, Store, StoreFault, Table};

pub use crate::commands::exceptions::{exceptions_by_digest, exceptions_in_force, exceptions_of};
pub use crate::commands::pseudonym_keys::pseudonym_keys;
pub use crate::entry::{entries, entry};
pub use agents::agents;
pub use approval_wait::over_by;
pub use bindings::{
    find_issuers, is_agent_known, session_binding, session_binding_for, target_standing,
};
pub use calls::{calls, ended_call, has_request_key, open_calls, shares_call};
pub use containment::{ContainmentEntry, containment_changes, containment_statuses, containments};
pub(crate) use decisions::activated_index;
pub use decisions::{
    active_rules, approvals, asked_in, facts, operator_decision, refused_in, rule_bundle, rule_sets,
};
pub use intents::{UnresolvedPage, UnresolvedQuery, carried_out, rejected, unresolved};
pub use lanes::{find_events, lane_events};
pub use series::current_session;
pub use signatures::signatures;
pub use succession::{
    command_index, first_receipt, genesis, grants_of, inherited_activation, is_unconfirmed, logs,
    loss_reports, registrar_keys, retired_nodes,
};
pub use tenant_lists::{hold, holds, incidents, purposes, servers, tools};
pub use tokens::{check_token, review_token, token_keys};

/// Entries read between checks of the byte limit.
const ENTRIES_AT_ONCE: usize = 16;

/// Returns the name of the log, empty before genesis.
pub fn origin(store: &impl Store) -> Result<String, StoreFault> {
    Ok(row::read::<HeadRow>(store, Table::Head, key::SINGLE)?
        .unwrap_or_default()
        .origin)
}

/// Returns the active apply version, 0 before genesis.
pub fn apply_version(store: &impl Store) -> Result<u32, StoreFault> {
    Ok(row::read::<HeadRow>(store, Table::Head, key::SINGLE)?
        .unwrap_or_default()
        .apply_version)
}

/// The head of a state: its size, root and digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Entries in the log.
    pub size: TreeSize,
    /// Root of the log tree over them.
    pub root: Hash,
    /// Running hash over each entry's writes.
    pub state_digest: Hash,
}

/// Returns size, root and digest: one row, however long the log is.
///
/// # Errors
/// [`StoreFault`] when the store fails or the row is damaged.
pub fn head(store: &impl Store) -> Result<Head, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let damaged = || Table::Head.damaged(&[]);
    let peaks = row::split(&head.peaks).ok_or_else(damaged)?;
    let tree =
        Frontier::<LogHash>::restore(TreeSize(head.size).leaves(), peaks).ok_or_else(damaged)?;

    // Only an empty log has no state digest.
    let state_digest = Hash::from_slice(&head.state_digest)
        .or((head.size == 0).then_some(Hash::ZERO))
        .ok_or_else(damaged)?;

    Ok(Head {
        size: TreeSize(head.size),
        root: tree.root(),
        state_digest,
    })
}

/// Returns the size alone, which takes no hashing.
pub fn size(store: &impl Store) -> Result<TreeSize, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    Ok(TreeSize(head.size))
}

/// Returns an entry's commit time; `None` if the entry is missing.
pub fn committed(store: &impl Store, index: EntryIndex) -> Result<Option<UnixNanos>, StoreFault> {
    let entry = entry(store, index)?;
    Ok(entry
        .as_deref()
        .and_then(entry::parse)
        .map(|(_, core)| UnixNanos(core.committed_unix_ns)))
}

/// Returns the committed time of the newest entry.
pub fn last_committed(store: &impl Store) -> Result<UnixNanos, StoreFault> {
    Ok(UnixNanos(
        row::read::<HeadRow>(store, Table::Head, key::SINGLE)?
            .unwrap_or_default()
            .last_unix_ns,
    ))
}

/// Returns the exact bytes of the entries `from..to`, stopping at `limit` entries or after the
/// entry that reaches `bytes`. Reads little more than it returns, however large the entries are.
pub fn entries_within(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
    limit: usize,
    bytes: usize,
) -> Result<Vec<Vec<u8>>, StoreFault> {
    let mut found = Vec::new();
    let mut found_bytes = 0;
    let mut next = from;

    while found.len() < limit && found_bytes < bytes && next < to {
        let step = entries(store, next, to, ENTRIES_AT_ONCE.min(limit - found.len()))?;
        if step.is_empty() {
            break;
        }

        next = EntryIndex(next.0 + step.len() as u64);
        for entry in step {
            if found_bytes < bytes {
                found_bytes += entry.len();
                found.push(entry);
            }
        }
    }

    Ok(found)
}

/// Returns the newest published checkpoint.
pub fn checkpoint(store: &impl Store) -> Result<Option<Vec<u8>>, StoreFault> {
    store.get(Table::Checkpoint, key::SINGLE)
}

/// Returns the last checkpoint of each set of nodes that was replaced within `size` entries, oldest
/// first.
pub fn former_checkpoints(
    store: &impl Store,
    size: TreeSize,
) -> Result<Vec<v1::FormerCheckpoint>, StoreFault> {
    // Only a loss leaves a row after the last entry.
    let end = size.0.saturating_add(u64::from(size >= head(store)?.size));
    let range = KeyRange {
        from: &0_u64.to_be_bytes(),
        to: &end.to_be_bytes(),
    };
    let former = |Row { key, value }| {
        let index = <[u8; 8]>::try_from(key).map_err(|key| Table::Checkpoint.damaged(&key))?;
        Ok(v1::FormerCheckpoint {
            command_index: u64::from_be_bytes(index),
            checkpoint: value,
        })
    };

    store
        .scan(
            Table::Checkpoint,
            range,
            Direction::Ascending,
            LOOKED_AT_MAX,
        )?
        .into_iter()
        .map(former)
        .collect()
}

/// Returns the head of a lane; epoch 0 when it was never opened.
pub fn collector_head(
    store: &impl Store,
    collector: &str,
    lane: Lane,
) -> Result<v1::GetCollectorHeadResponse, StoreFault> {
    let row: LaneRow =
        row::read(store, Table::Lanes, &key::lane(collector, lane))?.unwrap_or_default();
    let apply_version = apply_version(store)?;
    let last_committed_unix_ns = match &row.last {
        Some(last) => lanes::committed_at(store, collector, lane, last)?,
        None => 0,
    };

    let registered: CollectorRow =
        row::read(store, Table::Collectors, &key::text(collector))?.unwrap_or_default();
    let tenant = registered.registration.map(|it| it.tenant_id);
    Ok(v1::GetCollectorHeadResponse {
        pseudonym_keys: tenant.map(|it| pseudonym_keys(store, &it)).transpose()?,
        predates_key_list: !registered.follows_key_list,
        last_committed_unix_ns,
        epoch: row.epoch,
        last: row.last,
        closed: row.closed,
        apply_version,
        ..Default::default()
    })
}

/// Returns the payload bytes that a collector has used of its quota in the hour of `now`.
pub fn payload_bytes_used(
    store: &impl Store,
    collector: &str,
    now: UnixNanos,
) -> Result<u64, StoreFault> {
    let row = row::read::<QuotaRow>(store, Table::Quotas, &key::text(collector))?;
    Ok(row
        .filter(|row| row.hour >= now.0 / HOUR_NS)
        .map_or(0, |row| row.payload_bytes))
}

/// Returns a collector's registration.
pub fn collector(store: &impl Store, id: &str) -> Result<Option<v1::CollectorSummary>, StoreFault> {
    Ok(row::read::<CollectorRow>(store, Table::Collectors, &key::text(id))?.map(collector_summary))
}

fn collector_summary(row: CollectorRow) -> v1::CollectorSummary {
    v1::CollectorSummary {
        registration: row.registration,
        valid_from_index: row.valid_from,
        revoked_at_index: row.revoked_at.unwrap_or(0),
        privacy_check: row.privacy_check,
        map_exempt: row.map_exempt,
    }
}

/// Lists collectors after the cursor `after`, in key order.
pub fn collectors(
    store: &impl Store,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::CollectorSummary>, StoreFault> {
    let from = if after.is_empty() {
        RowKey::new()
    } else {
        next_key(key::text(after))
    };
    let rows = scan::page(store, Table::Collectors, &[], &from, limit)?;
    rows.iter()
        .map(|row| decode(Table::Collectors, &row.key, &row.value).map(collector_summary))
        .collect()
}

/// Lists operators, including revoked ones, after the cursor `after`, in key order.
pub fn operators(
    store: &impl Store,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::OperatorSummary>, StoreFault> {
    let from = if after.is_empty() {
        RowKey::new()
    } else {
        next_key(key::text(after))
    };
    let scan = |from: &[u8], prefix| scan::page(store, Table::Operators, prefix, from, limit);

    // Signing keys and passkeys are in separate rows. A page of each is read, and they are merged
    // by operator.
    let mut found = std::collections::BTreeMap::new();
    for row in scan(&from, key::SIGNING_KEYS)? {
        let OperatorRow {
            key: operator,
            revoked_at,
            ..
        } = decode(Table::Operators, &row.key, &row.value)?;
        found.insert(
            row.key,
            v1::OperatorSummary {
                operator,
                revoked_at_index: revoked_at.unwrap_or(0),
                passkeys: Vec::new(),
            },
        );
    }

    for row in scan(&key::join(&[key::PASSKEYS, &from]), key::PASSKEYS)? {
        let PasskeysRow {
            operator_id,
            passkeys,
            revoked_at,
            ..
        } = decode(Table::Operators, &row.key, &row.value)?;
        let summary = found.entry(key::text(&operator_id).to_vec()).or_default();
        // A revoked key does not hide the passkeys that were enrolled after it.
        if summary.operator.is_none() || (summary.revoked_at_index != 0 && !passkeys.is_empty()) {
            summary.operator = Some(v1::OperatorKey {
                operator_id,
                ..Default::default()
            });
            summary.revoked_at_index = revoked_at;
        }
        summary.passkeys = passkeys;
    }

    Ok(found.into_values().take(limit).collect())
}

/// Lists the role grants of client certificates after the cursor `after`, and returns the next
/// cursor.
///
/// # Errors
/// [`StoreFault`] when the store fails or a row is damaged.
pub fn grants(
    store: &impl Store,
    after: &[u8],
    limit: usize,
) -> Result<(Vec<v1::RoleGrant>, Vec<u8>), StoreFault> {
    let from = if after.is_empty() {
        RowKey::new()
    } else {
        next_key(after.into())
    };
    let rows = scan::page(store, Table::Grants, &[], &from, limit)?;

    let next = if rows.len() == limit {
        rows.last().map(|row| row.key.clone()).unwrap_or_default()
    } else {
        Vec::new()
    };

    let grant = |row: &Row| {
        let damaged = || Table::Grants.damaged(&row.key);
        let (spiffe_id, role, tenant_id) = key::parse_grant(&row.key).ok_or_else(damaged)?;
        Ok(v1::RoleGrant {
            spiffe_id,
            role,
            tenant_id,
        })
    };
    Ok((rows.iter().map(grant).collect::<Result<_, _>>()?, next))
}

/// Lists the sessions of a tenant as of `size`, in the order of their keys.
pub fn sessions(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
    size: TreeSize,
) -> Result<Vec<SessionAt>, StoreFault> {
    let end = key::prefix_end(&key::text(tenant));
    let mut from = page_start(tenant, after);
    let mut found = Vec::new();

    while found.len() < limit {
        let range = KeyRange {
            from: &from,
            to: &end,
        };
        let rows = store.scan(
            Table::Sessions,
            range,
            Direction::Ascending,
            limit - found.len(),
        )?;
        let Some(last) = rows.last() else { break };
        from = next_key(RowKey::from(&last.key[..]));

        for row in &rows {
            let binding: SessionRow = decode(Table::Sessions, &row.key, &row.value)?;
            // Sessions that the size does not cover yet do not shorten the page.
            found.extend(covered(
                store,
                binding,
                tenant,
                &scoped_id(tenant, row),
                size,
            )?);
        }
    }

    Ok(found)
}

/// Lists the collectors of a tenant, in the order of their ids.
pub fn collectors_of(
    store: &impl Store,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<v1::CollectorSummary>, StoreFault> {
    let mut found = Vec::new();
    let mut after = after.to_owned();

    while found.len() < limit {
        let page = collectors(store, &after, limit.min(LOOKED_AT_MAX))?;
        let Some(last) = page
            .last()
            .and_then(|collector| collector.registration.as_ref())
        else {
            break;
        };
        after.clone_from(&last.collector_id);
        found.extend(page.into_iter().filter(|collector| {
            collector
                .registration
                .as_ref()
                .is_some_and(|registration| registration.tenant_id == tenant)
        }));
    }

    found.truncate(limit);
    Ok(found)
}

/// Returns whether an identity holds a role for a tenant, or for all of them.
pub fn holds_role(
    store: &impl Store,
    spiffe_id: &str,
    role: v1::Role,
    tenant: &str,
) -> Result<RoleHeld, StoreFault> {
    for scope in [tenant, "*"] {
        if store
            .get(Table::Grants, &key::grant(spiffe_id, role.into(), scope))?
            .is_some()
        {
            return Ok(RoleHeld::Yes);
        }
    }
    Ok(RoleHeld::No)
}

/// Returns whether an identity holds a role for any tenant.
pub fn holds_role_anywhere(
    store: &impl Store,
    spiffe_id: &str,
    role: v1::Role,
) -> Result<RoleHeld, StoreFault> {
    let grants = key::grants(spiffe_id, role.into());
    let found = scan::first_page(store, Table::Grants, &grants, 1)?;
    Ok(if found.is_empty() {
        RoleHeld::No
    } else {
        RoleHeld::Yes
    })
}

/// Whether a role is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleHeld {
    /// The role is held.
    Yes,
    /// The role is not held.
    No,
}

/// Returns the indexes of the entries that establish a collector's keys in the tree of `size`:
/// genesis, then commands on operators, nodes and the collector itself.
pub fn registrations(
    store: &impl Store,
    collector: &str,
    size: TreeSize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    registrations_with_passkeys(store, collector, &[], size)
}

/// Like [`registrations`], with the entries about the passkeys of some operators.
pub fn registrations_with_passkeys(
    store: &impl Store,
    collector: &str,
    operators: &[String],
    size: TreeSize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let mut found = std::collections::BTreeSet::from([EntryIndex(size.start().0)]);
    let passkeys = operators
        .iter()
        .map(|operator| format!("passkeys/{operator}"));

    for subject in [
        "operator".to_owned(),
        "node".to_owned(),
        format!("collector/{collector}"),
    ]
    .into_iter()
    .chain(passkeys)
    {
        let prefix = key::text(&subject);
        for row in scan::first_page(store, Table::Commands, &prefix, usize::MAX)? {
            found.extend(
                row.key
                    .last_chunk()
                    .map(|index| EntryIndex(u64::from_be_bytes(*index)))
                    .filter(|index| size.contains(*index)),
            );
        }
    }

    Ok(found.into_iter().collect())
}

/// Returns the indexes of every command that changed who may sign: collectors, operators and nodes,
/// in log order.
pub fn registry_commands(store: &impl Store) -> Result<Vec<EntryIndex>, StoreFault> {
    let rows = scan::first_page(store, Table::Commands, &[], usize::MAX)?;
    let mut found: Vec<EntryIndex> = rows
        .iter()
        .filter_map(|row| row.key.last_chunk())
        .map(|index| EntryIndex(u64::from_be_bytes(*index)))
        .collect();
    found.sort_unstable();
    Ok(found)
}

/// Returns at most `limit` rows of a tenant, after the id `after`.
fn tenant_page(
    store: &impl Store,
    table: Table,
    tenant: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<Row>, StoreFault> {
    let from = page_start(tenant, after);
    scan::page(store, table, &key::text(tenant), &from, limit)
}

fn page_start(tenant: &str, after: &str) -> RowKey {
    if after.is_empty() {
        key::text(tenant)
    } else {
        next_key(key::scoped(tenant, after))
    }
}

fn next_key(mut key: RowKey) -> RowKey {
    key.push(0);
    key
}

fn scoped_id(tenant: &str, row: &Row) -> String {
    let id = row.key.get(tenant.len() + 4..).unwrap_or_default();
    String::from_utf8_lossy(id).into_owned()
}

// The name in earlier releases.

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::storage::store::{Change, Changes, MapStore};

    #[test]
    fn truncated_state_digest_is_a_fault() {
        let mut store = MapStore::default();
        assert!(head(&store).is_ok());
        let row = HeadRow {
            size: 1,
            peaks: vec![1; 32],
            state_digest: vec![2; 31],
            ..HeadRow::default()
        };
        store.commit(Changes {
            rows: vec![Change {
                table: Table::Head,
                key: Vec::new(),
                value: Some(row.encode_to_vec()),
            }],
        });
        assert!(matches!(
            head(&store),
            Err(StoreFault::Damaged {
                table: Table::Head,
                ..
            })
        ));
        assert!(matches!(
            crate::state::log::Log::open(&store),
            Err(StoreFault::Damaged {
                table: Table::Head,
                ..
            })
        ));
    }
}

//! Reads a state's record of earlier logs, and the original responses of an ended log.

use proofline_proto::{logs, v1};

use crate::commands::nonces;
use crate::entry::{self, damaged};
use crate::ids::EntryIndex;
use crate::prepare::PreparedBatch;
use crate::storage::key;
use crate::storage::lists::{self, ListFilter, ListKind};
use crate::storage::row::{self, HeadRow, NodeRow, StatementRow};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};

/// Returns the genesis of the state's own log, or of an earlier one.
pub fn genesis(store: &impl Store, log: u32) -> Result<Option<v1::Genesis>, StoreFault> {
    let index = EntryIndex(logs::first(log));
    let read = |exact: Vec<u8>| match entry::parse(&exact).and_then(|(_, core)| core.body) {
        Some(v1::entry_core::Body::Genesis(genesis)) => Ok(genesis),
        _ => Err(damaged(index)),
    };
    entry::entry(store, index)?.map(read).transpose()
}

/// Returns the logs from the first to the state's own.
pub fn logs(store: &impl Store) -> Result<Vec<v1::LogSummary>, StoreFault> {
    let mut found: Vec<v1::LogSummary> = Vec::new();
    for log in 0..=logs::NUMBER_MAX {
        let Some(v1::Genesis {
            origin,
            log_public_key,
            nodes,
            predecessor,
            ..
        }) = genesis(store, log)?
        else {
            break;
        };

        if let Some(before) = found.last_mut() {
            before.end = predecessor.map(|predecessor| *predecessor);
        }
        let last = row::read(store, Table::Checkpoint, &key::last_entry(log))?;
        found.push(v1::LogSummary {
            origin,
            log_public_key,
            nodes,
            end: None,
            last,
            here: false,
        });
    }

    Ok(found)
}

/// Returns an entry with its path to the last checkpoint of its log, if it is the activation that
/// this log has inherited.
pub fn inherited_activation(
    store: &impl Store,
    index: EntryIndex,
) -> Result<Option<v1::ProvenEntry>, StoreFault> {
    let proven: Option<v1::ProvenEntry> = row::read(store, Table::Checkpoint, key::ACTIVATION)?;
    Ok(proven.filter(|proven| proven.index == index.0))
}

/// Returns whether entries were lost, and responders have not confirmed the recovery yet.
pub fn is_unconfirmed(store: &impl Store) -> Result<bool, StoreFault> {
    Ok(row::read::<HeadRow>(store, Table::Head, key::SINGLE)?.is_some_and(|head| head.unconfirmed))
}

/// Returns the receipt that a batch got, if this log accepted it.
pub fn first_receipt(
    store: &impl Store,
    batch: &PreparedBatch,
) -> Result<Option<v1::AppendResponse>, StoreFault> {
    let key = key::statement(
        &batch.statement.collector_id,
        batch.lane,
        batch.epoch,
        batch.sequence,
    );
    let held = row::read::<StatementRow>(store, Table::Statements, &key)?
        .filter(|held| held.digest == batch.digest.0);
    let Some(StatementRow { first_index, .. }) = held else {
        return Ok(None);
    };

    let receipt = |index| {
        entry::entry(store, index)?
            .as_deref()
            .and_then(entry::receipt)
            .ok_or_else(|| damaged(index))
    };
    let events = (first_index..)
        .take(batch.events.len())
        .map(EntryIndex)
        .map(receipt)
        .collect::<Result<_, _>>()?;

    Ok(Some(v1::AppendResponse {
        epoch: batch.epoch.0,
        sequence: batch.sequence.0,
        first_index,
        events,
    }))
}

/// Returns the entry that a command became, if this log accepted it and it had not expired at the
/// end.
pub fn command_index(
    store: &impl Store,
    command: &v1::SignedCommand,
) -> Result<Option<EntryIndex>, StoreFault> {
    let Some(index) = nonces::used_by(&WriteSet::new(store, &mut RowCache::default()), command)?
    else {
        return Ok(None);
    };
    Ok(entry::is_command_at(store, index, command)?.then_some(index))
}

/// Returns every role of an identity.
pub fn grants_of(store: &impl Store, spiffe_id: &str) -> Result<Vec<v1::RoleGrant>, StoreFault> {
    let from = key::text(spiffe_id);
    let rows = scan::first_page(store, Table::Grants, &from, usize::MAX)?;
    let grants = rows.iter().filter_map(|row| key::parse_grant(&row.key));
    Ok(grants
        .map(|(spiffe_id, role, tenant_id)| v1::RoleGrant {
            spiffe_id,
            role,
            tenant_id,
        })
        .collect())
}

/// Returns the public keys of the registrars that are not revoked.
pub fn registrar_keys(store: &impl Store) -> Result<Vec<Vec<u8>>, StoreFault> {
    let current = super::operators(store, "", usize::MAX)?
        .into_iter()
        .filter(|summary| summary.revoked_at_index == 0)
        .filter_map(|summary| summary.operator);
    Ok(current
        .filter(|operator| operator.roles.contains(&v1::OperatorRole::Registrar.into()))
        .map(|operator| operator.public_key)
        .collect())
}

/// Returns the keys of the nodes that were retired.
pub fn retired_nodes(store: &impl Store) -> Result<Vec<v1::NodeKey>, StoreFault> {
    let rows = scan::first_page(store, Table::Nodes, &[], usize::MAX)?;
    let nodes = rows
        .iter()
        .map(|stored| row::decode::<NodeRow>(Table::Nodes, &stored.key, &stored.value))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(nodes
        .into_iter()
        .filter(|node| node.retired_at.is_some())
        .filter_map(|node| node.key)
        .collect())
}

/// Returns the first report of each collector that a log lost its events, for a tenant or for `*`.
pub fn loss_reports(
    store: &impl Store,
    tenant: &str,
) -> Result<Vec<v1::RecordedLossReport>, StoreFault> {
    let rows = lists::page(
        store,
        ListKind::LossReports,
        &[tenant],
        ListFilter::Open,
        0,
        usize::MAX,
    )?;
    rows.iter()
        .map(|(index, value)| row::decode(Table::Listed, &index.to_be_bytes(), value))
        .collect()
}

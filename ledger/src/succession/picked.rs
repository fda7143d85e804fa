//! The few rows that the next log needs from tables that it does not inherit.

use std::collections::BTreeMap;

use proofline_proto::{feature::Feature, v1};
use prost::Message as _;

use super::chunks::TableKey;
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::limits::APPROVAL_WAITS_NS;
use crate::reads::listing;
use crate::reads::log_proof::LogTree;
use crate::storage::key;
use crate::storage::lists::{self, ListKind, ListState};
use crate::storage::row::{self, ApprovalRow, HeadRow};
use crate::storage::scan::each_row;
use crate::storage::store::{Store, StoreFault, Table};

type Rows = BTreeMap<TableKey, Vec<u8>>;

/// Returns the counters, the proofs of each last entry that names a successor and of the rules'
/// activation, and the approval waits that have ended.
pub(super) fn rows(store: &impl Store) -> Result<Rows, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    let HeadRow {
        size,
        next_session,
        contained,
        containments,
        holds,
        erasures,
        unconfirmed,
        misdated,
        apply_version,
        ..
    } = head;
    let counters = HeadRow {
        next_session,
        contained,
        containments,
        holds,
        erasures,
        unconfirmed,
        misdated,
        ..HeadRow::default()
    };
    let mut rows = Rows::from([(
        (Table::Head, key::SINGLE.to_vec()),
        counters.encode_to_vec(),
    )]);

    let index = EntryIndex(size.saturating_sub(1));
    let size = TreeSize(size);
    for key in (0..size.log()).map(key::last_entry) {
        rows.extend(
            store
                .get(Table::Checkpoint, &key)?
                .map(|proven| ((Table::Checkpoint, key.to_vec()), proven)),
        );
    }

    let entry = entry::entry(store, index)?.ok_or_else(|| damaged(index))?;
    let (_, last) = entry::parse(&entry).ok_or_else(|| damaged(index))?;
    if matches!(last.body, Some(v1::entry_core::Body::LogEnded(_))) {
        rows.insert(
            (Table::Checkpoint, key::last_entry(size.log()).to_vec()),
            proof(store, index, size)?,
        );
    }

    if Feature::InheritedActivation.is_in(apply_version)
        && let Some(proven) = activation(store, size)?
    {
        rows.insert((Table::Checkpoint, key::ACTIVATION.to_vec()), proven);
    }

    waits_over(store, last.committed_unix_ns, &mut rows)?;
    Ok(rows)
}

/// Collectors prove the activation before they use its tool maps, also once its log has left the
/// nodes. There is no proof if that log ended under an earlier apply version.
fn activation(store: &impl Store, size: TreeSize) -> Result<Option<Vec<u8>>, StoreFault> {
    match listing::activated_index(store)? {
        Some(index) if index.0 >= size.start().0 => proof(store, index, size).map(Some),
        _ => store.get(Table::Checkpoint, key::ACTIVATION),
    }
}

/// Returns an entry with its path to the log's last checkpoint, as a row.
fn proof(store: &impl Store, index: EntryIndex, size: TreeSize) -> Result<Vec<u8>, StoreFault> {
    let entry = entry::entry(store, index)?.ok_or_else(|| damaged(index))?;
    let path = LogTree::new(store, size).inclusion_path(index)?;
    let path = path.ok_or_else(|| damaged(index))?;

    let proven = v1::ProvenEntry {
        index: index.0,
        entry,
        log_path: path.iter().map(|hash| hash.0.to_vec()).collect(),
    };
    Ok(proven.encode_to_vec())
}

/// Whether an agent still waits for an approval is derived from its session's entries, which are
/// not inherited, so the result is stored.
fn waits_over(store: &impl Store, now: u64, rows: &mut Rows) -> Result<(), StoreFault> {
    each_row(store, Table::Approvals, |found| {
        let request =
            row::decode::<ApprovalRow>(Table::Approvals, &found.key, &found.value)?.summary();
        let list_key = lists::ListPosition {
            list: ListKind::Over,
            tenant: &request.tenant_id,
            state: ListState::Closed,
            number: request.intent_index,
        }
        .key();

        if now.saturating_sub(request.asked_unix_ns) <= APPROVAL_WAITS_NS
            && store.get(Table::Listed, &list_key)?.is_none()
        {
            let over = listing::over_by(
                store,
                &v1::Approval {
                    observed_unix_ns: request.asked_unix_ns,
                    ..request
                },
            )?;
            rows.extend(over.map(|over| {
                (
                    (Table::Listed, list_key.to_vec()),
                    key::entry(over).to_vec(),
                )
            }));
        }
        Ok(())
    })
}

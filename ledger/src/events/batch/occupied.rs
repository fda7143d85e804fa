//! The two responses to a batch whose position is already occupied: the original receipt for a
//! retry, and a record of the equivocation for a different batch.

use crate::state::Tx;
use proofline_proto::{feature::Feature, v1};
use v1::entry_core::Body;

use crate::commands::owner::tenant_of_referent;
use crate::entry::{damaged, receipt_of};
use crate::ids::EntryIndex;
use crate::index::entry_kinds::Referent;
use crate::prepare::PreparedBatch;
use crate::state::Ledger;
use crate::state::log::EntryDraft;
use crate::storage::key;
use crate::storage::row::StatementRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Re-derives a receipt from the batch's entries.
pub(super) fn first_receipt(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    batch: &PreparedBatch,
    first: EntryIndex,
) -> Result<v1::AppendResponse, StoreFault> {
    let mut events = Vec::with_capacity(batch.events.len());
    for index in (first.0..)
        .take(batch.statement.event_count as usize)
        .map(EntryIndex)
    {
        let receipt = ledger.log.core(writes, index)?.and_then(receipt_of);
        events.push(receipt.ok_or_else(|| damaged(index))?);
    }

    Ok(v1::AppendResponse {
        epoch: batch.epoch.0,
        sequence: batch.sequence.0,
        first_index: first.0,
        events,
    })
}

/// Returns the entry that records the equivocation. Only the first of an epoch becomes an entry, so
/// a collector cannot fill the log with them.
pub(super) fn record_equivocation(
    tx: &mut Tx<'_, '_>,
    batch: &PreparedBatch,
    held: &StatementRow,
) -> Result<EntryIndex, StoreFault> {
    let key = key::lane_epoch(&batch.statement.collector_id, batch.lane, batch.epoch);
    if let Some(recorded) = tx.writes.bytes(Table::Equivocations, &key)? {
        let index = recorded.as_slice().try_into().map(u64::from_be_bytes);
        return index.map(EntryIndex).map_err(|_| StoreFault::Damaged {
            table: Table::Equivocations,
            key: key.to_vec(),
        });
    }

    let index = tx.ledger.log.next();
    tx.writes
        .put_bytes(Table::Equivocations, key, index.0.to_be_bytes());

    let body = v1::Equivocation {
        second: Some(batch.statement.clone()),
        first_digest: held.digest.clone(),
    };
    let tenant_id = if Feature::EntryKinds.is_in(tx.ledger.log.version) {
        tenant_of_referent(
            tx.writes,
            Referent::Collector(&batch.statement.collector_id),
        )?
    } else {
        None
    };
    let draft = EntryDraft {
        tenant_id,
        ..EntryDraft::from_body(Body::Equivocation(body))
    };
    Ok(tx.ledger.log.append(tx.writes, draft))
}

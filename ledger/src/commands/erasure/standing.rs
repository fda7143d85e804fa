//! Standing erasures: orders that a hold has deferred, and that the ledger carries out by itself.
//!
//! Each waits for one hold in force. When that ends, the order is carried out, or waits for the next
//! hold that covers it.
//!
//! Invariant: an order destroys what it would have destroyed without any hold, and nothing newer.
//! A subject's later payloads therefore get a new encryption key as soon as the order waits.

use crate::state::Tx;
use proofline_proto::v1;
use prost::Message;
use v1::entry_core::Body;
use v1::standing_erasure::Command as Erasure;

use super::{blocking_hold, carry_out, is_readable, subject_of, tenant_of};
use crate::commands::spec::check_reason;
use crate::ids::EntryIndex;
use crate::limits::WAITING_ERASURES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::erasure_scope::NO_SUBJECT;
use crate::model::refusal::Refusal;
use crate::model::subject::Subject;
use crate::state::log::{EntryDraft, Log};
use crate::storage::key;
use crate::storage::row;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// Then an order's entry -> [`WaitingRow`].
const WAITING: [u8; 3] = [NO_SUBJECT[0], NO_SUBJECT[1], 5];
/// Then a subject -> [`SubjectOrdersRow`].
const SUBJECT_ORDERS: [u8; 3] = [NO_SUBJECT[0], NO_SUBJECT[1], 6];
/// Then an order's entry -> nothing: it was carried out or withdrawn.
const FINISHED: [u8; 3] = [NO_SUBJECT[0], NO_SUBJECT[1], 7];

#[derive(Clone, PartialEq, Message)]
struct WaitingRow {
    #[prost(message, required, tag = "1")]
    order: v1::StandingErasure,
    #[prost(uint64, tag = "2")]
    hold_id: u64,
}

/// The entries of the orders that wait for one subject.
#[derive(Clone, PartialEq, Message)]
struct SubjectOrdersRow {
    #[prost(uint64, repeated, tag = "1")]
    orders: Vec<u64>,
}

/// An order that waits.
struct WaitingOrder {
    index: EntryIndex,
    erasure: Erasure,
    hold: u64,
}

/// Makes the erasure in entry `index` wait for a hold.
pub(super) fn begin_waiting(
    writes: &mut WriteSet<'_>,
    erasure: Erasure,
    index: EntryIndex,
    hold: u64,
) -> Result<(), ApplyError> {
    let waiting = waiting_orders(writes)?.len();
    if waiting >= WAITING_ERASURES_MAX {
        return Err(Refusal::TooLarge {
            what: "erasures that wait for holds",
            actual: waiting as u64 + 1,
            limit: WAITING_ERASURES_MAX as u64,
        }
        .into());
    }

    let order = WaitingOrder {
        index,
        erasure,
        hold,
    };
    order.edit_subject_orders(writes, |orders| orders.push(index.0))?;
    order.save(writes);
    Ok(())
}

/// Moves each order that waited for an ended hold on to its next one. Returns those without any.
pub(crate) fn pass_hold(
    log: &Log,
    writes: &mut WriteSet<'_>,
    ended: u64,
) -> Result<Vec<v1::StandingErasure>, StoreFault> {
    let mut due = Vec::new();
    for order in waiting_orders(writes)? {
        if order.hold != ended {
            continue;
        }
        match blocking_hold(log, writes, &order.erasure)? {
            Some(hold) => WaitingOrder { hold, ..order }.save(writes),
            None => due.push(order.to_message()),
        }
    }
    Ok(due)
}

/// Carries out the orders whose last hold the previous command has ended, each in an entry.
pub(crate) fn carry_out_due(tx: &mut Tx<'_, '_>) -> Result<(), StoreFault> {
    let (due, hold_id) = std::mem::take(&mut tx.ledger.due_erasures);
    for order in due {
        let order = WaitingOrder::from_row(WaitingRow { order, hold_id })?;
        order.remove(tx.writes)?;
        tx.writes
            .put_bytes(Table::Erasures, key_of(FINISHED, order.index), Vec::new());
        carry_out(&mut tx.ledger.log, tx.writes, &order.erasure, order.index)?;

        let body = Body::ErasureCarriedOut(v1::ErasureCarriedOut {
            order_index: order.index.0,
            hold_id,
        });
        let entry = EntryDraft {
            tenant_id: Some(tenant_of(&order.erasure).to_owned()),
            ..EntryDraft::from_body(body)
        };
        tx.ledger.log.append(tx.writes, entry);
        tx.ledger.complete_many(tx.writes);
    }
    Ok(())
}

/// Withdraws a deferred erasure. One that does not wait has no row, because it needs new signatures
/// anyway; then the entry only records that nobody wants it any more.
pub(super) fn withdraw(
    log: &Log,
    writes: &mut WriteSet<'_>,
    request: &v1::WithdrawErasure,
) -> Result<(), ApplyError> {
    check_reason(&request.reason)?;

    let index = EntryIndex(request.order_index);
    let waiting = writes.read::<WaitingRow>(Table::Erasures, &key_of(WAITING, index))?;
    let waiting = waiting.map(WaitingOrder::from_row).transpose()?;
    let is_known = match &waiting {
        Some(order) => tenant_of(&order.erasure) == request.tenant_id,
        None => may_be_deferral(log, writes, request)?,
    };
    if !is_known {
        return Err(Refusal::UnknownSubject {
            what: "deferred erasure of the tenant in entry",
            name: index.to_string(),
        }
        .into());
    }
    if writes.has(Table::Erasures, &key_of(FINISHED, index))? {
        return Err(Refusal::AlreadyDone {
            what: "erasure in entry",
            name: index.to_string(),
            state: "carried out or withdrawn",
        }
        .into());
    }

    if let Some(order) = waiting {
        order.remove(writes)?;
        writes.put_bytes(Table::Erasures, key_of(FINISHED, index), Vec::new());
    }
    Ok(())
}

/// Ends every wait after a loss. A lost entry may have withdrawn an order, or placed another hold.
pub(crate) fn lapse_all(writes: &mut WriteSet<'_>) -> Result<(), StoreFault> {
    waiting_orders(writes)?
        .iter()
        .try_for_each(|order| order.remove(writes))
}

/// Returns the newest order before an entry that waits for a subject; 0 if there is none.
pub(crate) fn newest_before(
    store: &impl Store,
    subject: &Subject,
    entry: EntryIndex,
) -> Result<u64, StoreFault> {
    let row: Option<SubjectOrdersRow> = row::read(store, Table::Erasures, &subject_key(subject))?;
    let orders = row.into_iter().flat_map(|row| row.orders);
    Ok(orders.filter(|order| *order < entry.0).max().unwrap_or(0))
}

fn may_be_deferral(
    log: &Log,
    writes: &WriteSet<'_>,
    request: &v1::WithdrawErasure,
) -> Result<bool, StoreFault> {
    let index = EntryIndex(request.order_index);
    if index.0 == 0 || index >= log.next() {
        return Ok(false);
    }
    if !is_readable(log, index.0) {
        return Ok(true);
    }

    let Some(Body::ErasureDeferred(deferred)) = log.core(writes, index)?.and_then(|it| it.body)
    else {
        return Ok(false);
    };
    let action = deferred.command.and_then(|it| it.decode_action().ok());
    Ok(action.is_some_and(|action| action.tenant_id() == Some(&request.tenant_id)))
}

/// Returns all orders that wait, oldest first.
fn waiting_orders(writes: &WriteSet<'_>) -> Result<Vec<WaitingOrder>, StoreFault> {
    let limit = WAITING_ERASURES_MAX + writes.removed(Table::Erasures).len();
    let rows = writes.scan_prefix(Table::Erasures, &WAITING, limit)?;
    rows.iter()
        .map(|(key, value)| WaitingOrder::from_row(row::decode(Table::Erasures, key, value)?))
        .collect()
}

fn key_of(prefix: [u8; 3], order: EntryIndex) -> Vec<u8> {
    [&prefix[..], &key::entry(order)].concat()
}

fn subject_key(subject: &Subject) -> Vec<u8> {
    [&SUBJECT_ORDERS[..], &subject.key()].concat()
}

impl WaitingOrder {
    fn from_row(row: WaitingRow) -> Result<Self, StoreFault> {
        let index = EntryIndex(row.order.order_index);
        let damaged = || Table::Erasures.damaged(&key_of(WAITING, index));
        Ok(Self {
            index,
            erasure: row.order.command.ok_or_else(damaged)?,
            hold: row.hold_id,
        })
    }

    fn to_message(&self) -> v1::StandingErasure {
        v1::StandingErasure {
            order_index: self.index.0,
            command: Some(self.erasure.clone()),
        }
    }

    fn save(&self, writes: &mut WriteSet<'_>) {
        let row = WaitingRow {
            order: self.to_message(),
            hold_id: self.hold,
        };
        writes.put(Table::Erasures, key_of(WAITING, self.index), &row);
    }

    fn remove(&self, writes: &mut WriteSet<'_>) -> Result<(), StoreFault> {
        writes.remove(Table::Erasures, key_of(WAITING, self.index));
        self.edit_subject_orders(writes, |orders| orders.retain(|it| *it != self.index.0))
    }

    fn edit_subject_orders(
        &self,
        writes: &mut WriteSet<'_>,
        edit: impl FnOnce(&mut Vec<u64>),
    ) -> Result<(), StoreFault> {
        let Erasure::Subject(request) = &self.erasure else {
            return Ok(());
        };

        let key = subject_key(&subject_of(request));
        let mut row: SubjectOrdersRow = writes.read(Table::Erasures, &key)?.unwrap_or_default();
        edit(&mut row.orders);
        if row.orders.is_empty() {
            writes.remove(Table::Erasures, key);
        } else {
            writes.put(Table::Erasures, key, &row);
        }
        Ok(())
    }
}

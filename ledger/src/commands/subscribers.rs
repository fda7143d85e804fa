//! The webhooks that subscribe to notices, and the notice of an answer to an approval request.

use crate::state::Tx;
use std::sync::Arc;

use proofline_proto::{feature::Feature, v1};
use v1::SignalKind;

use super::{outbox, outlet_rows};
use crate::model::listener::NoticeSubscriber;
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::row::{ApprovalRow, OutboxRow};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The first message about a command is the announcement that a passkey signed it.
const ANSWER_ORDINAL: u32 = 1;

/// Enqueues the answer in the next entry for the outlets that hear of approval requests. Its signal
/// has the kind of the request's, because outlets of earlier releases know no other.
pub(crate) fn enqueue_answer(
    tx: &mut Tx<'_, '_>,
    request: &ApprovalRow,
    still_needed: Vec<v1::ApproverQuorum>,
) -> Result<(), StoreFault> {
    if !Feature::AnswerNotices.is_in(tx.ledger.log.version) {
        return Ok(());
    }

    let requester = request.requester.clone().unwrap_or_default();
    let signal = v1::Signal {
        kind: SignalKind::ApprovalWaits.into(),
        principal_issuer: requester.issuer,
        principal_subject: requester.subject,
        session_id: request.session_id.clone(),
        agent_id: request.agent_id.clone(),
        still_needed,
        ..Default::default()
    };
    for listener in listeners(tx.ledger, tx.writes)?.iter() {
        if listener.approvals && listener.hears_of(&request.tenant_id) {
            put(tx, &listener.outlet_id, ANSWER_ORDINAL, signal.clone())?;
        }
    }
    Ok(())
}

pub(crate) fn put(
    tx: &mut Tx<'_, '_>,
    outlet_id: &str,
    ordinal: u32,
    signal: v1::Signal,
) -> Result<(), StoreFault> {
    let waiting = OutboxRow {
        committed_unix_ns: tx.ledger.log.now().0,
        signal: Some(signal),
        ..OutboxRow::default()
    };

    let Some(mut row) = outlet_rows::find(tx.writes, outlet_id)? else {
        return Ok(());
    };

    outbox::put(tx.writes, &mut row, tx.ledger.log.next(), ordinal, &waiting);
    tx.writes.put(Table::Outlets, key::text(outlet_id), &row);
    tx.ledger.outlet_generation += 1;
    Ok(())
}

pub(crate) fn listeners(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
) -> Result<Arc<[NoticeSubscriber]>, StoreFault> {
    if let Some(known) = &ledger.listeners {
        return Ok(Arc::clone(known));
    }

    let found: Arc<[NoticeSubscriber]> = outlet_rows::all(writes)?
        .values()
        .filter_map(|row| NoticeSubscriber::from_outlet(row.outlet.as_ref()?))
        .collect();
    ledger.listeners = Some(Arc::clone(&found));
    Ok(found)
}

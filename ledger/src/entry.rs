//! Reading entries back.

use proofline_proto::v1;
use prost::Message;
use v1::entry_core::Body;

use crate::{
    ids::EntryIndex,
    storage::{
        key,
        store::{Direction, KeyRange, Store, StoreFault, Table},
    },
};

/// Maximum events of a receipt that are compared with their entries. A gateway only waits on
/// batches of one.
const COMPARED_MAX: usize = 16;

/// Parses an entry and its core.
pub fn parse(entry: &[u8]) -> Option<(v1::Entry, v1::EntryCore)> {
    let entry = v1::Entry::decode(entry).ok()?;
    let core = v1::EntryCore::decode(entry.core.clone()).ok()?;
    Some((entry, core))
}

/// Returns one entry's exact bytes.
pub fn entry(store: &impl Store, index: EntryIndex) -> Result<Option<Vec<u8>>, StoreFault> {
    store.get(Table::Entries, &key::entry(index))
}

/// Returns the exact bytes of the entries `from..to`, at most `limit` of them.
pub fn entries(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
    limit: usize,
) -> Result<Vec<Vec<u8>>, StoreFault> {
    let range = KeyRange {
        from: &key::entry(from),
        to: &key::entry(to),
    };
    let rows = store.scan(Table::Entries, range, Direction::Ascending, limit)?;
    Ok(rows.into_iter().map(|row| row.value).collect())
}

/// Returns the fault for a missing or invalid entry row.
pub(crate) fn damaged(index: EntryIndex) -> StoreFault {
    Table::Entries.damaged(&key::entry(index))
}

/// Returns whether a receipt matches this log: the batch's first entries are at the receipt's
/// indexes and have its verdicts. Checks at most 16 events.
pub fn is_receipt_of(
    store: &impl Store,
    response: &v1::AppendResponse,
) -> Result<bool, StoreFault> {
    let first = EntryIndex(response.first_index);
    let compared = response.events.len().clamp(1, COMPARED_MAX);
    let end = EntryIndex(first.0.saturating_add(compared as u64));
    let entries = entries(store, first, end, compared)?;

    let is_there =
        entries.len() == compared && entries.first().is_some_and(|entry| is_of(entry, response));
    Ok(is_there
        && response
            .events
            .iter()
            .zip(&entries)
            .all(|(event, entry)| receipt(entry).as_ref() == Some(event)))
}

fn is_of(entry: &[u8], response: &v1::AppendResponse) -> bool {
    let at = match parse(entry).and_then(|(_, core)| core.body) {
        Some(Body::Event(event)) => event.at,
        Some(Body::Rejection(rejection)) => rejection.at,
        Some(Body::LaneClosed(closed)) => closed.at,
        _ => None,
    };
    at.is_some_and(|at| (at.epoch, at.sequence) == (response.epoch, response.sequence))
}

/// Returns whether an entry of this log is this command.
pub fn is_command_at(
    store: &impl Store,
    index: EntryIndex,
    command: &v1::SignedCommand,
) -> Result<bool, StoreFault> {
    let entry = entry(store, index)?;
    let body = entry
        .as_deref()
        .and_then(parse)
        .and_then(|(_, core)| core.body);
    Ok(matches!(body, Some(Body::Command(found)) if found == *command))
}

/// Returns whether an entry records an action that required approval.
pub fn asks_for_approval(entry: &[u8]) -> bool {
    receipt(entry).is_some_and(|receipt| receipt.verdict() == v1::Verdict::RequireApproval)
}

/// Derives an event's receipt from its entry.
pub(crate) fn receipt(entry: &[u8]) -> Option<v1::EventReceipt> {
    parse(entry).and_then(|(_, core)| receipt_of(core))
}

/// Derives an event's receipt from its parsed entry.
pub(crate) fn receipt_of(core: v1::EntryCore) -> Option<v1::EventReceipt> {
    match core.body? {
        Body::Event(_) => {
            let decision = core.decision?;
            Some(v1::EventReceipt {
                verdict: decision.verdict,
                session_position: core.session.map_or(0, |session| session.position),
                rejection: 0,
                findings: decision.findings,
                action_digest: decision.action_digest,
                field: String::new(),
                duplicate_of: 0,
                token: decision.token,
            })
        }
        Body::Rejection(rejection) => Some(v1::EventReceipt {
            rejection: rejection.reason,
            field: rejection.field,
            duplicate_of: rejection.duplicate_of,
            ..Default::default()
        }),
        Body::Genesis(_)
        | Body::Command(_)
        | Body::Equivocation(_)
        | Body::LaneOpened(_)
        | Body::LaneClosed(_)
        | Body::Containment(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::ErasureDeferred(_)
        | Body::ErasureCarriedOut(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => None,
    }
}

//! Reads which events a collector recorded: by lane, or by id.

use proofline_proto::{
    feature::Feature,
    v1::{self, entry_core::Body},
};

use crate::entry::{self, damaged};
use crate::events::duplicates;
use crate::ids::{EntryIndex, Epoch, Lane, Sequence};
use crate::limits::{BATCH_EVENTS_MAX, LOOKED_AT_MAX};
use crate::storage::key;
use crate::storage::row::{self, HeadRow, StatementRow, decode};
use crate::storage::scan;
use crate::storage::store::{Store, StoreFault, Table};

/// Returns the next page of a lane's events. It ends with the batch that takes it beyond
/// [`BATCH_EVENTS_MAX`] entries.
///
/// # Errors
/// [`StoreFault`] when the store fails, or lacks an entry of a batch.
pub fn lane_events(
    store: &impl Store,
    request: &v1::ListLaneEventsRequest,
) -> Result<v1::ListLaneEventsResponse, StoreFault> {
    let collector = request.collector_id.as_str();
    let lane = Lane(request.lane);
    let from = key::statement(
        collector,
        lane,
        Epoch(request.after_epoch),
        Sequence(request.after_sequence.saturating_add(1)),
    );

    let mut page = v1::ListLaneEventsResponse::default();
    let mut entries_read = 0;
    for row in scan::page(
        store,
        Table::Statements,
        &key::lane(collector, lane),
        &from,
        LOOKED_AT_MAX,
    )? {
        let StatementRow {
            statement,
            digest,
            first_index,
            ..
        } = decode(Table::Statements, &row.key, &row.value)?;
        let statement = statement.ok_or_else(|| Table::Statements.damaged(&row.key))?;

        for index in (first_index..).take(statement.event_count as usize) {
            page.events.extend(lane_event(store, EntryIndex(index))?);
            entries_read += 1;
        }

        page.last = Some(v1::LaneHead {
            epoch: statement.epoch,
            sequence: statement.sequence,
            digest,
        });
        if entries_read >= BATCH_EVENTS_MAX {
            break;
        }
    }

    Ok(page)
}

/// Returns `None` for a rejection.
fn lane_event(store: &impl Store, index: EntryIndex) -> Result<Option<v1::LaneEvent>, StoreFault> {
    let (_, core) = entry::entry(store, index)?
        .as_deref()
        .and_then(entry::parse)
        .ok_or_else(|| damaged(index))?;
    let Some(Body::Event(recorded)) = core.body else {
        return Ok(None);
    };

    let event = recorded.decode_event().map_err(|_| damaged(index))?;
    let (intent_event_id, status) = match event.body {
        Some(v1::event::Body::ActionOutcome(outcome)) => (outcome.intent_event_id, outcome.status),
        _ => (Vec::new(), 0),
    };

    Ok(Some(v1::LaneEvent {
        index: index.0,
        event_id: event.event_id,
        intent_event_id,
        status,
    }))
}

/// Looks up the events that a collector appended with `deduplicate`, as the ledger does for a
/// repeat.
pub fn find_events(
    store: &impl Store,
    request: &v1::FindEventsRequest,
) -> Result<v1::FindEventsResponse, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();

    let mut indexes = Vec::with_capacity(request.events.len());
    for event in &request.events {
        let key = duplicates::row_key(&request.collector_id, &event.session_id, &event.event_id);
        let first =
            duplicates::first_entry(&key, store.get(duplicates::TABLE, &key)?, head.kept_from)?;
        indexes.push(first.map_or(0, |index| index.0));
    }

    let first_version =
        super::succession::genesis(store, 0)?.map_or(0, |genesis| genesis.apply_version);
    Ok(v1::FindEventsResponse {
        indexes,
        apply_version: head.apply_version,
        whole_history: head.kept_from == 0 && Feature::EventDeduplication.is_in(first_version),
    })
}

/// Returns when a batch was committed; 0 if only an ended log has it.
pub(super) fn committed_at(
    store: &impl Store,
    collector: &str,
    lane: Lane,
    batch: &v1::LaneHead,
) -> Result<u64, StoreFault> {
    let key = key::statement(
        collector,
        lane,
        Epoch(batch.epoch),
        Sequence(batch.sequence),
    );
    let Some(statement) = row::read::<StatementRow>(store, Table::Statements, &key)? else {
        return Ok(0);
    };
    let first = entry::entry(store, EntryIndex(statement.first_index))?;
    Ok(first
        .as_deref()
        .and_then(entry::parse)
        .map_or(0, |(_, core)| core.committed_unix_ns))
}

//! Paginated reads of outlets, their outboxes, and the entries that followed a containment.

use proofline_proto::v1;

use crate::commands::outbox::{escalation_due, message_id};
use crate::entry;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::OUTLETS_MAX;
use crate::storage::key;
use crate::storage::row::{self, CaseRow, OutboxRow, OutletRow, decode};
use crate::storage::scan;
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// An outlet and its status.
#[derive(Clone, Debug, PartialEq)]
pub struct OutletAt {
    /// Its registration.
    pub outlet: v1::Outlet,
    /// Its delivery state.
    pub state: v1::OutletState,
    /// The entry that put it into that state.
    pub state_by: EntryIndex,
    /// When it last became active.
    pub active_since: UnixNanos,
    /// The number of queued messages.
    pub pending: u64,
    /// Whether a `stream-updated` is among them.
    pub update_waits: bool,
    /// Messages dropped because the queue was full.
    pub dropped: u64,
    /// Changes whose subject it cannot address.
    pub not_addressable: u64,
    /// Its newest delivery.
    pub last: Option<EntryIndex>,
}

/// A message in an outbox.
#[derive(Clone, Debug, PartialEq)]
pub struct QueuedMessage {
    /// Its stable id.
    pub jti: String,
    /// The change that it is about.
    pub entry: EntryIndex,
    /// Its ordinal among the messages about that change.
    pub ordinal: u32,
    /// Number of the containment.
    pub containment: u64,
    /// When the change was committed.
    pub committed: UnixNanos,
    /// Its content, in addition to the change.
    pub signal: v1::Signal,
    /// It was also enqueued for the escalation outlet.
    pub is_escalated: bool,
    /// The outlet that escalated it; empty if none did.
    pub escalated_from: String,
    /// When it escalates unless acknowledged first.
    pub escalates_at: Option<UnixNanos>,
}

/// Returns every outlet, in the order of their ids' keys.
pub fn all(store: &impl Store) -> Result<Vec<OutletAt>, StoreFault> {
    let rows = scan::first_page(store, Table::Outlets, &[], 2 * OUTLETS_MAX)?;
    rows.iter()
        .map(|row| decode::<OutletRow>(Table::Outlets, &row.key, &row.value).map(standing))
        .collect()
}

fn standing(row: OutletRow) -> OutletAt {
    OutletAt {
        state: row.state(),
        state_by: EntryIndex(row.state_by),
        active_since: UnixNanos(row.active_since_unix_ns),
        pending: row.pending,
        update_waits: row.update_waits,
        dropped: row.dropped,
        not_addressable: row.not_addressable,
        last: (row.last_index > 0).then_some(EntryIndex(row.last_index)),
        outlet: row.outlet.unwrap_or_default(),
    }
}

/// Returns at most `limit` queued messages of an outlet, oldest or newest first.
pub fn waiting(
    store: &impl Store,
    origin: &str,
    outlet: &v1::Outlet,
    direction: Direction,
    limit: usize,
) -> Result<Vec<QueuedMessage>, StoreFault> {
    let prefix = key::text(&outlet.outlet_id);
    let range = KeyRange {
        from: &prefix,
        to: &key::prefix_end(&prefix),
    };
    let rows = store.scan(Table::Outbox, range, direction, limit)?;

    rows.iter()
        .map(|row| {
            let waiting: OutboxRow = decode(Table::Outbox, &row.key, &row.value)?;
            let damaged = || Table::Outbox.damaged(&row.key);
            let (entry, ordinal) = key::parse_outbox(&row.key).ok_or_else(damaged)?;

            Ok(QueuedMessage {
                jti: message_id(origin, entry, &outlet.outlet_id, ordinal),
                entry,
                ordinal,
                containment: waiting.containment_id,
                committed: UnixNanos(waiting.committed_unix_ns),
                escalates_at: escalation_due(outlet, &waiting),
                signal: waiting.signal.unwrap_or_default(),
                is_escalated: waiting.escalated,
                escalated_from: waiting.escalated_from,
            })
        })
        .collect()
}

/// Returns at most `limit` entries that record deliveries of an outlet, after `after`.
pub fn deliveries_of_outlet(
    store: &impl Store,
    outlet: &str,
    after: EntryIndex,
    limit: usize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let prefix = key::text(outlet);
    let from = key::delivery(outlet, EntryIndex(after.0.saturating_add(1)));
    indexes(store, Table::Deliveries, &prefix, &from, limit)
}

/// Returns the entries that followed a containment, after `after`: events that it covered, and
/// deliveries.
pub fn after_containment(
    store: &impl Store,
    id: u64,
    after: EntryIndex,
    limit: usize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let from = key::after_containment(id, EntryIndex(after.0.saturating_add(1)));
    indexes(
        store,
        Table::AfterContainment,
        &id.to_be_bytes(),
        &from,
        limit,
    )
}

fn indexes(
    store: &impl Store,
    table: Table,
    prefix: &[u8],
    from: &[u8],
    limit: usize,
) -> Result<Vec<EntryIndex>, StoreFault> {
    let rows = scan::page(store, table, prefix, from, limit)?.into_iter();
    let index = |key: Vec<u8>| match key.last_chunk() {
        Some(index) => Ok(EntryIndex(u64::from_be_bytes(*index))),
        None => Err(StoreFault::Damaged { table, key }),
    };
    rows.map(|row| index(row.key)).collect()
}

/// Returns one containment by its number.
pub fn containment(
    store: &impl Store,
    id: u64,
) -> Result<Option<v1::ContainmentSummary>, StoreFault> {
    Ok(
        row::read::<CaseRow>(store, Table::ContainmentCases, &id.to_be_bytes())?
            .map(|case| case.summary(id)),
    )
}

/// Returns the core of an entry.
///
/// # Errors
/// [`StoreFault`] when the store fails, or the entry cannot be read.
pub fn core(store: &impl Store, index: EntryIndex) -> Result<Option<v1::EntryCore>, StoreFault> {
    let Some(exact) = store.get(Table::Entries, &key::entry(index))? else {
        return Ok(None);
    };
    entry::parse(&exact)
        .map(|(_, core)| Some(core))
        .ok_or_else(|| entry::damaged(index))
}

// The name in earlier releases.

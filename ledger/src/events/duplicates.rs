//! Deduplication by event id, for the events that ask for it with `deduplicate`.
//!
//! The scope is one collector and one session. An id is remembered until its log ends, and in the
//! successor if its entry is among the last [`crate::limits::RECENT_ENTRIES_INHERITED`]. Other
//! events cost no lookup and no row.

use proofline_proto::v1;

use crate::ids::EntryIndex;
use crate::storage::key::{self, RowKey};
use crate::storage::sets::{self, IntentAllowed};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The rows have the form of an intent's, so the same sweep drops them after their log has ended.
pub(crate) const TABLE: Table = Table::Intents;

pub(crate) fn row_key(collector_id: &str, session_id: &str, event_id: &[u8]) -> RowKey {
    // No tenant has such a name, because ids have no control characters.
    let scope = key::scoped(&format!("{collector_id}\0event ids"), session_id);
    sets::intent(&scope, event_id, IntentAllowed::No)
}

/// Returns the entry that a row names. Nodes sweep the rows before `kept_from` at different times,
/// so those count as absent on all nodes.
pub(crate) fn first_entry(
    key: &[u8],
    row: Option<Vec<u8>>,
    kept_from: u64,
) -> Result<Option<EntryIndex>, StoreFault> {
    let Some(row) = row else {
        return Ok(None);
    };

    let bytes = row.try_into().map_err(|_| StoreFault::Damaged {
        table: TABLE,
        key: key.to_vec(),
    })?;
    let index = u64::from_be_bytes(bytes);
    Ok((index >= kept_from).then_some(EntryIndex(index)))
}

/// Returns the entry of the event that this one repeats.
pub(super) fn find(
    writes: &WriteSet<'_>,
    collector_id: &str,
    event: &v1::Event,
    kept_from: u64,
) -> Result<Option<EntryIndex>, StoreFault> {
    if !event.deduplicate {
        return Ok(None);
    }

    let key = key_of(collector_id, event);
    first_entry(&key, writes.bytes(TABLE, &key)?, kept_from)
}

/// Remembers the id of the event that becomes entry `index`.
pub(super) fn remember(
    writes: &mut WriteSet<'_>,
    collector_id: &str,
    event: &v1::Event,
    index: EntryIndex,
) {
    if event.deduplicate {
        writes.put_bytes(TABLE, key_of(collector_id, event), index.0.to_be_bytes());
    }
}

pub(crate) fn key_of(collector_id: &str, event: &v1::Event) -> RowKey {
    let session_id = event
        .session
        .as_ref()
        .map_or("", |session| &session.session_id);
    row_key(collector_id, session_id, &event.event_id)
}

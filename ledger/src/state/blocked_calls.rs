//! The calls that were not allowed at their first report, which may run anyway, and the
//! other reports that a late outcome may name.
//!
//! A row keeps its entry from being swept after a log's end. Rows expire by age alone, so no
//! tenant's traffic makes the ledger forget another's call.

use prost::Message;

use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::BLOCKED_CALL_KEPT_NS;
use crate::storage::key::{self, RowKey};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The rows that one state commitment removes, apart from those of its last call.
const EXPIRED_AT_ONCE: usize = 2_048;
const QUEUE: [u8; 1] = [Set::BlockedCallQueue as u8];

/// A row of [`Set::BlockedCalls`]. Only that of a call's first report has its state.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct BlockedCallRow {
    #[prost(fixed64, tag = "1")]
    pub(crate) committed_unix_ns: u64,
    /// Its keys in [`Set::BlockedResources`] or [`Set::OpenPrompts`].
    #[prost(bytes = "vec", repeated, tag = "2")]
    resources: Vec<Vec<u8>>,
    /// A later report was allowed before the call ran, as after an approval.
    #[prost(bool, tag = "3")]
    pub(crate) is_allowed_since: bool,
    #[prost(bool, tag = "4")]
    pub(crate) has_run: bool,
}

/// The running numbers that are in the queue.
#[derive(Clone, PartialEq, Message)]
struct QueueEnds {
    #[prost(uint64, tag = "1")]
    oldest: u64,
    #[prost(uint64, tag = "2")]
    next: u64,
}

impl BlockedCallRow {
    fn has_expired(&self, now: UnixNanos) -> bool {
        now.0.saturating_sub(self.committed_unix_ns) > BLOCKED_CALL_KEPT_NS
    }

    /// Returns the row of a report, unless it has expired.
    pub(crate) fn find(
        writes: &WriteSet<'_>,
        index: EntryIndex,
        now: UnixNanos,
    ) -> Result<Option<Self>, StoreFault> {
        let row: Option<Self> =
            writes.read(Table::Members, &numbered(Set::BlockedCalls, index.0))?;
        Ok(row.filter(|row| !row.has_expired(now)))
    }

    pub(crate) fn write(&self, writes: &mut WriteSet<'_>, index: EntryIndex) {
        writes.put(Table::Members, numbered(Set::BlockedCalls, index.0), self);
    }
}

/// Remembers a report. `resources` are the keys of those that it must not access.
pub(crate) fn remember(
    writes: &mut WriteSet<'_>,
    index: EntryIndex,
    now: UnixNanos,
    resources: Vec<Vec<u8>>,
) -> Result<(), StoreFault> {
    if writes.has(Table::Members, &numbered(Set::BlockedCalls, index.0))? {
        return Ok(());
    }

    for key in &resources {
        writes.put(Table::Members, key, &index.0);
    }
    let row = BlockedCallRow {
        committed_unix_ns: now.0,
        resources,
        ..BlockedCallRow::default()
    };
    row.write(writes, index);

    let mut queue: QueueEnds = writes.read(Table::Members, &QUEUE)?.unwrap_or_default();
    writes.put(
        Table::Members,
        numbered(Set::BlockedCallQueue, queue.next),
        &index.0,
    );
    queue.next += 1;
    writes.put(Table::Members, QUEUE, &queue);
    Ok(())
}

/// Returns the key of the row that names the blocked call of a resource in a session.
pub(crate) fn resource_key(writes: &WriteSet<'_>, session_scope: &[u8], uri: &str) -> Vec<u8> {
    [
        &[Set::BlockedResources as u8],
        session_scope,
        &writes.member(uri).0,
    ]
    .concat()
}

/// Returns the key of the row that lists a call while its agent asks its user.
pub(crate) fn prompt_key(tenant: &str, index: EntryIndex) -> Vec<u8> {
    [
        &[Set::OpenPrompts as u8],
        &key::text(tenant)[..],
        &index.0.to_be_bytes(),
    ]
    .concat()
}

/// Removes the oldest rows that have expired, as part of the next entry.
pub(crate) fn expire(writes: &mut WriteSet<'_>, now: UnixNanos) -> Result<(), StoreFault> {
    let Some(mut queue) = writes.read::<QueueEnds>(Table::Members, &QUEUE)? else {
        return Ok(());
    };
    let missing = |key: &RowKey| StoreFault::Damaged {
        table: Table::Members,
        key: key.to_vec(),
    };

    let mut removed = 0;
    while queue.oldest < queue.next && removed < EXPIRED_AT_ONCE {
        let slot = numbered(Set::BlockedCallQueue, queue.oldest);
        let index: u64 = writes
            .read(Table::Members, &slot)?
            .ok_or_else(|| missing(&slot))?;
        let key = numbered(Set::BlockedCalls, index);
        let row: BlockedCallRow = writes
            .read(Table::Members, &key)?
            .ok_or_else(|| missing(&key))?;
        if !row.has_expired(now) {
            break;
        }

        // A later call may have taken a resource over.
        for resource in &row.resources {
            if writes.read(Table::Members, resource)? == Some(index) {
                writes.remove(Table::Members, resource);
            }
        }
        writes.remove(Table::Members, key);
        writes.remove(Table::Members, slot);
        queue.oldest += 1;
        removed += 2 + row.resources.len();
    }

    if removed > 0 {
        writes.put(Table::Members, QUEUE, &queue);
    }
    Ok(())
}

fn numbered(set: Set, number: u64) -> RowKey {
    key::join(&[&[set as u8], &number.to_be_bytes()])
}

//! Reads the data stored alongside the entries: batch signatures, and the facts of findings.

use proofline_proto::v1::{self, entry_core::Body};
use prost::Message as _;

use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, Epoch, Lane, Sequence};
use crate::storage::key;
use crate::storage::row::{self, StatementRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// A page ends with the batch that exceeds one of these limits.
const PAGE_ENTRIES: u64 = 16_384;
const PAGE_BYTES: usize = 1 << 20;

/// Returns the page that begins at `from`. It reads one entry of each batch.
///
/// # Errors
/// [`StoreFault`] when the store fails, or lacks an entry before `to`.
pub fn signatures(
    store: &impl Store,
    from: EntryIndex,
    to: EntryIndex,
) -> Result<v1::SignaturesPage, StoreFault> {
    let mut page = v1::SignaturesPage {
        next_index: from.0,
        ..Default::default()
    };
    let mut bytes = 0;

    while page.next_index < to.0.min(from.0.saturating_add(PAGE_ENTRIES)) && bytes < PAGE_BYTES {
        let index = EntryIndex(page.next_index);
        let (_, core) = entry::entry(store, index)?
            .as_deref()
            .and_then(entry::parse)
            .ok_or_else(|| damaged(index))?;
        let at = match core.body {
            Some(Body::Event(recorded)) => recorded.at,
            Some(Body::Rejection(rejection)) => rejection.at,
            Some(Body::LaneClosed(closed)) => closed.at,
            _ => None,
        };

        // The rest of the batch has the same signature, so it is skipped.
        page.next_index += at
            .as_ref()
            .map_or(1, |at| u64::from(at.count.saturating_sub(at.offset)).max(1));
        let Some(at) = at else { continue };

        let key = key::statement(
            &at.collector_id,
            Lane(at.lane),
            Epoch(at.epoch),
            Sequence(at.sequence),
        );
        let statement = row::read::<StatementRow>(store, Table::Statements, &key)?
            .and_then(|row| row.statement);
        let statement = statement.ok_or_else(|| Table::Statements.damaged(&key))?;
        bytes += statement.encoded_len();
        page.statements.push(statement);

        let batch = KeyRange {
            from: &key::entry(index),
            to: &key::entry(EntryIndex(page.next_index)),
        };
        for row in store.scan(
            Table::DecisionFacts,
            batch,
            Direction::Ascending,
            usize::MAX,
        )? {
            bytes += row.value.len();
            page.facts
                .extend(row.key.try_into().ok().map(|index| v1::IndexedEntry {
                    index: u64::from_be_bytes(index),
                    entry: row.value.into(),
                }));
        }
    }

    Ok(page)
}

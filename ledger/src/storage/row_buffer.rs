//! The rows of consecutive applies, before they go into a database.
//!
//! An event changes ten rows, mostly at scattered keys, and each costs RocksDB a search through cold
//! memory. Buffered, repeated changes to a row are written once, and rows are written in key order.

use std::collections::BTreeMap;

use crate::storage::row_map::RowMap;
use crate::storage::store::{ChangeRef, Direction, KeyRange, Row, StoreFault, Table};

/// The newest form of each row. `None` is a row that was removed.
#[derive(Debug)]
pub struct RowBuffer(Box<[RowMap; Table::ALL.len()]>);

impl Default for RowBuffer {
    fn default() -> Self {
        Self(Box::new(std::array::from_fn(|_| RowMap::default())))
    }
}

#[allow(clippy::indexing_slicing, reason = "there is one place for each table")]
impl RowBuffer {
    /// It is to be written at this many bytes.
    pub const BYTES_MAX: usize = 16 << 20;

    /// Returns the rows of a table.
    pub fn table(&self, table: Table) -> &RowMap {
        &self.0[table as usize]
    }

    /// Adds the rows of an apply.
    pub fn add<'a>(&mut self, rows: impl Iterator<Item = ChangeRef<'a>>) {
        for (table, key, value) in rows {
            self.0[table as usize].insert(key, value);
        }
    }

    /// Returns its approximate memory use.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(RowMap::bytes).sum()
    }

    /// Returns what a database with all earlier applies must write, by table and key.
    pub fn sorted(&self) -> impl Iterator<Item = ChangeRef<'_>> {
        let first_entry = self.table(Table::Entries).iter().map(|(key, _)| key).min();
        // The key of an unresolved call ends with the entry that wrote it.
        let was_never_stored = move |key: &[u8]| {
            let entry = key.last_chunk::<8>();
            first_entry
                .zip(entry)
                .is_some_and(|(first, entry)| &entry[..] >= first)
        };

        let rows = Table::ALL.into_iter().flat_map(|table| {
            let rows = self.table(table).sorted().into_iter();
            rows.map(move |(key, value)| (table, key, value))
        });
        rows.filter(move |(table, key, value)| {
            !(*table == Table::Unresolved && value.is_none() && was_never_stored(key))
        })
    }

    /// Scans buffers, the oldest first, overlaid on a database. `below` scans the given number of rows
    /// from that.
    ///
    /// # Errors
    /// Those of `below`.
    pub fn scan<'a>(
        buffers: impl IntoIterator<Item = &'a Self>,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
        below: impl FnOnce(usize) -> Result<Vec<Row>, StoreFault>,
    ) -> Result<Vec<Row>, StoreFault> {
        let tables = buffers.into_iter().map(|buffer| buffer.table(table));
        let above = Vec::from_iter(tables.flat_map(|rows| rows.range(range)));

        // Each removal may hide one of the database's rows.
        let removals = above.iter().filter(|(_, value)| value.is_none()).count();
        let below = below(limit.saturating_add(removals))?;
        if above.is_empty() {
            return Ok(below);
        }

        let mut merged: BTreeMap<&[u8], Option<&[u8]>> = below
            .iter()
            .map(|row| (&row.key[..], Some(&row.value[..])))
            .collect();
        merged.extend(above);

        let row = |(key, value): (&[u8], Option<&[u8]>)| {
            Some(Row {
                value: value?.to_vec(),
                key: key.to_vec(),
            })
        };
        Ok(match direction {
            Direction::Ascending => merged.into_iter().filter_map(row).take(limit).collect(),
            Direction::Descending => merged
                .into_iter()
                .rev()
                .filter_map(row)
                .take(limit)
                .collect(),
        })
    }

    /// Removes all rows, and keeps their memory.
    pub fn clear(&mut self) {
        self.0.iter_mut().for_each(RowMap::clear);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::EntryIndex;
    use crate::storage::{key, sets};

    #[test]
    fn only_a_call_that_began_and_ended_in_the_buffer_leaves_no_row() {
        let [earlier, ended, open] =
            [255, 256, 257].map(|it| sets::unresolved("acme", EntryIndex(it)));
        let entry = key::entry(EntryIndex(256));
        let value = Some(&b"value"[..]);
        let kept = [
            (Table::Entries, &entry[..], value),
            (Table::Unresolved, &earlier, None),
            (Table::Unresolved, &open, value),
        ];

        let mut buffer = RowBuffer::default();
        buffer.add([(Table::Unresolved, &ended[..], value)].into_iter());
        buffer.add(
            kept.into_iter()
                .rev()
                .chain([(Table::Unresolved, &ended[..], None)]),
        );
        assert_eq!(Vec::from_iter(buffer.sorted()), kept);
    }
}

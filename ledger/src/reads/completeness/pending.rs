//! The key index's write-back cache over a store.
//!
//! Each commitment reads and rewrites many of the same heads and pages, so those stay after they
//! are written. That is safe because an open index is the only writer of its rows.

use std::borrow::Cow;
use std::collections::BTreeMap;

use foldhash::HashSet;

use crate::storage::row_map::{RowId, RowMap};
use crate::storage::store::{Change, Store, StoreFault, Table};

/// Returns how many bytes of a table's written rows may stay. Past that, all are evicted.
fn kept_bytes_max(table: Table) -> usize {
    match table {
        Table::KeyHeads => 24 << 20,
        Table::KeyMap => 12 << 20,
        _ => 0,
    }
}

/// New and recently written rows, by table.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingRows {
    tables: BTreeMap<Table, CachedTable>,
    /// Heads that leave once they are written. Their keys are never among those of `tables`.
    uncached_heads: RowMap,
    bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct CachedTable {
    rows: RowMap,
    dirty: HashSet<RowId>,
}

impl PendingRows {
    pub(crate) fn put(&mut self, table: Table, key: &[u8], value: &[u8]) {
        let CachedTable { rows, dirty } = self.tables.entry(table).or_default();

        let before = rows.bytes();
        let is_first_change = dirty.insert(rows.put(key, Some(value)));
        self.bytes += if is_first_change {
            key.len() + value.len()
        } else {
            rows.bytes() - before
        };
    }

    pub(crate) fn put_uncached_head(&mut self, key: &[u8], value: &[u8]) {
        self.uncached_heads.put(key, Some(value));
        self.bytes += key.len() + value.len();
    }

    pub(crate) fn get(
        &self,
        store: &impl Store,
        table: Table,
        key: &[u8],
    ) -> Result<Option<Cow<'_, [u8]>>, StoreFault> {
        let cached = self.tables.get(&table).and_then(|it| it.rows.get(key));
        let uncached = || {
            self.uncached_heads
                .get(key)
                .filter(|_| table == Table::KeyHeads)
        };
        match cached.or_else(uncached) {
            Some(value) => Ok(value.map(Cow::Borrowed)),
            None => Ok(store.get(table, key)?.map(Cow::Owned)),
        }
    }

    /// The approximate memory use of the unwritten rows.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the unwritten rows, in the order of their keys within each table.
    pub(crate) fn take(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        self.bytes = 0;
        self.tables.entry(Table::KeyHeads).or_default();

        for (&table, CachedTable { rows, dirty }) in &mut self.tables {
            let mut changed: Vec<_> = dirty
                .drain()
                .map(|id| (rows.key(id), rows.value(id)))
                .collect();
            if table == Table::KeyHeads {
                changed.extend(self.uncached_heads.iter());
            }
            changed.sort_unstable_by_key(|(key, _)| *key);
            changes.extend(changed.into_iter().map(|(key, value)| Change {
                table,
                key: key.to_vec(),
                value: value.map(<[u8]>::to_vec),
            }));

            if rows.bytes() > kept_bytes_max(table) {
                rows.clear();
            }
        }
        self.uncached_heads.clear();
        changes
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::{Changes, MapStore};

    #[test]
    fn written_rows_stay_until_their_limit() {
        let (mut pending, mut store) = (PendingRows::default(), MapStore::default());
        let read = |pending: &PendingRows, store: &MapStore| {
            pending
                .get(store, Table::KeyMap, b"page")
                .unwrap()
                .map(Cow::into_owned)
        };

        pending.put(Table::KeyMap, b"page", &[1]);
        store.commit(Changes {
            rows: pending.take(),
        });
        assert_eq!(read(&pending, &MapStore::default()), Some(vec![1]));
        assert!(pending.take().is_empty(), "a clean row is written once");

        pending.put(Table::KeyMap, b"page", &[2]);
        pending.put(
            Table::KeyMap,
            b"large",
            &vec![0; kept_bytes_max(Table::KeyMap)],
        );
        store.commit(Changes {
            rows: pending.take(),
        });
        assert_eq!(read(&pending, &MapStore::default()), None);
        assert_eq!(read(&pending, &store), Some(vec![2]));
    }
}

//! Incrementally hashes the inherited tables while the log runs, so that ending it only needs to
//! hash the latest changes.
//!
//! The rows of each table, in the order of their keys, are cut into chunks. A chunk begins with the
//! table, and at each row whose key has a BLAKE3 hash that begins with a zero byte. So the chunks
//! depend on the rows alone, and a changed row touches at most two of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::crypto::frontier::Frontier;
use crate::crypto::hash::{ContentHash, Hash};
use crate::storage::scan;
use crate::storage::store::{CALLS, Changes, Row, Store, StoreFault, Table, is_inherited};

const ROWS_AT_ONCE: usize = 128;

/// A table, and a key in it. The first chunk of a table starts at the empty key.
pub(super) type TableKey = (Table, Vec<u8>);

/// The roots of the chunks of the inherited tables.
#[derive(Clone, Debug)]
pub struct ChunkHasher {
    /// The root and row count of each chunk, by its start key.
    pub(super) chunks: BTreeMap<TableKey, (Hash, u64)>,
    stale: BTreeSet<TableKey>,
    /// Stale chunks are hashed round-robin, so that busy ones do not starve the others.
    reached: TableKey,
    is_warm: bool,
}

impl Default for ChunkHasher {
    fn default() -> Self {
        let stale: BTreeSet<TableKey> = Table::ALL
            .into_iter()
            .filter(|table| table.is_inherited())
            .map(|table| (table, Vec::new()))
            .collect();
        let chunks = stale
            .iter()
            .map(|start| (start.clone(), (Hash::ZERO, 0)))
            .collect();
        Self {
            chunks,
            stale,
            reached: (Table::Head, Vec::new()),
            is_warm: false,
        }
    }
}

impl ChunkHasher {
    /// Marks the chunks of changed rows as stale. Must be called with every change committed to the
    /// store.
    pub fn mark_stale(&mut self, changes: &Changes) {
        for row in changes
            .rows
            .iter()
            .filter(|row| is_inherited(row.table, &row.key))
        {
            self.touch((row.table, row.key.clone()));
        }
    }

    fn touch(&mut self, row: TableKey) {
        self.stale.extend(
            self.chunks
                .range(..=row)
                .next_back()
                .map(|(start, _)| start.clone()),
        );
    }

    /// Returns how many chunks are left to hash; `None` until each was hashed once.
    pub fn behind(&self) -> Option<usize> {
        self.is_warm.then_some(self.stale.len())
    }

    /// Hashes at most `chunks` chunks, of 256 rows on average.
    pub fn advance(&mut self, store: &impl Store, chunks: usize) -> Result<(), StoreFault> {
        for _ in 0..chunks {
            let ahead = self
                .stale
                .range((Bound::Excluded(&self.reached), Bound::Unbounded))
                .next();
            self.is_warm |= ahead.is_none();
            let Some(start) = ahead.or(self.stale.first()).cloned() else {
                break;
            };

            self.hash(store, &start)?;
            self.reached = start;
        }
        Ok(())
    }

    fn hash(&mut self, store: &impl Store, start: &TableKey) -> Result<(), StoreFault> {
        let (table, first) = start;
        let (rows, next) = chunk(store, start)?;
        self.stale.remove(start);
        if let Some(next) = next
            .map(|key| (*table, key))
            .filter(|next| !self.chunks.contains_key(next))
        {
            self.chunks.insert(next.clone(), (Hash::ZERO, 0));
            self.stale.insert(next);
        }

        if !first.is_empty() && rows.first().is_none_or(|row| row.key != *first) {
            // Its first row is gone, so the chunk merges into the previous one.
            self.chunks.remove(start);
            self.touch(start.clone());
            return Ok(());
        }

        let leaves = leaves(
            rows.iter()
                .map(|row| (*table, &row.key[..], &row.value[..])),
        );
        self.chunks
            .insert(start.clone(), (root(leaves), rows.len() as u64));
        Ok(())
    }
}

/// Reads the rows of a chunk, and the key at which the next one starts.
pub(super) fn chunk(
    store: &impl Store,
    (table, first): &TableKey,
) -> Result<(Vec<Row>, Option<Vec<u8>>), StoreFault> {
    let mut rows = Vec::new();
    let mut from = first.clone();
    loop {
        let page = scan::page(store, *table, &[], &from, ROWS_AT_ONCE)?;
        let Some(last) = page.last() else {
            return Ok((rows, None));
        };

        from = if is_inherited(*table, &last.key) {
            [&last.key[..], &[0]].concat()
        } else {
            CALLS.1.to.to_vec()
        };

        for row in page
            .into_iter()
            .filter(|row| is_inherited(*table, &row.key))
        {
            if row.key != *first && matches!(blake3::hash(&row.key).as_bytes(), [0, ..]) {
                return Ok((rows, Some(row.key)));
            }
            rows.push(row);
        }
    }
}

/// Hashes rows, each given as its table, key and value.
pub(super) fn leaves<'a>(rows: impl Iterator<Item = (Table, &'a [u8], &'a [u8])>) -> Vec<Hash> {
    let length = |bytes: &[u8]| (bytes.len() as u64).to_be_bytes();
    let encoded = rows.map(|(table, key, value)| {
        let name = table.name().as_bytes();
        [&length(name), name, &length(key), key, value].concat()
    });
    ContentHash::leaves(&encoded.collect::<Vec<_>>())
}

pub(super) fn root(leaves: Vec<Hash>) -> Hash {
    let mut tree = Frontier::<ContentHash>::default();
    tree.extend(leaves, |_, _, _| ());
    tree.root()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::{Change, MapStore};

    #[test]
    fn incremental_tally_matches_recomputed() -> Result<(), StoreFault> {
        let mut random = blake3::Hasher::new().update(b"seed").finalize_xof();
        let (mut store, mut following) = (MapStore::default(), ChunkHasher::default());
        for round in 0..120 {
            let change = |_| {
                let mut drawn = [0; 4];
                random.fill(&mut drawn);
                let [set, member, value, table] = drawn;
                let table = if table < 128 {
                    Table::Members
                } else {
                    Table::Outbox
                };
                Change {
                    table,
                    key: vec![set % 16, member],
                    value: (value > 100).then(|| vec![value]),
                }
            };
            let changes = Changes {
                rows: (0..if round % 10 == 0 { 3_000 } else { 30 })
                    .map(change)
                    .collect(),
            };
            following.mark_stale(&changes);
            store.commit(changes);
            following.advance(&store, round % 9)?;
            let (mut followed, mut fresh) = (following.clone(), ChunkHasher::default());
            followed.advance(&store, usize::MAX)?;
            fresh.advance(&store, usize::MAX)?;
            assert_eq!(followed.chunks, fresh.chunks, "round {round}");
            assert_eq!(fresh.behind(), Some(0));
        }
        assert!(
            following.chunks.len() > ChunkHasher::default().chunks.len() + 8,
            "the tables were cut"
        );
        Ok(())
    }
}

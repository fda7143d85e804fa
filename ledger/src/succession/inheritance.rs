//! The tree over all rows that a log leaves to its successor.
//!
//! Its leaves are the roots of the non-empty [chunks](super::chunks), then the
//! [picked](super::picked) rows, each ordered by table number and key. Like each chunk, it has the
//! shape of RFC 6962.

use proofline_proto::v1;

use super::chunks::{self, ChunkHasher, TableKey};
use super::picked;
use crate::crypto::hash::{ContentHash, Hash, TreeHash as _};
use crate::storage::store::{Change, Store, StoreFault, Table};

/// The rows that the next log inherits from a log's final state.
#[derive(Debug)]
pub struct Inheritance {
    chunks: Vec<TableKey>,
    picked: Vec<(TableKey, Vec<u8>)>,
    leaves: Vec<Hash>,
    rows: u64,
}

impl Inheritance {
    /// Hashes what `tally` has not hashed yet, and picks the rest.
    pub fn load(store: &impl Store, mut tally: ChunkHasher) -> Result<Self, StoreFault> {
        tally.advance(store, usize::MAX)?;
        let picked: Vec<_> = picked::rows(store)?.into_iter().collect();
        let rows = tally.chunks.values().map(|(_, rows)| rows).sum::<u64>() + picked.len() as u64;

        let filled = tally.chunks.into_iter().filter(|(_, (_, rows))| *rows > 0);
        let (chunks, mut leaves): (Vec<_>, Vec<_>) =
            filled.map(|(start, (root, _))| (start, root)).unzip();
        for batch in picked.chunks(1_024) {
            leaves.extend(chunks::leaves(
                batch
                    .iter()
                    .map(|((table, key), value)| (*table, &key[..], &value[..])),
            ));
        }

        Ok(Self {
            chunks,
            picked,
            leaves,
            rows,
        })
    }

    /// Returns the root that the successor's genesis names.
    pub fn root(&self) -> Hash {
        chunks::root(self.leaves.clone())
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Proves at most `limit` rows of a table, from a key on.
    pub fn prove(
        &self,
        store: &impl Store,
        table: Table,
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<v1::InheritedRow>, StoreFault> {
        let top = Levels::over(self.leaves.clone());
        let first = (table, from.to_vec());
        let row = |key: Vec<u8>, value: Vec<u8>| v1::InheritedRow {
            table: table.name().to_owned(),
            key,
            value,
            ..Default::default()
        };

        let mut found = Vec::new();
        let skipped = self
            .chunks
            .partition_point(|start| *start <= first)
            .saturating_sub(1);
        for (at, start) in self
            .chunks
            .iter()
            .enumerate()
            .skip(skipped)
            .filter(|(_, start)| start.0 == table)
        {
            let (rows, _) = chunks::chunk(store, start)?;
            let chunk = Levels::over(chunks::leaves(
                rows.iter()
                    .map(|stored| (table, &stored.key[..], &stored.value[..])),
            ));

            let wanted = rows
                .into_iter()
                .enumerate()
                .filter(|(_, stored)| stored.key[..] >= *from);
            found.extend(wanted.map(|(offset, stored)| {
                top.climb(at, chunk.climb(offset, row(stored.key, stored.value)))
            }));
            if found.len() >= limit {
                break;
            }
        }

        let picked = (self.chunks.len()..)
            .zip(&self.picked)
            .filter(|(_, (table_key, _))| table_key.0 == table && *table_key >= first);
        found.extend(
            picked
                .take(limit)
                .map(|(at, ((_, key), value))| top.climb(at, row(key.clone(), value.clone()))),
        );

        found.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        found.truncate(limit);
        Ok(found)
    }

    /// Returns the rows to copy. The successor writes its own head, with the counters.
    pub(super) fn into_picked(self) -> impl Iterator<Item = Change> {
        let rows = self.picked.into_iter().map(|((table, key), value)| Change {
            table,
            key,
            value: Some(value),
        });
        rows.filter(|row| row.table != Table::Head)
    }
}

/// Every node of a tree, from the leaves up.
struct Levels(Vec<Vec<Hash>>);

impl Levels {
    fn over(leaves: Vec<Hash>) -> Self {
        let join = |pair: &[Hash]| {
            pair.iter()
                .copied()
                .reduce(|left, right| ContentHash::node(&left, &right))
        };
        let above = |level: &Vec<Hash>| {
            (level.len() > 1).then(|| level.chunks(2).filter_map(join).collect())
        };
        Self(std::iter::successors(Some(leaves), above).collect())
    }

    /// Extends the path of a row from the leaf `at` to the root.
    fn climb(&self, at: usize, mut row: v1::InheritedRow) -> v1::InheritedRow {
        for (height, level) in self.0.iter().enumerate() {
            let here = at >> height;
            if let Some(sibling) = level.get(here ^ 1) {
                row.left |= u64::from(here % 2 == 1) << row.path.len();
                row.path.push(sibling.0.to_vec());
            }
        }
        row
    }
}

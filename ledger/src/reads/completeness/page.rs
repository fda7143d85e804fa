//! Builds and proves one page of a lineage result.

use std::collections::BTreeMap;

use proofline_proto::v1;
use prost::bytes::Bytes;
use v1::entry_core::Body;

use super::list::KeyList;
use super::map;
use crate::crypto::hash::Hash;
use crate::entry;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::Key;
use crate::reads::batch_proof::BatchTree;
use crate::reads::log_proof::LogTree;
use crate::storage::store::{Store, StoreFault};

/// Approximate size limit of a page, including its proofs.
const BYTES_MAX: usize = 1 << 20;
/// Overhead per entry, range and index: paths, statements and framing.
const ENTRY_FRAME: usize = 1_024;
const RANGE_FRAME: usize = 2_048;
const INDEX_BYTES: usize = 8;

/// A key's list as summarized in the map.
#[derive(Clone, Debug)]
pub(super) struct ListSummary {
    pub(super) key: Key,
    pub(super) hash: Hash,
    pub(super) count: u64,
    pub(super) root: Hash,
}

/// A page that is being filled.
pub(super) struct PageBuilder {
    entries: BTreeMap<u64, Bytes>,
    ranges: Vec<v1::KeyRange>,
    open: Option<v1::KeyRange>,
    counted: usize,
    counted_max: usize,
    bytes: usize,
}

impl PageBuilder {
    pub(super) fn new(entries: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            ranges: Vec::new(),
            open: None,
            counted: 0,
            counted_max: entries.max(1),
            bytes: 0,
        }
    }

    /// Returns whether the page has reached its count or byte limit. An empty page is never full.
    pub(super) fn is_full(&self) -> bool {
        self.counted >= self.counted_max || self.bytes >= BYTES_MAX
    }

    /// Adds an entry to the page.
    pub(super) fn add(&mut self, index: u64, entry: Bytes) {
        self.bytes += entry.len() + ENTRY_FRAME;
        self.entries.insert(index, entry);
    }

    /// Counts a result entry towards the page limit.
    pub(super) fn count_entry(&mut self) {
        self.counted += 1;
    }

    /// Starts a range of a list at a position, with the map proof for its key.
    pub(super) fn begin_range(
        &mut self,
        store: &impl Store,
        summary: &ListSummary,
        from: u64,
    ) -> Result<(), StoreFault> {
        let proof = map::prove(store, &summary.hash)?;
        let other = proof.leaf.filter(|leaf| leaf.key != summary.hash);

        self.bytes += RANGE_FRAME;
        self.open = Some(v1::KeyRange {
            key: Some(summary.key.message()),
            count: summary.count,
            root: if summary.count == 0 {
                Vec::new()
            } else {
                summary.root.0.to_vec()
            },
            map_path: proof.path.iter().map(|hash| hash.0.to_vec()).collect(),
            other_key: other.map(|leaf| leaf.key.0.to_vec()).unwrap_or_default(),
            other_value: other
                .map(|leaf| [&leaf.count.to_be_bytes()[..], &leaf.root.0].concat())
                .unwrap_or_default(),
            from,
            indexes: Vec::new(),
            range_path: Vec::new(),
        });
        Ok(())
    }

    /// Puts the next index of the list into the range.
    pub(super) fn list(&mut self, index: u64) {
        self.bytes += INDEX_BYTES;
        self.open
            .iter_mut()
            .for_each(|range| range.indexes.push(index));
    }

    /// Ends the range, and proves it.
    pub(super) fn end_range(
        &mut self,
        list: &mut KeyList<'_, impl Store>,
    ) -> Result<(), StoreFault> {
        let Some(mut range) = self.open.take() else {
            return Ok(());
        };
        if !range.indexes.is_empty() {
            let path = list.range_path(range.from, range.indexes.len() as u64)?;
            range.range_path = path.iter().map(|hash| hash.0.to_vec()).collect();
        }
        self.ranges.push(range);
        Ok(())
    }

    /// Proves the page's content under a checkpoint of `size` entries, and stores it in `frame`.
    pub(super) fn finish(
        self,
        store: &impl Store,
        size: TreeSize,
        frame: v1::LineagePage,
    ) -> Result<v1::LineagePage, StoreFault> {
        let indexes: Vec<EntryIndex> = self.entries.keys().copied().map(EntryIndex).collect();
        let path = LogTree::new(store, size).set_path(&indexes)?;
        let statements = statements(store, &self.entries)?;

        let entries = self
            .entries
            .into_iter()
            .map(|(index, entry)| v1::IndexedEntry { index, entry })
            .collect();
        let log_path = path.iter().map(|hash| hash.0.to_vec()).collect();
        Ok(v1::LineagePage {
            ranges: self.ranges,
            entries,
            log_path,
            statements,
            ..frame
        })
    }
}

/// Identifies a batch. Sorted by collector, lane, epoch and sequence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BatchId {
    collector: String,
    lane: u32,
    epoch: u64,
    sequence: u64,
}

/// Returns the signed batch statements for the events among `entries`, in batch id order.
fn statements(
    store: &impl Store,
    entries: &BTreeMap<u64, Bytes>,
) -> Result<Vec<v1::StatementPart>, StoreFault> {
    let mut batches: BTreeMap<BatchId, Vec<u64>> = BTreeMap::new();
    for entry in entries.values() {
        let Some(Body::Event(event)) = entry::parse(entry).and_then(|(_, core)| core.body) else {
            continue;
        };
        let Some(at) = event.at else { continue };
        let batch_id = BatchId {
            collector: at.collector_id,
            lane: at.lane,
            epoch: at.epoch,
            sequence: at.sequence,
        };
        batches.entry(batch_id).or_default().push(at.offset.into());
    }

    let part = |(batch_id, offsets): (BatchId, Vec<u64>)| {
        let BatchId {
            collector: collector_id,
            lane,
            epoch,
            sequence,
        } = batch_id;
        let mut batch = BatchTree::open(
            store,
            &v1::BatchPosition {
                collector_id,
                lane,
                epoch,
                sequence,
                ..v1::BatchPosition::default()
            },
        )?;

        let batch_path = batch
            .set_path(store, &offsets)?
            .iter()
            .map(|hash| hash.0.to_vec())
            .collect();
        Ok(v1::StatementPart {
            statement: Some(batch.statement),
            batch_path,
        })
    };

    batches.into_iter().map(part).collect()
}

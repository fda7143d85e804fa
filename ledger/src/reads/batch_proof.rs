//! Proves that events are in the batch that their collector signed.
//!
//! A large batch's row has the root of each group of its events, so a proof reads only the groups that it touches.

use std::collections::HashMap;

use proofline_proto::v1::{self, entry_core::Body};
use prost::bytes::Bytes;

use crate::crypto::hash::{ContentHash, Hash, TreeHash};
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, Epoch, Lane, Sequence};
use crate::reads::session_proof::path;
use crate::reads::set_proof::{Subtree, root_over, set_proof};
use crate::storage::key;
use crate::storage::row::{self, BATCH_GROUP_EVENTS, StatementRow};
use crate::storage::store::{Store, StoreFault, Table};

/// A batch's tree, which is read and hashed only as far as proofs need it.
#[derive(Debug)]
pub struct BatchTree {
    /// What the signature covers.
    pub statement: v1::BatchStatement,
    first_index: u64,
    /// How many leaves are read together. Without the roots of groups, that is all of them.
    read_together: u64,
    /// The roots that are known so far, by their first leaf and the number of leaves.
    roots: HashMap<(u64, u64), Hash>,
}

impl BatchTree {
    /// Reads the statement of a recorded event's batch, and none of its entries.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails, or lacks the statement.
    pub fn open(store: &impl Store, at: &v1::BatchPosition) -> Result<Self, StoreFault> {
        let key = key::statement(
            &at.collector_id,
            Lane(at.lane),
            Epoch(at.epoch),
            Sequence(at.sequence),
        );
        let damaged = || Table::Statements.damaged(&key);
        let row: StatementRow = row::read(store, Table::Statements, &key)?.ok_or_else(damaged)?;
        let statement = row.statement.ok_or_else(damaged)?;
        let count = u64::from(statement.event_count);

        // The row may have come in a snapshot, so its roots count only if they give the signed one.
        let groups = row::split(&row.group_roots).filter(|groups| {
            groups.len() as u64 == count.div_ceil(BATCH_GROUP_EVENTS)
                && root_over(groups).is_some_and(|root| root.0[..] == statement.events_root)
        });
        let spans = (0..count)
            .map(|group| group * BATCH_GROUP_EVENTS)
            .map(|first| (first, BATCH_GROUP_EVENTS.min(count.saturating_sub(first))));

        Ok(Self {
            statement,
            first_index: row.first_index,
            read_together: if groups.is_some() {
                BATCH_GROUP_EVENTS
            } else {
                count.max(1)
            },
            roots: spans.zip(groups.unwrap_or_default()).collect(),
        })
    }

    /// Returns the path of one event to the signed root, leaf side first.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails, or the batch has no such event.
    pub fn path(&mut self, store: &impl Store, offset: u32) -> Result<Vec<Hash>, StoreFault> {
        let offset = u64::from(offset);
        let mut span = Subtree {
            first: 0,
            count: self.count(),
        };
        if offset >= span.count {
            return Err(damaged(EntryIndex(self.first_index + offset)));
        }

        let mut path = Vec::new();
        while span.count > 1 {
            let (left, right) = span.split();
            let (next, sibling) = if offset < right.first {
                (left, right)
            } else {
                (right, left)
            };
            path.push(self.root(store, sibling)?);
            span = next;
        }
        path.reverse();
        Ok(path)
    }

    /// Returns the set proof from the events at the ascending `offsets` to the signed root.
    pub(crate) fn set_path(
        &mut self,
        store: &impl Store,
        offsets: &[u64],
    ) -> Result<Vec<Hash>, StoreFault> {
        set_proof(self.count(), offsets, &mut |span| self.root(store, span))
    }

    fn count(&self) -> u64 {
        self.statement.event_count.into()
    }

    fn root(&mut self, store: &impl Store, span: Subtree) -> Result<Hash, StoreFault> {
        let key = (span.first, span.count);
        if let Some(root) = self.roots.get(&key) {
            return Ok(*root);
        }

        if span.count > 1 {
            let (left, right) = span.split();
            let root = ContentHash::node(&self.root(store, left)?, &self.root(store, right)?);
            self.roots.insert(key, root);
            return Ok(root);
        }

        let first = span.first - span.first % self.read_together;
        let leaves = self.leaves(store, first, self.count().min(first + self.read_together))?;
        self.roots
            .extend((first..).map(|offset| (offset, 1)).zip(leaves));
        self.roots
            .get(&key)
            .copied()
            .ok_or_else(|| damaged(EntryIndex(self.first_index + span.first)))
    }

    fn leaves(&self, store: &impl Store, from: u64, to: u64) -> Result<Vec<Hash>, StoreFault> {
        let [first, end] = [from, to].map(|offset| EntryIndex(self.first_index + offset));
        let entries = entry::entries(store, first, end, usize::MAX)?;

        let leaves: Option<Vec<_>> = entries
            .into_iter()
            .map(|entry| event_leaf(entry.into()))
            .collect();
        leaves
            .filter(|leaves| leaves.len() as u64 == to - from)
            .ok_or_else(|| damaged(first))
    }
}

/// What a collector signed about a batch, with the leaves of its events.
#[derive(Clone, Debug)]
pub struct SignedBatch {
    /// What the signature covers.
    pub statement: v1::BatchStatement,
    leaves: Vec<Hash>,
}

impl SignedBatch {
    /// Finds the batch of a recorded event.
    ///
    /// # Errors
    /// [`StoreFault`] when the store fails, or lacks the statement of a batch whose events it has.
    pub fn find(store: &impl Store, at: &v1::BatchPosition) -> Result<Self, StoreFault> {
        let tree = BatchTree::open(store, at)?;
        Ok(Self {
            leaves: tree.leaves(store, 0, tree.count())?,
            statement: tree.statement,
        })
    }

    /// Returns the path of one event to the root that the collector signed, or `None` beyond the
    /// batch.
    pub fn path(&self, offset: u32) -> Option<Vec<Hash>> {
        path(&self.leaves, usize::try_from(offset).ok()?)
    }

    /// Returns the set proof from the events at the ascending `offsets` to the root that the
    /// collector signed.
    ///
    /// # Errors
    /// [`StoreFault`] when the batch has fewer events than its statement says.
    pub fn set_path(&self, offsets: &[u64]) -> Result<Vec<Hash>, StoreFault> {
        let damaged = || Table::Statements.damaged(self.statement.collector_id.as_bytes());

        set_proof(self.leaves.len() as u64, offsets, &mut |span: Subtree| {
            let first = usize::try_from(span.first).ok();
            let count = usize::try_from(span.count).ok();
            let leaves = first
                .zip(count)
                .and_then(|(first, count)| self.leaves.get(first..first.checked_add(count)?));
            leaves.and_then(root_over).ok_or_else(damaged)
        })
    }
}

/// Returns the batch leaf of an entry that came in a batch.
fn event_leaf(entry: Bytes) -> Option<Hash> {
    // Avoid copying the event: a page may need many thousands of leaves.
    match v1::EntryCore::from_entry(entry).ok()?.body? {
        Body::Event(event) => Some(ContentHash::leaf(&event.event)),
        Body::Rejection(rejection) => Hash::from_slice(&rejection.event_leaf),
        Body::Genesis(_)
        | Body::Command(_)
        | Body::Equivocation(_)
        | Body::LaneOpened(_)
        | Body::LaneClosed(_)
        | Body::Containment(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::ErasureDeferred(_)
        | Body::ErasureCarriedOut(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => None,
    }
}

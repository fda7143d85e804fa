//! Postings for the key index: the keys that entries carry, collected during apply or read back
//! from the entries.
//!
//! Invariant: both sources yield the same postings. Those collected during apply wait in a bounded
//! queue for the indexer; an indexer that lags further reads the entries.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use foldhash::{HashMap, HashMapExt as _, fast::RandomState};
use indexmap::IndexMap;
use proofline_proto::v1::{self, Dimension};
use prost::bytes::Bytes;

use crate::crypto::hash::{Hash, encode_map_key, is_encoded_key, map_keys};
use crate::entry::{self, damaged};
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::{ParsedEntry, Value, carried_by, carried_by_event};
use crate::index::entry_kinds::{kind_of_other, kinds_from, kinds_of_event, write_activity};
use crate::storage::store::{Store, StoreFault};

/// Maximum entries per indexing step.
const STEP_ENTRIES: u64 = 20_000;
/// Approximate limit on postings per step; one entry can carry hundreds of keys.
const STEP_POSTINGS: usize = 250_000;
/// Entries per read.
const READ_ENTRIES: usize = 256;
/// Entries per read when searching for an entry that has a key.
const LOOK_ENTRIES: u64 = 16;
/// Approximate memory limit of the queue of postings to index; the oldest are evicted first.
const QUEUE_BYTES_MAX: usize = 12 << 20;
/// Memory overhead per key and per apply.
const KEY_BYTES: usize = 96;
const APPLY_BYTES: usize = 320;
/// Upper bound on the number of dimensions. As many kinds have a cached list; the others are rare.
const DIMENSIONS: usize = 16;

/// Postings for a run of consecutive entries. Each key is stored in its encoded form, whose hash is
/// its position in the map.
#[derive(Clone, Debug, Default)]
pub struct KeyPostings {
    first: TreeSize,
    end: TreeSize,
    /// For each key, the ascending offsets from `first` of the entries that carry it.
    lists: IndexMap<Box<[u8]>, Vec<u32>, RandomState>,
    /// For each dimension and then for each kind, the most recently used list. Adjacent entries
    /// share most of their keys.
    last: [usize; 2 * DIMENSIONS],
    spelled: Vec<u8>,
    activity: String,
    postings: usize,
    bytes: usize,
}

impl KeyPostings {
    fn from(first: TreeSize) -> Self {
        Self {
            first,
            end: first,
            bytes: APPLY_BYTES,
            ..Self::default()
        }
    }

    /// Adds the keys of `core`, which must be the next entry.
    pub(crate) fn add(&mut self, core: &v1::EntryCore, event: Option<&v1::Event>) {
        let offset = self.enter(EntryIndex(core.index));
        carried_by(core, event, |dimension, tenant, value| {
            self.post(dimension, tenant, value, offset)
        });
    }

    /// Like `add`, for an event entry given by its parts.
    pub(crate) fn add_event(
        &mut self,
        index: EntryIndex,
        event: &v1::Event,
        collector: &str,
        decision: &v1::Decision,
    ) {
        let offset = self.enter(index);
        carried_by_event(
            event,
            collector,
            Some(decision),
            |dimension, tenant, value| self.post(dimension, tenant, value, offset),
        );
    }

    /// Adds the keys of the last entry that begin with apply version 3.
    pub(crate) fn add_kinds(&mut self, core: &v1::EntryCore, event: Option<&v1::Event>) {
        let index = EntryIndex(core.index);
        if let Some((event, decision)) = event.zip(core.decision.as_ref()) {
            self.add_event_kinds(index, event, decision);
        } else if let Some((tenant, kind)) = kind_of_other(core) {
            let offset = self.enter(index);
            self.post_kind(&tenant, kind, offset);
        }
    }

    /// Like `add_kinds`, for an event entry given by its parts.
    pub(crate) fn add_event_kinds(
        &mut self,
        index: EntryIndex,
        event: &v1::Event,
        decision: &v1::Decision,
    ) {
        let offset = self.enter(index);
        kinds_of_event(event, decision)
            .iter()
            .for_each(|kind| self.post_kind(&event.tenant_id, kind, offset));

        let mut activity = std::mem::take(&mut self.activity);
        write_activity(event, decision, &mut activity);
        self.post(
            Dimension::Activity,
            &event.tenant_id,
            activity.as_str().into(),
            offset,
        );
        self.activity = activity;
    }

    /// Extends the run to `index` and returns its offset from the first entry.
    fn enter(&mut self, index: EntryIndex) -> u32 {
        if self.first == self.end {
            self.first = TreeSize(index.0);
        }
        self.end = TreeSize(index.0 + 1);
        u32::try_from(index.0.saturating_sub(self.first.0)).unwrap_or(u32::MAX)
    }

    fn post(&mut self, dimension: Dimension, tenant: &str, value: Value<'_>, offset: u32) {
        self.post_cached(dimension as usize, dimension, tenant, value, offset);
    }

    fn post_kind(&mut self, tenant: &str, kind: v1::EntryKind, offset: u32) {
        self.post_cached(
            DIMENSIONS + kind as usize,
            Dimension::Kind,
            tenant,
            kind.label().into(),
            offset,
        );
    }

    fn post_cached(
        &mut self,
        slot: usize,
        dimension: Dimension,
        tenant: &str,
        value: Value<'_>,
        offset: u32,
    ) {
        let is_same_key = |list_index: &usize| {
            self.lists
                .get_index(*list_index)
                .is_some_and(|(key, _)| is_encoded_key(dimension, tenant, value.pieces(), key))
        };
        let list_index = self
            .last
            .get(slot)
            .copied()
            .filter(is_same_key)
            .unwrap_or_else(|| self.list_of(dimension, tenant, value));

        self.last
            .get_mut(slot)
            .into_iter()
            .for_each(|last| *last = list_index);

        // An entry may name a key more than once.
        if let Some((_, list)) = self
            .lists
            .get_index_mut(list_index)
            .filter(|(_, list)| list.last() != Some(&offset))
        {
            list.push(offset);
            self.postings += 1;
            self.bytes += size_of::<u32>();
        }
    }

    /// Returns the index of a key's list, creating the list if needed.
    fn list_of(&mut self, dimension: Dimension, tenant: &str, value: Value<'_>) -> usize {
        self.spelled.clear();
        encode_map_key(dimension, tenant, value.pieces(), &mut self.spelled);
        self.lists
            .get_index_of(self.spelled.as_slice())
            .unwrap_or_else(|| {
                self.bytes += KEY_BYTES + self.spelled.len();
                self.lists
                    .insert_full(self.spelled.as_slice().into(), Vec::new())
                    .0
            })
    }

    /// Takes the postings collected so far, if any, and starts a new run after them.
    pub(crate) fn take(&mut self) -> Option<Self> {
        if self.first == self.end {
            return None;
        }
        let next = Self::from(self.end);
        Some(std::mem::replace(self, next))
    }
}

/// A queue of postings collected during apply and not yet indexed. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RecentKeys(Arc<Mutex<PostingsQueue>>);

#[derive(Debug, Default)]
struct PostingsQueue {
    /// In log order.
    found: VecDeque<KeyPostings>,
    bytes: usize,
}

impl RecentKeys {
    /// Enqueues the postings of an apply, evicting the oldest when over the memory limit.
    pub fn push(&self, found: KeyPostings) {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queue.bytes += found.bytes;
        queue.found.push_back(found);
        while queue.bytes > QUEUE_BYTES_MAX {
            queue.pop();
        }
    }

    /// Dequeues the run that starts at `next` and ends at or before `to`.
    fn take(&self, next: TreeSize, to: TreeSize) -> Option<KeyPostings> {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while queue.found.front().is_some_and(|run| run.first < next) {
            queue.pop();
        }
        if queue
            .found
            .front()
            .is_some_and(|run| run.first == next && run.end <= to)
        {
            queue.pop()
        } else {
            None
        }
    }

    /// Returns the start of the first queued run after `next`.
    fn first_start_after(&self, next: TreeSize) -> Option<TreeSize> {
        let queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queue
            .found
            .iter()
            .map(|run| run.first)
            .find(|first| *first > next)
    }
}

impl PostingsQueue {
    fn pop(&mut self) -> Option<KeyPostings> {
        let oldest = self.found.pop_front()?;
        self.bytes = self.bytes.saturating_sub(oldest.bytes);
        Some(oldest)
    }
}

/// The postings of one key.
pub(crate) struct PostingList {
    pub(crate) key: Hash,
    /// Ascending.
    pub(crate) indexes: Vec<u64>,
}

/// Collects the postings of the entries starting at `from`. Also returns where it stopped: at `to`,
/// or earlier at a step limit.
pub(crate) fn collect_postings(
    store: &impl Store,
    recent: &RecentKeys,
    from: TreeSize,
    to: TreeSize,
) -> Result<(Vec<PostingList>, TreeSize), StoreFault> {
    let mut lists: HashMap<Box<[u8]>, Vec<u64>> = HashMap::new();
    let mut next = from;
    let mut postings = 0;
    while next < to && next.0 - from.0 < STEP_ENTRIES && postings < STEP_POSTINGS {
        let found = match recent.take(next, to) {
            Some(found) => found,
            None => read(
                store,
                next,
                recent
                    .first_start_after(next)
                    .map_or(to, |begin| begin.min(to)),
            )?,
        };

        for (key, list) in found.lists {
            lists.entry(key).or_default().extend(
                list.into_iter()
                    .map(|offset| found.first.0 + u64::from(offset)),
            );
        }
        postings += found.postings;
        next = found.end;
    }

    let (keys, lists): (Vec<_>, Vec<_>) = lists.into_iter().unzip();
    let lists = map_keys(&keys).into_iter().zip(lists);
    let lists = lists.map(|(key, indexes)| PostingList { key, indexes });
    Ok((lists.collect(), next))
}

/// Reads one batch of entries starting at `next` and collects their postings.
fn read(store: &impl Store, next: TreeSize, to: TreeSize) -> Result<KeyPostings, StoreFault> {
    let mut found = KeyPostings::from(next);
    let kinds_from = kinds_from(store)?;

    for entry in entry::entries(store, EntryIndex(next.0), EntryIndex(to.0), READ_ENTRIES)? {
        let carrier = ParsedEntry::parse(Bytes::from(entry))
            .filter(|carrier| carrier.core.index == found.end.0);
        let carrier = carrier.ok_or_else(|| damaged(EntryIndex(found.end.0)))?;
        found.add(&carrier.core, carrier.event.as_ref());
        if carrier.core.index >= kinds_from {
            found.add_kinds(&carrier.core, carrier.event.as_ref());
        }
    }

    if found.end == next {
        Err(damaged(EntryIndex(next.0)))
    } else {
        Ok(found)
    }
}

/// Returns whether any entry between two sizes carries a key. Usually one of the first does, or
/// none.
pub(crate) fn carries_keys(
    store: &impl Store,
    from: TreeSize,
    to: TreeSize,
) -> Result<bool, StoreFault> {
    let mut next = from;
    while next < to {
        let found = read(store, next, TreeSize(to.0.min(next.0 + LOOK_ENTRIES)))?;
        if !found.lists.is_empty() {
            return Ok(true);
        }
        next = found.end;
    }
    Ok(false)
}

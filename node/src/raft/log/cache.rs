//! An in-memory cache of the newest entries, so that replication and apply do not read back what
//! was just written.
//!
//! A ring buffer that readers load without a lock, with a single writer. Invariant: a cached entry
//! is an entry of the log; on a cache miss the reader queries the database.

use std::sync::Arc;

use arc_swap::ArcSwapOption;

use crate::raft_types::{Entry, EntryPayload};

const SLOTS: u64 = 1024;
/// Payload bytes that the ring keeps at most, unless a single entry is larger.
const BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(super) struct EntryCache {
    slots: Arc<[ArcSwapOption<Entry>]>,
}

impl EntryCache {
    pub(super) fn new() -> Self {
        Self {
            slots: (0..SLOTS).map(|_| ArcSwapOption::empty()).collect(),
        }
    }

    /// Returns the entry at `index`, if it is cached.
    pub(super) fn entry(&self, index: u64) -> Option<Arc<Entry>> {
        self.slot(index)?
            .load_full()
            .filter(|entry| entry.log_id.index == index)
    }

    fn slot(&self, index: u64) -> Option<&ArcSwapOption<Entry>> {
        self.slots.get(usize::try_from(index % SLOTS).ok()?)
    }

    fn replace(&self, index: u64, entry: Option<Arc<Entry>>) {
        if let Some(slot) = self.slot(index) {
            slot.store(entry);
        }
    }
}

/// The only writer of an [`EntryCache`]. The cache holds the entries `oldest..next`.
#[derive(Debug)]
pub(super) struct EntryCacheWriter {
    recent: EntryCache,
    oldest: u64,
    next: u64,
    bytes: usize,
}

impl EntryCacheWriter {
    pub(super) fn new(recent: EntryCache) -> Self {
        Self {
            recent,
            oldest: 0,
            next: 0,
            bytes: 0,
        }
    }

    /// Adds the entry after the newest one; a gap clears the cache first.
    pub(super) fn push(&mut self, entry: Entry) {
        let index = entry.log_id.index;
        if index != self.next {
            self.clear();
            self.oldest = index;
            self.next = index;
        }
        self.bytes = self.bytes.saturating_add(payload_bytes(&entry));
        self.next = index.saturating_add(1);
        while self.next - self.oldest > SLOTS || (self.bytes > BYTES_MAX && self.oldest < index) {
            self.drop_entry(self.oldest);
            self.oldest += 1;
        }
        self.recent.replace(index, Some(Arc::new(entry)));
    }

    /// Evicts `since` and everything after it.
    pub(super) fn truncate(&mut self, since: u64) {
        let since = since.max(self.oldest);
        (since..self.next).for_each(|index| self.drop_entry(index));
        self.next = self.next.min(since);
    }

    pub(super) fn clear(&mut self) {
        self.truncate(0);
    }

    fn drop_entry(&mut self, index: u64) {
        if let Some(entry) = self.recent.entry(index) {
            self.bytes = self.bytes.saturating_sub(payload_bytes(&entry));
            self.recent.replace(index, None);
        }
    }
}

/// Returns how many bytes of payload an entry carries.
pub(super) fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(group) => group.bytes().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::raft_types::{Group, LogId, leader_id};

    fn entry(index: u64, bytes: usize) -> Entry {
        let log_id = LogId::new(leader_id(1, 1), index);
        Entry {
            log_id,
            payload: EntryPayload::Normal(Group::new(Bytes::from(vec![0; bytes]))),
        }
    }

    fn filled(entries: impl Iterator<Item = Entry>) -> (EntryCache, EntryCacheWriter) {
        let recent = EntryCache::new();
        let mut writer = EntryCacheWriter::new(recent.clone());
        entries.for_each(|entry| writer.push(entry));
        (recent, writer)
    }

    fn held(recent: &EntryCache) -> Vec<u64> {
        (0..4 * SLOTS)
            .filter(|index| recent.entry(*index).is_some())
            .collect()
    }

    #[test]
    fn cache_respects_the_slot_limit() {
        let (recent, _) = filled((0..SLOTS + 10).map(|index| entry(index, 1)));
        assert_eq!(held(&recent), (10..SLOTS + 10).collect::<Vec<_>>());
    }

    #[test]
    fn cache_respects_the_byte_limit() {
        let (recent, _) = filled((0..10).map(|index| entry(index, BYTES_MAX / 4)));
        assert_eq!(held(&recent), vec![6, 7, 8, 9]);
    }

    #[test]
    fn one_entry_stays_even_when_it_is_too_large() {
        let (recent, _) = filled((0..3).map(|index| entry(index, BYTES_MAX * 2)));
        assert_eq!(held(&recent), vec![2]);
    }

    #[test]
    fn truncated_entries_are_gone_and_can_be_replaced() {
        let (recent, mut writer) = filled((0..10).map(|index| entry(index, 1)));
        writer.truncate(6);
        writer.push(entry(6, 2));
        assert_eq!(held(&recent), (0..7).collect::<Vec<_>>());
        assert_eq!(payload_bytes(&recent.entry(6).unwrap()), 2);
    }

    #[test]
    fn cleared_ring_resumes_at_the_log_position() {
        let (recent, mut writer) = filled((0..10).map(|index| entry(index, 1)));
        writer.clear();
        writer.push(entry(10, 1));
        assert_eq!(held(&recent), vec![10]);
    }

    #[test]
    fn gap_empties_the_ring() {
        let (recent, mut writer) = filled((0..10).map(|index| entry(index, 1)));
        writer.push(entry(21, 1));
        assert_eq!(held(&recent), vec![21]);
        assert_eq!(writer.bytes, 1);
    }
}

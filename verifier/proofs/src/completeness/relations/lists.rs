//! The parts of key lists that verified pages have proven, over all logs, with their entries.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use proofline_proto::{logs, v1};
use prost::bytes::Bytes;

use crate::completeness::answer::VerifiedPage;
use crate::completeness::key::EntryKey;
use crate::completeness::links::{CallPart, EventLinks, Key, KeyInterner};
use crate::completeness::page_entries::AnswerEntry;
use crate::entry::{LogEntry, continued_by};
use crate::hash::{LogHash, TreeHash};
use crate::trust::VerifiedCheckpoint;

/// What a reader knows of the key lists.
#[derive(Clone, Debug, Default)]
pub struct ProvenLists {
    lists: BTreeMap<EntryKey, ProvenList>,
    /// The keys of the part that has not had its last page yet.
    unfinished: BTreeSet<EntryKey>,
    /// `None` for an entry that is no event.
    links: BTreeMap<u64, Option<EventLinks>>,
    /// The entries that were not taken yet.
    exact: BTreeMap<u64, Bytes>,
    interner: KeyInterner,
    links_from: Option<u64>,
    /// The first entry of each session that the pages have it of.
    beginnings: BTreeMap<Key, u64>,
    /// The positions that reports have stated, by the first report of their call.
    call_positions: BTreeMap<u64, u64>,
    /// The size of each log that ended in a loss.
    pub(super) losses: BTreeSet<u64>,
    /// Those of them beyond which a checkpoint shows entries.
    pub(super) proven_losses: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default)]
struct ProvenList {
    indexes: BTreeSet<u64>,
    /// The windows in which those are all, ordered by their starts.
    windows: Vec<Range<u64>>,
}

impl ProvenLists {
    /// Adds a page that was verified under `checkpoint`. The pages of an answer come in order.
    pub fn add(
        &mut self,
        page: &v1::LineagePage,
        verified: &VerifiedPage,
        checkpoint: &VerifiedCheckpoint,
    ) {
        for AnswerEntry { entry, .. } in verified.found.iter().chain(&verified.beside) {
            let position = page
                .entries
                .binary_search_by_key(&entry.index.0, |it| it.index);
            if let Some(exact) = position
                .ok()
                .and_then(|position| page.entries.get(position))
            {
                self.add_entry(entry, &exact.entry);
            }
        }

        let Some(question) = &page.question else {
            return;
        };
        let mut window = question.from_index..question.to_index;
        if page.number == 0 {
            self.unfinished.clear();
        }
        for range in &page.ranges {
            let Some(key) = range.key.as_ref().and_then(EntryKey::parse) else {
                continue;
            };
            let list = self.lists.entry(key.clone()).or_default();
            list.indexes
                .extend(range.indexes.iter().filter(|index| window.contains(index)));
            self.unfinished.insert(key);
        }
        if !page.last {
            return;
        }

        // No entry lies between the end of a log and the genesis of the next.
        if let Some(end) = checkpoint
            .end
            .filter(|end| window.end >= end.window_end(true))
        {
            window.end = logs::first(checkpoint.log() + 1);
            self.losses.extend(end.is_loss().then(|| end.size().0));
            self.proven_losses.extend(end.lost_from());
        }
        for key in std::mem::take(&mut self.unfinished) {
            let windows = &mut self.lists.entry(key).or_default().windows;
            windows.push(window.clone());
            windows.sort_by_key(|window| window.start);
        }
    }

    /// Learns from a proven state commitment since when events carry link keys.
    pub fn add_commitment(&mut self, entry: &LogEntry) {
        if let v1::entry_core::Body::StateCommitment(commitment) = &entry.body {
            self.links_from = self.links_from.or(commitment.links_from);
        }
    }

    /// Returns the index from which events carry link keys; `u64::MAX` if nothing shows one.
    pub fn links_from(&self) -> u64 {
        self.links_from.unwrap_or(u64::MAX)
    }

    /// Returns the known indexes of a list in a window.
    pub fn indexes(
        &self,
        key: &EntryKey,
        window: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = u64> + use<'_> {
        let list = self.lists.get(key).filter(|_| !window.is_empty());
        list.map(|list| list.indexes.range(window))
            .into_iter()
            .flatten()
            .copied()
    }

    /// Returns the parts of a window in which a list is not proven.
    pub fn gaps(&self, key: &EntryKey, window: Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        let mut next = window.start;
        for proven in self.lists.get(key).iter().flat_map(|list| &list.windows) {
            gaps.push(next..proven.start.min(window.end));
            next = next.max(proven.end);
        }

        gaps.push(next..window.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    /// Returns the entries of a window that were not taken, in log order.
    pub fn entries(&self, window: Range<u64>) -> impl Iterator<Item = (LogEntry, &Bytes)> {
        self.exact
            .range(window)
            .map(|(_, exact)| (parse(exact), exact))
    }

    /// Takes an entry out, to free its memory. Walks still know its links.
    pub fn take(&mut self, index: u64) -> Option<(AnswerEntry, Bytes)> {
        let exact = self.exact.remove(&index)?;
        Some((
            AnswerEntry {
                entry: parse(&exact),
                leaf: LogHash::leaf(&exact),
            },
            exact,
        ))
    }

    /// Frees the links of the entries that were taken, for a reader that will not walk.
    pub fn forget_taken(&mut self) {
        self.links.retain(|index, _| self.exact.contains_key(index));
        self.interner = KeyInterner::default();
        self.beginnings.clear();
    }

    /// Returns the log of a session's first entry; 0 for any other key, or without that entry.
    pub(super) fn first_log_of(&self, subject: &EntryKey) -> u32 {
        let first = self.beginnings.get(subject);
        first.map_or(0, |index| logs::log_of(*index))
    }

    pub(super) fn call_position(&self, first_report: u64) -> Option<u64> {
        self.call_positions.get(&first_report).copied()
    }

    pub(super) fn event(&self, index: u64) -> Option<&EventLinks> {
        self.links.get(&index)?.as_ref()
    }

    fn add_entry(&mut self, entry: &LogEntry, exact: &Bytes) {
        let index = entry.index.0;
        if self.links.contains_key(&index) {
            return;
        }
        self.add_commitment(entry);

        let links = EventLinks::from_entry(entry, &mut self.interner);
        let is_first_in_log = entry.session.as_ref().is_some_and(|it| it.position.0 == 0);
        if let Some(links) = links
            .as_ref()
            .filter(|_| is_first_in_log && continued_by(exact).is_none())
        {
            self.beginnings.insert(Key::clone(&links.session), index);
        }

        if let Some(CallPart::Report { first, .. }) = links.as_ref().and_then(|it| it.call.as_ref())
        {
            let relations = entry.decision.as_ref().and_then(|it| it.relations.as_ref());
            let position = relations.and_then(|it| it.call_position);
            self.call_positions.extend(position.map(|it| (*first, it)));
        }

        self.links.insert(index, links);
        self.exact.insert(index, exact.clone());
    }
}

fn parse(exact: &[u8]) -> LogEntry {
    LogEntry::parse(exact).expect("the entry was parsed when its page was verified")
}

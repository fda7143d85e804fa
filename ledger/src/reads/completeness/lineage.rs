//! Executes a lineage query over the key lists, page by page: docs/reference/formats.md, sections
//! 17.5 and 17.6.
//!
//! Invariants: a page is full before the next one starts, and holds everything needed to verify it.
//! Memory is bounded by the visited states plus one page.

use std::collections::{HashMap, HashSet, VecDeque};

use proofline_proto::v1;
use prost::bytes::Bytes;
use thiserror::Error;
use v1::{Dimension, LineageDirection};

use super::commitment::CommitmentAt;
use super::list::KeyList;
use super::page::{ListSummary, PageBuilder};
use super::reach::resolve;
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, TreeSize};
use crate::index::entry_keys::{EdgeKind, Key, ParsedEntry};
use crate::index::query::{QuestionProblem, check_question};
use crate::limits::lineage_states_max;
use crate::reads::listing;
use crate::storage::store::{Store, StoreFault};

/// List positions scanned between cancellation checks.
const CANCEL_CHECK_INTERVAL: usize = 1_024;

/// Why a lineage query failed.
#[derive(Debug, Error)]
pub enum LineageFault {
    /// The query is invalid.
    #[error(transparent)]
    Question(#[from] QuestionProblem),
    /// The query has keys, but there is no state commitment to serve it from.
    #[error("no state commitment is published here yet: the ledger may have no events")]
    NothingCommitted,
    /// The query reaches more keys than one result can hold.
    #[error(
        "the query reaches more than {} keys: narrow it by depth, kinds or time",
        lineage_states_max()
    )]
    TooWide,
    /// The caller cancelled the query.
    #[error("the page was cancelled")]
    Stopped,
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// The checkpoint and commitment that a result is proven against. The store must not change during
/// the query.
#[derive(Clone, Debug)]
pub struct LineageBasis {
    /// The published checkpoint, as a signed note.
    pub note: Vec<u8>,
    /// Entries that it covers.
    pub size: TreeSize,
    /// The commitment whose map the stored rows represent. The checkpoint covers it.
    pub commitment: Option<CommitmentAt>,
    /// Entries of one page, at least 1.
    pub page_entries: usize,
}

/// A graph node and the direction to traverse from it.
#[derive(Clone, Debug)]
struct TraversalState {
    key: Key,
    direction: LineageDirection,
}

/// A cursor over one list of a traversal state.
struct ListCursor<'a, S> {
    list: KeyList<'a, S>,
    listed: ListSummary,
    /// The node whose list it is.
    node: Key,
    leads: EdgeKind,
    direction: LineageDirection,
    /// The depth of the nodes that it leads to; `None` if beyond the query's depth.
    next_distance: Option<u32>,
    /// The list was already emitted, on this page or an earlier one.
    was_given: bool,
    next: u64,
    end: u64,
}

/// A lineage query in progress.
pub struct Lineage<'a, S> {
    store: &'a S,
    under: LineageBasis,
    question: v1::LineageQuestion,
    /// States still to visit, with their depths.
    queue: VecDeque<(TraversalState, u32)>,
    reached: HashSet<(Hash, LineageDirection)>,
    lists_given: HashSet<Hash>,
    /// A bitmap of the entries already emitted.
    entries_given: HashMap<u64, u64>,
    /// The remaining lists of the current state, including the one being read.
    lists: VecDeque<ListCursor<'a, S>>,
    /// The next index of a query without keys.
    dense: Option<u64>,
    number: u64,
    is_done: bool,
    /// Positions scanned since the last cancellation check.
    looked: usize,
}

impl<'a, S: Store> Lineage<'a, S> {
    /// Starts a query.
    ///
    /// # Errors
    /// [`LineageFault`] if the query is invalid, or there is nothing to serve it from.
    pub fn begin(
        store: &'a S,
        question: v1::LineageQuestion,
        basis: LineageBasis,
    ) -> Result<Self, LineageFault> {
        check_question(&question)?;

        let by_key = !question.starts.is_empty();
        let basis = LineageBasis {
            commitment: basis.commitment.filter(|_| by_key),
            ..basis
        };
        let covered = match basis.commitment {
            Some(commitment) => commitment.size,
            None if by_key => return Err(LineageFault::NothingCommitted),
            None => basis.size,
        };
        let question = resolve(store, question, covered)??;

        let mut lineage = Self {
            store,
            under: basis,
            queue: VecDeque::new(),
            reached: HashSet::new(),
            lists_given: HashSet::new(),
            entries_given: HashMap::new(),
            lists: VecDeque::new(),
            dense: (!by_key).then_some(question.from_index),
            number: 0,
            is_done: false,
            looked: 0,
            question,
        };
        lineage.start()?;
        Ok(lineage)
    }

    /// Returns the query with its times resolved to indexes.
    pub fn question(&self) -> &v1::LineageQuestion {
        &self.question
    }

    fn start(&mut self) -> Result<(), LineageFault> {
        let directions: &[LineageDirection] = match self.question.direction() {
            LineageDirection::Both => &[LineageDirection::Up, LineageDirection::Down],
            LineageDirection::Up => &[LineageDirection::Up],
            LineageDirection::Down => &[LineageDirection::Down],
            LineageDirection::Unspecified => &[LineageDirection::Unspecified],
        };
        let starts: Vec<Key> = self.question.starts.iter().map(Key::from_message).collect();
        for key in starts {
            for direction in directions {
                self.reach(
                    TraversalState {
                        key: key.clone(),
                        direction: *direction,
                    },
                    0,
                )?;
            }
        }
        Ok(())
    }

    /// Returns the next page, or `None` after the last. Skipping entries that were already emitted
    /// can take long, so `should_continue` is polled for cancellation.
    ///
    /// # Errors
    /// [`LineageFault`] if the result is too wide, the query is cancelled, or the store fails. No
    /// further page follows.
    pub fn next_page(
        &mut self,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<Option<v1::LineagePage>, LineageFault> {
        if self.is_done {
            return Ok(None);
        }

        // If this page fails, the query stays done.
        self.is_done = true;
        let mut page = PageBuilder::new(self.under.page_entries);
        self.open(&mut page)?;
        let is_last = if self.dense.is_some() {
            self.fill_densely(&mut page)?
        } else {
            self.fill(&mut page, should_continue)?
        };

        let frame = v1::LineagePage {
            number: self.number,
            last: is_last,
            question: Some(self.question.clone()),
            checkpoint: self.under.note.clone(),
            commitment_index: self
                .under
                .commitment
                .map_or(0, |commitment| commitment.index.0),
            ..v1::LineagePage::default()
        };

        let made = page.finish(self.store, self.under.size, frame)?;
        self.number += 1;
        self.is_done = is_last;
        Ok(Some(made))
    }

    /// Adds the content that a page holds regardless of the lists.
    fn open(&mut self, page: &mut PageBuilder) -> Result<(), LineageFault> {
        // After a loss, the last commitment is in the registrars' `EndLog` command, not in an
        // entry.
        if let Some(commitment) = self
            .under
            .commitment
            .filter(|commitment| self.under.size.contains(commitment.index))
        {
            page.add(commitment.index.0, self.entry(commitment.index.0)?);
        }

        if self.number == 0 && (self.question.from_unix_ns != 0 || self.question.to_unix_ns != 0) {
            let from = self.question.from_index;
            let to = self.question.to_index;
            for index in [from.checked_sub(1), Some(from), to.checked_sub(1), Some(to)]
                .into_iter()
                .flatten()
            {
                if self.under.size.contains(EntryIndex(index)) && self.give(index) {
                    page.add(index, self.entry(index)?);
                }
            }
        }
        Ok(())
    }

    /// Fills a page with consecutive entries of the window. Returns whether the query is done.
    fn fill_densely(&mut self, page: &mut PageBuilder) -> Result<bool, LineageFault> {
        while let Some(next) = self.dense.filter(|next| *next < self.question.to_index) {
            if page.is_full() {
                return Ok(false);
            }
            if self.give(next) {
                page.add(next, self.entry(next)?);
                page.count_entry();
            }
            self.dense = Some(next + 1);
        }
        Ok(true)
    }

    /// Fills a page from the lists. Returns whether the query is done.
    fn fill(
        &mut self,
        page: &mut PageBuilder,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<bool, LineageFault> {
        loop {
            if let Some(mut reading) = self.lists.pop_front() {
                let read = self.read(&mut reading, page, should_continue)?;
                if read == ReadProgress::PageFull {
                    self.lists.push_front(reading);
                    return Ok(false);
                }
            } else if let Some((state, distance)) = self.queue.pop_front() {
                self.open_lists(&state, distance)?;
            } else {
                return Ok(true);
            }
        }
    }

    /// Opens the lists of the next state.
    fn open_lists(&mut self, state: &TraversalState, distance: u32) -> Result<(), LineageFault> {
        let leads = EdgeKind::new(state.key.dimension, state.direction);
        let next_distance =
            (leads != EdgeKind::Nowhere && distance < self.question.depth).then_some(distance + 1);
        let with_parents =
            state.key.dimension == Dimension::Session && state.direction == LineageDirection::Down;
        let dimensions = [
            Some(state.key.dimension),
            with_parents.then_some(Dimension::ParentSession),
        ];

        for dimension in dimensions.into_iter().flatten() {
            let key = Key {
                dimension,
                ..state.key.clone()
            };
            let hash = key.hash();
            let mut list = KeyList::open(self.store, hash)?;

            // One position on either side of the window shows that none within it is missing.
            let next = list
                .position_of(self.question.from_index)?
                .saturating_sub(1);
            let end = list
                .count()
                .min(list.position_of(self.question.to_index)? + 1);

            self.lists.push_back(ListCursor {
                listed: ListSummary {
                    key,
                    hash,
                    count: list.count(),
                    root: list.root(),
                },
                list,
                node: state.key.clone(),
                leads,
                direction: state.direction,
                next_distance,
                was_given: !self.lists_given.insert(hash),
                next,
                end,
            });
        }

        Ok(())
    }

    /// Continues reading a list until it ends or the page is full.
    fn read(
        &mut self,
        cursor: &mut ListCursor<'a, S>,
        page: &mut PageBuilder,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<ReadProgress, LineageFault> {
        if cursor.was_given && cursor.next_distance.is_none() {
            return Ok(ReadProgress::Whole);
        }

        // There is a range even if it lists no index.
        if !cursor.was_given {
            if page.is_full() {
                return Ok(ReadProgress::PageFull);
            }
            page.begin_range(self.store, &cursor.listed, cursor.next)?;
        }

        let mut has_listed = false;
        while cursor.next < cursor.end {
            // A range without an index would prove nothing, so its first index always goes on the
            // page where it began.
            if !cursor.was_given && has_listed && page.is_full() {
                // The next page continues with a new range.
                page.end_range(&mut cursor.list)?;
                return Ok(ReadProgress::PageFull);
            }

            self.poll_cancellation(should_continue)?;
            let index = cursor.list.index(cursor.next)?;
            if !cursor.was_given {
                page.list(index);
            }
            if (self.question.from_index..self.question.to_index).contains(&index) {
                self.visit(cursor, index, page)?;
            }
            cursor.next += 1;
            has_listed = true;
        }

        if !cursor.was_given {
            page.end_range(&mut cursor.list)?;
        }
        Ok(ReadProgress::Whole)
    }

    fn poll_cancellation(
        &mut self,
        should_continue: &mut dyn FnMut() -> bool,
    ) -> Result<(), LineageFault> {
        self.looked += 1;
        if self.looked.is_multiple_of(CANCEL_CHECK_INTERVAL) && !should_continue() {
            Err(LineageFault::Stopped)
        } else {
            Ok(())
        }
    }

    /// Emits an entry of the window, and follows its edges.
    fn visit(
        &mut self,
        cursor: &ListCursor<'a, S>,
        index: u64,
        page: &mut PageBuilder,
    ) -> Result<(), LineageFault> {
        let is_new = !cursor.was_given && self.give(index);
        if !is_new && cursor.next_distance.is_none() {
            return Ok(());
        }

        let entry = self.entry(index)?;
        if is_new {
            page.add(index, entry.clone());
            page.count_entry();
        }

        let Some(distance) = cursor.next_distance else {
            return Ok(());
        };
        let parsed =
            ParsedEntry::parse(entry).ok_or_else(|| crate::entry::damaged(EntryIndex(index)))?;
        let next = parsed.event.map(|event| {
            cursor
                .leads
                .next(&cursor.node, cursor.listed.key.dimension, &event)
        });
        for key in next.into_iter().flatten() {
            self.reach(
                TraversalState {
                    key,
                    direction: cursor.direction,
                },
                distance,
            )?;
        }
        Ok(())
    }

    fn reach(&mut self, state: TraversalState, distance: u32) -> Result<(), LineageFault> {
        let dimension = state.key.dimension;
        let direction = state.direction;
        let is_wanted = distance == 0
            || self.question.kinds.is_empty()
            || self.question.kinds.contains(&dimension.into());
        if !is_wanted || !self.reached.insert((state.key.hash(), direction)) {
            return Ok(());
        }
        if self.reached.len() > lineage_states_max() {
            return Err(LineageFault::TooWide);
        }

        let is_followed =
            dimension == Dimension::Session && direction == LineageDirection::Up && distance > 0;
        let also_down = is_followed && self.question.direction() == LineageDirection::Both;
        let down = also_down.then(|| TraversalState {
            direction: LineageDirection::Down,
            ..state.clone()
        });

        let is_read = distance == 0
            || (EdgeKind::new(dimension, direction) != EdgeKind::Nowhere
                && distance < self.question.depth);
        if is_read {
            self.queue.push_back((state, distance));
        }
        down.map_or(Ok(()), |down| self.reach(down, distance))
    }

    /// Marks an entry as emitted, and returns whether it is new.
    fn give(&mut self, index: u64) -> bool {
        let word = self.entries_given.entry(index / 64).or_default();
        let bit = 1 << (index % 64);
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    fn entry(&self, index: u64) -> Result<Bytes, StoreFault> {
        listing::entry(self.store, EntryIndex(index))?
            .map(Bytes::from)
            .ok_or_else(|| crate::entry::damaged(EntryIndex(index)))
    }
}

/// How far a list was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadProgress {
    Whole,
    PageFull,
}

impl<S> std::fmt::Debug for Lineage<'_, S> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Lineage")
            .field("question", &self.question)
            .field("number", &self.number)
            .finish_non_exhaustive()
    }
}

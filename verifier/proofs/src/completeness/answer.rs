//! Streaming verification of the paginated answer to a lineage query.
//!
//! The proof is a chain. The checkpoint proves the entries of each page, among them a state
//! commitment. The commitment holds the root of a map, the map holds the root of each key's list,
//! and a list names every entry that carries the key. The verifier works out from the entries which
//! lists the query needs, so a node can leave out neither an entry nor a list.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{logs, v1};

use super::batch_parts;
use super::fault::{AnswerError, AnswerFault};
use super::key::EntryKey;
use super::key_range::{ListRange, OpenList};
use super::page_entries::{AnswerEntry, Commitment, CommitmentError, PageEntryError, limit};
use super::query::{LineageQuery, LineageQueryError};
use super::set_proof::{SetProofError, fold_set};
use super::traversal::{LineageEdge, LineageNode, Traversal, TraversalError};
use super::window;
use crate::coordinate::{EntryIndex, TreeSize};
use crate::entry::LogEntry;
use crate::hash::{LogHash, TreeHash};
use crate::tree::{expect_root, parse_path};
use crate::trust::VerifiedCheckpoint;

/// Verifies an answer page by page. It keeps a few integers per entry and one cursor into the
/// current list.
#[derive(Debug)]
pub struct AnswerVerifier {
    checkpoint: VerifiedCheckpoint,
    note: Vec<u8>,
    expected_query: Option<v1::LineageQuestion>,
    pages: u64,
    has_ended: bool,
    answer: Option<AnswerState>,
}

/// A verified page's contribution to the answer.
#[derive(Clone, Debug, PartialEq)]
pub struct VerifiedPage {
    /// Zero-based page number.
    pub number: u64,
    /// Whether the answer ends here.
    pub is_last: bool,
    /// Entries of the answer, each on one page only.
    pub found: Vec<AnswerEntry>,
    /// Supporting entries: the commitment and the window boundaries.
    pub beside: Vec<AnswerEntry>,
    /// Keys that were reached.
    pub nodes: Vec<LineageNode>,
    /// The edges through which they were reached.
    pub edges: Vec<LineageEdge>,
}

impl VerifiedPage {
    /// Returns the entries of [`Self::found`].
    pub fn entries(&self) -> impl Iterator<Item = &LogEntry> {
        self.found.iter().map(|found| &found.entry)
    }
}

/// Whether an answer is complete or truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnswerExtent {
    /// The answer contains every entry in the window that matches the query.
    Complete,
    /// The answer ends before its last page.
    CutShort {
        /// The list that is truncated; `None` for a query over all entries.
        list: Option<EntryKey>,
        /// The first missing list position, or entry index.
        from: u64,
    },
}

/// The summary of an answer, available after its last page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnswerSummary {
    /// The query.
    pub question: LineageQuery,
    /// The commitment's index, and the number of entries that it covers.
    pub commitment: Option<(EntryIndex, TreeSize)>,
    /// Pages that were verified.
    pub pages: u64,
    /// Entries of the answer.
    pub entries: u64,
    /// Whether the answer is complete.
    pub extent: AnswerExtent,
}

/// State carried from page to page.
#[derive(Debug)]
struct AnswerState {
    message: v1::LineageQuestion,
    question: LineageQuery,
    commitment_index: u64,
    commitment: Option<Commitment>,
    traversal: Traversal,
    open: Option<OpenList>,
    /// The next expected index, in a query over all entries.
    next: EntryIndex,
    /// Window boundary entries, which a later page may list without repeating them.
    boundary_entries: BTreeMap<u64, AnswerEntry>,
    entries: u64,
    /// The window ends at the query's end time, not merely at the end of the commitment or
    /// checkpoint.
    shows_end: bool,
    /// Misdated entries outside the window may be of the query's time.
    omits_misdated: bool,
}

impl AnswerVerifier {
    /// Creates a verifier from a trusted checkpoint and its signed note.
    pub fn new(checkpoint: VerifiedCheckpoint, note: &[u8]) -> Self {
        Self {
            checkpoint,
            note: note.to_vec(),
            expected_query: None,
            pages: 0,
            has_ended: false,
            answer: None,
        }
    }

    /// Requires the answer to match this query.
    pub fn asking(self, question: v1::LineageQuestion) -> Self {
        Self {
            expected_query: Some(question),
            ..self
        }
    }

    /// Returns the checkpoint that the answer is verified against.
    pub fn checkpoint(&self) -> &VerifiedCheckpoint {
        &self.checkpoint
    }

    /// Returns whether the last page was received.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Verifies the next page. A rejected page is not added, and no later page can be.
    ///
    /// # Errors
    /// [`AnswerError`], which names the check.
    pub fn push(&mut self, page: &v1::LineagePage) -> Result<VerifiedPage, AnswerError> {
        let verified = self.verify(page).map_err(|fault| AnswerError {
            page: self.pages,
            fault,
        })?;
        self.pages += 1;
        self.has_ended = page.last;
        Ok(verified)
    }

    /// Returns the summary, whether or not the last page was received; `None` if there was no page.
    pub fn finish(self) -> Option<AnswerSummary> {
        let has_ended = self.has_ended;
        let mut answer = self.answer?;
        let extent = answer.extent(has_ended);
        let commitment = answer
            .commitment
            .map(|commitment| (commitment.index, commitment.size));
        Some(AnswerSummary {
            question: answer.question,
            commitment,
            pages: self.pages,
            entries: answer.entries,
            extent,
        })
    }

    fn verify(&mut self, page: &v1::LineagePage) -> Result<VerifiedPage, AnswerFault> {
        self.check_order(page)?;

        // The state is put back only if the page passes, so no later page can build on a rejected
        // one.
        let is_first = self.answer.is_none();
        let mut answer = match self.answer.take() {
            Some(answer) => answer,
            None => AnswerState::begin(page)?,
        };

        // Inclusion rules out entries that are not in the log. The commitment is one of them.
        let included = verify_included_entries(page, &self.checkpoint)?;
        answer.check_commitment(
            page,
            &included,
            &self.checkpoint,
            self.expected_query.as_ref(),
        )?;

        // The first page has the entries on both sides of each time bound, which rules out a window
        // that is narrower than the query's times.
        let bounds: BTreeSet<EntryIndex> = if is_first {
            window::bounds(&answer.question, self.checkpoint.size.0)
                .into_iter()
                .collect()
        } else {
            BTreeSet::new()
        };
        if is_first {
            let window_limit = limit(
                answer.commitment.as_ref(),
                &answer.question,
                self.checkpoint.size,
            );
            window::verify(
                &answer.question,
                self.checkpoint.size.0,
                window_limit,
                &included,
            )?;
            answer.shows_end = window::shows_end(&answer.question, window_limit, &included);
            answer.omits_misdated =
                window::omits_misdated(&answer.question, &self.checkpoint, &included);
        }

        // The page must have every entry that its lists name, and no others.
        let listed = answer.take(page, &included, &bounds)?;
        answer.check_nothing_else(&included, &listed, &bounds)?;

        // The collectors' signatures rule out events that the ledger made up.
        batch_parts::verify(
            included.values().map(|included| &included.entry),
            page,
            &self.checkpoint,
        )?;

        let verified = answer.split_entries(page, included, &listed);
        self.answer = Some(answer);
        Ok(verified)
    }

    /// Rules out a page that is skipped, repeated, added after the last one, or taken from another
    /// answer.
    fn check_order(&self, page: &v1::LineagePage) -> Result<(), AnswerFault> {
        if self.has_ended {
            return Err(AnswerFault::BehindLast);
        }
        if page.number != self.pages {
            return Err(AnswerFault::Number(page.number));
        }
        if page.checkpoint != self.note {
            return Err(AnswerFault::OtherAnswer("checkpoint"));
        }
        match &self.answer {
            Some(answer) if page.question.as_ref() != Some(&answer.message) => {
                Err(AnswerFault::OtherAnswer("question"))
            }
            Some(answer) if page.commitment_index != answer.commitment_index => {
                Err(AnswerFault::OtherAnswer("commitment"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl AnswerState {
    fn begin(page: &v1::LineagePage) -> Result<Self, AnswerFault> {
        let message = page.question.clone().ok_or(LineageQueryError::Missing)?;
        let question = LineageQuery::parse(&message)?;
        Ok(Self {
            traversal: Traversal::new(&question),
            next: question.from,
            message,
            question,
            commitment_index: page.commitment_index,
            commitment: None,
            open: None,
            boundary_entries: BTreeMap::new(),
            entries: 0,
            shows_end: true,
            omits_misdated: false,
        })
    }

    /// Checks a page's commitment and the range that it covers. Without a commitment, nothing would
    /// bind the entries to the query.
    fn check_commitment(
        &mut self,
        page: &v1::LineagePage,
        included: &BTreeMap<u64, AnswerEntry>,
        checkpoint: &VerifiedCheckpoint,
        request: Option<&v1::LineageQuestion>,
    ) -> Result<(), AnswerFault> {
        // A log that ended in a loss may have no commitment that covers its last entries. The
        // policy then pins the root of its map.
        let map_of_loss = checkpoint
            .end
            .filter(|end| end.size() == checkpoint.size)
            .and_then(|end| end.map_root);
        if let Some(map_root) = map_of_loss.filter(|_| self.commitment_index == checkpoint.size.0) {
            self.commitment = Some(Commitment {
                index: EntryIndex(self.commitment_index),
                size: checkpoint.size,
                map_root,
            });
        } else if self.commitment_index != 0 {
            let entry = included
                .get(&self.commitment_index)
                .map(|included| &included.entry);
            self.commitment = Some(Commitment::read(EntryIndex(self.commitment_index), entry)?);
        } else if !(page.ranges.is_empty() && self.question.starts.is_empty()) {
            return Err(CommitmentError::NoneNamed.into());
        }

        // The lists say nothing about entries after the commitment, and one log nothing about
        // another. The window must stay within both.
        let window_limit = limit(self.commitment.as_ref(), &self.question, checkpoint.size);
        if self.question.to.0 > window_limit {
            return Err(CommitmentError::Window {
                to: self.question.to,
                limit: window_limit,
            }
            .into());
        }
        if self.question.from.0 < logs::start(checkpoint.size.0) {
            return Err(AnswerFault::LogMissing(logs::log_of(self.question.from.0)));
        }

        // A valid answer to another query could leave out anything.
        request.map_or(Ok(()), |request| {
            Ok(self.question.check_matches_request(request, window_limit)?)
        })
    }

    /// Adds a page's entries to the answer and returns those that the page lists.
    fn take(
        &mut self,
        page: &v1::LineagePage,
        included: &BTreeMap<u64, AnswerEntry>,
        bounds: &BTreeSet<EntryIndex>,
    ) -> Result<BTreeSet<EntryIndex>, AnswerFault> {
        match self.commitment.filter(|_| !self.question.starts.is_empty()) {
            Some(commitment) => self.take_lists(page, included, &commitment),
            None => self.take_every(page, included, bounds),
        }
    }

    /// For a query over all entries: adds the next entries, which must be contiguous.
    fn take_every(
        &mut self,
        page: &v1::LineagePage,
        included: &BTreeMap<u64, AnswerEntry>,
        bounds: &BTreeSet<EntryIndex>,
    ) -> Result<BTreeSet<EntryIndex>, AnswerFault> {
        if let Some(range) = page.ranges.first() {
            let key = range.key.as_ref().and_then(EntryKey::parse);
            return Err(key.map_or(AnswerFault::OtherAnswer("list"), |key| {
                TraversalError::StrayList(key).into()
            }));
        }

        let mut listed = BTreeSet::new();
        for index in self.in_window(included) {
            if index == self.next {
                self.next.0 += 1;
                listed.insert(index);
            } else if !bounds.contains(&index) {
                return Err(PageEntryError::NotDense {
                    expected: self.next,
                }
                .into());
            }
        }

        // The window's last entry may have been on the first page, as a boundary.
        if page.last && self.boundary_entries.contains_key(&self.next.0) {
            listed.insert(self.next);
            self.next.0 += 1;
        }
        // Stopping before the end of the window would hide its last entries.
        if page.last && self.next < self.question.to {
            return Err(PageEntryError::NotDense {
                expected: self.next,
            }
            .into());
        }
        Ok(listed)
    }

    /// For a query by keys: proves each range against the commitment, and feeds its entries to the
    /// traversal.
    fn take_lists(
        &mut self,
        page: &v1::LineagePage,
        included: &BTreeMap<u64, AnswerEntry>,
        commitment: &Commitment,
    ) -> Result<BTreeSet<EntryIndex>, AnswerFault> {
        let parse = |range| ListRange::verify_map(range, &commitment.map_root);
        let ranges = page
            .ranges
            .iter()
            .map(parse)
            .collect::<Result<Vec<_>, _>>()?;
        for (range, message) in ranges.iter().zip(&page.ranges) {
            range.verify_list(&message.range_path, commitment.size.0)?;
        }

        // The traversal learns keys and edges from the proven entries, never from the node.
        for index in self.in_window(included) {
            if self.traversal.has_entry(index) {
                return Err(PageEntryError::Repeated(index).into());
            }
            if let Some(answer_entry) = included.get(&index.0) {
                self.traversal.record_entry(index, &answer_entry.entry);
            }
        }

        let mut listed = BTreeSet::new();
        for range in &ranges {
            self.take_range(range, &mut listed)?;
        }
        if page.last {
            self.check_walked()?;
        }
        Ok(listed)
    }

    /// Adds one range. It must continue the open list, or begin the list that the traversal needs
    /// next.
    fn take_range(
        &mut self,
        range: &ListRange<'_>,
        listed: &mut BTreeSet<EntryIndex>,
    ) -> Result<(), AnswerFault> {
        let list = match self.open.take() {
            Some(list) if list.key != range.key => return Err(list.truncation_error().into()),
            Some(mut list) => {
                list.append(range, &self.question)?;
                list
            }
            None => {
                match self.traversal.expected() {
                    Some(expected) if expected != range.key => {
                        return Err(TraversalError::OtherList {
                            found: range.key.clone(),
                            expected,
                        }
                        .into());
                    }
                    None => return Err(TraversalError::StrayList(range.key.clone()).into()),
                    Some(_) => {}
                }
                OpenList::begin(range, &self.question)?
            }
        };

        // Every listed entry must have been delivered, and must really carry the key.
        for index in OpenList::in_window(range, &self.question) {
            if !self.traversal.has_entry(index) {
                return Err(PageEntryError::Missing(index).into());
            }
            self.traversal.take(index)?;
            listed.insert(index);
        }

        if list.is_finished(&self.question) {
            self.traversal.close_list();
        } else {
            self.open = Some(list);
        }
        Ok(())
    }

    /// Checks on the last page that the traversal is finished.
    fn check_walked(&mut self) -> Result<(), AnswerFault> {
        if let Some(list) = &self.open {
            return Err(list.truncation_error().into());
        }
        self.traversal.expected().map_or(Ok(()), |missing| {
            Err(TraversalError::NoList(missing).into())
        })
    }

    /// Checks that a page has no extraneous entries.
    fn check_nothing_else(
        &self,
        included: &BTreeMap<u64, AnswerEntry>,
        listed: &BTreeSet<EntryIndex>,
        bounds: &BTreeSet<EntryIndex>,
    ) -> Result<(), AnswerFault> {
        let is_commitment =
            |index: u64| self.commitment_index != 0 && index == self.commitment_index;
        let belongs = |index: u64| {
            is_commitment(index)
                || listed.contains(&EntryIndex(index))
                || bounds.contains(&EntryIndex(index))
        };
        let stray = included.keys().find(|index| !belongs(**index));
        stray.map_or(Ok(()), |index| {
            Err(PageEntryError::Unlisted(EntryIndex(*index)).into())
        })
    }

    /// Splits a page's entries into results and supporting entries.
    fn split_entries(
        &mut self,
        page: &v1::LineagePage,
        included: BTreeMap<u64, AnswerEntry>,
        listed: &BTreeSet<EntryIndex>,
    ) -> VerifiedPage {
        let mut found = Vec::new();
        let mut beside = Vec::new();
        for (index, answer_entry) in included {
            if listed.contains(&EntryIndex(index)) {
                self.boundary_entries.remove(&index);
                found.push(answer_entry);
            } else {
                if self.question.contains(EntryIndex(index)) {
                    self.boundary_entries.insert(index, answer_entry.clone());
                }
                beside.push(answer_entry);
            }
        }

        // A boundary entry comes on the first page, but becomes a result only on the page that
        // lists it.
        found.extend(
            listed
                .iter()
                .filter_map(|index| self.boundary_entries.remove(&index.0)),
        );

        self.entries += found.len() as u64;
        let (nodes, edges) = self.traversal.drain_found();
        VerifiedPage {
            number: page.number,
            is_last: page.last,
            found,
            beside,
            nodes,
            edges,
        }
    }

    fn in_window(&self, included: &BTreeMap<u64, AnswerEntry>) -> Vec<EntryIndex> {
        included
            .keys()
            .map(|index| EntryIndex(*index))
            .filter(|index| self.question.contains(*index))
            .collect()
    }

    fn extent(&mut self, has_ended: bool) -> AnswerExtent {
        if has_ended && self.omits_misdated {
            return AnswerExtent::CutShort {
                list: None,
                from: self.question.to.0,
            };
        }

        if self.question.starts.is_empty() {
            return if has_ended {
                AnswerExtent::Complete
            } else {
                AnswerExtent::CutShort {
                    list: None,
                    from: self.next.0,
                }
            };
        }

        // Lists that reach the end of the commitment are still incomplete if the query's time goes
        // on after it.
        if has_ended {
            return if self.shows_end {
                AnswerExtent::Complete
            } else {
                AnswerExtent::CutShort {
                    list: None,
                    from: self.question.to.0,
                }
            };
        }

        match &self.open {
            Some(list) => AnswerExtent::CutShort {
                list: Some(list.key.clone()),
                from: list.position,
            },
            None => AnswerExtent::CutShort {
                list: self.traversal.expected(),
                from: 0,
            },
        }
    }
}

/// Verifies the inclusion of a page's entries in the log, and parses them.
pub(super) fn verify_included_entries(
    page: &v1::LineagePage,
    checkpoint: &VerifiedCheckpoint,
) -> Result<BTreeMap<u64, AnswerEntry>, AnswerFault> {
    let leaves: Vec<_> = page
        .entries
        .iter()
        .map(|indexed| {
            (
                checkpoint.size.leaf_of(indexed.index),
                LogHash::leaf(&indexed.entry),
            )
        })
        .collect();

    let path = parse_path::<LogHash>(&page.log_path)
        .map_err(|error| AnswerFault::NotIncluded(error.into()))?;
    if !(leaves.is_empty() && path.is_empty()) {
        let computed = fold_set(checkpoint.size.within_log(), &leaves, &path)
            .map_err(AnswerFault::NotIncluded)?;
        expect_root(computed, checkpoint.root)
            .map_err(|mismatch| AnswerFault::NotIncluded(SetProofError::Tree(mismatch)))?;
    }

    // A window is proven by its edges only because commit times never decrease.
    let mut entries = BTreeMap::new();
    let mut newest = 0;
    for (indexed, (_, leaf)) in page.entries.iter().zip(leaves) {
        let index = EntryIndex(indexed.index);
        let entry = LogEntry::parse_at(&indexed.entry, index)
            .map_err(|source| AnswerFault::Entry { index, source })?;
        if entry.committed_unix_ns < newest {
            return Err(AnswerFault::TimeFalls(index));
        }
        newest = entry.committed_unix_ns;
        entries.insert(index.0, AnswerEntry { entry, leaf });
    }
    Ok(entries)
}

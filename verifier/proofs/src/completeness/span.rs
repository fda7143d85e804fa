//! Verifies an answer that spans several logs.
//!
//! Each log first answers the query on its own. Its results belong to the whole answer, but may
//! link to keys that another log was not queried for. So the traversal is repeated here over the
//! lists of all logs, and each missing list is requested from its log. The result equals what a
//! single undivided log would have returned.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use proofline_proto::logs;
use proofline_proto::v1::{self, Dimension, LineageDirection};

use super::answer::{AnswerExtent, AnswerSummary, AnswerVerifier, VerifiedPage};
use super::fault::{AnswerError, AnswerFault};
use super::key::EntryKey;
use super::query::{LineageQuery, LineageQueryError, STARTS_MAX};
use super::segment::LogSegment;
use super::traversal::Traversal;
use crate::coordinate::EntryIndex;
use crate::policy::{LogEnd, Policy};
use crate::trust::VerifiedCheckpoint;

/// Maximum bytes of tenants and values in a follow-up query. A node records each query and accepts
/// at most 16 KiB.
const KEY_BYTES_MAX: usize = 8 * 1024;

/// Verifies an answer made of parts, each from one log, and determines which part must come next.
#[derive(Debug)]
pub struct SpanVerifier {
    /// `None` accepts the query on the first page, for a single log.
    expected_query: Option<v1::LineageQuestion>,
    first: u32,
    last: u32,
    ends: BTreeMap<u32, LogEnd>,
    /// The log and query of the current or next part.
    wanted: Option<(u32, v1::LineageQuestion)>,
    part: Option<AnswerVerifier>,
    stretches: Vec<LogSegment>,
    /// The first answer of the newest log that has responded.
    newest: Option<AnswerSummary>,
    /// Set only for a query by key over several logs.
    traversal: Option<Traversal>,
    /// For each log and received list, the indexes within the window.
    lists: BTreeMap<u32, BTreeMap<EntryKey, Vec<u64>>>,
    pages: u64,
    /// The first log that answered for other times than a repair demands.
    too_narrow: Option<u32>,
}

impl SpanVerifier {
    /// Creates a verifier for the answer of these logs to a query. `origin` is that of any log of
    /// the ledger.
    pub fn new(
        policy: &Policy,
        origin: &str,
        request: v1::LineageQuestion,
        logs: RangeInclusive<u32>,
    ) -> Self {
        let (first, last) = logs.into_inner();
        let ends = policy
            .ended_logs(origin)
            .map(|ended| (ended.number(), policy.end_of(ended)))
            .collect();
        let mut span = Self {
            expected_query: Some(request),
            last: last.max(first),
            ends,
            ..Self::for_one_log(first)
        };
        span.wanted = Some((first, span.query_for(first)));
        span
    }

    /// Creates a verifier for one log's answer to any query.
    pub(crate) fn for_one_log(log: u32) -> Self {
        Self {
            expected_query: None,
            first: log,
            last: log,
            ends: BTreeMap::new(),
            wanted: Some((log, v1::LineageQuestion::default())),
            part: None,
            stretches: Vec::new(),
            newest: None,
            traversal: None,
            lists: BTreeMap::new(),
            pages: 0,
            too_narrow: None,
        }
    }

    /// Returns the next log and query to send; `None` within a part and at the end of the answer.
    pub fn next_question(&self) -> Option<(u32, &v1::LineageQuestion)> {
        self.wanted
            .as_ref()
            .filter(|_| self.part.is_none())
            .map(|(log, question)| (*log, question))
    }

    /// Returns the segment of each log that the answer covers so far.
    pub fn stretches(&self) -> &[LogSegment] {
        &self.stretches
    }

    /// Verifies the next page. A page that begins a part must be under `checkpoint`, which came in
    /// `note`.
    ///
    /// In the result, page numbers run across all parts, and entries are deduplicated.
    ///
    /// # Errors
    /// [`AnswerError`], which names the check. No further page is accepted after an error.
    pub fn push(
        &mut self,
        page: &v1::LineagePage,
        checkpoint: &VerifiedCheckpoint,
        note: &[u8],
    ) -> Result<VerifiedPage, AnswerError> {
        let number = self.pages;
        let verified = self.verify(page, checkpoint, note).map_err(|fault| {
            (self.wanted, self.part, self.newest) = (None, None, None);
            AnswerError {
                page: number,
                fault,
            }
        })?;
        self.pages += 1;
        Ok(VerifiedPage {
            number,
            is_last: self.wanted.is_none(),
            ..verified
        })
    }

    /// Returns the summary, even of a truncated answer; `None` if there was no page. A window with
    /// lost entries is not complete.
    pub fn finish(mut self) -> Option<AnswerSummary> {
        let unfinished = self.part.take().and_then(AnswerVerifier::finish);
        let cut = unfinished
            .as_ref()
            .map(|part| part.extent.clone())
            .or_else(|| self.first_gap());
        let newest = self.newest.or(unfinished)?;

        let mut question = LineageQuery {
            from: self.stretches.first()?.from,
            to: self.stretches.last()?.to,
            ..newest.question
        };
        if let Some(request) = &self.expected_query {
            (question.from_unix_ns, question.to_unix_ns) =
                (request.from_unix_ns, request.to_unix_ns);
        }

        let entries = self.stretches.iter().map(|segment| segment.entries).sum();
        Some(AnswerSummary {
            question,
            commitment: newest.commitment,
            pages: self.pages,
            entries,
            extent: cut.unwrap_or(newest.extent),
        })
    }

    /// Finds the first gap that remains although every received part is complete.
    fn first_gap(&self) -> Option<AnswerExtent> {
        let at = |from| AnswerExtent::CutShort { list: None, from };
        if let Some((log, question)) = &self.wanted {
            let list = question
                .starts
                .first()
                .and_then(EntryKey::parse)
                .filter(|_| self.stretch(*log).is_some());
            return Some(
                list.map_or(at(logs::first(*log)), |key| AnswerExtent::CutShort {
                    list: Some(key),
                    from: 0,
                }),
            );
        }
        if let Some(stretch) = self.too_narrow.and_then(|log| self.stretch(log)) {
            return Some(at(stretch.to.0));
        }

        let answered = &self.newest.as_ref()?.question;
        let times = self
            .expected_query
            .as_ref()
            .map(|request| (request.from_unix_ns, request.to_unix_ns));
        let (from_unix_ns, to_unix_ns) =
            times.unwrap_or((answered.from_unix_ns, answered.to_unix_ns));

        // No entry shows that the time begins in this log, and not in an earlier one.
        if from_unix_ns != 0
            && self.first > 0
            && self.stretches.first()?.from.0 == logs::first(self.first)
        {
            return Some(at(logs::first(self.first - 1)));
        }

        // The log ends before the time does, and its successor has not answered.
        let last = self.stretches.last()?;
        let is_passed = |end: LogEnd| {
            end.size().0 == last.to.0
                || end
                    .misdated()
                    .is_some_and(|stretch| to_unix_ns > stretch.after_unix_ns)
        };
        if to_unix_ns != 0 && last.end.is_some_and(is_passed) {
            return Some(at(last.to.0));
        }

        self.stretches
            .iter()
            .filter_map(LogSegment::passed_end)
            .find_map(|end| end.lost_from())
            .map(at)
    }

    fn verify(
        &mut self,
        page: &v1::LineagePage,
        checkpoint: &VerifiedCheckpoint,
        note: &[u8],
    ) -> Result<VerifiedPage, AnswerFault> {
        self.allow_times_before_repair(page);
        let (log, question) = self.wanted.as_ref().ok_or(AnswerFault::BehindLast)?;
        let log = *log;
        let is_open = question.to_index == 0;

        // The verifier decides which log and query come next, so a node cannot skip a log or answer
        // something else.
        let mut part = match self.part.take() {
            Some(part) => part,
            None if checkpoint.log() != log => return Err(AnswerFault::LogMissing(log)),
            None if self.expected_query.is_some() => {
                AnswerVerifier::new(checkpoint.clone(), note).asking(question.clone())
            }
            None => AnswerVerifier::new(checkpoint.clone(), note),
        };
        let mut verified = part.push(page).map_err(|error| error.fault)?;

        if self.stretch(log).is_none() {
            self.begin_log(page, part.checkpoint())?;
        }
        self.keep(log, page, &mut verified);

        if page.last {
            let size = part.checkpoint().size.0;
            let is_first = self
                .newest
                .as_ref()
                .is_none_or(|newest| logs::log_of(newest.question.from.0) < log);
            if let Some(summary) = part.finish().filter(|_| is_first) {
                self.end_first_answer(log, size, is_open, summary)?;
            }
            self.wanted = self.next_part()?;
        } else {
            self.part = Some(part);
        }

        if let Some(traversal) = &mut self.traversal {
            (verified.nodes, verified.edges) = traversal.drain_found();
        }
        Ok(verified)
    }

    /// An answer from before a repair of time is honest, but incomplete.
    fn allow_times_before_repair(&mut self, page: &v1::LineagePage) {
        let Some(((log, wanted), answered)) = self.wanted.as_mut().zip(page.question.as_ref())
        else {
            return;
        };
        let times = (answered.from_unix_ns, answered.to_unix_ns);

        if self
            .ends
            .get(log)
            .is_some_and(|end| end.misdated().is_some())
            && times != (wanted.from_unix_ns, wanted.to_unix_ns)
        {
            (wanted.from_unix_ns, wanted.to_unix_ns) = times;
            self.too_narrow.get_or_insert(*log);
        }
    }

    fn stretch(&self, log: u32) -> Option<&LogSegment> {
        self.stretches.get(log.checked_sub(self.first)? as usize)
    }

    /// Returns the query with its window clamped to one log, and widened to the misdated entries
    /// that may belong to it.
    fn query_for(&self, log: u32) -> v1::LineageQuestion {
        let mut question = self
            .expected_query
            .clone()
            .unwrap_or_default()
            .widened(self.ends.get(&log).and_then(LogEnd::misdated));
        let end = self
            .ends
            .get(&log)
            .map(|end| end.window_end(!question.starts.is_empty()));
        question.from_index = if log == self.first {
            question.from_index.min(end.unwrap_or(u64::MAX))
        } else {
            0
        };
        if log < self.last || end.is_some_and(|end| question.to_index > end) {
            question.to_index = 0;
        }
        question
    }

    fn begin_log(
        &mut self,
        page: &v1::LineagePage,
        checkpoint: &VerifiedCheckpoint,
    ) -> Result<(), AnswerFault> {
        let question =
            LineageQuery::parse(page.question.as_ref().ok_or(LineageQueryError::Missing)?)?;
        if self.stretches.is_empty() && self.first < self.last && !question.starts.is_empty() {
            self.traversal = Some(Traversal::new(&question));
        }
        self.stretches
            .push(LogSegment::new(checkpoint, question.from, question.to));
        Ok(())
    }

    /// Stores a page's lists and edges, and moves entries already seen in an earlier part to the
    /// supporting entries.
    fn keep(&mut self, log: u32, page: &v1::LineagePage, verified: &mut VerifiedPage) {
        let Some(stretch) = self.stretches.get_mut((log - self.first) as usize) else {
            return;
        };
        if let Some(traversal) = &mut self.traversal {
            verified.beside.extend(
                verified
                    .found
                    .extract_if(.., |found| traversal.has_entry(found.entry.index)),
            );
            verified
                .entries()
                .for_each(|entry| traversal.record_entry(entry.index, entry));

            for (key, range) in page
                .ranges
                .iter()
                .filter_map(|range| Some((EntryKey::parse(range.key.as_ref()?)?, range)))
            {
                let list = self.lists.entry(log).or_default().entry(key).or_default();
                let new = list.last().map_or(stretch.from.0, |last| last + 1)..stretch.to.0;
                list.extend(range.indexes.iter().filter(|index| new.contains(index)));
            }
        }

        stretch.entries += verified.found.len() as u64;
        stretch.is_unsigned |= page.unsigned;
    }

    /// Checks that a log answered up to its end if the query extends further: an older commitment
    /// would hide its last entries.
    fn end_first_answer(
        &mut self,
        log: u32,
        size: u64,
        is_open: bool,
        summary: AnswerSummary,
    ) -> Result<(), AnswerFault> {
        let question = &summary.question;
        let is_by_key = !question.starts.is_empty();
        let covered = summary
            .commitment
            .filter(|_| is_by_key)
            .map_or(size, |(_, size)| size.0);

        // If the time range ends inside this log, no later log is needed.
        if question.to_unix_ns != 0 && question.to.0 < covered {
            self.last = log;
        } else if let Some((end, stretch)) = self
            .ends
            .get(&log)
            .filter(|_| is_open)
            .zip(self.stretches.last_mut())
        {
            stretch.passes_end = question.to.0 >= end.window_end(is_by_key);
            // The last log of a time window may have ended after the answer was produced.
            if !stretch.passes_end && (log < self.last || question.to_unix_ns == 0) {
                return Err(AnswerFault::LogCut(log));
            }
        } else if log < self.last {
            return Err(AnswerFault::EndUnknown(log));
        }

        self.newest = Some(summary);
        Ok(())
    }

    fn next_part(&mut self) -> Result<Option<(u32, v1::LineageQuestion)>, AnswerFault> {
        // Every log answers the original query first.
        if let Some(next) = self
            .stretches
            .last()
            .map(|segment| segment.log() + 1)
            .filter(|next| *next <= self.last)
        {
            return Ok(Some((next, self.query_for(next))));
        }

        let Some(traversal) = &mut self.traversal else {
            return Ok(None);
        };
        // The traversal then advances as far as all logs have supplied its lists.
        while let Some(key) = traversal.expected() {
            let list = |segment: &LogSegment| self.lists.get(&segment.log())?.get(&key);
            if let Some(lacking) = self
                .stretches
                .iter()
                .find(|segment| segment.from < segment.to && list(segment).is_none())
            {
                return Ok(Some((lacking.log(), self.follow_up_query(lacking))));
            }
            self.stretches
                .iter()
                .filter_map(list)
                .flatten()
                .try_for_each(|index| traversal.take(EntryIndex(*index)))?;
            traversal.close_list();
        }
        Ok(None)
    }

    /// Builds a follow-up query for the lists of as many pending nodes as fit.
    fn follow_up_query(&self, segment: &LogSegment) -> v1::LineageQuestion {
        // Only a downward query returns the lists of child sessions.
        let goes_down = self.expected_query.as_ref().is_some_and(|query| {
            matches!(
                query.direction(),
                LineageDirection::Down | LineageDirection::Both
            )
        });

        let has = |key: &EntryKey| {
            self.lists
                .get(&segment.log())
                .is_some_and(|lists| lists.contains_key(key))
        };
        let has_children = |key: &EntryKey| {
            has(&EntryKey {
                dimension: Dimension::ParentSession,
                ..key.clone()
            })
        };
        let lacks = |key: &&EntryKey| {
            !has(key) || (goes_down && key.dimension == Dimension::Session && !has_children(key))
        };

        let mut starts = Vec::new();
        let mut bytes = 0;
        for key in self
            .traversal
            .iter()
            .flat_map(Traversal::pending)
            .filter(lacks)
            .map(EntryKey::to_message)
        {
            if starts.contains(&key) {
                continue;
            }
            bytes += key.tenant_id.len() + key.value.len();
            if starts.len() == STARTS_MAX || (bytes > KEY_BYTES_MAX && !starts.is_empty()) {
                break;
            }
            starts.push(key);
        }

        let direction = if goes_down {
            LineageDirection::Down
        } else {
            LineageDirection::Unspecified
        };
        v1::LineageQuestion {
            starts,
            direction: direction.into(),
            from_index: segment.from.0,
            to_index: segment.to.0,
            ..Default::default()
        }
    }
}

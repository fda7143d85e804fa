//! What a walk has found, and where it was cut.

use std::collections::BTreeSet;

use proofline_proto::logs;

use super::reader::MissingList;
use crate::completeness::answer::{AnswerExtent, AnswerSummary};
use crate::completeness::key::EntryKey;
use crate::completeness::query::LineageQuery;
use crate::completeness::segment::LogSegment;
use crate::completeness::traversal::{LineageEdge, LineageNode};

/// The keys that a sentence names; the rest are counted.
const NAMED_MAX: usize = 5;

/// The result of a walk over the lists that were known.
#[derive(Clone, Debug)]
pub struct WalkResult {
    /// What was asked.
    pub query: LineageQuery,
    /// The entries of the answer.
    pub shown: BTreeSet<u64>,
    /// The keys that were reached.
    pub nodes: Vec<LineageNode>,
    /// The links by which they were.
    pub edges: Vec<LineageEdge>,
    /// The keys at which the chosen depth stopped the walk.
    pub beyond_depth: BTreeSet<EntryKey>,
    /// The lists that it lacked.
    pub missing: Vec<MissingList>,
    /// The first lost entries of logs that may have had links or outcomes.
    pub(super) losses: BTreeSet<u64>,
    /// The logs that ended in a loss where the walk read. A collector's loss report cuts it too.
    pub loss_logs: BTreeSet<u32>,
    /// No start has entries before this log. It is 0 unless all are sessions whose first entries
    /// are proven.
    pub(super) first_log: u32,
    /// A followed write outside the window that lists only some of its resources.
    pub(super) cut_write: Option<u64>,
    /// A call from before link keys that has no session, so that no list leads to its outcome.
    pub(super) sessionless_call: Option<u64>,
    /// The query lacks `all_heirs`, which could change the result.
    pub has_skipped_heirs: bool,
}

impl WalkResult {
    /// Says where the walk was cut; `None` if it is complete.
    pub fn gap(&self) -> Option<String> {
        let needed = self.missing.iter().filter(|list| !list.is_optional);
        let subjects: BTreeSet<_> = needed.clone().map(|list| &list.subject).collect();
        let numbers: BTreeSet<_> = needed.map(|list| logs::log_of(list.window.start)).collect();
        if !subjects.is_empty() {
            let numbers: Vec<_> = numbers.iter().map(|log| format!("log {log}")).collect();
            return Some(format!(
                "the walk lacks entries of {} for {}",
                numbers.join(", "),
                name_some(subjects.into_iter())
            ));
        }

        let lost = self.losses.first().map(|lost| {
            format!(
                "links or outcomes may be among the lost entries of log {}",
                logs::log_of(*lost)
            )
        });
        let cut = self
            .cut_write
            .map(|index| format!("entry {index} lists only some of the resources that it wrote"));
        lost.or(cut).or_else(|| {
            Some(format!(
                "the call in entry {} has no session, so its outcome was not examined",
                self.sessionless_call?
            ))
        })
    }

    /// Names the keys at which the chosen depth stopped the walk.
    pub fn depth_note(&self) -> Option<String> {
        (!self.beyond_depth.is_empty()).then(|| {
            format!(
                "depth {} stops at {}",
                self.query.depth,
                name_some(self.beyond_depth.iter())
            )
        })
    }

    /// Turns the summary of the answer that fixed the window into that of the walk. Returns the
    /// walk's gap, unless that answer has one of its own.
    pub fn summarize(
        &self,
        summary: &mut AnswerSummary,
        segments: &mut [LogSegment],
    ) -> Option<String> {
        summary.entries = self.shown.len() as u64;
        summary.question = LineageQuery {
            from_unix_ns: summary.question.from_unix_ns,
            to_unix_ns: summary.question.to_unix_ns,
            ..self.query.clone()
        };
        for segment in &mut *segments {
            segment.entries = self.shown.range(segment.from.0..segment.to.0).count() as u64;
        }
        self.disregard_earlier_losses(summary, segments);

        let gap = self
            .gap()
            .filter(|_| summary.extent == AnswerExtent::Complete)?;
        let list = self.missing.iter().find(|list| !list.is_optional);
        let entry = self
            .losses
            .first()
            .copied()
            .or(self.cut_write)
            .or(self.sessionless_call)
            .filter(|_| list.is_none());
        summary.extent = AnswerExtent::CutShort {
            list: list.map(|list| list.subject.clone()),
            from: entry.unwrap_or(0),
        };
        Some(gap)
    }

    /// The answer that fixed the window counts every loss in it. One that precedes all starts, and
    /// that the walk did not meet, takes nothing from the result.
    fn disregard_earlier_losses(&self, summary: &mut AnswerSummary, segments: &mut [LogSegment]) {
        let extent_by_losses = |segments: &[LogSegment]| {
            let first_lost = segments.iter().find_map(|it| it.passed_end()?.lost_from());
            first_lost.map_or(AnswerExtent::Complete, |from| AnswerExtent::CutShort {
                list: None,
                from,
            })
        };
        let has_no_other_gap = summary.extent == extent_by_losses(segments);

        for segment in &mut *segments {
            let is_loss = segment.passed_end().is_some_and(|end| end.is_loss());
            let log = segment.log();
            if is_loss && log < self.first_log && !self.loss_logs.contains(&log) {
                segment.passes_end = false;
                segment.precedes_sessions = true;
            }
        }

        if has_no_other_gap {
            summary.extent = extent_by_losses(segments);
        }
    }
}

fn name_some<'a>(keys: impl ExactSizeIterator<Item = &'a EntryKey>) -> String {
    let more = keys.len().saturating_sub(NAMED_MAX);
    let mut names: Vec<_> = keys.take(NAMED_MAX).map(ToString::to_string).collect();
    names.extend((more > 0).then(|| format!("and {more} more")));
    names.join(", ")
}

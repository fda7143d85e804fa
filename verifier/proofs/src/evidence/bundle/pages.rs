//! Verifies the pages of the answer to a lineage query.

use proofline_proto::v1;

use super::entries::{EntryVerifier, PageError};
use super::lists::{self, PageBasis};
use super::logs::ProvenLog;
use super::members::{BundleMembers, WALK};
use crate::check::{CheckName, Checklist};
use crate::completeness::{
    AnswerError, AnswerSummary, CutResources, LineageQueryError, LogSegment, ProvenLists,
    SpanVerifier, VerifiedPage, WalkResult,
};
use crate::evidence::{FormatError, decode_file};

/// The checks that run on each page, in order.
const PAGE_CHECKS: [CheckName; 18] = [
    CheckName::PageOrder,
    CheckName::Question,
    CheckName::EntriesInclusion,
    CheckName::Entries,
    CheckName::Commitment,
    CheckName::WindowBounds,
    CheckName::KeysMap,
    CheckName::KeyRanges,
    CheckName::PageEntries,
    CheckName::KeysCarried,
    CheckName::Walk,
    CheckName::Statements,
    CheckName::BatchSignatures,
    CheckName::BatchInclusion,
    CheckName::CollectorKeys,
    CheckName::CollectorScope,
    CheckName::Facts,
    CheckName::Payloads,
];

/// The entries of a walk that one callback gets.
const SHOWN_AT_ONCE: usize = 500;

/// The answer to a lineage query.
#[derive(Clone, Debug)]
pub struct ProvenAnswer {
    /// The query, and how far it is answered.
    pub summary: AnswerSummary,
    /// The part of its window in each log.
    pub segments: Vec<LogSegment>,
    /// Which entries list only some of their resources, if that matters to the query.
    pub resource_gap: Option<String>,
    /// What collectors have reported as lost, according to the exporter.
    pub loss_reports: Vec<v1::RecordedLossReport>,
}

/// The walk that a file answers. A window has none, and neither has a file of an earlier release.
#[derive(Clone, Debug)]
pub struct ProvenWalk {
    pub query: v1::WalkQuery,
    /// Where it was cut.
    pub gap: Option<String>,
    /// Where the chosen depth stopped it.
    pub depth_note: Option<String>,
    /// The query lacks `all_heirs`, which could change the result.
    pub has_skipped_heirs: bool,
}

/// Verifies the pages of a file.
pub(super) struct PageVerifier<'a, 'e> {
    members: &'a BundleMembers<'a>,
    logs: &'a [ProvenLog],
    entries: &'a mut EntryVerifier<'e>,
    cut: CutResources,
}

impl<'a, 'e> PageVerifier<'a, 'e> {
    pub(super) fn new(
        members: &'a BundleMembers<'a>,
        logs: &'a [ProvenLog],
        entries: &'a mut EntryVerifier<'e>,
    ) -> Self {
        Self {
            members,
            logs,
            entries,
            cut: CutResources::default(),
        }
    }

    /// Runs the checks on every page and records their outcomes.
    pub(super) fn verify(
        mut self,
        expected: SpanVerifier,
        checklist: &mut Checklist,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Option<(ProvenAnswer, Option<ProvenWalk>)> {
        let (answer, walk) = self
            .verify_pages(expected, on_page)
            .map_err(|error| error.record(checklist, &PAGE_CHECKS))
            .ok()?;

        let logs = answer.segments.len();
        if logs > 1 {
            let describe = |(): &()| format!("{logs} logs without a gap, as far as the pages go");
            checklist.record(CheckName::Logs, describe, Ok::<_, PageError>(()));
        }
        for name in PAGE_CHECKS {
            checklist.record(
                name,
                |()| describe(name, answer.summary.pages, &answer.summary, self.entries),
                Ok::<_, PageError>(()),
            );
        }
        Some((answer, walk))
    }

    fn verify_pages(
        &mut self,
        mut span: SpanVerifier,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Result<(ProvenAnswer, Option<ProvenWalk>), PageError> {
        let walk = self.members.read(WALK).map_err(FormatError::from)?;
        let walk = walk
            .map(|bytes| decode_file::<v1::WalkQuery>("WalkQuery", &bytes))
            .transpose()?;

        let mut lists = ProvenLists::default();
        for number in 0..self.members.pages {
            let page: v1::LineagePage = decode_file("LineagePage", &self.members.page(number)?)?;
            let basis = PageBasis::from_page(&page, self.members, self.logs)?;
            let verified = span.push(&page, &basis.checkpoint, basis.note)?;

            if walk.is_some() {
                basis.add(&page, verified, self.entries, &mut lists)?;
            } else {
                self.entries.verify_page(
                    &page,
                    &verified.found,
                    &verified.beside,
                    basis.registry,
                )?;
                verified.entries().for_each(|entry| self.cut.add(entry));
                on_page(&verified);
            }
        }

        let mut segments = span.stretches().to_vec();
        let mut summary = span.finish().ok_or(FormatError::Missing("page"))?;
        let mut proven_walk = None;
        if let Some(query) = walk {
            lists::verify(self.members, self.logs, self.entries, &mut lists)?;
            let result = self
                .walk(&query, &lists, &summary)
                .map_err(|error| AnswerError {
                    page: 0,
                    fault: error.into(),
                })?;

            summary.pages += self.members.list_pages;
            let mut gap = result.summarize(&mut summary, &mut segments);
            let reported = self.members.loss_reports()?.reports;

            // The report on a file adds the losses of the logs whose ends the answer passes.
            let is_unmentioned_loss = |log| match segments.iter().find(|it| it.log() == log) {
                Some(segment) if segment.passed_end().is_some() => false,
                Some(segment) if segment.precedes_sessions => true,
                _ => result.loss_logs.contains(&log),
            };
            if let Some(report) = reported.iter().find(|it| is_unmentioned_loss(it.log)) {
                gap.get_or_insert(format!(
                    "entries, links or outcomes may be among the events of log {} that \
                     collectors report as lost",
                    report.log
                ));
            }

            proven_walk = Some(ProvenWalk {
                query,
                gap,
                depth_note: result.depth_note(),
                has_skipped_heirs: result.has_skipped_heirs,
            });
            self.show(result, lists, on_page)?;
        }

        self.entries.finish()?;
        let answer = ProvenAnswer {
            resource_gap: self.cut.gap(&summary.question),
            summary,
            segments,
            loss_reports: Vec::new(),
        };
        Ok((answer, proven_walk))
    }

    /// The first answer proves which indexes the times stand for, so the walk must cover its window.
    fn walk(
        &self,
        query: &v1::WalkQuery,
        lists: &ProvenLists,
        first: &AnswerSummary,
    ) -> Result<WalkResult, LineageQueryError> {
        let asked = query.question.as_ref().ok_or(LineageQueryError::Missing)?;
        let size = self.logs.last().map_or(0, |log| log.checkpoint.size.0);
        let covers =
            asked.from_index <= first.question.from.0 && asked.to_index >= first.question.to.0;
        // An earlier horizon would hide outcomes that the answer's own commitment lists.
        let listed = first.commitment.map_or(0, |(_, size)| size.0);
        if !covers || !(asked.to_index.max(listed)..=size).contains(&query.horizon) {
            return Err(LineageQueryError::Another("window"));
        }

        // Without starts, a query would claim every entry of its window.
        if asked.starts.is_empty() && query.instances.is_empty() {
            return Err(LineageQueryError::Another("starts"));
        }
        lists.walk(query)
    }

    /// Checks the entries of a walk, and passes them on in log order.
    fn show(
        &mut self,
        result: WalkResult,
        mut lists: ProvenLists,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Result<(), PageError> {
        let mut shown = result
            .shown
            .into_iter()
            .filter_map(|index| Some(lists.take(index)?.0))
            .peekable();
        let mut page = VerifiedPage {
            number: 0,
            is_last: false,
            found: Vec::new(),
            beside: Vec::new(),
            nodes: result.nodes,
            edges: result.edges,
        };

        while !page.is_last {
            page.found = shown.by_ref().take(SHOWN_AT_ONCE).collect();
            page.is_last = shown.peek().is_none();
            for found in &page.found {
                self.entries.verify_shown(
                    &found.entry,
                    lists::registry_at(self.logs, found.entry.index.0)?,
                )?;
                self.cut.add(&found.entry);
            }
            on_page(&page);

            page.number += 1;
            page.nodes.clear();
            page.edges.clear();
        }
        Ok(())
    }
}

fn describe(
    name: CheckName,
    pages: u64,
    summary: &AnswerSummary,
    entries: &EntryVerifier<'_>,
) -> String {
    match name {
        CheckName::PageOrder => format!("{pages} pages of one answer"),
        CheckName::EntriesInclusion => format!(
            "{} entries of the answer, and what stands beside them",
            summary.entries
        ),
        CheckName::Commitment => summary.commitment.map_or_else(
            || "no key was asked about, or nothing vouches for lists".to_owned(),
            |(index, size)| {
                format!(
                    "entry {index} vouches for the lists of {} entries",
                    size.within_log()
                )
            },
        ),
        CheckName::Walk if summary.question.starts.is_empty() => {
            "every entry of the window, without a gap".to_owned()
        }
        CheckName::Walk => {
            "every list that the question leads to, as far as the pages go".to_owned()
        }
        _ => entries.describe(name),
    }
}

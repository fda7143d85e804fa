//! Verifies the pages of the answer to a lineage query.

use proofline_proto::v1;

use super::entries::{EntryVerifier, PageError};
use super::logs::ProvenLog;
use super::members::BundleMembers;
use crate::check::{CheckName, Checklist};
use crate::checkpoint::Checkpoint;
use crate::completeness::{AnswerSummary, CutResources, LogSegment, SpanVerifier, VerifiedPage};
use crate::evidence::{FormatError, decode_file};
use crate::registry::Registry;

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

/// Verifies the pages of a file.
pub(super) struct PageVerifier<'a, 'e> {
    members: &'a BundleMembers<'a>,
    logs: &'a [ProvenLog],
    answer: SpanVerifier,
    entries: &'a mut EntryVerifier<'e>,
    cut: CutResources,
}

/// The pages of a file that passed every check.
pub(super) struct CheckedPages {
    pub(super) summary: AnswerSummary,
    pub(super) stretches: Vec<LogSegment>,
    /// Which entries list only some of their resources, if that matters to the query.
    pub(super) resource_gap: Option<String>,
}

impl<'a, 'e> PageVerifier<'a, 'e> {
    pub(super) fn new(
        members: &'a BundleMembers<'a>,
        logs: &'a [ProvenLog],
        answer: SpanVerifier,
        entries: &'a mut EntryVerifier<'e>,
    ) -> Self {
        Self {
            members,
            logs,
            answer,
            entries,
            cut: CutResources::default(),
        }
    }

    /// Runs the checks on every page and records their outcomes.
    pub(super) fn verify(
        mut self,
        checklist: &mut Checklist,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Option<CheckedPages> {
        let pages = self.members.pages;
        let result = (0..pages)
            .try_for_each(|number| self.verify_page(number, on_page))
            .and_then(|()| self.entries.finish());
        result
            .map_err(|error| error.record(checklist, &PAGE_CHECKS))
            .ok()?;

        let stretches = self.answer.stretches().to_vec();
        let summary = self.answer.finish()?;
        if stretches.len() > 1 {
            let describe = |(): &()| {
                format!(
                    "{} logs without a gap, as far as the pages go",
                    stretches.len()
                )
            };
            checklist.record(CheckName::Logs, describe, Ok::<_, PageError>(()));
        }
        for name in PAGE_CHECKS {
            checklist.record(
                name,
                |()| describe(name, pages, &summary, self.entries),
                Ok::<_, PageError>(()),
            );
        }

        Some(CheckedPages {
            resource_gap: self.cut.gap(&summary.question),
            summary,
            stretches,
        })
    }

    fn verify_page(
        &mut self,
        number: u64,
        on_page: &mut dyn FnMut(&VerifiedPage),
    ) -> Result<(), PageError> {
        let page: v1::LineagePage = decode_file("LineagePage", &self.members.page(number)?)?;
        let (verified, registry) = self.push(&page)?;
        self.entries
            .verify_page(&page, (&verified.found, &verified.beside), registry)?;

        verified
            .found
            .iter()
            .for_each(|found| self.cut.add(&found.entry));
        on_page(&verified);
        Ok(())
    }

    /// Verifies a page under the checkpoint that the file has for its log, or under a proven prefix
    /// of that one.
    fn push(&mut self, page: &v1::LineagePage) -> Result<(VerifiedPage, &'a Registry), PageError> {
        let own = Checkpoint::parse_note(&page.checkpoint).ok();
        let named = ProvenLog::of_page(self.logs, page);
        let log = named
            .or(self.logs.last())
            .ok_or(FormatError::Missing("checkpoint"))?;

        let verified = if let Some(own) =
            own.filter(|_| named.is_some() && page.checkpoint != log.note)
            && let Some(proof) = self
                .members
                .read(&format!("prefixes/{}", own.size))
                .map_err(FormatError::from)?
        {
            self.answer
                .push(page, &log.prefix(own, &proof)?, &page.checkpoint)?
        } else {
            self.answer.push(page, &log.checkpoint, &log.note)?
        };
        Ok((verified, &log.registry))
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

//! Verifies the pages of an evidence file, and checks their entries against registrations and facts.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use thiserror::Error;
use v1::command::Action;
use v1::entry_core::Body;

use super::archive::ArchiveError;
use super::logs::BundleLog;
use super::members::BundleMembers;
use super::payloads::{PayloadError, PayloadVerifier};
use crate::checkpoint::Checkpoint;
use crate::completeness::{
    AnswerError, AnswerSummary, CutResources, LogSegment, SpanVerifier, VerifiedPage, batch_id_of_event, batch_id_of_statement,
};
use crate::consistency::ConsistencyError;
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::evidence::batches::{BatchError, verify_key, verify_scope};
use crate::evidence::{FormatError, decode_file};
use crate::hash::facts_digest;
use crate::registry::{CommandError, Registry};
use crate::report::{CheckName, NotProven, Outcome, Refusal, Report};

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

/// An error verifying the pages of a file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
enum PageError {
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Answer(#[from] AnswerError),
    #[error("{0}")]
    Key(#[source] BatchError),
    #[error("{0}")]
    Scope(#[source] BatchError),
    #[error(transparent)]
    Command(#[from] CommandError),
    #[error(transparent)]
    Payload(#[from] PayloadError),
    #[error(transparent)]
    Unpack(#[from] ArchiveError),
    #[error("entry {0}: the facts do not match the digest in its decision")]
    OtherFacts(EntryIndex),
    #[error("entry {0}: the file has facts for it, but the answer has no such decision")]
    StrayFacts(EntryIndex),
    #[error("the checkpoint of a page is not a prefix of the one in the file: {0}")]
    Prefix(#[from] ConsistencyError),
}

impl PageError {
    fn check(&self) -> CheckName {
        match self {
            Self::Format(_) => CheckName::Format,
            Self::Answer(error) => error.check(),
            Self::Prefix(_) => CheckName::PageOrder,
            Self::Key(_) => CheckName::CollectorKeys,
            Self::Scope(_) => CheckName::CollectorScope,
            Self::Command(_) => CheckName::CommandSignatures,
            Self::Payload(_) => CheckName::Payloads,
            Self::Unpack(_) | Self::OtherFacts(_) | Self::StrayFacts(_) => CheckName::Facts,
        }
    }
}

impl Refusal for PageError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Format(error) => error.outcome(),
            Self::Answer(error) => error.outcome(),
            Self::Key(error) | Self::Scope(error) => error.outcome(),
            Self::Command(error) => error.outcome(),
            Self::Payload(error) => error.outcome(),
            Self::Prefix(error) => error.outcome(),
            Self::Unpack(_) => Outcome::NotChecked,
            Self::OtherFacts(_) | Self::StrayFacts(_) => Outcome::Failed,
        }
    }
}

/// Verifies the pages of a file.
pub(super) struct PageVerifier<'a> {
    members: &'a BundleMembers<'a>,
    logs: &'a [BundleLog],
    answer: SpanVerifier,
    unused_facts: BTreeSet<EntryIndex>,
    payloads: PayloadVerifier,
    seen: PageCounts,
}

/// Counts collected from the pages.
#[derive(Debug, Default)]
struct PageCounts {
    checked_facts: u64,
    missing_facts: u64,
    signed_by_nodes: u64,
    cut: CutResources,
}

/// The pages of a file that passed every check.
pub(super) struct CheckedPages {
    pub(super) summary: AnswerSummary,
    pub(super) stretches: Vec<LogSegment>,
    pub(super) payloads: PayloadVerifier,
    seen: PageCounts,
}

impl CheckedPages {
    /// Says which entries list only some of their resources, if that matters to the query.
    pub(super) fn resource_gap(&self) -> Option<String> {
        self.seen.cut.gap(&self.summary.question)
    }

    /// Returns the additional claims that these pages leave unproven.
    pub(super) fn not_proven(&self) -> Vec<NotProven> {
        let open = [
            (self.seen.missing_facts, NotProven::FactsMissing),
            (self.seen.signed_by_nodes, NotProven::NodeSignature),
            (self.payloads.missing, NotProven::PayloadsMissing),
            (self.payloads.erased, NotProven::ErasureCarriedOut),
        ];
        open.into_iter().filter(|(count, _)| *count > 0).map(|(_, name)| name).collect()
    }
}

impl<'a> PageVerifier<'a> {
    pub(super) fn new(members: &'a BundleMembers<'a>, logs: &'a [BundleLog], answer: SpanVerifier, payloads: PayloadVerifier) -> Self {
        Self { members, logs, answer, unused_facts: members.facts.clone(), payloads, seen: PageCounts::default() }
    }

    /// Runs the checks on every page and records their outcomes in the report.
    pub(super) fn verify(mut self, report: &mut Report, on_page: &mut dyn FnMut(&VerifiedPage)) -> Option<CheckedPages> {
        let result = (0..self.members.pages)
            .try_for_each(|number| self.verify_page(number, on_page))
            .and_then(|()| self.check_facts_used())
            .and_then(|()| Ok(self.payloads.end()?));
        let pages = self.members.pages;
        if let Err(error) = result {
            let check = error.check();
            for earlier in PAGE_CHECKS.iter().take_while(|name| **name != check && PAGE_CHECKS.contains(&check)) {
                report.record_check(*earlier, |()| "passed on the pages that were read".to_owned(), Ok::<_, PageError>(()));
            }
            return report.record_check(check, |_| String::new(), Err(error));
        }
        let (seen, payloads) = (self.seen, self.payloads);
        let stretches = self.answer.stretches().to_vec();
        let summary = self.answer.finish()?;
        if stretches.len() > 1 {
            let describe = |(): &()| format!("{} logs without a gap, as far as the pages go", stretches.len());
            report.record_check(CheckName::Logs, describe, Ok::<_, PageError>(()));
        }
        for name in PAGE_CHECKS {
            report.record_check(name, |()| describe(name, pages, &summary, &seen, &payloads), Ok::<_, PageError>(()));
        }
        Some(CheckedPages { summary, stretches, payloads, seen })
    }

    fn verify_page(&mut self, number: u64, on_page: &mut dyn FnMut(&VerifiedPage)) -> Result<(), PageError> {
        let page: v1::LineagePage = decode_file("LineagePage", &self.members.page(number)?)?;
        let (verified, registry) = self.push(&page)?;
        let statements: BTreeMap<_, _> =
            page.statements.iter().filter_map(|part| part.statement.as_ref()).map(|it| (batch_id_of_statement(it), it)).collect();
        for one in verified.found.iter().chain(&verified.beside) {
            if let (Body::Event(recorded), Some(event)) = (&one.entry.body, &one.entry.event) {
                let place = batch_id_of_event(&recorded.at.clone().unwrap_or_default());
                if let Some(statement) = statements.get(&place) {
                    verify_key(one.entry.index, statement, registry).map_err(PageError::Key)?;
                    verify_scope(one.entry.index, event, &statement.collector_id, registry).map_err(PageError::Scope)?;
                }
            }
        }
        for one in &verified.found {
            self.verify_entry(&one.entry, registry)?;
            self.seen.cut.add(&one.entry);
            self.payloads.check(self.members, &one.entry)?;
        }
        on_page(&verified);
        Ok(())
    }

    /// Verifies a page under the checkpoint that the file has for its log, or under a proven prefix of that one.
    fn push(&mut self, page: &v1::LineagePage) -> Result<(VerifiedPage, &'a Registry), PageError> {
        let own = Checkpoint::parse_note(&page.checkpoint).ok();
        let named = own.as_ref().and_then(|own| self.logs.iter().find(|log| log.checkpoint.origin == own.origin));
        let log = named.or(self.logs.last()).ok_or(FormatError::Missing("checkpoint"))?;
        let verified = if let Some(own) = own.filter(|_| named.is_some() && page.checkpoint != log.note)
            && let Some(proof) = self.members.read(&format!("prefixes/{}", own.size)).map_err(FormatError::from)?
        {
            self.answer.push(page, &log.prefix(own, &proof)?, &page.checkpoint)?
        } else {
            self.answer.push(page, &log.checkpoint, &log.note)?
        };
        Ok((verified, &log.registry))
    }

    fn verify_entry(&mut self, entry: &LogEntry, registry: &Registry) -> Result<(), PageError> {
        match &entry.body {
            Body::Command(command) => drop(registry.authorised(entry, command)?),
            Body::ErasureDeferred(deferred) => {
                let command = deferred.command.clone().unwrap_or_default();
                if !matches!(registry.authorised(entry, &command)?, Action::EraseSubject(_) | Action::ErasePayloads(_)) {
                    return Err(CommandError::NoAction { index: entry.index }.into());
                }
            }
            Body::OutletDelivery(_) | Body::AccessRecorded(_) => self.seen.signed_by_nodes += 1,
            Body::Event(_)
            | Body::Genesis(_)
            | Body::Rejection(_)
            | Body::Equivocation(_)
            | Body::LaneOpened(_)
            | Body::LaneClosed(_)
            | Body::Containment(_)
            | Body::StateCommitment(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_) => {}
        }
        let Some(decision) = &entry.decision else { return Ok(()) };
        match self.members.facts_of(entry.index)? {
            Some(facts) if facts_digest(&facts)[..] != decision.facts_digest => Err(PageError::OtherFacts(entry.index)),
            Some(_) => {
                self.unused_facts.remove(&entry.index);
                self.seen.checked_facts += 1;
                Ok(())
            }
            None => {
                // Built-in findings need no rule, and no facts are stored for them.
                let is_missing =
                    decision.findings.iter().any(|it| it.kind() != v1::FindingKind::BuiltIn) && !decision.facts_digest.is_empty();
                self.seen.missing_facts += u64::from(is_missing);
                Ok(())
            }
        }
    }

    fn check_facts_used(&self) -> Result<(), PageError> {
        self.unused_facts.first().map_or(Ok(()), |index| Err(PageError::StrayFacts(*index)))
    }
}

fn describe(name: CheckName, pages: u64, summary: &AnswerSummary, seen: &PageCounts, payloads: &PayloadVerifier) -> String {
    match name {
        CheckName::PageOrder => format!("{pages} pages of one answer"),
        CheckName::EntriesInclusion => format!("{} entries of the answer, and what stands beside them", summary.entries),
        CheckName::Commitment => summary.commitment.map_or_else(
            || "no key was asked about, or nothing vouches for lists".to_owned(),
            |(index, size)| format!("entry {index} vouches for the lists of {} entries", size.within_log()),
        ),
        CheckName::Walk if summary.question.starts.is_empty() => "every entry of the window, without a gap".to_owned(),
        CheckName::Walk => "every list that the question leads to, as far as the pages go".to_owned(),
        CheckName::Facts => format!("{} decisions with their facts, {} without", seen.checked_facts, seen.missing_facts),
        CheckName::Payloads => {
            format!("{} given as committed, {} erased, {} not included", payloads.given, payloads.erased, payloads.missing)
        }
        _ => "holds on every page".to_owned(),
    }
}

//! Checks the entries on a file's pages against its registrations, facts and payloads.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use thiserror::Error;
use v1::entry_core::Body;

use super::archive::ArchiveError;
use super::members::BundleMembers;
use super::payloads::{PayloadError, PayloadVerifier};
use crate::check::{CheckName, Checklist, NotProven, Outcome, Refusal};
use crate::completeness::{
    AnswerEntry, AnswerError, RecordError, batch_id_of_event, batch_id_of_statement,
};
use crate::consistency::ConsistencyError;
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::evidence::FormatError;
use crate::evidence::batches::{BatchError, verify_key, verify_scope};
use crate::hash::facts_digest;
use crate::registry::{CommandError, Registry};

/// An error verifying the pages of a file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(super) enum PageError {
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Answer(#[from] AnswerError),
    #[error(transparent)]
    Record(#[from] RecordError),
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
    pub(super) fn check(&self) -> CheckName {
        match self {
            Self::Format(_) => CheckName::Format,
            Self::Answer(error) => error.check(),
            Self::Record(error) => error.check(),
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
            Self::Record(error) => error.outcome(),
            Self::Key(error) | Self::Scope(error) => error.outcome(),
            Self::Command(error) => error.outcome(),
            Self::Payload(error) => error.outcome(),
            Self::Prefix(error) => error.outcome(),
            Self::Unpack(_) => Outcome::NotChecked,
            Self::OtherFacts(_) | Self::StrayFacts(_) => Outcome::Failed,
        }
    }
}

impl PageError {
    /// Records the failure of one of a file's page checks. Those before it passed so far.
    pub(super) fn record(self, checklist: &mut Checklist, checks: &[CheckName]) {
        let check = self.check();
        for earlier in checks
            .iter()
            .take_while(|name| **name != check && checks.contains(&check))
        {
            checklist.record(
                *earlier,
                |()| "passed on the pages that were read".to_owned(),
                Ok::<_, Self>(()),
            );
        }
        checklist.record(check, |(): &()| String::new(), Err(self));
    }
}

pub(super) struct EntryVerifier<'a> {
    members: &'a BundleMembers<'a>,
    unused_facts: BTreeSet<EntryIndex>,
    pub(super) payloads: PayloadVerifier,
    checked_facts: u64,
    missing_facts: u64,
    signed_by_nodes: u64,
    /// Whether a page came without the signatures of its collectors.
    pub(super) has_unsigned: bool,
}

impl<'a> EntryVerifier<'a> {
    pub(super) fn new(members: &'a BundleMembers<'a>, payloads: PayloadVerifier) -> Self {
        Self {
            members,
            unused_facts: members.facts.clone(),
            payloads,
            checked_facts: 0,
            missing_facts: 0,
            signed_by_nodes: 0,
            has_unsigned: false,
        }
    }

    /// Checks the collectors of all events on a page, and the commands, facts and payloads of those
    /// entries that the file is about.
    pub(super) fn verify_page(
        &mut self,
        page: &v1::LineagePage,
        found: &[AnswerEntry],
        beside: &[AnswerEntry],
        registry: &Registry,
    ) -> Result<(), PageError> {
        self.has_unsigned |= page.unsigned;
        let statements: BTreeMap<_, _> = page
            .statements
            .iter()
            .filter_map(|part| part.statement.as_ref())
            .map(|statement| (batch_id_of_statement(statement), statement))
            .collect();

        // The page's own checks have shown that each event has a statement, signed by the key that
        // it names. These rule out a key that was not registered, and an event outside the
        // collector's scope.
        for included in found.iter().chain(beside) {
            if let (Body::Event(recorded), Some(event)) =
                (&included.entry.body, &included.entry.event)
            {
                let batch_id = batch_id_of_event(&recorded.at.clone().unwrap_or_default());
                if let Some(statement) = statements.get(&batch_id) {
                    verify_key(included.entry.index, statement, registry)
                        .map_err(PageError::Key)?;
                    verify_scope(
                        included.entry.index,
                        event,
                        &statement.collector_id,
                        registry,
                    )
                    .map_err(PageError::Scope)?;
                }
            }
        }

        found
            .iter()
            .try_for_each(|included| self.verify_shown(&included.entry, registry))
    }

    /// Checks the command, the facts and the payloads of an entry that the file is about.
    pub(super) fn verify_shown(
        &mut self,
        entry: &LogEntry,
        registry: &Registry,
    ) -> Result<(), PageError> {
        self.verify_entry(entry, registry)?;
        Ok(self.payloads.check(self.members, entry)?)
    }

    fn verify_entry(&mut self, entry: &LogEntry, registry: &Registry) -> Result<(), PageError> {
        // Being in the log does not show that a command was authorized.
        match &entry.body {
            Body::Command(command) => drop(registry.authorised(entry, command)?),
            Body::ErasureDeferred(deferred) => registry.check_deferred(entry, deferred)?,
            Body::OutletDelivery(_) | Body::AccessRecorded(_) => self.signed_by_nodes += 1,
            Body::Event(_)
            | Body::Genesis(_)
            | Body::Rejection(_)
            | Body::Equivocation(_)
            | Body::LaneOpened(_)
            | Body::LaneClosed(_)
            | Body::Containment(_)
            | Body::ErasureCarriedOut(_)
            | Body::StateCommitment(_)
            | Body::LogEnded(_)
            | Body::InheritedCollector(_)
            | Body::InheritedPasskey(_) => {}
        }

        // The decision commits to a digest of its facts, which rules out facts that were changed
        // afterwards.
        let Some(decision) = &entry.decision else {
            return Ok(());
        };
        match self.members.facts_of(entry.index)? {
            Some(facts) if facts_digest(&facts)[..] != decision.facts_digest => {
                Err(PageError::OtherFacts(entry.index))
            }
            Some(_) => {
                self.unused_facts.remove(&entry.index);
                self.checked_facts += 1;
                Ok(())
            }
            None => {
                // Built-in findings need no rule, and no facts are stored for them.
                let is_missing = decision
                    .findings
                    .iter()
                    .any(|finding| finding.kind() != v1::FindingKind::BuiltIn)
                    && !decision.facts_digest.is_empty();
                self.missing_facts += u64::from(is_missing);
                Ok(())
            }
        }
    }

    /// Checks that all facts and payloads of the file belong to its entries.
    pub(super) fn finish(&self) -> Result<(), PageError> {
        self.unused_facts
            .first()
            .map_or(Ok(()), |index| Err(PageError::StrayFacts(*index)))?;
        Ok(self.payloads.end()?)
    }

    /// Returns the additional claims that the entries leave unproven.
    pub(super) fn not_proven(&self) -> Vec<NotProven> {
        let open = [
            (self.missing_facts, NotProven::FactsMissing),
            (self.signed_by_nodes, NotProven::NodeSignature),
            (self.payloads.missing, NotProven::PayloadsMissing),
            (self.payloads.erased, NotProven::ErasureCarriedOut),
        ];
        open.into_iter()
            .filter(|(count, _)| *count > 0)
            .map(|(_, name)| name)
            .collect()
    }

    /// Describes a check that passed on every page.
    pub(super) fn describe(&self, name: CheckName) -> String {
        let PayloadVerifier {
            given,
            erased,
            missing,
            ..
        } = &self.payloads;
        match name {
            CheckName::Facts => format!(
                "{} decisions with their facts, {} without",
                self.checked_facts, self.missing_facts
            ),
            CheckName::Payloads => {
                format!("{given} given as committed, {erased} erased, {missing} not included")
            }
            _ => "holds on every page".to_owned(),
        }
    }
}

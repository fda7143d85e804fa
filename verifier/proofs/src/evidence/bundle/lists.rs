//! Verifies the pages on which a file has further lists, for a walk or for an audit.

use std::borrow::Cow;

use proofline_proto::v1;

use super::entries::{EntryVerifier, PageError};
use super::logs::ProvenLog;
use super::members::BundleMembers;
use crate::checkpoint::Checkpoint;
use crate::completeness::{AnswerVerifier, ProvenLists, VerifiedPage};
use crate::evidence::{FormatError, decode_file, part};
use crate::registry::Registry;
use crate::trust::VerifiedCheckpoint;

/// What a page is verified under.
pub(super) struct PageBasis<'a> {
    pub(super) checkpoint: Cow<'a, VerifiedCheckpoint>,
    pub(super) note: &'a [u8],
    pub(super) registry: &'a Registry,
}

impl<'a> PageBasis<'a> {
    /// Returns the checkpoint that the file has for a page's log, or a proven prefix of that one.
    pub(super) fn from_page(
        page: &'a v1::LineagePage,
        members: &BundleMembers<'_>,
        logs: &'a [ProvenLog],
    ) -> Result<Self, PageError> {
        let own = Checkpoint::parse_note(&page.checkpoint).ok();
        let named = ProvenLog::from_page(logs, page);
        let log = named
            .or(logs.last())
            .ok_or(FormatError::Missing("checkpoint"))?;

        let (checkpoint, note) = if let Some(own) =
            own.filter(|_| named.is_some() && page.checkpoint != log.note)
            && let Some(proof) = members
                .read(&format!("prefixes/{}", own.size))
                .map_err(FormatError::from)?
        {
            (Cow::Owned(log.prefix(own, &proof)?), &page.checkpoint)
        } else {
            (Cow::Borrowed(&log.checkpoint), &log.note)
        };
        Ok(Self {
            checkpoint,
            note,
            registry: &log.registry,
        })
    }

    /// Checks the collectors of a verified page, and adds it to `lists`.
    pub(super) fn add(
        &self,
        page: &v1::LineagePage,
        mut verified: VerifiedPage,
        entries: &mut EntryVerifier<'_>,
        lists: &mut ProvenLists,
    ) -> Result<(), PageError> {
        verified.beside.append(&mut verified.found);
        entries.verify_page(page, &[], &verified.beside, self.registry)?;
        lists.add(page, &verified, &self.checkpoint);
        Ok(())
    }
}

/// Adds the further lists of a file to `lists`.
pub(super) fn verify(
    members: &BundleMembers<'_>,
    logs: &[ProvenLog],
    entries: &mut EntryVerifier<'_>,
    lists: &mut ProvenLists,
) -> Result<(), PageError> {
    let mut answer = None;
    for number in 0..members.list_pages {
        let bytes = members
            .read(&format!("lists/{number:06}.binpb"))
            .map_err(FormatError::from)?;
        let page: v1::LineagePage = decode_file("LineagePage", &part(bytes, "page")?)?;

        let basis = PageBasis::from_page(&page, members, logs)?;

        // An answer may be abandoned, and then proves no list.
        answer.take_if(|_| page.number == 0);
        let begin = || AnswerVerifier::new(basis.checkpoint.clone().into_owned(), basis.note);
        let verified = answer.get_or_insert_with(begin).push(&page)?;
        basis.add(&page, verified, entries, lists)?;
    }
    Ok(())
}

/// Returns the registry of the log that has an entry.
pub(super) fn registry_at(logs: &[ProvenLog], index: u64) -> Result<&Registry, FormatError> {
    let log = logs
        .iter()
        .find(|log| log.checkpoint.log() == proofline_proto::logs::log_of(index));
    Ok(&part(log, "checkpoint")?.registry)
}

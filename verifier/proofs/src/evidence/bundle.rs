//! The `.evidence.zip` format: the answer to a query or the record of an audit, with everything
//! needed to verify its signatures.

mod archive;
mod disclosed;
mod entries;
mod lists;
mod logs;
mod manifest;
mod members;
mod pages;
mod payloads;
mod record;

use proofline_text::evidence::Source;

use super::attestations::{self, AttestedLog};
use crate::attestation::Attestations;
use crate::check::{CheckName, Checklist, EvidenceKind, NotProven, Outcome, Refusal as _};
use crate::completeness::{AnswerSummary, VerifiedPage};
use crate::consistency::{ConsistencyProof, HeldCheckpoint};
use crate::evidence::{Checked, FormatError, begin, part, trust};
use crate::policy::Policy;
use crate::trust::VerifiedCheckpoint;

pub(crate) use archive::ArchiveError;
pub use disclosed::DisclosedPayloads;
use entries::EntryVerifier;
pub use logs::ProvenLog;
pub use manifest::{AUDIT_FORMAT, EVIDENCE_FORMAT, Manifest, ManifestError, ManifestMember};
pub use members::REPORT_MEMBER;
use members::{BundleMembers, MemberError};
use pages::PageVerifier;
pub use pages::{ProvenAnswer, ProvenWalk};
use payloads::PayloadVerifier;
pub use payloads::{PayloadList, PayloadStatus};
pub use record::{ProvenRecord, RebuiltTables};

const CHECKS: [CheckName; 24] = [
    CheckName::Members,
    CheckName::Origin,
    CheckName::RegistrationsInclusion,
    CheckName::Genesis,
    CheckName::CommandSignatures,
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
    CheckName::Manifest,
];

const NOT_PROVEN: [NotProven; 7] = [
    NotProven::RegistrationsComplete,
    NotProven::EventsTrue,
    NotProven::KeysClaimed,
    NotProven::DecisionsRight,
    NotProven::UnsentEvents,
    NotProven::BehindWindow,
    NotProven::Asked,
];

/// What an `.evidence.zip` file proves.
pub struct ProvenBundle<'a> {
    /// Its time and its description are the exporter's claims.
    pub manifest: Manifest,
    /// The checkpoint of the newest log.
    pub checkpoint: VerifiedCheckpoint,
    /// Every log of the file, oldest first.
    pub logs: Vec<ProvenLog>,
    /// The payloads that it has, or shows as erased.
    pub payloads: PayloadList,
    /// When its checkpoints existed, according to outsiders.
    pub attestations: Attestations,
    /// What it is about.
    pub contents: BundleContents<'a>,
}

/// The two kinds of an `.evidence.zip` file.
pub enum BundleContents<'a> {
    /// The answer to a lineage query.
    Answer(Box<ProvenAnswer>),
    /// An audit pack, or the evidence for a control. Its last check is still to be made.
    Record(Box<ProvenRecord<'a>>),
}

/// Checks an `.evidence.zip` file, and returns it with its walk. It passes each page of an answer to a
/// callback as soon as that is verified; trust the pages only if every check passes.
pub fn check_bundle<'a>(
    file: Source<'a>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Checked<(ProvenBundle<'a>, Option<ProvenWalk>)> {
    let mut checklist = begin(EvidenceKind::Evidence, &CHECKS, held);
    checklist.not_proven.extend(NOT_PROVEN);
    let proven = run_checks(&mut checklist, file, policy, held, on_page);
    (checklist, proven)
}

fn run_checks<'a>(
    checklist: &mut Checklist,
    file: Source<'a>,
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Option<(ProvenBundle<'a>, Option<ProvenWalk>)> {
    let describe = |members: &BundleMembers<'_>| {
        let format = if members.is_audit {
            AUDIT_FORMAT
        } else {
            EVIDENCE_FORMAT
        };
        format!(
            "{format}, {} members, {} bytes",
            members.manifest.members.len(),
            file.size()
        )
    };

    let members = checklist.record(CheckName::Format, describe, BundleMembers::open(file))?;
    let (note, own_proof) = checklist.record(
        CheckName::Format,
        |_| describe(&members),
        beginning(&members),
    )?;

    // A consistency proof that the reader gives takes precedence over the one in the file.
    let held = held.map(|held| HeldCheckpoint {
        checkpoint: held.checkpoint.clone(),
        proof: held.proof.clone().or(own_proof),
    });
    let checkpoint = trust(checklist, &note, policy, held.as_ref())?;

    checklist.record(
        CheckName::Members,
        |()| "every member is the one that the manifest names".to_owned(),
        members.check(),
    )?;
    checklist.record(
        CheckName::Origin,
        |()| checkpoint.origin.to_string(),
        check_origin(&members, &checkpoint),
    )?;

    let logs = ProvenLog::all(checklist, &members, &checkpoint, policy)?;
    let disclosed = match PayloadVerifier::open(&members, logs.iter().flat_map(|log| &log.commands))
    {
        Ok(disclosed) => disclosed,
        Err(error) => {
            // An unreadable list is a format error, not a payload mismatch.
            let check = if error.outcome() == Outcome::Failed {
                CheckName::Payloads
            } else {
                CheckName::Format
            };
            return checklist.record(check, |_| String::new(), Err(error));
        }
    };

    let mut entries = EntryVerifier::new(&members, disclosed);
    let (contents, walk) = if members.is_audit {
        let record = record::check(checklist, &members, &logs, &mut entries)?;
        (BundleContents::Record(Box::new(record)), None)
    } else {
        let (answer, walk) = check_answer(
            checklist,
            &members,
            &logs[..],
            policy,
            &mut entries,
            on_page,
        )?;
        (BundleContents::Answer(Box::new(answer)), walk)
    };

    if entries.has_unsigned {
        checklist.mark_unsigned();
    }
    checklist.not_proven.extend(entries.not_proven());
    let payloads = entries.payloads.into_list();
    let attested: Vec<_> = logs
        .iter()
        .map(|log| AttestedLog {
            checkpoint: &log.checkpoint,
            note: &log.note,
            predecessor: log.predecessor(),
            registry: Some(&log.registry),
        })
        .collect();
    let attestations = attestations::check(checklist, members.attestations(), &attested, policy)?;

    let bundle = ProvenBundle {
        manifest: members.manifest,
        checkpoint,
        logs,
        payloads,
        attestations,
        contents,
    };
    Some((bundle, walk))
}

fn check_answer(
    checklist: &mut Checklist,
    members: &BundleMembers<'_>,
    logs: &[ProvenLog],
    policy: &Policy,
    entries: &mut EntryVerifier<'_>,
    on_page: &mut dyn FnMut(&VerifiedPage),
) -> Option<(ProvenAnswer, Option<ProvenWalk>)> {
    let checkpoint = &logs.last()?.checkpoint;
    let expected = logs::expected(checklist, members, checkpoint, policy)?;
    let reported = logs::readable(checklist, members.loss_reports())?;

    let (mut answer, walk) =
        PageVerifier::new(members, logs, entries).verify(expected, checklist, on_page)?;

    checklist.record(
        CheckName::Manifest,
        |()| "sizes, pages and entries are those of the file".to_owned(),
        check_counts(members, checkpoint, &answer.summary),
    )?;
    answer.loss_reports = reported.reports;
    Some((answer, walk))
}

pub(super) fn checkpoint_in(file: &[u8]) -> Option<Vec<u8>> {
    BundleMembers::open(file.into())
        .ok()?
        .read("checkpoint")
        .ok()?
}

/// Reads the checkpoint, and the consistency proof where there is one.
fn beginning(
    members: &BundleMembers<'_>,
) -> Result<(Vec<u8>, Option<ConsistencyProof>), FormatError> {
    let note = part(members.read("checkpoint")?, "checkpoint")?;
    let proof = members
        .read("consistency-proof")?
        .map(|text| ConsistencyProof::parse(&text))
        .transpose();
    Ok((
        note,
        proof.map_err(|_| FormatError::Missing("consistency proof of this version"))?,
    ))
}

fn check_origin(
    members: &BundleMembers<'_>,
    checkpoint: &VerifiedCheckpoint,
) -> Result<(), MemberError> {
    if members.manifest.origin == checkpoint.origin.as_str() {
        Ok(())
    } else {
        Err(MemberError::OtherOrigin {
            manifest: members.manifest.origin.clone(),
            checkpoint: checkpoint.origin.clone(),
        })
    }
}

fn check_counts(
    members: &BundleMembers<'_>,
    checkpoint: &VerifiedCheckpoint,
    summary: &AnswerSummary,
) -> Result<(), MemberError> {
    let manifest = &members.manifest;
    let commitment_size = summary.commitment.map_or(0, |(_, size)| size.0);
    let counts = [
        ("tree_size", manifest.tree_size, checkpoint.size.0),
        ("commitment_size", manifest.commitment_size, commitment_size),
        ("pages", manifest.pages, summary.pages),
        ("entries", manifest.entries, summary.entries),
    ];
    let differs = counts.into_iter().find(|(_, named, found)| named != found);
    differs.map_or(Ok(()), |(what, named, found)| {
        Err(MemberError::Count { what, named, found })
    })
}

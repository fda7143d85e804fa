//! Evidence files: each format's checks against a policy, and what a file proves if all pass.

mod attestations;
mod batches;
mod bundle;
mod dated;
mod inherited_rows;
mod receipt;
mod registrations;
mod session_evidence;
mod session_proof;
mod tlog;

use proofline_proto::v1::{self, entry_core::Body};
use proofline_text::evidence::ZIP_PREFIX;
use prost::Message as _;
use thiserror::Error;

use self::bundle::ArchiveError;
use crate::canonical::{CanonicalError, decode_canonical};
use crate::check::{CheckName, Checklist, EvidenceKind, NotProven, Outcome, Refusal};
use crate::consistency::HeldCheckpoint;
use crate::coordinate::EntryIndex;
use crate::cose_receipt;
use crate::entry::LogEntry;
use crate::hash::LogHash;
use crate::key::VerifierKey;
use crate::policy::{Policy, Quorum};
use crate::tlog_proof::{TLOG_PROOF_HEADER, TlogProof, TlogProofError};
use crate::tree::{TreeError, parse_path};
use crate::trust::{Cosigner, TrustError, UnverifiedCheckpoint, VerifiedCheckpoint};

pub use bundle::{
    AUDIT_FORMAT, BundleContents, DisclosedPayloads, EVIDENCE_FORMAT, Manifest, ManifestError,
    ManifestMember, PayloadList, PayloadStatus, ProvenAnswer, ProvenBundle, ProvenLog,
    ProvenRecord, ProvenWalk, REPORT_MEMBER, RebuiltTables, check_bundle,
};
pub use dated::{DatedProof, ProvenDates};
pub use inherited_rows::{InheritedRows, ProvenRows, check_inherited_rows, verify_inherited_row};
pub use receipt::{ProvenReceipt, check_cose_receipt};
pub use session_evidence::{ProvenSession, SESSION_EVIDENCE_FORMAT, check_session_evidence};
pub use session_proof::check_session_proof;
pub use tlog::check_tlog_proof;

/// The checks of a file, and what it proves. That is there only if no check has failed.
pub type Checked<T> = (Checklist, Option<T>);

/// An entry that is in the log.
#[derive(Clone, Debug)]
pub struct ProvenEntry {
    /// The checkpoint that covers it.
    pub checkpoint: VerifiedCheckpoint,
    /// The entry.
    pub entry: LogEntry,
}

/// A file is not in a known evidence format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum FormatError {
    #[error(
        "the file is no .tlog-proof, .cose-receipt, .session-proof, .session-evidence or \
         .evidence.zip that this version knows"
    )]
    Unrecognised,
    #[error("the format is {0:?}, this version reads {SESSION_EVIDENCE_FORMAT:?}")]
    UnknownVersion(String),
    #[error("the file has no {0}")]
    Missing(&'static str),
    #[error(transparent)]
    Canonical(#[from] CanonicalError),
    #[error("{0}")]
    Archive(#[from] ArchiveError),
    #[error("manifest.json: {0}")]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    TlogProof(#[from] TlogProofError),
}

impl Refusal for FormatError {
    fn outcome(&self) -> Outcome {
        Outcome::NotChecked
    }
}

/// Returns the checks of a file that is in no known format.
pub fn check_unrecognised() -> Checklist {
    let mut checklist = Checklist::new(None, &[CheckName::Format]);
    checklist.record(
        CheckName::Format,
        |()| String::new(),
        Err(FormatError::Unrecognised),
    );
    checklist
}

/// Returns the signed note in a file of evidence, or the file itself if it is a checkpoint. Nothing
/// is verified.
pub fn checkpoint_in(file: &[u8]) -> Option<Vec<u8>> {
    let file = DatedProof::proof_in(file);
    let note = match recognise(file) {
        Some(EvidenceKind::TlogProof) => TlogProof::parse(file).ok()?.checkpoint.into_bytes(),
        Some(EvidenceKind::SessionProof) => v1::SessionProof::decode(file).ok()?.checkpoint,
        Some(EvidenceKind::SessionEvidence) => v1::SessionEvidence::decode(file).ok()?.checkpoint,
        Some(EvidenceKind::Evidence) => bundle::checkpoint_in(file)?,
        Some(EvidenceKind::InheritedRows) => {
            InheritedRows::parse(file)?.genesis.checkpoint.into_bytes()
        }
        Some(EvidenceKind::CoseReceipt) => return None,
        None => file.to_vec(),
    };
    UnverifiedCheckpoint::parse(&note).is_ok().then_some(note)
}

/// Tells the format of a file by its content.
pub fn recognise(file: &[u8]) -> Option<EvidenceKind> {
    const TLOG_PROOF_PREFIX: &[u8] = b"c2sp.org/tlog-proof@";
    if file.starts_with(TLOG_PROOF_PREFIX) {
        debug_assert!(TLOG_PROOF_HEADER.as_bytes().starts_with(TLOG_PROOF_PREFIX));
        return Some(EvidenceKind::TlogProof);
    }
    if file.starts_with(cose_receipt::PREFIX) {
        return Some(EvidenceKind::CoseReceipt);
    }
    if file.starts_with(inherited_rows::HEADER.as_bytes()) {
        return Some(EvidenceKind::InheritedRows);
    }
    if file.starts_with(ZIP_PREFIX) {
        return Some(EvidenceKind::Evidence);
    }

    // Field 1 of both messages has wire type 2: a format name without any newline, or a signed
    // note.
    let mut rest = file.strip_prefix(&[0x0A])?;
    let length = usize::try_from(prost::encoding::decode_varint(&mut rest).ok()?).ok()?;
    let first = rest.get(..length.min(rest.len()))?;
    if first.starts_with(b"proofline/session-evidence/") {
        Some(EvidenceKind::SessionEvidence)
    } else if first.contains(&b'\n') {
        Some(EvidenceKind::SessionProof)
    } else {
        None
    }
}

/// Starts a checklist: the checks that every kind of evidence begins with, then its own.
fn begin(kind: EvidenceKind, own: &[CheckName], held: Option<&HeldCheckpoint>) -> Checklist {
    let mut names = vec![
        CheckName::Format,
        CheckName::LogSignature,
        CheckName::Quorum,
    ];
    names.extend(held.map(|_| CheckName::Consistency));
    names.extend_from_slice(own);

    let mut checklist = Checklist::new(Some(kind), &names);
    if held.is_none() {
        checklist.not_proven.push(NotProven::SingleView);
    }
    checklist
}

/// Runs the checkpoint checks, and returns the checkpoint if all pass. Every later check leads back
/// to its root.
fn trust(
    checklist: &mut Checklist,
    note: &[u8],
    policy: &Policy,
    held: Option<&HeldCheckpoint>,
) -> Option<VerifiedCheckpoint> {
    if policy.quorum() == &Quorum::NotAsked
        && !checklist.not_proven.contains(&NotProven::NoQuorumAsked)
    {
        checklist.not_proven.push(NotProven::NoQuorumAsked);
    }

    // The log's signature rules out a tree that the ledger never published.
    let parsed = UnverifiedCheckpoint::parse(note).map_err(TrustError::from);
    let log = parsed.and_then(|unverified| {
        let log_key = unverified.verify_log(policy)?.clone();
        Ok((log_key, unverified))
    });
    let describe = |(key, _): &(VerifierKey, _)| match policy.ended(key.name()) {
        Some(_) => format!(
            "{} has ended, so its key {} no longer decides",
            key.name(),
            key.id()
        ),
        None => format!("{} signed with key {}", key.name(), key.id()),
    };
    let (log_key, unverified) = checklist.record(CheckName::LogSignature, describe, log)?;

    // The quorum rules out a tree that only the holder of the log key vouches for.
    let cosigners = unverified.verify_quorum(policy);
    let describe = |cosigners: &Vec<Cosigner>| {
        if policy.ended(log_key.name()).is_some() {
            "the policy names the last checkpoint of this log, and this is that one or a proven \
             prefix"
                .to_owned()
        } else if policy.is_met_by(
            &cosigners
                .iter()
                .map(|cosigner| cosigner.name.as_str())
                .collect(),
        ) {
            let counted = format!(
                "{} of {} cosigners of the policy signed",
                cosigners.len(),
                policy.witnesses().count()
            );
            policy
                .warnings()
                .fold(counted, |text, warning| format!("{text}; {warning}"))
        } else {
            "former nodes cosigned, and the policy proves this a prefix of their last checkpoint"
                .to_owned()
        }
    };
    let cosigners = checklist.record(CheckName::Quorum, describe, cosigners)?;
    let checkpoint = unverified.verified(policy, log_key, cosigners);

    // Consistency with a checkpoint that the reader saved rules out a history that was rewritten
    // since, even by a whole quorum.
    if let Some(held) = held {
        let consistent = held.verify_with(&checkpoint, policy);
        let describe = |size: &_| format!("one log with the held checkpoint of size {size}");
        checklist.record(CheckName::Consistency, describe, consistent)?;
    }

    Some(checkpoint)
}

/// Decodes the bytes of a protobuf file.
fn decode_file<M: prost::Message + Default>(
    message: &'static str,
    file: &[u8],
) -> Result<M, FormatError> {
    Ok(decode_canonical(message, file)?)
}

/// Unwraps a required part of a file.
fn part<T>(part: Option<T>, name: &'static str) -> Result<T, FormatError> {
    part.ok_or(FormatError::Missing(name))
}

/// Verifies the inclusion of an entry in the log at its stated index.
fn verify_proven(
    proven: &v1::ProvenEntry,
    checkpoint: &VerifiedCheckpoint,
) -> Result<(), TreeError> {
    checkpoint.verify_inclusion(
        &proven.entry,
        EntryIndex(proven.index),
        &parse_path::<LogHash>(&proven.log_path)?,
    )
}

/// Lists what one entry in the log does not show.
fn not_shown_by(entry: &LogEntry) -> Vec<NotProven> {
    match entry.body {
        Body::Event(_) => vec![
            NotProven::CollectorSignature,
            NotProven::EventsTrue,
            NotProven::DecisionsRight,
            NotProven::UnsentEvents,
        ],
        Body::Command(_)
        | Body::ErasureDeferred(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => {
            vec![NotProven::OperatorSignature]
        }
        Body::Containment(_) | Body::ErasureCarriedOut(_) => vec![NotProven::DecisionsRight],
        Body::OutletDelivery(_) | Body::AccessRecorded(_) => vec![NotProven::NodeSignature],
        Body::Genesis(_)
        | Body::Rejection(_)
        | Body::Equivocation(_)
        | Body::LaneOpened(_)
        | Body::LaneClosed(_)
        | Body::StateCommitment(_) => Vec::new(),
    }
}

//! The proof checks of Proofline: what an auditor has to trust. `proofline-verifier` adds the model
//! of what happened and the reports, and re-exports what users need of this crate.
//!
//! It opens no file, reads no clock, uses no network and shares no code with the ledger beyond the
//! message types. Formats and algorithms are those of `docs/reference/formats.md`.
//!
//! Invariants: evidence that is unreadable, or needs an unavailable key or version, is *undecided*;
//! evidence that parses but contradicts itself, a signature or a root is *proven wrong*
//! ([`Refusal::outcome`]). Sizes come from signed checkpoints alone. Every format has one encoding,
//! and nothing unauthenticated in a file changes what is proven.
//!
//! # Files
//! [`recognise`] tells the format. Each `check_` function, such as [`check_tlog_proof`] or
//! [`check_bundle`], returns a [`Checklist`] and the typed result that the file proves.
//!
//! # Pieces, for clients and nodes
//! - Trust: [`Policy::parse`], [`Policy::for_cluster`], [`Policy::encode`];
//!   [`Policy::verify_checkpoint`] gives a [`VerifiedCheckpoint`], whose
//!   [`VerifiedCheckpoint::verify_inclusion`] takes an entry; [`HeldCheckpoint::verify_with`]
//!   compares two checkpoints. A [`FormerSet`] is a set of nodes that was replaced, an [`EndedLog`]
//!   a log that has a successor; [`Policy::follow`] leads to that successor.
//! - Trees: [`verify_inclusion`], [`verify_consistency`], [`fold_path`] over [`LogHash`] (SHA-256)
//!   or [`ContentHash`] (BLAKE3); [`Frontier`] and [`events_root`] give roots.
//! - Notes: [`SignedNote`], [`NoteSignature`], [`Checkpoint::note_text`],
//!   [`cosignature_signed_bytes`], [`VerifierKey`] (vkeys), [`TlogProof::encode`],
//!   [`ConsistencyProof::encode`].
//! - Completeness: [`AnswerVerifier`] verifies the pages of an answer; [`EntryKeys`] are an entry's
//!   index keys; [`fold_set`]. [`SpanVerifier`] joins the answers of several logs.
//! - Time: [`TimestampRequest`] asks an authority, and [`TimestampToken`] checks its answer.
//! - Registrations: [`Registry::begin`], [`Registry::admit`], [`Registry::collector`];
//!   [`Registry::succeed`] leads to the next log.
//! - Signed bytes: [`batch_signed_bytes`], [`open_lane_signed_bytes`], [`command_signed_bytes`],
//!   [`BatchDigest::from_signed_bytes`], and their checks [`verify_statement`], [`verify_open_lane`],
//!   [`verify_command_signature`].

mod attestation;
mod canonical;
mod cbor;
mod check;
mod checkpoint;
mod completeness;
mod consistency;
mod coordinate;
mod cose_receipt;
mod entry;
mod evidence;
mod hash;
mod key;
mod note;
mod passkey;
mod payload;
mod policy;
mod registry;
mod signed;
mod signer;
mod successor_policy;
mod timestamp;
mod tlog_proof;
mod tree;
mod trust;

pub use attestation::{Attestation, Attestations, Attester, is_own_node};
pub use canonical::{CanonicalError, Understood, decode_canonical};
pub use check::{
    Check, CheckName, Checklist, Completeness, EvidenceKind, Integrity, NotProven, Outcome, Refusal,
};
pub use checkpoint::{Checkpoint, CheckpointError, cosignature_signed_bytes};
pub use completeness::{
    Activity, ActivityClass, ActivityTally, AnswerEntry, AnswerError, AnswerExtent, AnswerFault,
    AnswerSummary, AnswerVerifier, BatchPartError, ChangeList, ChangeListError, CommitmentError,
    CutResources, DEPTH_MAX, Direction, EntryKey, EntryKeys, EntryKinds, EventRun,
    KEY_ENTRY_CONTEXT, KeyHash, LineageEdge, LineageNode, LineageQuery, LineageQueryError,
    LogSegment, MAP_KEY_CONTEXT, MAP_LEAF_CONTEXT, MAP_NODE_CONTEXT, MapError, Moment,
    PageEntryError, PeriodLoss, Placement, RAN_DESPITE_BLOCK, RangeError, RecordContext,
    RecordProof, RelationCoverage, STARTS_MAX, SetProofError, SpanVerifier, TraversalError,
    Unproven, VerifiedPage, WATCH_KEY, WindowError, action_of, activity_of, dimension_name,
    fold_set, is_unasked, kinds_of, sample_positions, signed_command,
};
pub use consistency::{
    CONSISTENCY_PROOF_BYTES_MAX, CONSISTENCY_PROOF_HEADER, ConsistencyError, ConsistencyProof,
    HeldCheckpoint,
};
pub use coordinate::{EntryIndex, LeafIndex, SessionPosition, TreeSize};
pub use cose_receipt::{COSE_RECEIPT_BYTES_MAX, CoseReceipt, CoseReceiptError, ReceiptAlgorithm};
pub use entry::{ENTRY_BYTES_MAX, EntryError, LogEntry, SessionLocation, continued_by};
pub use evidence::{
    AUDIT_FORMAT, BundleContents, Checked, DisclosedPayloads, EVIDENCE_FORMAT, InheritedRows,
    Manifest, ManifestError, ManifestMember, PayloadList, PayloadStatus, ProvenAnswer,
    ProvenBundle, ProvenEntry, ProvenLog, ProvenReceipt, ProvenRecord, ProvenRows, ProvenSession,
    ProvenWalk, REPORT_MEMBER, RebuiltTables, SESSION_EVIDENCE_FORMAT, check_bundle,
    check_cose_receipt, check_inherited_rows, check_session_evidence, check_session_proof,
    check_tlog_proof, check_unrecognised, checkpoint_in, recognise, verify_inherited_row,
};
pub use hash::{
    BATCH_STATEMENT_CONTEXT, BatchDigest, ContentHash, FACTS_CONTEXT, LogHash, TREE_LEAF_CONTEXT,
    TREE_NODE_CONTEXT, TreeHash, facts_digest,
};
pub use key::{KeyError, KeyId, KeyName, SignatureType, VerifierKey};
pub use note::{NOTE_BYTES_MAX, NOTE_SIGNATURES_MAX, NoteError, NoteSignature, SignedNote};
pub use payload::{DataSubject, Disclosure, PayloadMismatch, verify_payload};
pub use policy::{
    EndedLog, FormerSet, LogEnd, POLICY_BYTES_MAX, Policy, PolicyDraft, PolicyError, PolicyKey,
    PolicyLineError, Quorum, Threshold,
};
pub use registry::{
    CommandError, RegistrationStatus, Registry, SuccessionError, command_authority,
    command_in_words,
};
pub use signed::{
    BATCH_LABEL, COMMAND_LABEL, OPEN_LANE_LABEL, OUTLET_DELIVERY_LABEL, SignedError,
    batch_signed_bytes, command_signed_bytes, events_root, open_lane_signed_bytes,
    outlet_delivery_signed_bytes, verify_command_signature, verify_open_lane,
    verify_outlet_delivery, verify_statement,
};
pub use timestamp::{TimestampError, TimestampRequest, TimestampRoots, TimestampToken};
pub use tlog_proof::{TLOG_PROOF_BYTES_MAX, TLOG_PROOF_HEADER, TlogProof, TlogProofError};
pub use tree::{
    Frontier, PathRoots, TreeError, TreeHead, fold_path, parse_hash, parse_path,
    verify_consistency, verify_inclusion,
};
pub use trust::{Cosigner, TrustError, VerifiedCheckpoint, verify_cosigned_by};

/// What the programs share to walk relations and to date proofs. It may change in any release.
pub mod internal {
    pub use crate::completeness::{
        ListReader, MissingList, ProvenLists, WalkResult, is_unasked, link_keys, walk_of_subjects,
    };
    pub use crate::evidence::{DatedProof, ProvenDates};
}

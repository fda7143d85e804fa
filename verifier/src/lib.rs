//! Verifies Proofline evidence offline. It trusts neither the agent nor the ledger, only a policy
//! file and cryptography.
//!
//! This crate verifies everything that a ledger exports, and defines the bytes that signatures
//! cover. It opens no file, reads no clock, uses no network and shares no code with the ledger
//! beyond the message types; formats and algorithms are those of `docs/reference/formats.md`.
//!
//! Invariants: evidence that is unreadable, or needs an unavailable key or version, is *undecided*;
//! evidence that parses but contradicts itself, a signature or a root is *proven wrong*
//! ([`Refusal::outcome`]). Sizes come from signed checkpoints alone. Every format has one encoding,
//! and nothing unauthenticated in a file changes what is reported.
//!
//! # Files
//! [`verify`] recognises and checks a `.tlog-proof`, `.session-proof` or `.session-evidence` file;
//! the [`Report`] lists each check by name, the two verdicts [`Integrity`] and [`Completeness`],
//! and what is not proven. The same for parsed messages: [`verify_tlog_proof`],
//! [`verify_session_proof`], [`verify_session_evidence`]. [`verify_cose_receipt`] takes the entry
//! beside the file.
//!
//! [`HtmlReport`] renders an HTML report. [`verify_evidence`] streams pages as they are verified.
//! [`verify_audit`] also rebuilds the tables of an audit pack, or of the evidence for a control.
//!
//! # Pieces, for clients and nodes
//! - Trust: [`Policy::parse`], [`Policy::of_cluster`], [`Policy::encode`];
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
//! - Coverage: [`WatchCoverage`] tracks when connectors monitored a session, and the gaps.
//! - Registrations: [`Registry::begin`], [`Registry::admit`], [`Registry::collector`];
//!   [`Registry::succeed`] leads to the next log.
//! - Signed bytes: [`batch_signed_bytes`], [`open_lane_signed_bytes`], [`command_signed_bytes`],
//!   [`BatchDigest::of`], and their checks [`verify_statement`], [`verify_open_lane`],
//!   [`verify_command_signature`].

mod audit;
mod canonical;
mod cbor;
mod checkpoint;
mod completeness;
mod consistency;
mod control;
mod coordinate;
mod cose_receipt;
mod coverage;
mod csv;
pub mod describe;
mod entry;
mod evidence;
mod explanation;
pub mod graph_layout;
mod hash;
mod html;
mod json;
mod key;
mod markup;
mod note;
mod passkey;
mod payload;
mod policy;
mod registry;
mod renamed;
mod report;
mod reports;
mod rfc3339;
mod signed;
mod successor_policy;
mod terminal;
mod tlog_proof;
mod tree;
mod trust;

pub use audit::{AUDIT_LAYOUT, Audit, Figure};
pub use canonical::{CanonicalError, decode_canonical};
pub use checkpoint::{Checkpoint, CheckpointError, cosignature_signed_bytes};
pub use completeness::{
    AnswerEntry, AnswerError, AnswerExtent, AnswerFault, AnswerSummary, AnswerVerifier,
    BatchPartError, ChangeList, ChangeListError, CommitmentError, CutResources, DEPTH_MAX,
    Direction, EntryKey, EntryKeys, EntryKinds, KEY_ENTRY_CONTEXT, KeyHash, LineageEdge,
    LineageNode, LineageQuery, LineageQueryError, LogSegment, MAP_KEY_CONTEXT, MAP_LEAF_CONTEXT,
    MAP_NODE_CONTEXT, MapError, PageEntryError, RangeError, STARTS_MAX, SetProofError,
    SpanVerifier, VerifiedPage, WalkError, WindowError, dimension_name, fold_set, sample_positions,
};
pub use consistency::{
    CONSISTENCY_PROOF_BYTES_MAX, CONSISTENCY_PROOF_HEADER, ConsistencyError, ConsistencyProof,
    HeldCheckpoint,
};
pub use control::{
    Control, ControlRules, Framework, control_scope, controls, frameworks, pack_scope,
    rule_description, shipped_rules,
};
pub use coordinate::{EntryIndex, LeafIndex, SessionPosition, TreeSize};
pub use cose_receipt::{COSE_RECEIPT_BYTES_MAX, CoseReceipt, CoseReceiptError, ReceiptAlgorithm};
pub use coverage::{
    CoverageGap, WATCH_KEY, Watch, WatchCoverage, WatchInterval, WatchState, WatchedSession,
};
pub use csv::csv_record;
pub use entry::{ENTRY_BYTES_MAX, EntryError, LogEntry, SessionLocation, continued_by};
pub use evidence::{
    AUDIT_FORMAT, EVIDENCE_FORMAT, InheritedRows, Manifest, ManifestError, ManifestMember,
    SESSION_EVIDENCE_FORMAT, checkpoint_in, verify, verify_audit, verify_cose_receipt,
    verify_evidence, verify_inherited_row, verify_session_evidence, verify_session_proof,
    verify_tlog_proof,
};
pub use explanation::{ChainLink, Explanation, LinkName, NotAnAction, explain};
pub use hash::{
    BATCH_STATEMENT_CONTEXT, BatchDigest, ContentHash, FACTS_CONTEXT, LogHash, TREE_LEAF_CONTEXT,
    TREE_NODE_CONTEXT, TreeHash, facts_digest,
};
pub use html::HtmlReport;
pub use json::VERIFY_SCHEMA;
pub use key::{KeyError, KeyId, KeyName, SignatureType, VerifierKey};
pub use note::{NOTE_BYTES_MAX, NOTE_SIGNATURES_MAX, NoteError, NoteSignature, SignedNote};
pub use payload::{DataSubject, PayloadMismatch, verify_payload};
pub use policy::{
    EndedLog, FormerSet, LogEnd, POLICY_BYTES_MAX, Policy, PolicyDraft, PolicyError, PolicyKey,
    PolicyLineError, Quorum, Threshold,
};
pub use registry::{
    CommandError, RegistrationStatus, Registry, SuccessionError, command_authority,
};
pub use renamed::*;
pub use report::{
    Check, CheckName, Completeness, EvidenceKind, Fact, Integrity, NotProven, Outcome, Refusal,
    Report,
};
pub use reports::{FileReport, FileReports};
pub use rfc3339::of_nanoseconds as rfc3339_of_nanoseconds;
pub use signed::{
    BATCH_LABEL, COMMAND_LABEL, OPEN_LANE_LABEL, OUTLET_DELIVERY_LABEL, SignedError,
    batch_signed_bytes, command_signed_bytes, events_root, open_lane_signed_bytes,
    outlet_delivery_signed_bytes, verify_command_signature, verify_open_lane,
    verify_outlet_delivery, verify_statement,
};
pub use terminal::{escape, escape_json};
pub use tlog_proof::{TLOG_PROOF_BYTES_MAX, TLOG_PROOF_HEADER, TlogProof, TlogProofError};
pub use tree::{
    Frontier, PathRoots, TreeError, TreeHead, fold_path, parse_hash, parse_path,
    verify_consistency, verify_inclusion,
};
pub use trust::{Cosigner, TrustError, VerifiedCheckpoint, verify_cosigned_by};

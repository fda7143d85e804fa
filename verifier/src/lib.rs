//! Verifies Proofline evidence offline, and says what it shows. It trusts neither the agent nor the
//! ledger, only a policy file and cryptography.
//!
//! The proof checks are in `proofline-proofs`, whose documentation lists the pieces that clients
//! and nodes build on. This crate re-exports those, and adds the [`model`] of what happened and the
//! reports. Neither opens a file, reads a clock or uses the network.
//!
//! [`verify`] recognises and checks a file. Its [`Report`] lists each check by name, the two
//! verdicts [`Integrity`] and [`Completeness`], and what is not proven. For one format:
//! [`verify_tlog_proof`].
//! [`verify_cose_receipt`] takes the entry beside the file.
//!
//! [`HtmlReport`] renders an HTML report. [`verify_evidence`] streams pages as they are verified.
//! [`verify_audit`] also rebuilds the tables of an audit pack, or of the evidence for a control.

mod audit;
mod control;
mod csv;
pub mod describe;
mod explanation;
pub mod graph_layout;
mod html;
mod json;
mod layout1;
mod markup;
pub mod model;
mod report;
mod reports;
mod rfc3339;
mod verify;

pub use audit::{AUDIT_LAYOUT, Audit, Figure};
pub use control::{
    Control, ControlRules, Framework, built_in_description, control_scope, controls, frameworks,
    pack_scope, rule_description, shipped_rules,
};
pub use csv::csv_record;
pub use explanation::{ChainLink, Explanation, LinkName, NotAnAction, explain};
pub use html::HtmlReport;
pub use json::VERIFY_SCHEMA;
pub use model::{CoverageGap, Watch, WatchCoverage, WatchInterval, WatchState, WatchedSession};
pub use proofline_proofs::{
    AUDIT_FORMAT, AnswerEntry, AnswerError, AnswerExtent, AnswerFault, AnswerSummary,
    AnswerVerifier, BATCH_LABEL, BATCH_STATEMENT_CONTEXT, BatchDigest, BatchPartError,
    COMMAND_LABEL, CONSISTENCY_PROOF_BYTES_MAX, CONSISTENCY_PROOF_HEADER, COSE_RECEIPT_BYTES_MAX,
    CanonicalError, ChangeList, ChangeListError, Check, CheckName, Checkpoint, CheckpointError,
    CommandError, CommitmentError, Completeness, ConsistencyError, ConsistencyProof, ContentHash,
    CoseReceipt, CoseReceiptError, Cosigner, CutResources, DEPTH_MAX, DataSubject, Direction,
    ENTRY_BYTES_MAX, EVIDENCE_FORMAT, EndedLog, EntryError, EntryIndex, EntryKey, EntryKeys,
    EntryKinds, EvidenceKind, FACTS_CONTEXT, FormerSet, Frontier, HeldCheckpoint, InheritedRows,
    Integrity, KEY_ENTRY_CONTEXT, KeyError, KeyHash, KeyId, KeyName, LeafIndex, LineageEdge,
    LineageNode, LineageQuery, LineageQueryError, LogEnd, LogEntry, LogHash, LogSegment,
    MAP_KEY_CONTEXT, MAP_LEAF_CONTEXT, MAP_NODE_CONTEXT, Manifest, ManifestError, ManifestMember,
    MapError, NOTE_BYTES_MAX, NOTE_SIGNATURES_MAX, NotProven, NoteError, NoteSignature,
    OPEN_LANE_LABEL, OUTLET_DELIVERY_LABEL, Outcome, POLICY_BYTES_MAX, PageEntryError, PathRoots,
    PayloadMismatch, Policy, PolicyDraft, PolicyError, PolicyKey, PolicyLineError, Quorum,
    RAN_DESPITE_BLOCK, RangeError, ReceiptAlgorithm, Refusal, RegistrationStatus, Registry,
    SESSION_EVIDENCE_FORMAT, STARTS_MAX, SessionLocation, SessionPosition, SetProofError,
    SignatureType, SignedError, SignedNote, SpanVerifier, SuccessionError, TLOG_PROOF_BYTES_MAX,
    TLOG_PROOF_HEADER, TREE_LEAF_CONTEXT, TREE_NODE_CONTEXT, Threshold, TimestampError,
    TimestampRequest, TimestampRoots, TimestampToken, TlogProof, TlogProofError, TraversalError,
    TreeError, TreeHash, TreeHead, TreeSize, TrustError, Understood, VerifiedCheckpoint,
    VerifiedPage, VerifierKey, WATCH_KEY, WindowError, action_of, batch_signed_bytes,
    checkpoint_in, command_authority, command_signed_bytes, continued_by, cosignature_signed_bytes,
    decode_canonical, dimension_name, events_root, facts_digest, fold_path, fold_set, is_own_node,
    open_lane_signed_bytes, outlet_delivery_signed_bytes, parse_hash, parse_path, sample_positions,
    verify_command_signature, verify_consistency, verify_cosigned_by, verify_inclusion,
    verify_inherited_row, verify_open_lane, verify_outlet_delivery, verify_payload,
    verify_statement,
};
pub use proofline_text::terminal::{escape, escape_json};
pub use report::{Fact, Report};
pub use reports::{FileReport, FileReports};
pub use rfc3339::format_nanoseconds as format_rfc3339;
pub use verify::{
    entry_span, verify, verify_audit, verify_cose_receipt, verify_evidence, verify_tlog_proof,
};

pub use proofline_proofs::internal;

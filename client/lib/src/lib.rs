//! The client of a Proofline ledger.
//!
//! It holds what every user of a ledger would otherwise write again: connections to several nodes, retries that are safe,
//! a collector's durable chain, signed commands, checkpoints that are compared with those seen before, and files of evidence.
//! Always true: nothing that a node says about the past is believed without its proof; nothing is sent twice with different
//! content; every error says whether trying again can help.
//! It does not print, ask, or keep anything outside the files that it is given, except the list of logs beside a profile.
//!
//! # Where to begin
//! - [`Profile::load`], then [`Client::connect`]; [`Client::call`] goes from node to node until one answers.
//! - To append: [`Collector`], with a durable journal. [`VolatileLane`] signs without one, for load generators.
//! - To ask before acting: [`Proposer`]. `examples/gateway.rs` is a gateway in a hundred lines.
//! - To govern: [`sign_command`], [`Signatory::sign`] and [`Client::submit`]; [`Client::prove_command`] proves that what was
//!   acknowledged is in the log; [`Client::change_membership`].
//! - To ask: [`Client::trace`] verifies an answer as it comes, [`Client::export_evidence`] writes it to a file.
//! - To check: [`HeldCheckpoints::compare`], [`EntryReader`], [`Client::session_evidence`], [`Client::tlog_proof`];
//!   [`Client::registered_policy`] says whose signatures make a checkpoint now, [`Client::policy_over_time`] also whose did before.
//! - To go on: a client renews its certificate by itself, [`Client::renew_certificate`]; [`Client::publish_certificates`] hands
//!   renewed ones to the nodes.
//! - After a log has ended: [`Client::learn_logs`] says for which origin to sign, [`Client::of_log`] reads an earlier log.
//! - To act on an error: [`OperationError::kind`] says what it comes to, whichever operation met it.

#![cfg_attr(test, allow(clippy::unwrap_used, clippy::panic, clippy::cast_possible_truncation, clippy::indexing_slicing))]

mod append_error;
mod approval;
mod archive;
mod backup;
mod call;
mod certificate;
mod client;
mod collector;
mod command;
mod containment;
mod entries;
mod error_kind;
mod evidence_export;
mod export;
mod fault;
mod gathering;
mod genesis;
mod held;
mod journal;
mod key;
mod known_logs;
mod lane;
mod lane_events;
mod lineage;
mod locked;
mod log_set;
mod membership;
mod payload;
mod profile;
mod proposal;
mod proposer;
mod proven;
mod proven_run;
mod questions;
mod refusal;
mod registered;
mod renewal;
mod slow;
mod source;
mod tile;
mod tile_archive;
mod transport;
mod truncation;
mod trusting;
mod whole_file;

#[doc(inline)]
pub use proofline_proto::Reason;

pub use append_error::AppendError;
pub use backup::{Backup, BackupCheck, BackupError, BackupReport, BackupUpdateError};
pub use call::{CallError, RetryPolicy};
pub use certificate::{OwnCertificate, RenewalError};
pub use client::{Client, Link, LogChannel, LogMetadata};
pub use collector::{Allowed, Appended, Collector, JournalBacklog, is_outcome_redundant};
pub use command::{CommandError, Committed, Signatory, sign_command};
pub use entries::{EntryReader, EntryRun, Reading};
pub use error_kind::{ErrorKind, OperationError};
pub use evidence_export::{EvidenceExportError, EvidenceOrder, Exported, PayloadsWanted};
pub use export::{ExportError, Receipt, SessionName, SessionView};
pub use fault::Fault;
pub use gathering::Gathering;
pub use genesis::{GenesisPolicyError, policy_of};
pub use held::{Comparison, HeldCheckpoints, HeldError};
pub use journal::{JournalError, ReadTo};
pub use key::{
    KeyFileError, generate_key, generate_rsa_key, is_locked, lock_key, read_key, read_key_with, unlock_key, write_key, write_pem,
};
pub use known_logs::KnownLogs;
pub use lane::{
    BATCH_BYTES_MAX, BATCH_EVENTS_MAX, ChainPosition, EVENT_BYTES_MAX, Epoch, LANES, LaneError, LaneName, LaneSigner, Sequence,
    VolatileLane,
};
pub use lane_events::{LaneCursor, LaneEventReader};
pub use lineage::{Lineage, LineageError, TracedPage};
pub use membership::MembershipError;
pub use payload::{PayloadError, PayloadRead, commit_to};
pub use profile::{EndedLog, Endpoint, Profile, ProfileError, TlsFiles};
pub use proposal::{Decided, Proposal, ProposeError, Proposed};
pub use proposer::{Permit, Proposer};
pub use proven::{ProofError, ProvenEntry};
pub use proven_run::ProvenReader;
pub use questions::{
    AccessReview, Authority, Coverage, CredentialHeld, Declared, EpochNumbering, Explained, Explanation, LinkFound, LinkName, NotAnAction,
    Numbering, ReportedAccess, ReportedAccesses, SILENCE_MAX_NS, Use, authority_of, coverage_of, explain, numbering_of, review_access,
};
pub use refusal::Refusal;
pub use registered::{PolicyOverTime, RegisteredError};
pub use renewal::{PublishedCertificates, RenewedCertificate};
pub use slow::Slow;
pub use source::{SourceEvent, SourceKey};
pub use tile_archive::{ArchiveFinding, Archived, TileArchive, TileArchiveError};
pub use transport::TlsError;
pub use truncation::{ExceededLimit, exceeded_limit, truncate_event};
pub use whole_file::{Existing, write_file};

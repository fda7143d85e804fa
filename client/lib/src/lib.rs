//! The client of a Proofline ledger.
//!
//! It provides failover across nodes, idempotent retries, a collector's durable chain, signed commands, checkpoint consistency checks, and
//! evidence files. Invariants: no claim of a node about the past is trusted without a proof, a retry never changes the content of a
//! request, and every error says whether a retry can help. It does not print, prompt, or store anything outside the files that it is given,
//! except a cache of the list of logs next to a profile.
//!
//! # Where to begin
//! - To connect: [`Profile::load`], then [`Client::connect`]. [`Client::call`] retries across nodes until one responds.
//! - To append: [`Collector`], with a durable journal. [`VolatileLane`] signs without one, for load generators.
//! - To authorize an action before it runs: [`Proposer`]. `examples/gateway.rs` is a gateway in a hundred lines.
//! - To govern: [`sign_command`], [`Signatory::sign`] and [`Client::submit`]; [`Client::prove_command`] proves that what was
//!   acknowledged is in the log; [`Client::change_membership`].
//! - To query: [`Client::trace`] verifies a lineage result as it streams in, and [`Client::export_evidence`] writes it to a file.
//! - To verify: [`HeldCheckpoints::compare`], [`EntryReader`], [`Client::session_evidence`], [`Client::tlog_proof`].
//!   [`Client::registered_policy`] derives the current trust policy, and [`Client::policy_over_time`] one that includes former nodes.
//! - To renew certificates: a client does so automatically, see [`Client::renew_certificate`]. [`Client::publish_certificates`] uploads
//!   renewed ones to the nodes.
//! - After a log has ended: [`Client::learn_logs`] returns the origin to sign for, and [`Client::of_log`] reads an earlier log.
//! - To handle an error: [`OperationError::kind`] returns its category, for any operation.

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
mod renamed;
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
pub use collector::{AllowedAction, AppendReport, Collector, JournalBacklog, is_outcome_redundant};
pub use command::{CommandError, CommandReceipt, Signatory, sign_command};
pub use entries::{EntryReader, EntryRun, ReadMode};
pub use error_kind::{ErrorKind, OperationError};
pub use evidence_export::{EvidenceExportError, EvidenceRequest, ExportReport, IncludePayloads};
pub use export::{ExportError, Receipt, SessionName, SessionView};
pub use fault::Fault;
pub use gathering::CoalescingStream;
pub use genesis::{GenesisPolicyError, policy_of};
pub use held::{Comparison, HeldCheckpoints, HeldError};
pub use journal::{JournalError, SourceOffset};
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
pub use proposal::{Proposal, ProposalDecision, ProposalResult, ProposeError};
pub use proposer::{Permit, Proposer};
pub use proven::{ProofError, ProvenEntry};
pub use proven_run::ProvenReader;
pub use questions::{
    AccessReview, Authority, ChainLink, CollectorNumbering, Coverage, EpochNumbering, Explanation, HeldCredential, IntentMatch, LinkName,
    NotAnAction, PurposeDeclared, ReportedAccess, ReportedAccesses, SILENCE_MAX_NS, Usage, authority_of, coverage_of, explain,
    numbering_of, review_access,
};
pub use refusal::Refusal;
pub use registered::{PolicyDerivationError, PolicyOverTime};
pub use renamed::*;
pub use renewal::{PublishedCertificates, RenewedCertificate};
pub use slow::SlowCall;
pub use source::{SourceEvent, SourceKey};
pub use tile_archive::{ArchiveFinding, ArchiveReport, TileArchive, TileArchiveError};
pub use transport::TlsError;
pub use truncation::{ExceededLimit, exceeded_limit, truncate_event};
pub use whole_file::{IfExists, write_file};

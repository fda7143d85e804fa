//! The client of a Proofline ledger.
//!
//! It provides failover across nodes, idempotent retries, a collector's durable chain, signed
//! commands, checkpoint consistency checks, and evidence files. Invariants: no claim of a node
//! about the past is trusted without a proof, a retry never changes the content of a request, and
//! every error says whether a retry can help. It does not print, prompt, or store anything outside
//! the files that it is given, except what it has learned about logs and members, next to a
//! profile.
//!
//! # Where to begin
//! - To connect: [`Profile::load`], then [`Client::connect`]. [`Client::call`] retries across nodes
//!   until one responds.
//! - To append: [`Collector`], with a durable journal. [`VolatileLane`] signs without one, for load
//!   generators.
//! - To authorize an action before it runs: [`Proposer`]. `examples/gateway.rs` is a gateway in a
//!   hundred lines.
//! - To store prompts, arguments and results as erasable payloads: [`ContentPolicy`] and
//!   [`ContentQueue`].
//! - To govern: [`sign_command`], [`Signatory::sign`] and [`Client::submit`];
//!   [`Client::prove_command`] proves that what was acknowledged is in the log;
//!   [`Client::change_membership`].
//! - To query: [`Client::walk`] verifies a lineage result as it streams in, and
//!   [`Client::export_evidence`] writes it to a file. [`Client::export_audit`] builds an audit
//!   pack.
//! - To verify: [`HeldCheckpoints::compare`], [`EntryReader`], [`Client::session_evidence`],
//!   [`Client::tlog_proof`]. [`Client::policy_over_time`] derives a trust policy that includes
//!   former nodes.
//! - To renew certificates: a client does so automatically, see [`Client::renew_certificate`].
//!   [`Client::publish_certificates`] uploads renewed ones to the nodes.
//! - After a log has ended: [`Client::learn_logs`] returns the origin to sign for, and
//!   [`Client::for_log`] reads an earlier log.
//! - To handle an error: [`OperationError::kind`] returns its category, for any operation.

#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::panic,
        clippy::cast_possible_truncation,
        clippy::indexing_slicing
    )
)]

pub mod admin;
pub mod audit;
pub mod connection;
mod error_kind;
mod files;
pub mod ingest;
pub mod privacy;
pub mod tokens;

#[doc(inline)]
pub use proofline_proto::Reason;
pub use proofline_text::text_file::{read_text, read_text_from};

pub use connection::certificate::tls_provider;
pub use error_kind::{ErrorKind, OperationError, is_later_release};
#[doc(inline)]
pub use proofline_util::durable::{IfExists, write_file};

// Every item is also available at the root.
pub use self::{admin::*, audit::*, connection::*, ingest::*, privacy::*, tokens::*};

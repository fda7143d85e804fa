//! What the console needs from the program that starts it.

use std::path::PathBuf;

use anyhow::Result;
use futures::future::BoxFuture;
use proofline_proto::v1;
use proofline_views::Connection;

use crate::people::People;

/// Where the console listens, and how a browser gets a session.
#[derive(Clone, Debug)]
pub struct LaunchOptions {
    /// The directory of the launch file, which the browser must be able to read.
    pub directory: PathBuf,
    /// 0 for any.
    pub port: u16,
    pub starts_browser: bool,
    /// The path and query on which a session begins, unless a link asked for another page.
    pub start_page: String,
}

pub struct ConsoleOptions {
    pub connection: Connection,
    /// The tenant to show first. The default is the first for which the profile has a role.
    pub tenant: Option<String>,
    /// Without one the console only reads.
    pub signer: Option<SignerKey>,
    /// The profile that commands use without `--profile`.
    pub default_profile: Option<PathBuf>,
    /// Where the index is kept. Deleting it loses nothing.
    pub index_directory: PathBuf,
    pub people: People,
    pub operations: Box<dyn Operations>,
}

/// Where the people of a shared console sign, and where they return.
pub(crate) struct PasskeySigning {
    pub(crate) page_url: String,
    pub(crate) console_origin: String,
}

/// An operator, and the file of their signing key.
#[derive(Clone, Debug)]
pub struct SignerKey {
    pub operator_id: String,
    pub file: PathBuf,
}

/// What the console does apart from reading. The CLI implements it, so both record, verify and
/// retry these in the same way. Each gets the connection of the person who asked.
pub trait Operations: Send + Sync {
    /// Writes the result of a query to a new evidence file, even if it is empty, and verifies the
    /// file.
    fn export_evidence(
        &self,
        connection: Connection,
        query: v1::WalkQuery,
        purpose: String,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>>;

    /// Writes an audit pack to a new file, and verifies the file.
    fn export_audit(
        &self,
        connection: Connection,
        choices: AuditChoices,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>>;

    /// Writes the proof of one entry to a new file, and verifies the file.
    fn export_proof(
        &self,
        connection: Connection,
        index: u64,
        out: PathBuf,
    ) -> BoxFuture<'_, Result<ExportStatus>>;

    /// Submits a command that has all its signatures, and verifies that it is in the log.
    fn submit(
        &self,
        connection: Connection,
        command: v1::SignedCommand,
    ) -> BoxFuture<'_, Result<CommandOutcome>>;

    /// Says what to do about an error, if that is known.
    fn hint<'a>(&self, error: &'a anyhow::Error) -> Option<&'a str>;
}

/// What a user chose for an audit pack.
#[derive(Clone, Debug)]
pub struct AuditChoices {
    /// The tenant and the bounds.
    pub period: v1::TenantQuery,
    /// Empty for all.
    pub frameworks: Vec<String>,
    /// Its size and its seed.
    pub sample: Option<(u32, String)>,
    pub purpose: String,
    /// Whether to add the table of all calls.
    pub has_calls: bool,
    /// Whether to write the report of the pack, and not the pack.
    pub is_report: bool,
}

/// The result of verifying an exported file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportStatus {
    Verified,
    /// It verifies, but may lack entries.
    Incomplete,
    ProvenWrong,
    NotVerified,
}

/// A command that a node has acknowledged.
#[derive(Clone, Debug)]
pub struct CommandOutcome {
    pub index: u64,
    /// Whether it is proven to be in the log, and no node contradicted that.
    pub is_verified: bool,
    /// One line for each thing that happened.
    pub message: String,
}

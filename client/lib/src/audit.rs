//! Reading a ledger with proofs: entries, lineage, reviews, evidence files, archives and backups.

mod attestations;
pub(crate) mod audit_export;
pub(crate) mod backup;
pub(crate) mod checkpoint_store;
pub(crate) mod containment;
pub(crate) mod entries;
pub(crate) mod evidence_export;
pub(crate) mod evidence_file;
pub(crate) mod lineage;
mod list_fetcher;
mod loss_reports;
pub(crate) mod multi_proof;
pub(crate) mod node_policy;
pub(crate) mod proof_export;
pub(crate) mod review;
pub(crate) mod successor_policy;
mod tenant_record;
pub(crate) mod tile;
pub(crate) mod tile_archive;
mod verified_append;
pub(crate) mod verified_entry;
pub(crate) mod verified_reader;
mod walk;

pub use audit_export::{AuditExport, AuditRequest};
pub use backup::{
    Backup, BackupCheck, BackupError, BackupReport, BackupUpdateError, PayloadBackupCheck,
    PayloadBackupError, PayloadBackupReport,
};
pub use checkpoint_store::{Comparison, HeldCheckpoints, HeldError};
pub use entries::{EntryReader, EntryRun, ReadMode};
pub use evidence_export::{EvidenceRequest, ExportReport};
pub use evidence_file::{EvidenceExportError, IncludePayloads};
pub use lineage::{Lineage, LineageError, TracedPage};
pub use node_policy::{PolicyDerivationError, PolicyOverTime};
pub use proof_export::{ExportError, Receipt, SessionName, SessionView};
pub use review::{
    AccessReview, Authority, ChainLink, CollectorNumbering, Coverage, EpochNumbering, Explanation,
    HeldCredential, LinkName, NotAnAction, PurposeDeclared, SILENCE_MAX_NS, Usage, agent_entries,
    authority_of, coverage_of, explain, numbering_of, propose_purpose, review_access,
};
pub use tile_archive::{ArchiveFinding, ArchiveReport, TileArchive, TileArchiveError};
pub use verified_append::{VerifiedAppend, VerifiedAppendError};
pub use verified_entry::{ProofError, ProvenEntry};
pub use verified_reader::ProvenReader;
pub use walk::{Walk, WalkPage, WalkSummary};

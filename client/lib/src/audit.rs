//! Reading a ledger with proofs: entries, lineage and evidence files.

mod attestations;
pub(crate) mod audit_export;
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
pub(crate) mod successor_policy;
mod tenant_record;
mod verified_append;
pub(crate) mod verified_entry;
pub(crate) mod verified_reader;
mod walk;

pub use audit_export::{AuditExport, AuditRequest};
pub use checkpoint_store::{Comparison, HeldCheckpoints, HeldError};
pub use entries::{EntryReader, EntryRun, ReadMode};
pub use evidence_export::{EvidenceRequest, ExportReport};
pub use evidence_file::{EvidenceExportError, IncludePayloads};
pub use lineage::{Lineage, LineageError, TracedPage};
pub use node_policy::{PolicyDerivationError, PolicyOverTime};
pub use proof_export::{ExportError, Receipt, SessionName, SessionView};
pub use verified_append::{VerifiedAppend, VerifiedAppendError};
pub use verified_entry::{ProofError, ProvenEntry};
pub use verified_reader::ProvenReader;
pub use walk::{Walk, WalkPage, WalkSummary};

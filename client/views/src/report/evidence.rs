//! The results of exporting, copying and verifying evidence.

use std::collections::BTreeSet;

use proofline_verifier::{FileReport, FileReports};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{checkpoint::EndedLogs, json::Decimal, lineage::QuerySummary};

/// The verification of evidence files. `proofline-verify` prints the same.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Verification {
    exit_code: u8,
    files: Vec<FileVerification>,
}

/// The verification of one file.
// The verifier links no derive macros and writes this JSON by hand. Parsing it here fails if the two forms differ.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FileVerification {
    file: String,
    kind: Option<String>,
    exit_code: u8,
    /// `verified`, `proven_wrong` or `undecided`.
    integrity: String,
    /// `complete`, `incomplete`, `open_ended`, `unknown` or `not_claimed`.
    completeness: String,
    checks: Vec<CheckResult>,
    facts: Vec<VerifiedFact>,
    not_proven: Vec<UnprovenClaim>,
    warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CheckResult {
    name: String,
    /// `pass`, `fail` or `not_checked`.
    outcome: String,
    detail: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct VerifiedFact {
    name: String,
    value: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct UnprovenClaim {
    name: String,
    sentence: String,
}

impl Verification {
    pub fn of(reports: &FileReports) -> serde_json::Result<Self> {
        serde_json::from_value(reports.to_json())
    }
}

impl FileVerification {
    pub fn of(report: &FileReport) -> serde_json::Result<Self> {
        serde_json::from_value(report.to_json())
    }
}

/// How the checkpoint in a file relates to the stored one.
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
pub enum HeldStatus {
    #[serde(rename = "same log")]
    SameLog,
    #[serde(rename = "contradicted")]
    Contradicted,
    #[serde(rename = "not compared")]
    NotCompared,
}

/// A proof that was written to a file, and verified.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ProofExport {
    pub file: String,
    pub bytes: Decimal,
    /// The file with the entry, next to a receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub entry: Option<String>,
    /// The file with the checkpoint, next to a receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub checkpoint: Option<String>,
    pub report: FileVerification,
    pub held: HeldStatus,
}

/// The result of a query that was written to a file, and verified.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EvidenceExport {
    pub file: String,
    pub bytes: Decimal,
    /// The query in words.
    #[serde(rename = "asked")]
    pub query: String,
    pub summary: QuerySummary,
    pub report: FileVerification,
    pub held: HeldStatus,
    /// The entries that are evidence for the control. Null without a control.
    #[serde(rename = "speaking")]
    pub control_entries: Option<Decimal>,
}

/// The controls for which evidence can be exported.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ControlList {
    pub controls: Vec<ControlSummary>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ControlSummary {
    pub id: &'static str,
    pub source: &'static str,
    pub shows: &'static str,
}

/// A recorded decision, compared with a new evaluation of its facts and rules.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum DecisionCheck {
    Compared {
        index: Decimal,
        /// Always `verified`.
        integrity: &'static str,
        verdict: &'static str,
        /// The rules that the entry names.
        recorded: BTreeSet<String>,
        /// The rules that match in the new evaluation.
        again: BTreeSet<String>,
        /// Empty if the decision is right.
        mistakes: Vec<String>,
    },
    Unverified {
        /// Always `not verified`.
        integrity: &'static str,
    },
}

/// An archive after an update.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ArchiveResult {
    pub directory: String,
    pub origin: String,
    pub entries: Decimal,
    pub root: String,
    pub fetched: Decimal,
    /// Entries that were there before.
    pub kept: Decimal,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

/// The verification of an archive.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ArchiveVerification {
    pub exit_code: u8,
    pub verdict: String,
    /// The first file that is wrong.
    pub file: Option<String>,
    pub origin: String,
    pub entries: Decimal,
    pub root: String,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

/// A backup after an update.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BackupResult {
    pub directory: String,
    pub origin: String,
    pub size: Decimal,
    pub root: String,
    pub entries: Decimal,
    pub fetched: Decimal,
    pub fetched_signature_bytes: Decimal,
    pub files: Decimal,
    pub bytes: Decimal,
    pub written_bytes: Decimal,
    pub reread_bytes: Decimal,
    pub repaired: Vec<String>,
}

/// The verification of a backup.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BackupVerification {
    pub exit_code: u8,
    pub verdict: String,
    pub directory: String,
    pub compared_with_policy: bool,
    /// The number of intact logs.
    pub logs: Decimal,
    pub entries: Decimal,
    pub files: Decimal,
    pub damaged: Vec<String>,
    pub missing: Vec<String>,
}

/// The log, recomputed from its entries and compared with a verified checkpoint.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ReplayReport {
    pub exit_code: u8,
    pub entries: Decimal,
    /// The root over the bytes that were read.
    pub read_root: String,
    /// The root that the state machine produced. Empty after a divergence.
    pub derived_root: String,
    pub state_digest: String,
    pub checkpoint: CheckpointHead,
    pub divergence: Option<String>,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CheckpointHead {
    pub size: Decimal,
    pub root: String,
}

/// Verified entries that were written into files.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct FileExport {
    pub written: Decimal,
    pub next_index: Decimal,
}

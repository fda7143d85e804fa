//! The results of exporting, copying and verifying evidence.

use std::collections::BTreeSet;

use proofline_verifier::{FileReport, FileReports};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{checkpoint::EndedLogs, json::Decimal, lineage::QuerySummary};

/// The verification of evidence files. `proofline-verify` prints the same.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Verification {
    /// 0 if every file is verified, 3 if proven wrong, 4 if undecided.
    exit_code: u8,
    files: Vec<FileVerification>,
}

/// The verification of one file.
// The verifier links no derive macros and writes this JSON by hand. Parsing it here fails if the
// two forms differ.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FileVerification {
    file: String,
    kind: Option<String>,
    /// 0 if verified, 3 if proven wrong, 4 if undecided.
    exit_code: u8,
    /// `verified`, `proven_wrong` or `undecided`.
    integrity: String,
    /// `complete`, `incomplete`, `open_ended`, `unknown` or `not_claimed`.
    completeness: String,
    checks: Vec<CheckResult>,
    facts: Vec<VerifiedFact>,
    /// What the file does not prove.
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
    pub fn from_reports(reports: &FileReports) -> serde_json::Result<Self> {
        serde_json::from_value(reports.to_json())
    }
}

impl FileVerification {
    pub fn from_report(report: &FileReport) -> serde_json::Result<Self> {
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
    /// The size of the file.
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
    /// How the file's checkpoint relates to the stored one.
    pub held: HeldStatus,
}

/// The result of a query that was written to a file, and verified.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct EvidenceExport {
    pub file: String,
    /// The size of the file.
    pub bytes: Decimal,
    /// The query in words.
    #[serde(rename = "asked")]
    pub query: String,
    pub summary: QuerySummary,
    pub report: FileVerification,
    /// How the file's checkpoint relates to the stored one.
    pub held: HeldStatus,
    /// The entries that are evidence for the control. Null without a control.
    #[serde(rename = "speaking")]
    pub control_entries: Option<Decimal>,
}

/// An audit pack that was written to a file, and verified.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AuditPack {
    pub file: String,
    /// The size of the file.
    pub bytes: Decimal,
    /// The commit time through which a period is covered that had not ended. Null for any other.
    pub covered_through_unix_ns: Option<Decimal>,
    /// Why the pack is not proven complete. Empty if it is.
    pub not_proven: Vec<String>,
    /// Empty unless the file is verified.
    pub figures: Vec<AuditFigure>,
    /// What went wrong and what it reached, in words, the gravest first.
    pub concerns: Vec<String>,
    pub report: FileVerification,
    /// How the file's checkpoint relates to the stored one.
    pub held: HeldStatus,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AuditFigure {
    /// What it counts, as the report names it.
    pub name: &'static str,
    pub value: Decimal,
    /// Its parts, in words.
    pub detail: String,
    /// Whether the evidence proves that nothing is missing from it.
    pub proven: bool,
}

/// The controls for which evidence can be exported.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ControlList {
    pub controls: Vec<ControlSummary>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ControlSummary {
    /// The id that `proofline evidence export --control` takes.
    pub id: &'static str,
    /// The regulation or standard that defines the control.
    pub source: &'static str,
    /// The evidence that the ledger provides for it.
    pub shows: &'static str,
    /// The id that `proofline audit --framework` takes.
    pub framework: &'static str,
}

/// A recorded decision, compared with a new evaluation of its facts and rules.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum DecisionCheck {
    Compared {
        /// The entry of the decision.
        index: Decimal,
        /// Always `verified`.
        integrity: &'static str,
        /// The verdict that the entry records.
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
    /// The name of the newest log that this run archived.
    pub origin: String,
    /// The sum of `fetched` and `kept`.
    pub entries: Decimal,
    /// The root hash of that log's checkpoint, in hex.
    pub root: String,
    /// The number of entries that this run added.
    pub fetched: Decimal,
    /// Entries that were there before.
    pub kept: Decimal,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

/// The verification of an archive.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ArchiveVerification {
    /// 0 if verified, 3 if a file contradicts the checkpoint, 4 if a file is missing or does not
    /// belong there.
    pub exit_code: u8,
    /// The result in words. It begins with `VERIFIED`, `PROVEN WRONG` or `COULD NOT BE DECIDED`.
    pub verdict: String,
    /// The first file that is wrong.
    pub file: Option<String>,
    /// The name of the first log that is not intact, or else of the last log.
    pub origin: String,
    /// The number of entries that the checkpoints of all selected logs cover.
    pub entries: Decimal,
    /// The root hash in the checkpoint of the log that `origin` names, in hex.
    pub root: String,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

/// A backup after an update.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BackupResult {
    pub directory: String,
    /// The name of the newest log.
    pub origin: String,
    /// The size of the checkpoint that the backup reaches.
    pub size: Decimal,
    /// The root hash of that checkpoint, in hex.
    pub root: String,
    /// The number of entries in all logs of the backup.
    pub entries: Decimal,
    /// The number of entries that this run fetched.
    pub fetched: Decimal,
    /// The bytes of signatures and facts that this run fetched.
    pub fetched_signature_bytes: Decimal,
    /// The number of files in all logs of the backup.
    pub files: Decimal,
    /// The total size of those files.
    pub bytes: Decimal,
    /// The size of the files that this run wrote.
    pub written_bytes: Decimal,
    /// The size of the older files that this run read again and found intact.
    pub reread_bytes: Decimal,
    /// The files that were damaged or missing, relative to the directory.
    pub repaired: Vec<String>,
    /// The old files that the storage did not give.
    pub unreadable: Vec<String>,
    /// With `--payloads`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payloads: Option<PayloadBackupResult>,
}

/// What one run of a backup did with payloads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PayloadBackupResult {
    pub added: Decimal,
    /// Made unreadable, because they are erased or have expired.
    pub destroyed: Decimal,
    /// Kept, although the nodes do not know them.
    pub missing: Decimal,
    /// The nodes call them erased or expired, and the backup's entries do not confirm it.
    pub unconfirmed: Decimal,
    /// Kept, although the ledger lost their entries.
    pub of_lost_entries: Decimal,
    /// Not uploaded yet.
    pub waiting: Decimal,
    /// The nodes could not read them.
    pub unavailable: Decimal,
    /// Files of payloads and of keys that were damaged or missing, and are repaired.
    pub repaired_files: Decimal,
    /// The size of the older files of payloads that this run read again.
    pub reread_bytes: Decimal,
    /// The size of the segments of entries, old and new, that this run read for the payloads.
    pub read_segment_bytes: Decimal,
}

/// The archive of tiles that was written from a backup.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BackupExport {
    pub directory: String,
    /// The entries of all logs.
    pub entries: Decimal,
}

/// The verification of a backup.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct BackupVerification {
    /// 0 if intact, 3 if a file is damaged, 4 if files are only missing.
    pub exit_code: u8,
    /// The result in words. It begins with `VERIFIED`, `INTACT`, `DAMAGED` or `INCOMPLETE`.
    pub verdict: String,
    pub directory: String,
    /// False if there was no trust policy, so the files were compared only with the backup's own
    /// checkpoints.
    pub compared_with_policy: bool,
    /// The index after the last entry of the intact logs. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<Decimal>,
    /// When that entry was committed. Absent for a backup in tiles.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_committed_unix_ns: Option<Decimal>,
    /// The size that the ledger recorded for the backup. Absent if they were not compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded_size: Option<Decimal>,
    /// It ends before that size, which a run at another address reached.
    pub is_older_copy: bool,
    /// The number of intact logs.
    pub logs: Decimal,
    /// The number of entries in the intact logs.
    pub entries: Decimal,
    pub files: Decimal,
    /// The files that are damaged.
    pub damaged: Vec<String>,
    /// The files that are missing.
    pub missing: Vec<String>,
    /// Absent if the backup has no payloads, only those of release 0.3.0, or damaged entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payloads: Option<PayloadVerification>,
}

/// The verification of a backup's payloads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PayloadVerification {
    /// The payloads that the keys decrypt. Absent without `--keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readable: Option<Decimal>,
    /// The payloads that the log commits to and the backup lacks, without those that are erased,
    /// expired or not uploaded.
    pub lacking: Decimal,
}

/// The log, recomputed from its entries and compared with a verified checkpoint.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ReplayReport {
    /// 0 if the replay matches the log, 3 if the log is proven wrong.
    pub exit_code: u8,
    /// The number of entries that were read, in all logs.
    pub entries: Decimal,
    /// The root over the bytes that were read.
    pub read_root: String,
    /// The root that the state machine produced. Empty after a divergence.
    pub derived_root: String,
    /// The digest of the state after the replay, in hex. Empty after a divergence.
    pub state_digest: String,
    /// The verified checkpoint that the entries were compared with.
    pub checkpoint: CheckpointHead,
    /// The first difference between the log and the replay, in words. Null if there is none.
    pub divergence: Option<String>,
    #[serde(flatten)]
    pub ended: EndedLogs,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CheckpointHead {
    pub size: Decimal,
    /// The root hash, in hex.
    pub root: String,
}

/// Verified entries that were written into files.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct FileExport {
    /// The number of entries that were written.
    pub written: Decimal,
    /// The index of the next entry to export.
    pub next_index: Decimal,
}

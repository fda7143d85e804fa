//! The results of sending events and payloads.

use std::collections::BTreeMap;

use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::json::{Decimal, Proto};

/// The receipts of appended events.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AppendResult {
    pub receipts: Vec<IndexedReceipt>,
    /// For events that an earlier run had left in the journal.
    pub earlier: Vec<IndexedReceipt>,
    pub summary: AppendCounts,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct IndexedReceipt {
    /// The entry that records the event, or its rejection.
    pub index: Decimal,
    pub receipt: Proto<v1::EventReceipt>,
}

/// Counts over receipts.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AppendCounts {
    /// Without the rejected events.
    pub appended: Decimal,
    /// Events that were in the log before.
    pub known: Decimal,
    /// The number of events that the ledger rejected.
    pub rejected: Decimal,
    /// The number of acknowledged batches, including `earlier_batches`.
    pub batches: Decimal,
    /// Batches that an earlier run had left in the journal.
    pub earlier_batches: Decimal,
    /// The lowest entry index of those batches. Null if there are none.
    pub first_index: Option<Decimal>,
    /// The highest entry index of those batches. Null if there are none.
    pub last_index: Option<Decimal>,
    /// The number of appended events, by verdict.
    pub verdicts: BTreeMap<String, Decimal>,
    /// By rule.
    pub findings: BTreeMap<String, Decimal>,
    /// By reason.
    pub rejections: BTreeMap<String, Decimal>,
    /// By the first wrong field.
    pub malformed: BTreeMap<String, Decimal>,
}

/// What an import read and appended.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ImportResult {
    #[serde(flatten)]
    #[schemars(with = "InputCounts")]
    pub input: Option<InputCounts>,
    /// The number of payloads that the events commit to.
    pub committed_payloads: Decimal,
    /// The number of events that were marked as history.
    pub history_events: Decimal,
    pub summary: AppendCounts,
    /// The parts of the input that gave no event.
    pub problems: Vec<ImportProblem>,
    /// How long the import took.
    pub milliseconds: Decimal,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum InputCounts {
    Otlp {
        traces: Decimal,
        spans: Decimal,
        /// Spans of an unknown kind.
        unmapped_spans: Decimal,
        /// The unmapped spans within agent runs, by kind.
        left_out_of_agents: BTreeMap<String, Decimal>,
        /// Spans that repeat a call.
        folded_spans: Decimal,
        /// Spans whose parent is missing.
        orphaned_spans: Decimal,
        events_without_agent: Decimal,
    },
    Audit {
        /// The number of records that were read.
        records: Decimal,
        /// Those that gave events, by format.
        taken: BTreeMap<&'static str, Decimal>,
        /// Those that were skipped, by reason.
        skipped: BTreeMap<&'static str, Decimal>,
        /// The number of OCSF API activity records that gave events.
        activities: Decimal,
        /// The number of records of other OCSF classes, which give no event.
        records_of_other_classes: Decimal,
        events_without_agent: Decimal,
    },
}

/// A part of the input that gave no event.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ImportProblem {
    pub file: String,
    /// 0 for the whole file.
    pub line: Decimal,
    /// Empty unless a single span is wrong.
    pub span: String,
    pub reason: String,
}

/// The verdict on a proposed action.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ProposalReport {
    /// Whether the action may run.
    pub go: bool,
    /// `allow`, `deny`, `require_approval`, `step_up` or `rejected`.
    pub verdict: &'static str,
    /// The entry that records the intent, or its rejection.
    pub index: Decimal,
    /// The id of the intent's event, in hex.
    pub event_id: String,
    pub receipt: Proto<v1::EventReceipt>,
    /// What `proofline event outcome` takes, if the action is allowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub permit: Option<String>,
    /// What `proofline event outcome` takes, if the action is denied or held and runs anyway.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub stopped: Option<String>,
}

/// An outcome that is in the log.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OutcomeReport {
    /// The permit of the action, as `proofline event propose` printed it.
    pub permit: String,
}

/// The commitment to a payload, for the `payloads` of an event.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PayloadCommitment {
    pub commitment: Proto<v1::Commitment>,
}

/// Uploaded payloads.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PayloadUploads {
    pub payloads: Vec<PayloadUpload>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct PayloadUpload {
    /// The entry that commits to the payload.
    pub index: Decimal,
    /// The digest in that commitment, in hex.
    pub digest: String,
    /// The voters that have it on disk.
    pub voters_holding: u32,
    /// The number of voting nodes.
    pub voters: u32,
}

/// A payload that was written to a file, or why there is none.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum PayloadDownload {
    Written {
        /// The entry that commits to the payload.
        index: Decimal,
        /// The size of the payload.
        bytes: Decimal,
    },
    Erased {
        /// The entry that commits to the payload.
        index: Decimal,
        /// The entry that erased the payload.
        erased_by: Decimal,
    },
    NotHeld {
        /// The entry that commits to the payload.
        index: Decimal,
        /// Why the ledger does not have the payload.
        not_held: &'static str,
    },
}

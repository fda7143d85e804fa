//! The records of a journal.

use bytes::Bytes;
use proofline_proto::{logs, v1};

use crate::ingest::{lane::LaneName, source::SourceKey};

/// Names one batch of events in a journal, also when it is signed again under another epoch. In a
/// [shared](Purpose::Shared) batch each event has one, counting from that of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Submission(pub(crate) u64);

impl Submission {
    pub(crate) fn for_event(self, offset: usize) -> Self {
        Self(self.0.saturating_add(offset as u64))
    }
}

/// The purpose of a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Its events record what has happened.
    #[default]
    Record,
    /// Its one event is an intent, and the caller waits for the verdict before acting.
    Propose,
    /// Its one event is the outcome of the intent of that submission.
    Resolve(Submission),
    /// Its first events are the outcomes of the intents of these submissions, and the others are
    /// intents as with [`Self::Propose`].
    Shared(Vec<Submission>),
    /// Its events were read from an ordered source, up to this offset.
    Read(u64),
    /// Its one event reports that this log lost batches of the lane.
    ReportLoss(u32),
}

impl Purpose {
    /// Returns the purpose of a batch that has the outcomes of some intents, and then new intents.
    pub(crate) fn for_calls(resolved: Vec<Submission>, intents: usize) -> Self {
        match (resolved.as_slice(), intents) {
            ([], 1) => Self::Propose,
            ([intent], 0) => Self::Resolve(*intent),
            _ => Self::Shared(resolved),
        }
    }

    /// Returns the offset from which the events are proposed intents; `None` if the batch has none.
    pub(crate) fn first_intent(&self, events: usize) -> Option<usize> {
        match self {
            Self::Propose => Some(0),
            Self::Shared(resolved) => (resolved.len() < events).then_some(resolved.len()),
            Self::Record | Self::Resolve(_) | Self::Read(_) | Self::ReportLoss(_) => None,
        }
    }
}

/// One record.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(oneof = "Step", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    pub(crate) step: Option<Step>,
}

/// The content of a record.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Step {
    #[prost(message, tag = "1")]
    Founded(HeaderRecord),
    #[prost(message, tag = "2")]
    Opened(EpochRecord),
    #[prost(message, tag = "3")]
    Signed(BatchRecord),
    #[prost(message, tag = "4")]
    Acknowledged(ReceiptRecord),
    #[prost(message, tag = "5")]
    Orphaned(OrphanRecord),
    #[prost(message, tag = "6")]
    Kept(SnapshotRecord),
    #[prost(message, tag = "7")]
    Moved(MigrationRecord),
    #[prost(message, tag = "8")]
    Superseded(SupersessionRecord),
    #[prost(message, tag = "9")]
    SignedShared(SharedBatchRecord),
}

impl Step {
    pub(crate) fn signed(
        submission: Submission,
        batch: v1::Batch,
        sources: &[SourceKey],
        purpose: &Purpose,
        boot: Vec<u8>,
    ) -> Self {
        let record = BatchRecord {
            submission: submission.0,
            batch: Some(batch),
            sources: sources.iter().map(|source| source.to_vec()).collect(),
            proposes: *purpose == Purpose::Propose,
            resolves: if let Purpose::Resolve(intent) = purpose {
                Some(intent.0)
            } else {
                None
            },
            read_to: if let Purpose::Read(position) = purpose {
                Some(*position)
            } else {
                None
            },
            boot,
            reports_loss_of: if let Purpose::ReportLoss(log) = purpose {
                Some(*log)
            } else {
                None
            },
        };

        match purpose {
            Purpose::Shared(resolved) => Self::SignedShared(SharedBatchRecord {
                record,
                resolves: resolved.iter().map(|intent| intent.0).collect(),
            }),
            _ => Self::Signed(record),
        }
    }
}

/// Identifies the journal's lane. The first record of every journal.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct HeaderRecord {
    #[prost(string, tag = "1")]
    pub(crate) origin: String,
    #[prost(string, tag = "2")]
    pub(crate) collector_id: String,
    #[prost(uint32, tag = "3")]
    pub(crate) lane: u32,
}

/// The ledger assigned an epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct EpochRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
}

/// The lane continues in another log. Its epochs continue from what that log inherited, which after
/// a loss may be lower than before.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct MigrationRecord {
    /// Origin of that log; `None` is the first.
    #[prost(string, optional, tag = "1")]
    pub(crate) successor: Option<String>,
    /// The newest batch of the lane that the ledger has.
    #[prost(message, required, tag = "2")]
    pub(crate) head: LanePosition,
    /// The sizes at which logs ended in a loss.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) ends: Vec<u64>,
    /// Losses that are still to be reported.
    #[prost(message, repeated, tag = "4")]
    pub(crate) losses: Vec<v1::LossReport>,
}

/// The lane position and log index at which the ledger committed a batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct CommitPosition {
    #[prost(message, required, tag = "1")]
    pub(crate) place: LanePosition,
    /// Entry of its last event; 0 without a receipt.
    #[prost(uint64, tag = "2")]
    pub(crate) last_index: u64,
}

/// A number of sources that share one batch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SourceRun {
    #[prost(uint64, tag = "1")]
    pub(crate) sources: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) taken: Option<CommitPosition>,
}

/// A batch as it will be sent, and the sources that its events came from.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct BatchRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) submission: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) batch: Option<v1::Batch>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub(crate) sources: Vec<Vec<u8>>,
    /// An intent that is proposed.
    #[prost(bool, tag = "4")]
    pub(super) proposes: bool,
    /// The submission of the intent whose outcome it is.
    #[prost(uint64, optional, tag = "5")]
    pub(super) resolves: Option<u64>,
    /// The source offset after these events.
    #[prost(uint64, optional, tag = "6")]
    pub(super) read_to: Option<u64>,
    /// For an intent: the boot id when it was signed.
    #[prost(bytes = "vec", tag = "7")]
    pub(crate) boot: Vec<u8>,
    /// The log whose loss it reports.
    #[prost(uint32, optional, tag = "8")]
    pub(super) reports_loss_of: Option<u32>,
}

/// A shared batch. It is a step of its own, so that an earlier release refuses the journal instead
/// of resending the intents.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SharedBatchRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) record: BatchRecord,
    /// The submissions of the intents whose outcomes it has.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) resolves: Vec<u64>,
}

/// The ledger's receipt.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReceiptRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) submission: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) receipt: Option<v1::AppendResponse>,
    /// For each intent: [`OpenIntent::told_until_unix_s`]. A missing one is 0.
    #[prost(uint64, repeated, packed = "false", tag = "3")]
    pub(crate) told_until_unix_s: Vec<u64>,
}

/// An intent that was allowed and has no outcome yet.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OpenIntent {
    #[prost(uint64, tag = "1")]
    pub(crate) submission: u64,
    /// The exact event.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) event: Bytes,
    /// Deadline for its outcome from another process. 0 means that no caller received the verdict.
    #[prost(uint64, tag = "3")]
    pub(crate) told_until_unix_s: u64,
}

/// The ledger has not accepted a batch, and never will.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OrphanRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) submission: u64,
}

/// A copy of the journal has already logged the outcome for an allowed intent or an orphaned batch.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SupersessionRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) submission: u64,
}

/// The state that compaction keeps, apart from the pending batches.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) next_submission: u64,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(crate) sources: Vec<Vec<u8>>,
    /// The newest acknowledged batch, or the ledger's actual head if that was found to be earlier.
    #[prost(message, optional, tag = "3")]
    pub(crate) acknowledged: Option<LanePosition>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) allowed: Vec<OpenIntent>,
    #[prost(message, optional, tag = "5")]
    pub(crate) read: Option<SourceOffset>,
    /// The batches of `sources`, in their order. The first release did not keep them.
    #[prost(message, repeated, tag = "6")]
    pub(crate) runs: Vec<SourceRun>,
}

/// The offset reached in an ordered source.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SourceOffset {
    /// The offset; 0 before the first event.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// Index of the last event's entry, once the ledger has it. The entries of one batch are
    /// consecutive.
    #[prost(uint64, optional, tag = "2")]
    pub last_index: Option<u64>,
}

/// A position in a lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct LanePosition {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) sequence: u64,
}

impl MigrationRecord {
    /// Checks both: the lane position alone misleads if another process has used the lane since,
    /// and the index alone misleads if lost machines continued from before the end.
    pub(crate) fn loses(&self, taken: &CommitPosition) -> bool {
        taken.place > self.head
            || self.ends.iter().any(|end| {
                taken.last_index >= *end && logs::start(taken.last_index) == logs::start(*end)
            })
    }
}

impl BatchRecord {
    pub(crate) fn purpose(&self) -> Purpose {
        match (self.proposes, self.resolves, self.read_to) {
            (true, ..) => Purpose::Propose,
            (false, Some(intent), _) => Purpose::Resolve(Submission(intent)),
            (false, None, Some(position)) => Purpose::Read(position),
            (false, None, None) => self
                .reports_loss_of
                .map_or(Purpose::Record, Purpose::ReportLoss),
        }
    }
}

impl HeaderRecord {
    pub(crate) fn from_lane(lane: &LaneName) -> Self {
        Self {
            origin: lane.origin.clone(),
            collector_id: lane.collector_id.clone(),
            lane: lane.lane,
        }
    }
}

impl From<HeaderRecord> for LaneName {
    fn from(header: HeaderRecord) -> Self {
        Self {
            origin: header.origin,
            collector_id: header.collector_id,
            lane: header.lane,
        }
    }
}

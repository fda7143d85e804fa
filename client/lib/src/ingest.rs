//! Appending events and requesting verdicts. A [`Collector`] signs batches, journals them, and
//! retries them idempotently.

pub(crate) mod active_rules;
pub(crate) mod append_error;
pub(crate) mod approval;
pub(crate) mod collector;
pub(crate) mod content;
pub(crate) mod journal;
pub(crate) mod lane;
pub(crate) mod lane_events;
pub(crate) mod payload;
pub(crate) mod proposal;
pub(crate) mod proposer;
pub(crate) mod source;
mod tool_maps;
pub(crate) mod untrusted_target;

pub use active_rules::UnprovenActivation;
pub use append_error::AppendError;
pub use collector::{
    AllowedAction, AppendReport, Collector, DeduplicationScope, JournalBacklog,
    is_outcome_redundant, outcome_event,
};
pub use content::{
    AUTOMATIC_PROMPT, Content, ContentError, ContentLimits, ContentPolicy, ContentQueue,
    ContentStats, QueueMark, RESULT_BYTES_MAX, owner_tags,
};
pub use content::{RecordId, SealedStore, SealingKey};
pub use journal::{JournalError, SourceOffset};
pub use lane::{
    BATCH_BYTES_MAX, BATCH_EVENTS_MAX, ChainPosition, EVENT_BYTES_MAX, Epoch, LANES, LaneError,
    LaneName, LaneSigner, Sequence, VolatileLane,
};
pub use lane_events::{LaneCursor, LaneEventReader};
pub use payload::{
    ContentItem, PAYLOAD_BATCH_BYTES_MAX, PAYLOAD_BATCH_MAX, PayloadError, PayloadRead,
    PayloadReader, PayloadState, PayloadUpload, commit_to, refusal_of,
};
pub use proofline_filter::{ExceededLimit, exceeded_limit, truncate_event};
pub use proposal::{ArgumentStorage, Proposal, ProposalDecision, ProposalResult, ProposeError};
pub use proposer::{Permit, Proposer, ReportedOutcome};
pub use source::{SourceEvent, SourceKey};
pub use untrusted_target::{TargetSource, UntrustedTarget};

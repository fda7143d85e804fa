//! Completeness and lineage proofs: which entries carry a key, that none is omitted, and which
//! other keys they link to.
//!
//! Implements docs/reference/formats.md sections 17 and 22, from the keys of one entry to a
//! paginated answer. Invariants: a list of entries is trusted only because a map that commits to it
//! is in the log, under a checkpoint that the policy's quorum cosigned; the traversal of a query is
//! recomputed from the entries, never taken from the answer. This module does not depend on how a
//! ledger indexes its entries.

mod answer;
mod batch_parts;
mod changes;
mod cut_resources;
mod entry_keys;
mod entry_kinds;
mod fault;
mod key;
mod key_range;
mod links;
mod map;
mod page_entries;
mod query;
mod record;
mod relations;
mod sample;
mod segment;
mod set_proof;
mod span;
mod traversal;
mod window;

pub use answer::{AnswerExtent, AnswerSummary, AnswerVerifier, VerifiedPage};
pub use batch_parts::BatchPartError;
pub(crate) use batch_parts::{batch_id_of_event, batch_id_of_statement, check_unsigned};
pub use changes::{ChangeList, ChangeListError};
pub use cut_resources::CutResources;
pub use entry_keys::EntryKeys;
pub use entry_kinds::{
    Activity, ActivityClass, EntryKinds, RAN_DESPITE_BLOCK, WATCH_KEY, action_of, activity_of,
    is_unasked, kinds_of, signed_command,
};
pub use fault::{AnswerError, AnswerFault};
pub use key::{EntryKey, KEY_ENTRY_CONTEXT, KeyHash, MAP_KEY_CONTEXT, dimension_name};
pub use key_range::RangeError;
pub use map::{MAP_LEAF_CONTEXT, MAP_NODE_CONTEXT, MapError};
pub use page_entries::{AnswerEntry, CommitmentError, PageEntryError};
pub use query::{DEPTH_MAX, Direction, LineageQuery, LineageQueryError, STARTS_MAX};
pub use record::{
    ActivityTally, EventRun, Moment, PeriodLoss, Placement, RecordContext, RecordProof,
    RelationCoverage, Unproven,
};
pub(crate) use record::{RecordError, RecordVerifier};
pub use relations::{
    ListReader, MissingList, ProvenLists, WalkResult, link_keys, walk_of_subjects,
};
pub use sample::sample_positions;
pub use segment::LogSegment;
pub use set_proof::{SetProofError, fold_set};
pub use span::SpanVerifier;
pub use traversal::{LineageEdge, LineageNode, TraversalError};
pub use window::WindowError;

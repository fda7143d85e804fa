//! The replicated state machine of Proofline and its proof builder.
//!
//! It holds collectors' chains, the registry, sessions, and two kinds of Merkle trees over
//! committed entries. It is deterministic: the same submissions in the same order at the same times
//! give the same bytes everywhere. Every state change that can influence a later entry is itself an
//! entry, so all state can be re-derived from the entries. It uses no I/O, clock, randomness or
//! threads, and reads state through a [`Store`].

mod apply;
mod commands;
mod crypto;
pub mod entry;
mod events;
mod ids;
mod index;
pub mod limits;
mod model;
mod offline;
mod prepare;
mod reads;
mod rules;
pub mod signed;
mod state;
mod storage;
mod succession;

pub use apply::{ApplyOutput, Outcome, note_size};
pub use commands::approvals::approval_digest;
pub use commands::genesis::check_genesis;
pub use commands::outbox::{SignalRoute, foretell, message_id};
pub use commands::owner::Owner;
pub use commands::owner_of;
pub use commands::passkeys::passkey_tenant;
pub use commands::registry::cosigners;
pub use crypto::frontier::Frontier;
pub use crypto::hash::{ContentHash, Hash, LogHash, TreeHash, batch_digest, facts_digest};
pub use ids::{EntryIndex, Epoch, Lane, Position, Sequence, SessionOrdinal, TreeSize, UnixNanos};
pub use index::postings::{KeyPostings, RecentKeys};
pub use index::query::{QuestionProblem, tenant_query_problem};
pub use model::endpoint::{Endpoint, Scheme};
pub use model::erasure_scope::ErasureScope;
pub use model::outcome::{EXIT_CODE, UNREADABLE_RESULT};
pub use model::purpose::{PurposeLimit, exceeded_limits};
pub use model::refusal::Refusal;
pub use model::subject::Subject;
pub use model::target::event_targets;
pub use offline::rehearsal::Rehearsal;
pub use offline::replay::{CheckedSignatures, Divergence, MapCheck, Replay, ReplayEntry};
pub use offline::simulation::{RuleComparison, RuleDifference, Simulation};
pub use offline::volume::EventVolume;
pub use prepare::{
    PreparedAccess, PreparedBatch, PreparedCommand, PreparedCommitment, PreparedDelivery,
    PreparedGroup, PreparedItem, PreparedOpenLane,
};
pub use proofline_format::{
    BundleFile, is_currency, is_token_access, pack_bundle, tool_maps_digest, unpack_bundle,
};
pub use reads::batch_proof::BatchTree;
pub use reads::batch_proof::SignedBatch;
pub use reads::completeness::received as received_index;
pub use reads::completeness::{
    CommitmentAt, IndexSnapshot, KeyIndex, Lineage, LineageBasis, LineageFault, QueryCoverage,
    TenantRecord, attestations, confirmed_commitment, count_keys, first_at, indexed_commitment,
    newest_commitment, next_commitment, reach,
};
pub use reads::listing::ContainmentEntry;
pub use reads::log_proof::LogTree;
pub use reads::newest::find_sessions;
pub use reads::outlets::{OutletAt, QueuedMessage};
pub use reads::payloads::{CommittedPayload, Retention, RetentionStatus, WrongPayload};
pub use reads::session_proof::{SessionAt, session_at, session_entries, session_path};
pub use reads::{listing, outlets, payloads};
pub use rules::{
    ComparedText, Consequence, ENGINE, ImpossibleLiteral, Mode, Rule, RuleFault, RuleProblem,
    RuleSet,
};
pub use state::Ledger;
pub use state::approval_scope::{approval_scope, can_be_chosen as can_have_scope};
pub use storage::lists::ListFilter;
pub use storage::row_buffer::RowBuffer;
pub use storage::row_map::RowMap;
pub use storage::store::{
    Change, ChangeRef, Changes, Direction, KeyRange, Lookups, MapStore, Row, Store, StoreFault,
    Table, WritableStore,
};
pub use succession::{
    ChunkHasher, Inheritance, LogEnd, StartingState, SuccessionError, Sweep, SweptRowsError,
    check_swept, close_log,
};

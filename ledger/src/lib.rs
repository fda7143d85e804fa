//! The replicated state machine of Proofline and its proof builder.
//!
//! It holds collectors' chains, the registry, sessions, and two kinds of Merkle trees over
//! committed entries. It is deterministic: the same submissions in the same order at the same times
//! give the same bytes everywhere. Every state change that can influence a later entry is itself an
//! entry, so all state can be re-derived from the entries. It uses no I/O, clock, randomness or
//! threads, and reads state through a [`Store`].

mod act;
mod apply;
mod apply_error;
mod approval_scope;
mod bundle;
mod commands;
mod endpoint;
pub mod entry;
mod entry_keys;
mod entry_kinds;
mod erasure_scope;
mod event;
mod event_buffer;
mod events;
mod fact_rows;
mod frontier;
mod hash;
mod ids;
mod key;
pub mod limits;
mod listener;
mod lists;
mod log;
mod note;
mod postings;
mod prepare;
mod purpose;
mod query;
mod reads;
mod refusal;
mod rehearsal;
mod renamed;
mod replay;
mod row;
mod row_map;
mod rules;
mod session;
mod set_proof;
mod sets;
pub mod signed;
mod simulation;
mod state;
mod store;
mod subject;
mod succession;
mod target;
mod versions;
mod webauthn;
mod writes;

pub use apply::{ApplyOutput, Outcome, note_size};
pub use approval_scope::approval_scope;
pub use bundle::{BundleFile, pack_bundle, unpack_bundle};
pub use commands::approvals::approval_digest;
pub use commands::genesis::check_genesis;
pub use commands::outbox::{SignalRoute, foretell, message_id};
pub use commands::owner::Owner;
pub use commands::owner_of;
pub use commands::passkeys::passkey_tenant;
pub use commands::registry::cosigners;
pub use endpoint::{Endpoint, Scheme};
pub use erasure_scope::ErasureScope;
pub use event::misformed;
pub use events::facts::calls::{EXIT_CODE, UNREADABLE_RESULT};
pub use frontier::Frontier;
pub use hash::{ContentHash, Hash, LogHash, TreeHash, batch_digest, facts_digest};
pub use ids::{EntryIndex, Epoch, Lane, Position, Sequence, SessionOrdinal, TreeSize, UnixNanos};
pub use lists::ListFilter;
pub use postings::{KeyPostings, RecentKeys};
pub use prepare::{
    PreparedAccess, PreparedBatch, PreparedCommand, PreparedCommitment, PreparedDelivery,
    PreparedGroup, PreparedItem, PreparedOpenLane,
};
pub use purpose::{PurposeLimit, exceeded_limits};
pub use query::{QuestionProblem, tenant_query_problem};
pub use reads::completeness::{
    CommitmentAt, KeyIndex, Lineage, LineageBasis, LineageFault, QueryCoverage, TenantRecord,
    confirmed_commitment, count_keys, first_at, indexed_commitment, newest_commitment,
    next_commitment, reach,
};
pub use reads::listing::ContainmentEntry;
pub use reads::log_proof::LogTree;
pub use reads::newest::find_sessions;
pub use reads::outlets::{OutletAt, QueuedMessage};
pub use reads::payloads::{CommittedPayload, Erasure, Retention, RetentionStatus, WrongPayload};
pub use reads::session_proof::{SessionAt, SignedBatch, session_at, session_entries, session_path};
pub use reads::{listing, outlets, payloads};
pub use refusal::Refusal;
pub use rehearsal::Rehearsal;
pub use renamed::*;
pub use replay::{CheckedSignatures, Divergence, MapCheck, Replay, ReplayEntry};
pub use row_map::RowMap;
pub use rules::{
    Consequence, ENGINE, ImpossibleLiteral, Mode, Rule, RuleFault, RuleProblem, RuleSet,
};
pub use simulation::{RuleComparison, RuleDifference, Simulation};
pub use state::Ledger;
pub use store::{
    Change, ChangeRef, Changes, Direction, KeyRange, Lookups, MapStore, Row, Store, StoreFault,
    Table, WritableStore,
};
pub use subject::Subject;
pub use succession::{ChunkHasher, Inheritance, LogEnd, SuccessionError, Sweep, close_log};
pub use target::event_targets;

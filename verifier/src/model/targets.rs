//! Reconciles what targets recorded with what agents asked for: docs/guides/check-target-logs.md.
//!
//! Invariants:
//! - The result depends on the set of entries, and not on their order or on repeats.
//! - An access is judged by the target's time, never by that of its import.
//! - Only a target's record confirms a call, and only a target or an identity provider links two
//!   credentials.

mod class;
pub mod digest;
mod graph;
mod reconciler;
mod record;

pub use self::class::AccessClass;
pub use self::reconciler::{
    CLOCK_SKEW_NS, CreatedCredential, INTENT_WINDOW_S, Lookup, ReconciledAccess, Reconciler,
};
pub use self::record::{
    OPEN_SINCE_TAG, Source, SourceTally, TargetRecord, is_import_session, is_report, is_token_id,
};

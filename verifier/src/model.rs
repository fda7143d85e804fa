//! What happened, derived from entries: calls, grants, approvals, containments, incidents and gaps.
//!
//! Audit packs, reports, the command line, the console and its index all take their figures from
//! here. Nothing here does I/O, reads a clock or checks a proof. Entries are added in log order.
//!
//! Invariants:
//! - Only [`fold`] says which entries belong to a call, and what they mean together.
//! - Only [`State`] says in words what became of a call.
//! - A call is judged by the grant of its time.
//! - A verdict is not an outcome: a blocked call may have run.
//! - What a collector claims about an approval is never counted as an approval.
//! - A step that is late or missing counts as missed.
//! - What the entries leave open is unknown, and never counts as good.

pub(crate) use proofline_proto::units::{HOUR_NS, SECOND_NS};

mod access;
mod agents;
mod approvals;
pub mod call;
pub mod call_record;
mod changes;
mod containments;
mod dating;
mod erasures;
pub mod fold;
mod gaps;
mod grants;
mod incidents;
mod money;
mod quantity;
pub(crate) mod released;
mod rules;
mod state;
mod tally;
pub mod targets;
mod watch;

pub(crate) use self::access::Recount;
pub use self::access::{AccessFinding, AgentAccess, Uses};
pub use self::agents::{Agent, Agents, SignOff};
pub(crate) use self::approvals::record_answer;
pub use self::approvals::{
    APPROVAL_WAIT_NS, AgentConfirmation, ApprovalAnswer, ApprovalClaim, ApprovalFate,
    ApprovalState, Approvals, StaleReason,
};
pub use self::changes::{ChangeHistory, FieldChange};
pub use self::containments::last_release;
pub use self::containments::{Containment, Containments, fold_containment};
pub use self::dating::{Dating, DatingFault, LATE_NS, SuspectStretch};
pub use self::erasures::{ErasureRequest, ErasureRequests, ErasureTarget};
pub use self::gaps::{Gap, GapKind, Gaps, SILENCE_NS};
pub use self::grants::{Granted, Grants};
pub use self::incidents::{Incident, Incidents, STAGES, StageStatus, stages, uncontained_ns};
pub use self::money::{Currency, grouped};
pub use self::quantity::{Quantities, Totals};
pub use self::released::{Reach, ReachTally};
pub use self::rules::{Rule, RuleChange, RuleHistory};
pub use self::state::{Concern, State, StateCounts};
pub use self::tally::QuantityTally;
pub use self::watch::{
    CoverageGap, Watch, WatchCoverage, WatchInterval, WatchState, WatchedSession,
};
pub use proofline_proofs::{ActivityClass, EventRun, Moment};

//! The checker: decides whether a run kept the ledger's guarantees.
//!
//! Each predicate is a pure function of a history and the final state of the nodes. [`Predicate`]
//! numbers and names them; `jepsen/CHECKS.md` states them in full. Invariants: a result is *true*,
//! *false* with the anomalies found, or *unknown*, and unknown never passes. No search is needed,
//! because the log itself gives the order of operations: checking is sorting and counting. It
//! shares only the message types with the nodes, and uses the verifier for trees and signatures.
//! The one deliberate exception is [`RunIndex::replayed`], which runs the ledger's own replay to
//! check that verdicts can be recomputed.

mod anomaly;
mod availability;
mod checkpoints;
mod containment;
mod corruption;
mod entry;
mod forgery;
mod majority;
mod mutation;
mod node_state;
mod order;
mod parallel;
mod payloads;
mod predicate;
mod reads;
mod relay;
mod report;
pub(crate) mod run_index;
mod safety;
mod second_opinion;
mod sessions;
mod streams;
mod synthetic;
mod tree;

pub use anomaly::{Anomaly, Judgement};
pub use entry::{Entry, EntryBody, SessionCoordinates};
pub use forgery::CheckpointForger;
pub use mutation::{MUTATIONS, Mutation, MutationResult, mutate_all, table};
pub use node_state::{HighWater, NodeState, RaftLogSummary, RaftPosition};
pub use predicate::Predicate;
pub use report::{CheckReport, judge, judge_one, judge_read};
pub use run_index::{ReplayResult, RunIndex};
pub use second_opinion::{SecondOpinion, second_opinion};
pub use synthetic::{SyntheticRun, synthesise};

use proofline_verifier::Policy;

use crate::history::{History, NodeId};

/// The nodes at the end of a run.
#[derive(Clone, Debug)]
pub struct FinalState {
    /// Those that ran to the end, as they were read from their disks.
    pub nodes: Vec<NodeState>,
    /// Those that did not, and why: damage that they detected, or their replacement.
    pub absent: Vec<(NodeId, String)>,
    /// The trust policies, of which a checkpoint must meet one. The later ones cover nodes that
    /// joined.
    pub policies: Vec<Policy>,
}

/// The limits on a cluster's latency and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// From the moment when everything is healed until every node has what any had then, in
    /// milliseconds. If a node needs a snapshot for that, the time counts from its installation.
    pub recovered_ms: u64,
    /// From the moment when everything is healed until such a snapshot is installed, in
    /// milliseconds. It holds the whole state.
    pub installed_ms: u64,
    /// From the moment when a majority is stable until a write is acknowledged, and between two of
    /// them, in milliseconds.
    pub available_ms: u64,
    /// Between two acknowledgements of writes while a majority is up and untouched by any fault, in
    /// milliseconds.
    pub majority_ms: u64,
    /// The same while the only thing wrong with it is that one node cannot call the others, in
    /// milliseconds: an election's time.
    pub cannot_call_ms: u64,
    /// Between two acknowledgements of writes, whatever is broken, in milliseconds.
    pub starved_ms: u64,
    /// From an acknowledgement until a checkpoint covers it, while the cluster is stable, in
    /// milliseconds.
    pub covered_ms: u64,
    /// How long after catching up a node with a snapshot may take until it cosigns, in
    /// milliseconds. If a checkpoint needs that node, `covered_ms` counts from then.
    pub verified_ms: u64,
    /// How long a revocation may take, while the cluster is stable, in milliseconds.
    pub revoked_ms: u64,
    /// Resident memory of a node, in bytes.
    pub resident_bytes: u64,
    /// Acknowledged batches that a run must at least have.
    pub acknowledged_min: usize,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            recovered_ms: 5_000,
            installed_ms: 30_000,
            available_ms: 5_000,
            majority_ms: 30_000,
            cannot_call_ms: 10_000,
            starved_ms: 60_000,
            covered_ms: 5_000,
            verified_ms: 10_000,
            revoked_ms: 3_000,
            resident_bytes: 512 << 20,
            acknowledged_min: 100,
        }
    }
}

/// The checker's input: a history, the final state, and the bounds.
#[derive(Clone, Debug)]
pub struct RecordedRun {
    /// What happened.
    pub history: History,
    /// What was left.
    pub finals: FinalState,
    /// What is demanded.
    pub bounds: Bounds,
}

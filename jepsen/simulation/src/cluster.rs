//! Deterministic simulation of the replicated core. A seed decides the clock, the network and the
//! disks: the same seed gives the same run, to the last message.
//!
//! A run is one thread in virtual time. It uses production code wherever possible: the Raft library
//! with its types and tuning, the proposer and the inbox, the leadership rule, the conversions and
//! handlers of Raft's messages, and the ledger's parsing, signatures and apply. Simulated are the
//! disk, the Raft log and the state machine over it (both keep the real ones' contract), the
//! network, and the forwarding of client requests to the leader. It does not cover files, RocksDB,
//! gRPC, TLS or the apply thread; `proofline-jepsen run` tests those in real processes.
//!
//! A safety phase with faults is followed by a liveness phase without: the cluster must accept
//! writes and agree, even with one node permanently lost, and under faults that spare a majority.

mod campaign;
mod client;
mod disk;
mod faults;
mod invariants;
mod journal;
mod knobs;
mod lasting_faults;
mod link;
mod machine;
mod network;
mod node;
mod panics;
mod run;
mod trace;
mod work;
mod world;

use std::{io, thread};

use thiserror::Error;

pub use campaign::{CampaignSummary, simulate_all};
pub use knobs::{Knobs, SimulatedFault, Topology};
pub use world::FaultCounts;

/// Deep, because rules are evaluated on this thread.
const STACK_BYTES: usize = 16 << 20;

/// A deliberate bug, which the simulation must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulatedBug {
    /// The log says that entries are on the disk before they are.
    AcknowledgedBeforeSync,
    /// A leader counts its own copy of an entry while it still syncs it.
    CommittedBeforeOwnSync,
    /// A leader waits for that sync itself, but tells the followers of the commit before.
    AnnouncedBeforeOwnSync,
    /// A vote is kept in memory only.
    VoteNotPersisted,
    /// A node that installs a snapshot loses the earlier batches.
    SnapshotForgetsBatches,
    /// The log is purged while the snapshot that replaces it is still being installed.
    CutBeforeInstalled,
    /// A leader says nothing else to a node that it sends a snapshot to.
    SilentWhileSending,
    /// A deposed leader keeps sending under its old vote, and the receiver takes it, as in releases
    /// up to 0.2.0.
    DeposedLeaderSends,
    /// Only the sender's check of that is missing: an old release leads nodes of this one.
    SenderUnchecked,
    /// Only the receiver's check is missing. That alone does no harm.
    ReceiverUnchecked,
}

/// The result of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SimulatedRun {
    /// What decided it.
    pub seed: u64,
    /// Hash of everything that happened, in order.
    pub hash: String,
    /// What must not be, in words; none when every promise was kept.
    pub found: Vec<String>,
    /// How often what happened.
    pub counts: FaultCounts,
    /// How long it took, in simulated milliseconds.
    pub simulated_ms: u64,
    /// Everything that happened, one line each, when it was to be kept.
    pub trace: Vec<String>,
}

/// A run that could not be executed.
#[derive(Debug, Error)]
pub enum SimulationError {
    /// No thread, or no runtime.
    #[error("the simulation cannot start: {0}")]
    Start(#[from] io::Error),
    /// The run panicked: the library or the code has found what it takes for impossible.
    #[error("seed {seed} panicked: {what}")]
    Panicked {
        /// Which.
        seed: u64,
        /// Its message.
        what: String,
    },
}

/// Runs one seed on a thread of its own. `keeps` the whole trace when asked; its hash is made
/// always.
pub fn simulate(
    seed: u64,
    planted: Option<SimulatedBug>,
    keeps: bool,
) -> Result<SimulatedRun, SimulationError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()))
        .build()?;
    let thread = thread::Builder::new()
        .name(format!("seed {seed}"))
        .stack_size(STACK_BYTES)
        .spawn(move || runtime.block_on(panics::until_panic(run::run(seed, planted, keeps))))?;

    let result = thread.join().unwrap_or_else(|panic| {
        let what = panic.downcast_ref::<String>().cloned();
        let what = what.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Err(what.unwrap_or_default())
    });
    result.map_err(|what| SimulationError::Panicked { seed, what })
}

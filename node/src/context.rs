//! The state that all parts of a node share. It depends on none of its users: `rpc` implements the
//! client and peer services on it.

mod clients;
mod forward_limiter;
mod log_servers;
mod query_limiter;
pub(crate) mod read_barrier;
mod readers;
mod redundancy;
mod retention;
mod sharing_status;
mod vitals;
mod waiters;

use std::sync::Arc;

use ed25519_dalek::SigningKey;
use proofline_ledger::TreeSize;
use proofline_proto::v1;
use tokio::sync::watch;

pub(crate) use self::{
    clients::client_call,
    query_limiter::{QueryLimitError, QueryPermit},
};
pub use self::{
    forward_limiter::ForwardLimiter, log_servers::LogServers, query_limiter::QueryLimiter,
    readers::RecentReaderCache, sharing_status::SharingStatus, waiters::ApplyWaiters,
};
use crate::checkpoint::{gossip::CheckpointGossip, pending::PendingCheckpoints};
use crate::{
    checkpoint::cosigner::CosignerHandle,
    failure::FailureReporter,
    health::{DiskProbe, ProgressHistory},
    index::{CommitmentChecker, ConfirmedCommitment},
    metrics::Metrics,
    net::certificates::Certificates,
    outlets::OutletSettings,
    payloads::Payloads,
    raft::{
        clock_guard::ClockStatus,
        inbox::Inbox,
        leadership::Leadership,
        peer_client::Peers,
        peer_monitor::ProbeRound,
        published::LatestCheckpoint,
        replica::{Progress, Raft, RecentFacts, StateHistory},
    },
    storage::{
        backup_records::BackupRecords, client_table::ClientTable, directories::DirectoryIds,
        last_backup::LastBackup, state::StateStore,
    },
};
use crate::{checkpoint::witnesses::Witnesses, storage::log_keys::LogKeys};

/// The handles that the parts of a node share; clones are cheap.
#[derive(Clone)]
pub struct NodeContext {
    /// Name of the first log.
    pub origin: Arc<str>,
    /// The commit that this program was built from; empty when unknown.
    pub commit: &'static str,
    /// The data directory.
    pub data_dir: Arc<std::path::Path>,
    /// The state of the shared directory for ended logs.
    pub sharing: SharingStatus,
    /// The number of entries at which a log should be ended.
    pub log_end_due: u64,
    /// The replicated state.
    pub state: StateStore,
    /// The apply progress.
    pub progress: watch::Receiver<Progress>,
    /// Its states after the most recent Raft entries.
    pub history: watch::Receiver<StateHistory>,
    /// The newest published checkpoint.
    pub published: watch::Receiver<Option<LatestCheckpoint>>,
    /// The current leader.
    pub leadership: watch::Receiver<Leadership>,
    /// When a majority last confirmed that leader.
    pub leader_confirmed: watch::Sender<Option<std::time::Instant>>,
    /// Whether this node's clock agrees with the others'.
    pub clock: watch::Receiver<ClockStatus>,
    /// The queue of submissions.
    pub inbox: Inbox,
    /// The ids of the members' data directories.
    pub directories: DirectoryIds,
    /// The latest probe results of the other members.
    pub neighbours: watch::Receiver<ProbeRound>,
    /// The other nodes.
    pub peers: Peers,
    /// Raft.
    pub raft: Raft,
    /// This node's cosigner.
    pub cosigner: CosignerHandle,
    /// Checks the commitments that a leader is about to propose.
    pub checker: CommitmentChecker,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Limits the buffered bytes of streams forwarded to the leader.
    pub forwarding: ForwardLimiter,
    /// Whether callers here wait for applies.
    pub waiters: ApplyWaiters,
    /// Outlet keys, timeouts and retry settings.
    pub outlets: Arc<OutletSettings>,
    /// The state commitments that this node verified.
    pub confirmed: watch::Receiver<ConfirmedCommitment>,
    /// Changes when queries by key cover more entries than before.
    pub index_updates: watch::Receiver<()>,
    /// The nodes in the genesis file: the registered nodes before there is a state.
    pub founders: Arc<[v1::NodeKey]>,
    /// Sign checkpoints and receipts.
    pub log_keys: LogKeys,
    /// The external witnesses.
    pub witnesses: Arc<Witnesses>,
    /// See [`crate::config::Config::shared_settings`].
    pub shared_settings: Arc<[String]>,
    /// How far this node has prepared for the end of the log.
    pub preparation: watch::Sender<SuccessorPreparation>,
    /// Signs the records of who reads evidence.
    pub node_key: Arc<SigningKey>,
    /// Limits the lineage queries that wait for a commitment.
    pub lineage_wait_limiter: QueryLimiter,
    /// Limits the lineage queries being executed.
    pub lineage_limiter: QueryLimiter,
    /// Limits the concurrent sequential reads of the log.
    pub read_limiter: QueryLimiter,
    /// Limits the payload batches in flight to each other node.
    pub replication_limiter: QueryLimiter,
    /// The readers whose access was recorded recently.
    pub readers: RecentReaderCache,
    /// The payloads, which are stored outside the log.
    pub payloads: Payloads,
    /// Renewed certificates, and the expiry of this node's own.
    pub certificates: Certificates,
    /// The last call of each client.
    pub client_table: ClientTable,
    /// The clients that are shut out, or soon will be, as of the last review.
    pub clients_at_risk: watch::Sender<Vec<v1::ClientStatus>>,
    /// Peers' checkpoints that are too new to compare yet.
    pub pending_checkpoints: PendingCheckpoints,
    /// The servers of ended logs.
    pub log_servers: LogServers,
    /// What the rules saw of the newest events.
    pub recent_facts: RecentFacts,
    /// When the cluster was last backed up.
    pub last_backup: LastBackup,
    /// How far each backup has reached.
    pub backup_records: BackupRecords,
    /// Whether the disk takes writes.
    pub disk: DiskProbe,
    /// The recent progress, by which health is judged.
    pub progress_history: ProgressHistory,
    /// Receives fatal failures.
    pub failures: FailureReporter,
}

/// The hashing of the rows that the next log will inherit.
#[derive(Clone, Copy, Debug, Default)]
pub struct SuccessorPreparation {
    /// The log whose end is being prepared, and the time of the last request.
    pub(crate) requested: Option<(u32, std::time::Instant)>,
    /// Whether so little is left that the end can hash it at once.
    pub(crate) is_tallied: bool,
}

impl NodeContext {
    pub(crate) fn gossip(&self) -> CheckpointGossip {
        CheckpointGossip {
            state: self.state.clone(),
            published: self.published.clone(),
            peers: self.peers.clone(),
            pending: self.pending_checkpoints.clone(),
            failures: self.failures.clone(),
        }
    }

    /// Returns the origin of the newest log.
    pub(crate) fn newest_origin(&self) -> Arc<str> {
        self.state.view().origin(&self.origin)
    }

    /// Returns whether this node has applied the genesis entry.
    pub fn has_begun(&self) -> bool {
        self.progress.borrow().tree_size > TreeSize(0)
    }

    /// Returns the size of the newest published checkpoint; 0 without one.
    pub(crate) fn published_size(&self) -> TreeSize {
        let published = self.published.borrow();
        published.as_ref().map_or(TreeSize(0), |latest| latest.size)
    }
}

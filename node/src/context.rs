//! What every part of a node shares. It knows none of those who work with it: the calls of clients and of other nodes are
//! implemented for it in `rpc`.

mod ahead;
mod answering;
mod forwarding;
mod readers;

use std::{sync::Arc, time::Duration};

use ed25519_dalek::SigningKey;
use proofline_ledger::{EntryIndex, TreeSize, entry, listing, outlets};
use proofline_proto::v1;
use tokio::sync::watch;

pub(crate) use self::answering::{NoRoom, Room};
pub use self::{ahead::Ahead, answering::Answering, forwarding::Forwarding, readers::Readers};
use crate::{
    certificates::Certificates,
    clock::ClockReading,
    completeness::{Checker, Confirmed},
    cosigner::CosignerHandle,
    directories::Directories,
    failure::FailureReporter,
    inbox::Inbox,
    leadership::Leadership,
    metrics::Metrics,
    neighbours::Round,
    outlets::OutletSettings,
    payloads::Payloads,
    peers::Peers,
    published::Published,
    replica::{Progress, Raft},
    store::StateStore,
};
use crate::{log_keys::LogKeys, witnesses::Witnesses};

/// What the parts of a node share; clones are cheap.
#[derive(Clone)]
pub struct Context {
    /// Name of the first log.
    pub origin: Arc<str>,
    /// From which commit this program was built; empty when the build did not know it.
    pub commit: &'static str,
    /// The replicated state.
    pub state: StateStore,
    /// How far it was applied.
    pub progress: watch::Receiver<Progress>,
    /// The newest published checkpoint.
    pub published: watch::Receiver<Option<Published>>,
    /// Who leads.
    pub leadership: watch::Receiver<Leadership>,
    /// Whether this node's clock agrees with the others'.
    pub clock: watch::Receiver<ClockReading>,
    /// Where submissions go.
    pub inbox: Inbox,
    /// Which data directories the members have.
    pub directories: Directories,
    /// How the other members were a moment ago.
    pub neighbours: watch::Receiver<Round>,
    /// The other nodes.
    pub peers: Peers,
    /// Raft.
    pub raft: Raft,
    /// This node's cosigner.
    pub cosigner: CosignerHandle,
    /// What this node thinks of commitments that others would propose.
    pub checker: Checker,
    /// What is counted.
    pub metrics: Arc<Metrics>,
    /// Room for streams on their way to the leader.
    pub forwarding: Forwarding,
    /// Keys of outlets, and how patient to be with them.
    pub outlets: Arc<OutletSettings>,
    /// Which state commitments this node found to be true.
    pub confirmed: watch::Receiver<Confirmed>,
    /// Changes when questions by key are answered over more entries than before.
    pub answers: watch::Receiver<()>,
    /// The nodes in the genesis file: who is registered before there is a state.
    pub founders: Arc<[v1::NodeKey]>,
    /// Sign checkpoints and receipts.
    pub log_keys: LogKeys,
    /// Who outside cosigns.
    pub witnesses: Arc<Witnesses>,
    /// How far this node is ready for the end of the log.
    pub preparation: watch::Sender<Preparation>,
    /// Signs who reads evidence.
    pub node_key: Arc<SigningKey>,
    /// Room for questions about lineage that wait for a commitment.
    pub asking: Answering,
    /// Room for answers about lineage.
    pub answering: Answering,
    /// Room for those who read the log in order.
    pub reading: Answering,
    /// Whose reading was recorded lately.
    pub readers: Readers,
    /// What the log does not hold.
    pub payloads: Payloads,
    /// Renewed certificates, and when those end that this node uses.
    pub certificates: Certificates,
    /// What others show that this node cannot compare yet.
    pub ahead: Ahead,
    /// Where it is reported that this node must not go on.
    pub failures: FailureReporter,
}

/// The hashing of the rows that the next log will inherit.
#[derive(Clone, Copy, Debug, Default)]
pub struct Preparation {
    /// The log whose end somebody prepares, and when they last asked.
    pub(crate) asked: Option<(u32, std::time::Instant)>,
    /// Whether so little is left that the end can hash it at once.
    pub(crate) is_tallied: bool,
}

impl Context {
    /// Returns the origin of the newest log.
    pub(crate) fn newest_origin(&self) -> Arc<str> {
        self.state.view().origin(&self.origin)
    }

    /// Tells whether this node has applied the genesis entry.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.progress.borrow().tree_size > TreeSize(0)
    }

    /// Reads every gauge, and returns all metrics as OpenMetrics text.
    #[must_use]
    pub fn metrics_text(&self) -> String {
        let metrics = &self.metrics;
        let progress = *self.progress.borrow();
        metrics.tree_size.set(progress.tree_size.leaves());
        metrics.applied_log_index.set(progress.applied.map_or(0, |at| at.0));
        metrics.checkpoint_size.set(self.published.borrow().as_ref().map_or(0, |published| published.size.leaves()));
        metrics.inbox_depth.set(self.inbox.depth() as u64);
        let confirmed = self.confirmed.borrow().size.max(progress.tree_size.start());
        metrics.commitment_lag.set(progress.tree_size.0.saturating_sub(confirmed.0));
        metrics.commitment_lag_seconds.set(self.seconds_behind(confirmed));
        metrics.payload_room.set(self.payloads.vault().room().unwrap_or_default());
        let waiting = outlets::all(&*self.state.view()).map(|all| all.iter().map(|it| it.pending).sum());
        metrics.outlet_pending.set(waiting.unwrap_or_default());
        metrics.term.set(self.raft.metrics().borrow().current_term);
        let leadership = *self.leadership.borrow();
        metrics.has_leader.set(u64::from(leadership != Leadership::Nobody));
        metrics.can_commit.set(u64::from(matches!(leadership, Leadership::Here | Leadership::Other(_))));
        metrics.unreached.set(self.neighbours.borrow().unreached.len() as u64);
        self.certificates.own_end().into_iter().for_each(|(name, seconds)| metrics.certificate_ends(name, seconds));
        metrics.text()
    }

    /// Returns by how much the newest entry is younger than the newest of `size`.
    fn seconds_behind(&self, size: TreeSize) -> f64 {
        let newest = self.progress.borrow().last_committed.0;
        let covered = size.0.checked_sub(1).and_then(|last| listing::entry(&*self.state.view(), EntryIndex(last)).ok().flatten());
        let covered = covered.as_deref().and_then(entry::parse).map_or(newest, |(_, core)| core.committed_unix_ns);
        Duration::from_nanos(newest.saturating_sub(covered)).as_secs_f64()
    }
}

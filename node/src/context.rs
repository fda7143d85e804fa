//! What every part of a node shares. It knows none of those who work with it: the calls of clients and of other nodes are
//! implemented for it in `rpc`.

mod ahead;
mod answering;
mod forwarding;
mod readers;
mod waiters;

use std::sync::Arc;

use ed25519_dalek::SigningKey;
use proofline_ledger::TreeSize;
use proofline_proto::v1;
use tokio::sync::watch;

pub(crate) use self::answering::{NoRoom, Room};
pub use self::{ahead::Ahead, answering::Answering, forwarding::Forwarding, readers::Readers, waiters::Waiters};
use crate::{
    certificates::Certificates,
    clock::{ClockReading, ClockVerdict},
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
    replica::{Progress, Raft, StateHistory},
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
    /// Where this node keeps its data.
    pub data_dir: Arc<std::path::Path>,
    /// The replicated state.
    pub state: StateStore,
    /// How far it was applied.
    pub progress: watch::Receiver<Progress>,
    /// Its states after the most recent Raft entries.
    pub history: watch::Receiver<StateHistory>,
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
    /// Whether callers here wait for applies.
    pub waiters: Waiters,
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

    /// Says why this node takes no writes, if it takes none. `/readyz`, gRPC health and `proofline_ready` all ask here.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        use Leadership::{Alone, Here, Nobody, Other, Rising};
        if self.clock.borrow().now() == ClockVerdict::Disagrees {
            return Err("this node's clock differs from the other voters'");
        }
        let leadership = *self.leadership.borrow();
        match leadership {
            Here | Other(_) if self.has_begun() => Ok(()),
            Here | Other(_) => Err("the ledger has no genesis entry here yet"),
            Alone => Err("this node is the leader, but no majority answers it: writes are refused"),
            Nobody | Rising => Err("no leader is known"),
        }
    }
}

//! Peer health probes: every node requests the status of each other member once a second.
//!
//! From the responses a node learns the members' clock offsets, their directory ids, whose state
//! differs from its own, and which cannot reach which. A node that can receive calls but not make
//! them follows and votes like any other, but it can never lead, and its own log is the last that
//! an operator reads: so every node logs it.

mod divergence;
mod new_connections;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_proto::{
    peer::GetStatusResponse,
    v1::{Divergence, Unreached},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::{divergence::DivergenceDetector, new_connections::ConnectionProbes};
use crate::{
    raft::{
        peer_client::Peers,
        replica::{Progress, StateHistory},
        transport::root_cause,
    },
    storage::directories::DirectoryIds,
    time::{ClockInstant, unix_ns},
};

const PERIOD: Duration = Duration::from_secs(1);

/// The results of the last probe round.
#[derive(Clone, Debug)]
pub struct ProbeRound {
    /// When it began.
    pub(crate) begun: ClockInstant,
    /// The responses, by node.
    pub(crate) responses: Arc<BTreeMap<u64, ProbeResponse>>,
    /// Members that failed two probes in a row or take no new connection, and why.
    pub(crate) unreached: Arc<Vec<Unreached>>,
    /// Members whose state differs from this node's.
    pub(crate) diverged: Arc<Vec<Divergence>>,
}

/// A member's response to a probe.
#[derive(Clone, Debug)]
pub(crate) struct ProbeResponse {
    pub(crate) response: GetStatusResponse,
    /// By how much its clock is ahead of this one.
    pub(crate) offset_ns: i128,
    pub(crate) at: Instant,
}

impl Default for ProbeRound {
    fn default() -> Self {
        Self {
            begun: ClockInstant::now(),
            responses: Arc::default(),
            unreached: Arc::default(),
            diverged: Arc::default(),
        }
    }
}

/// Probes the other members until shutdown.
pub async fn probe_peers(
    peers: Peers,
    directories: DirectoryIds,
    progress: watch::Receiver<Progress>,
    history: watch::Receiver<StateHistory>,
    rounds: watch::Sender<ProbeRound>,
    shutdown: CancellationToken,
) {
    let mut ticks = tokio::time::interval(PERIOD);
    let mut failed_before = BTreeSet::new();
    let mut strangers_before = BTreeSet::new();
    let mut problem_log = PeerProblemLog::default();
    let mut connections = ConnectionProbes::default();
    let mut detector = DivergenceDetector::default();

    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = ticks.tick() => (),
        }

        let begun = ClockInstant::now();
        let mut responses = BTreeMap::new();
        let mut failed = BTreeMap::new();
        for (node, response) in round(&peers).await {
            match response {
                Ok(response) => drop(responses.insert(node, response)),
                Err(reason) => drop(failed.insert(node, reason)),
            }
        }

        let members = peers.members();
        detector.retain(|node| members.contains_key(&node));
        let diverged = Arc::new(compare_states(&mut detector, &responses, &history));

        // An id can arrive before the membership that has its node, so it lasts for one more round.
        // The membership is empty until Raft reports it: do not forget any ids for that.
        let mut strangers = directories.known();
        strangers.retain(|node| !members.is_empty() && !members.contains_key(node));
        let forgotten = directories.forget(&strangers & &strangers_before).await;
        strangers_before = strangers;

        // A leader of release 0.6.0 passes no ids on.
        let ids = responses
            .iter()
            .filter_map(|(node, response)| Some((*node, directory(response)?)));
        if let Err(error) = forgotten.and(directories.learn(ids).await) {
            tracing::warn!(%error, "cannot record the data directories of the members; will retry");
        }

        // A node counts as unreachable only after two failed rounds in a row.
        let unreached = failed
            .iter()
            .filter(|(node, _)| failed_before.contains(*node));
        let unreached: Vec<_> = unreached
            .map(|(node, reason)| Unreached {
                node_id: *node,
                reason: reason.clone(),
            })
            .chain(connections.poll(&peers, |node| responses.contains_key(&node)))
            .collect();
        problem_log.log_unreachable(peers.node_id(), &responses, &unreached);
        problem_log.log_outdated(&responses, progress.borrow().apply_version);
        failed_before = failed.into_keys().collect();

        rounds.send_replace(ProbeRound {
            begun,
            responses: Arc::new(responses),
            unreached: Arc::new(unreached),
            diverged,
        });
    }
}

/// Returns the members whose state differs from this node's, and logs each of them once.
fn compare_states(
    detector: &mut DivergenceDetector,
    responses: &BTreeMap<u64, ProbeResponse>,
    history: &watch::Receiver<StateHistory>,
) -> Vec<Divergence> {
    let known = detector.diverged();
    for (node, status) in responses
        .iter()
        .filter_map(|(node, answer)| Some((node, answer.response.status.as_ref()?)))
    {
        detector.observe(*node, status, &history.borrow());
    }
    let diverged = detector.diverged();
    for new in diverged
        .iter()
        .filter(|divergence| !known.contains(divergence))
    {
        tracing::error!(
            node = new.node_id,
            log_index = new.applied_log_index,
            "a member's state differs from this node's; run `proofline cluster status`"
        );
    }
    diverged
}

/// Returns the directory of a member that has some of the log: one without may have lost its disk.
fn directory(answer: &ProbeResponse) -> Option<String> {
    let has_log = answer
        .response
        .status
        .as_ref()
        .is_some_and(|status| status.applied_log_index > 0);
    has_log.then(|| answer.response.directory.clone())
}

async fn round(peers: &Peers) -> Vec<(u64, Result<ProbeResponse, String>)> {
    let timeout = peers.timeouts().lease();
    let others = peers
        .members()
        .into_keys()
        .filter(|node| *node != peers.node_id());
    let probes = others.map(|node| async move {
        let before = unix_ns();
        let answer = match tokio::time::timeout(timeout, peers.status(node)).await {
            Ok(Ok(reported)) => {
                let middle = i128::midpoint(before.into(), unix_ns().into());
                Ok(ProbeResponse {
                    offset_ns: i128::from(reported.clock_unix_ns) - middle,
                    response: reported,
                    at: Instant::now(),
                })
            }
            Ok(Err(status)) => Err(root_cause(&status)),
            Err(_) => Err(format!("no response within {} ms", timeout.as_millis())),
        };
        (node, answer)
    });
    futures::future::join_all(probes).await
}

/// A member, and one that it cannot call.
type NodePair = (u64, u64);

/// The connectivity problems that were logged, so that each is logged once.
#[derive(Debug, Default)]
struct PeerProblemLog {
    logged: BTreeSet<NodePair>,
    /// Those of the previous round: a node that has just started responds before all others notice.
    seen: BTreeSet<NodePair>,
    /// Members whose release is older than the log's apply version.
    old: BTreeSet<u64>,
}

impl PeerProblemLog {
    /// Logs the members whose release does not know the apply version in force.
    fn log_outdated(&mut self, responses: &BTreeMap<u64, ProbeResponse>, in_force: u32) {
        let is_old = |answer: &ProbeResponse| {
            answer
                .response
                .status
                .as_ref()
                .is_some_and(|status| status.apply_version_known.max(1) < in_force)
        };
        let old: BTreeSet<u64> = responses
            .iter()
            .filter(|(_, answer)| is_old(answer))
            .map(|(node, _)| *node)
            .collect();
        for node in old.difference(&self.old) {
            tracing::error!(
                node,
                in_force,
                "a member runs a release that does not know the apply version in force: install a \
                 newer release there"
            );
        }
        self.old = old;
    }

    /// Logs the members that this node cannot call, and each running member that cannot call
    /// another running one.
    fn log_unreachable(
        &mut self,
        node_id: u64,
        responses: &BTreeMap<u64, ProbeResponse>,
        unreached: &[Unreached],
    ) {
        let own = unreached.iter().map(|peer| (node_id, peer));
        let theirs = responses.iter().flat_map(|(node, probe)| {
            let of_node = probe
                .response
                .status
                .iter()
                .flat_map(|status| &status.unreached);
            let is_up = |peer: &&Unreached| {
                peer.node_id == node_id || responses.contains_key(&peer.node_id)
            };
            of_node.filter(is_up).map(|peer| (*node, peer))
        });
        let now: BTreeMap<NodePair, &str> = own
            .chain(theirs)
            .map(|(node, peer)| ((node, peer.node_id), peer.reason.as_str()))
            .collect();

        // Only a problem that was there in the last round too is logged.
        let seen = std::mem::replace(&mut self.seen, now.keys().copied().collect());
        let lasting: BTreeMap<NodePair, &str> = now
            .into_iter()
            .filter(|(pair, _)| seen.contains(pair))
            .collect();

        for ((node, cannot_call), reason) in lasting
            .iter()
            .filter(|(pair, _)| !self.logged.contains(pair))
        {
            if *node == node_id {
                tracing::warn!(
                    node = cannot_call,
                    reason,
                    "this node cannot call another node"
                );
            } else {
                tracing::warn!(
                    node,
                    cannot_call,
                    reason,
                    "a node cannot call another running node, so it cannot lead"
                );
            }
        }

        for (node, called) in self
            .logged
            .iter()
            .filter(|pair| !lasting.contains_key(pair))
        {
            tracing::info!(
                node,
                called,
                "a node can call the other node again, or one of them is gone"
            );
        }

        self.logged = lasting.into_keys().collect();
    }
}

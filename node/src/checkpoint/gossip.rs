//! Checkpoint gossip: nodes compare their published checkpoints to detect a split view, where two
//! halves of a cluster see two histories.
//!
//! Invariant: a checkpoint that more than half of the registered nodes cosigned, and whose root
//! differs from this node's, stops this node, whichever peer sent it. One node cannot make such a
//! checkpoint alone, so it cannot stop another. Decisions rest on checkpoints only: neither the
//! leader nor Raft is trusted.
//!
//! Of two nodes with different histories, the first to detect it stops. So that the other detects
//! it too, it first sends its own checkpoint once more to every reachable peer; and a checkpoint
//! larger than the local tree is kept until the node catches up.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use itertools::Itertools as _;
use proofline_ledger::{LogTree, StoreFault, TreeSize, cosigners, listing};
use proofline_proto::peer::PublishedCheckpoint;
use proofline_verifier::{
    KeyName, LogHash, NOTE_BYTES_MAX, Policy, SignatureType, Threshold, TreeHash as _, VerifierKey,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::pending::PendingCheckpoints;
use crate::{
    failure::{Failure, FailureReporter},
    raft::{
        peer_client::Peers,
        published::{DivergenceError, LatestCheckpoint},
    },
    storage::state::{StateDb, StateStore},
};

/// Interval between two rounds.
const PERIOD: Duration = Duration::from_secs(1);
/// Timeout of the final exchange before this node stops.
const FINAL_EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Exchanges published checkpoints with every other member once a second until shutdown. Both ends
/// compare.
pub async fn run(gossip: CheckpointGossip, shutdown: CancellationToken) {
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The last checkpoint of each peer that was compared with this tree.
    let mut compared: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            _ = ticks.tick() => (),
        }

        for (node, note) in gossip.pending.take() {
            gossip.compare(node, note).await;
        }

        let Some(own) = gossip.published_note() else {
            continue;
        };
        for (node, note) in gossip
            .exchange_checkpoints(&own, gossip.peers.timeouts().call())
            .await
        {
            if note != own && compared.get(&node) != Some(&note) {
                gossip.compare(node, note.clone()).await;
                compared.insert(node, note);
            }
        }
    }
}

/// Exchanges checkpoints with the other members, and compares them with this node's tree.
#[derive(Clone)]
pub struct CheckpointGossip {
    pub(crate) state: StateStore,
    pub(crate) published: watch::Receiver<Option<LatestCheckpoint>>,
    pub(crate) peers: Peers,
    pub(crate) pending: PendingCheckpoints,
    pub(crate) failures: FailureReporter,
}

impl CheckpointGossip {
    /// Compares a peer's checkpoint with this node's tree; a larger one is kept for later.
    pub(crate) async fn compare(&self, shown_by: u64, note: Vec<u8>) {
        if note.len() > NOTE_BYTES_MAX {
            return;
        }

        let state = self.state.view();
        let own = self.published_note();
        let shown = note.clone();
        match tokio::task::spawn_blocking(move || compare(&state, shown, own)).await {
            Ok(Ok(CheckpointComparison::Same | CheckpointComparison::NotPublishedByMany)) => (),
            Ok(Ok(CheckpointComparison::NotYet(size))) => {
                if self.peers.members().contains_key(&shown_by) {
                    self.pending.keep(shown_by, size, note);
                }
            }
            Ok(Ok(CheckpointComparison::OtherTree(histories))) => {
                self.failures.report(histories.failure(shown_by))
            }
            Ok(Err(fault)) => self.failures.report(Failure::StorageDamaged {
                reason: fault.to_string(),
            }),
            Err(error) => tracing::error!(%error, shown_by, "could not compare a checkpoint"),
        }
    }

    /// Sends this node's checkpoint to its peers, if it is stopping because it diverged.
    /// Unreachable peers are not retried.
    pub(crate) async fn send_before_exit(&self, failure: &Failure) {
        if let (Failure::Diverged { .. }, Some(own)) = (failure, self.published_note()) {
            self.exchange_checkpoints(&own, FINAL_EXCHANGE_TIMEOUT)
                .await;
        }
    }

    /// Sends a checkpoint to every other member and returns the checkpoints of those that respond
    /// in time.
    async fn exchange_checkpoints(&self, note: &[u8], timeout: Duration) -> Vec<(u64, Vec<u8>)> {
        let others = self.peers.others();
        let exchanges = others.map(|node| {
            let shown = PublishedCheckpoint {
                checkpoint: note.to_vec(),
                node_id: self.peers.node_id(),
            };
            async move {
                let response =
                    tokio::time::timeout(timeout, self.peers.exchange(node, shown)).await;
                Some((node, response.ok()?.ok()?.checkpoint))
            }
        });

        futures::future::join_all(exchanges)
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns this node's published checkpoint.
    pub(crate) fn published_note(&self) -> Option<Vec<u8>> {
        self.published
            .borrow()
            .as_ref()
            .map(|published| published.note.clone())
    }
}

/// The result of a comparison.
#[derive(Debug)]
enum CheckpointComparison {
    /// It matches this node's tree.
    Same,
    /// Too few registered nodes cosigned it, or it cannot be parsed: it proves nothing.
    NotPublishedByMany,
    /// Its tree, of this size, is larger than this node's.
    NotYet(TreeSize),
    /// It conflicts with this node's tree.
    OtherTree(SplitView),
}

/// A checkpoint that more than half of the registered nodes cosigned.
#[derive(Debug)]
struct MajorityCheckpoint {
    note: String,
    size: TreeSize,
    cosigners: BTreeSet<String>,
}

/// A peer's conflicting checkpoint, and this node's own.
#[derive(Debug)]
struct SplitView {
    diverged: DivergenceError,
    shown: MajorityCheckpoint,
    own: Option<MajorityCheckpoint>,
}

impl SplitView {
    fn failure(self, shown_by: u64) -> Failure {
        let reason = format!(
            "{}; node {shown_by} shows it, and more than half of the registered nodes cosigned \
             it: {}. Showing it accuses nobody, cosigning two histories does: {}",
            self.diverged,
            listed(&self.shown.cosigners),
            self.accused()
        );
        Failure::Diverged {
            reason,
            checkpoints: std::iter::once(self.shown)
                .chain(self.own)
                .map(|checkpoint| checkpoint.note)
                .collect(),
        }
    }

    /// A smaller checkpoint of this node may cover only the common prefix of both histories.
    fn accused(&self) -> String {
        let both = |own: &MajorityCheckpoint| {
            listed(
                &self
                    .shown
                    .cosigners
                    .intersection(&own.cosigners)
                    .cloned()
                    .collect(),
            )
        };
        match &self.own {
            Some(own) if own.size >= self.shown.size => {
                format!(
                    "{} cosigned this node's checkpoint of size {} as well",
                    both(own),
                    own.size
                )
            }
            Some(_) | None => "so did whoever cosigned a checkpoint of this node of that size or \
                               more as well"
                .to_owned(),
        }
    }
}

fn listed(names: &BTreeSet<String>) -> String {
    if names.is_empty() {
        "nobody".to_owned()
    } else {
        names.iter().join(", ")
    }
}

fn compare(
    state: &StateDb,
    note: Vec<u8>,
    own: Option<Vec<u8>>,
) -> Result<CheckpointComparison, StoreFault> {
    let Some((shown, root)) = published_by_many(state, note)? else {
        return Ok(CheckpointComparison::NotPublishedByMany);
    };
    if shown.size > listing::head(state)?.size {
        return Ok(CheckpointComparison::NotYet(shown.size));
    }

    let computed = LogTree::new(state, shown.size).root()?;
    if computed.0 == *root.as_bytes() {
        return Ok(CheckpointComparison::Same);
    }

    let diverged = DivergenceError::OtherTree {
        size: shown.size,
        published: root,
        computed,
    };
    let own = own
        .map(|own| published_by_many(state, own))
        .transpose()?
        .flatten();
    Ok(CheckpointComparison::OtherTree(SplitView {
        diverged,
        shown,
        own: own.map(|(own, _)| own),
    }))
}

/// Verifies a note under this log's key and the keys of more than half of the registered nodes.
fn published_by_many(
    state: &StateDb,
    note: Vec<u8>,
) -> Result<Option<(MajorityCheckpoint, LogHash)>, StoreFault> {
    let origin = listing::origin(state)?;
    let nodes = cosigners(state)?;
    let log_key = &listing::genesis(state, state.log())?
        .unwrap_or_default()
        .log_public_key;

    let policy = || {
        let log = VerifierKey::new(
            KeyName::parse(&origin).ok()?,
            SignatureType::Ed25519,
            log_key,
        )
        .ok()?;
        let key = |node: &proofline_proto::v1::NodeKey| {
            VerifierKey::new(
                KeyName::parse(&node.name).ok()?,
                SignatureType::CosignatureV1,
                &node.public_key,
            )
            .ok()
        };
        let keys: Vec<VerifierKey> = nodes.iter().map(key).collect::<Option<_>>()?;
        let majority = Threshold::Of(keys.len() / 2 + 1);
        Policy::for_cluster(log, keys, majority).ok()
    };

    let Some(verified) = policy().and_then(|policy| policy.verify_checkpoint(&note).ok()) else {
        return Ok(None);
    };

    let cosigners = verified
        .cosigners
        .into_iter()
        .map(|cosigner| cosigner.name)
        .collect();
    // A verified note is valid UTF-8.
    let note = String::from_utf8_lossy(&note).into_owned();
    let checkpoint = MajorityCheckpoint {
        note,
        size: TreeSize(verified.size.0),
        cosigners,
    };
    Ok(Some((checkpoint, verified.root)))
}

#[cfg(test)]
mod tests {
    use proofline_ledger::Hash;

    use super::*;

    fn cosigned(size: u64, by: &[&str]) -> MajorityCheckpoint {
        MajorityCheckpoint {
            note: format!("note {size}\n"),
            size: TreeSize(size),
            cosigners: by.iter().map(ToString::to_string).collect(),
        }
    }

    fn failure(own: Option<MajorityCheckpoint>) -> (String, Vec<String>) {
        let diverged = DivergenceError::OtherTree {
            size: TreeSize(7),
            published: LogHash::from_bytes([1; 32]),
            computed: Hash([2; 32]),
        };
        match (SplitView {
            diverged,
            shown: cosigned(7, &["a", "c"]),
            own,
        })
        .failure(3)
        {
            Failure::Diverged {
                reason,
                checkpoints,
            } => (reason, checkpoints),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn only_double_signers_are_accused() {
        let (reason, checkpoints) = failure(Some(cosigned(8, &["a", "b"])));
        assert!(
            reason.contains(
                "node 3 shows it, and more than half of the registered nodes cosigned it: a, c."
            ),
            "{reason}"
        );
        assert!(
            reason.contains("a cosigned this node's checkpoint of size 8 as well"),
            "{reason}"
        );
        assert_eq!(checkpoints, ["note 7\n", "note 8\n"]);
    }

    #[test]
    fn smaller_own_checkpoint_accuses_no_node() {
        for own in [Some(cosigned(6, &["a", "b"])), None] {
            let (reason, _) = failure(own);
            assert!(
                reason.contains(
                    "so did whoever cosigned a checkpoint of this node of that size or more as \
                     well"
                ),
                "{reason}"
            );
        }
    }
}

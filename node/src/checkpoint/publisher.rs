//! Publishes the log: while this node leads, it asks the voters to cosign what is applied and
//! replicates the signed note.
//!
//! Publishing adds no entry. What is published is the newest note that was replicated, the same on
//! every node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use ed25519_dalek::{Signer, SigningKey};
use futures::{StreamExt as _, stream::FuturesUnordered};
use proofline_ledger::{
    LogTree, Outcome, PreparedItem, StoreFault, TreeSize, cosigners, listing, note_size, signed,
};
use proofline_proto::{
    peer::{CosignRequest, Item, item},
    v1::NodeKey,
};
use proofline_verifier::{
    Checkpoint, KeyError, KeyName, LogHash, NoteError, NoteSignature, SignatureType, SignedNote,
    TreeHash as _, VerifierKey,
};
use thiserror::Error;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub use crate::raft::published::{DivergenceError, LatestCheckpoint, follow_published};
use crate::storage::log_keys::LogKeys;
use crate::{
    checkpoint::{
        cosigner::{Cosignature, CosignerHandle},
        target::CheckpointTarget,
        witnesses::Witnesses,
    },
    metrics::Metrics,
    raft::{
        inbox::{AppliedSubmission, Inbox, Submission},
        leadership::Leadership,
        peer_client::Peers,
        replica::Progress,
    },
    schedule::Schedule,
    storage::{signed_tree::SignedTree, state::StateStore},
};

/// Interval between checkpoints while the log grows.
pub(crate) const PERIOD: Duration = Duration::from_millis(200);
/// Timeout for a voter's cosignature.
const COSIGN_TIMEOUT: Duration = Duration::from_secs(2);
/// Grace period for the remaining nodes once a majority has cosigned. Without a limit, a hung node
/// would delay every checkpoint.
const GRACE: Duration = Duration::from_millis(500);
/// How often the remaining nodes get the full [`COSIGN_TIMEOUT`] anyway, so that a slow node also
/// cosigns.
const FULL_WAIT_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum interval between log lines about one node's failure to cosign.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Why nothing was published this time.
#[derive(Debug, Error)]
enum PublishError {
    #[error("this node does not have the key of this log yet")]
    NoKey,
    #[error("only {cosigned} of {total} {who} cosigned size {size}; a majority is needed")]
    NoMajority {
        cosigned: usize,
        total: usize,
        who: &'static str,
        size: TreeSize,
    },
    #[error(transparent)]
    Store(#[from] StoreFault),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Note(#[from] NoteError),
}

/// The task that publishes checkpoints.
pub struct Publisher {
    /// When it looks for new entries.
    pub schedule: Schedule,
    /// The keys of the logs: every voter holds them.
    pub log_keys: LogKeys,
    /// The replicated state.
    pub state: StateStore,
    /// How far it was applied.
    pub progress: watch::Receiver<Progress>,
    /// Whether this node leads.
    pub leadership: watch::Receiver<Leadership>,
    /// The other nodes.
    pub peers: Peers,
    /// This node's own cosigner.
    pub cosigner: CosignerHandle,
    /// External witnesses, which are asked to cosign too.
    pub witnesses: std::sync::Arc<Witnesses>,
    /// The queue through which the note is replicated.
    pub inbox: Inbox,
    /// Counts who cosigns.
    pub metrics: std::sync::Arc<Metrics>,
}

impl Publisher {
    /// Publishes in each round if there are new entries, until shutdown.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let mut history = CosignHistory::default();
        loop {
            let Some(_round) = shutdown.run_until_cancelled(self.schedule.next()).await else {
                return;
            };
            let (leadership, has_changed) = {
                let seen = self.leadership.borrow_and_update();
                (*seen, seen.has_changed())
            };
            if has_changed {
                // Under another leader, this node may have cosigned more than the kept size.
                history.target = CheckpointTarget::default();
            }
            if leadership != Leadership::Here {
                continue;
            }

            if let Err(error) = self.publish(&mut history).await {
                tracing::warn!(%error, "no checkpoint published");
            }
        }
    }

    async fn publish(&self, history: &mut CosignHistory) -> Result<(), PublishError> {
        let applied = self.progress.borrow().tree_size;
        let state = self.state.view();
        let published = listing::checkpoint(&*state)?
            .as_deref()
            .and_then(note_size)
            .unwrap_or(0);
        if applied.0 <= published || applied.log() != state.log() {
            return Ok(());
        }

        let nodes = cosigners(&*state)?;
        let of_majority = self.applied_by_majority(&nodes, applied);
        let size = history.target.next(applied, &nodes, of_majority).await;
        if size.0 <= published {
            history.target.release();
            return Ok(());
        }

        let tree = SignedTree {
            size,
            root: LogTree::new(&*state, size).root()?,
        };
        let key = self.log_keys.for_state(&state).ok_or(PublishError::NoKey)?;
        let note = self
            .cosigned_note(listing_origin(&state)?, &key, tree, &nodes, history)
            .await
            .inspect_err(|_| history.target.retry())?;
        history.target.release();

        let witnessed = self.witnesses.cosign(&state, tree, &note).await;
        let signatures = note.signatures().iter().cloned().chain(witnessed).collect();
        let note = SignedNote::new(note.text().to_owned(), signatures)?
            .encode()
            .into_bytes();

        let item = Item {
            item: Some(item::Item::Checkpoint(note.clone())),
        };
        let submission = Submission::new(item, PreparedItem::Checkpoint(note.into()));
        let Ok(ticket) = self.inbox.admit_command(submission) else {
            return Ok(());
        };

        // Refused if a newer one was published, lost if leadership was. Either way the next round
        // retries.
        if let Ok(AppliedSubmission {
            outcome: Outcome::Refused(refusal),
            ..
        }) = ticket.result().await
        {
            tracing::warn!(%refusal, "the checkpoint was not accepted");
        }
        Ok(())
    }

    /// Returns the size that a majority of the registered nodes has applied, if one answers.
    async fn applied_by_majority(&self, nodes: &[NodeKey], own: TreeSize) -> Option<TreeSize> {
        let ids: Vec<_> = nodes.iter().map(|node| node.node_id).collect();
        let sizes = self.peers.applied_sizes(&ids, own).await;
        sizes.get(ids.len() / 2).copied()
    }

    async fn cosigned_note(
        &self,
        origin: KeyName,
        key: &SigningKey,
        tree: SignedTree,
        nodes: &[NodeKey],
        history: &mut CosignHistory,
    ) -> Result<SignedNote, PublishError> {
        let checkpoint = Checkpoint {
            origin: origin.clone(),
            size: proofline_verifier::TreeSize(tree.size.0),
            root: LogHash::from_bytes(tree.root.0),
        };
        let text = checkpoint.note_text();

        let log_key = VerifierKey::new(
            origin,
            SignatureType::Ed25519,
            key.verifying_key().as_bytes(),
        )?;
        let mut signatures = vec![NoteSignature::by_log(
            &log_key,
            &key.sign(text.as_bytes()).to_bytes(),
        )];

        let registered: BTreeSet<u64> = nodes.iter().map(|node| node.node_id).collect();
        let voters = self
            .peers
            .voters()
            .into_iter()
            .filter(|voter| registered.contains(voter))
            .collect();
        let check = |cosigned: &BTreeSet<u64>| {
            check_majority("registered nodes", &registered, cosigned, tree.size)?;
            check_majority("registered voters", &voters, cosigned, tree.size)
        };

        let requests = nodes.iter().map(|node| async {
            (
                node.node_id,
                self.request_cosignature(node, tree, &text).await,
            )
        });
        let grace = history.grace(Instant::now());
        let responses = gather(requests, grace, |responses| {
            check(&cosigners_of(responses)).is_ok()
        })
        .await;

        for node in nodes {
            self.metrics.nodes.count(
                &node.name,
                responses.get(&node.node_id).is_some_and(Result::is_ok),
            );
            match responses.get(&node.node_id) {
                Some(Ok(signature)) => signatures.push(signature.clone()),
                Some(Err(reason)) => history.log_failure(node, reason, Instant::now()),
                None => {
                    history.missed = Some(Instant::now());
                    history.log_failure(
                        node,
                        &format!(
                            "no answer {} ms after a majority had cosigned",
                            grace.as_millis()
                        ),
                        Instant::now(),
                    );
                }
            }
        }

        check(&cosigners_of(&responses))?;
        Ok(SignedNote::new(text, signatures)?)
    }

    /// Asks a node to cosign, and returns its signature line, or why there is none.
    async fn request_cosignature(
        &self,
        node: &NodeKey,
        tree: SignedTree,
        text: &str,
    ) -> Result<NoteSignature, String> {
        let cosigning = async {
            if node.node_id == self.peers.node_id() {
                return self
                    .cosigner
                    .cosign(tree)
                    .await
                    .map_err(|error| error.to_string());
            }

            let request = CosignRequest {
                size: tree.size.0,
                root: tree.root.0.to_vec(),
            };
            let response = self
                .peers
                .cosign(node.node_id, request)
                .await
                .map_err(|status| status.message().to_owned())?;

            let signature = response
                .signature
                .as_slice()
                .try_into()
                .map_err(|_| "the signature is not 64 bytes".to_owned())?;
            Ok(Cosignature {
                unix_s: response.unix_s,
                signature,
            })
        };

        let cosignature = tokio::time::timeout(COSIGN_TIMEOUT, cosigning)
            .await
            .map_err(|_| format!("no answer within {} s", COSIGN_TIMEOUT.as_secs()))??;

        if !is_by(node, &cosignature, text) {
            tracing::error!(
                voter = node.name,
                "a cosignature does not verify under the registered key of its node; it is ignored"
            );
            return Err("its cosignature does not verify".to_owned());
        }

        let key = KeyName::parse(&node.name).and_then(|name| {
            VerifierKey::new(name, SignatureType::CosignatureV1, &node.public_key)
        });
        let key = key.map_err(|error| error.to_string())?;
        Ok(NoteSignature::by_cosigner(
            &key,
            cosignature.unix_s,
            &cosignature.signature,
        ))
    }
}

/// The responses so far, by node id.
type CosignResponses<T> = BTreeMap<u64, Result<T, String>>;

/// Collects responses until all have arrived, or until `grace` has passed since there were enough.
async fn gather<T>(
    requests: impl Iterator<Item = impl Future<Output = (u64, Result<T, String>)>>,
    grace: Duration,
    is_enough: impl Fn(&CosignResponses<T>) -> bool,
) -> CosignResponses<T> {
    let mut in_flight: FuturesUnordered<_> = requests.collect();
    let mut responses = CosignResponses::new();
    while !is_enough(&responses) {
        match in_flight.next().await {
            Some((node, response)) => drop(responses.insert(node, response)),
            None => return responses,
        }
    }

    let rest = async {
        while let Some((node, response)) = in_flight.next().await {
            responses.insert(node, response);
        }
    };
    // Late nodes are left out of this note; the next round asks them about a larger tree.
    let _ = tokio::time::timeout(grace, rest).await;
    responses
}

fn cosigners_of<T>(responses: &CosignResponses<T>) -> BTreeSet<u64> {
    responses
        .iter()
        .filter(|(_, response)| response.is_ok())
        .map(|(node, _)| *node)
        .collect()
}

/// State kept across publishing rounds.
#[derive(Debug, Default)]
struct CosignHistory {
    target: CheckpointTarget,
    /// When each node's failure to cosign was last logged. Nodes are asked several times a second.
    logged: BTreeMap<u64, Instant>,
    /// When a node last missed the grace period.
    missed: Option<Instant>,
    /// When all nodes last got the full timeout.
    last_full_wait: Option<Instant>,
}

impl CosignHistory {
    /// Returns how long this round waits for the remaining nodes once a majority has cosigned.
    fn grace(&mut self, now: Instant) -> Duration {
        let is_recent = |at: Instant| now.duration_since(at) < FULL_WAIT_INTERVAL;
        // If checkpoints are rare, a hung node would otherwise delay every one of them.
        if !self.missed.is_some_and(is_recent) || self.last_full_wait.is_some_and(is_recent) {
            return GRACE;
        }
        self.last_full_wait = Some(now);
        COSIGN_TIMEOUT
    }

    fn log_failure(&mut self, node: &NodeKey, reason: &str, now: Instant) {
        if self.is_due(node.node_id, now) {
            tracing::warn!(
                node = node.node_id,
                name = node.name,
                reason,
                "a node did not cosign; logged once a minute"
            );
        }
    }

    fn is_due(&mut self, node: u64, now: Instant) -> bool {
        let is_due = self
            .logged
            .get(&node)
            .is_none_or(|logged_at| now.duration_since(*logged_at) >= LOG_INTERVAL);
        if is_due {
            self.logged.insert(node, now);
        }
        is_due
    }
}

/// Checks for a majority of `nodes`. Verifiers require a majority of the registered nodes. A
/// majority of the voters is required too, so that nodes that left the cluster without being
/// retired cannot decide what it publishes.
fn check_majority(
    who: &'static str,
    nodes: &BTreeSet<u64>,
    cosigned: &BTreeSet<u64>,
    size: TreeSize,
) -> Result<(), PublishError> {
    let cosigned = cosigned.intersection(nodes).count();
    if cosigned > nodes.len() / 2 {
        Ok(())
    } else {
        Err(PublishError::NoMajority {
            cosigned,
            total: nodes.len(),
            who,
            size,
        })
    }
}

/// Checks a cosignature: one bad line would make the whole note proven wrong.
fn is_by(voter: &NodeKey, cosignature: &Cosignature, text: &str) -> bool {
    let message = proofline_verifier::cosignature_signed_bytes(cosignature.unix_s, text);
    signed::check(&voter.public_key, &message, &cosignature.signature)
        == signed::SignatureCheck::Authentic
}

fn listing_origin(state: &crate::storage::state::StateDb) -> Result<KeyName, PublishError> {
    Ok(KeyName::parse(&listing::origin(state)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cosign_failure_is_logged_once_a_minute() {
        let (mut asked, began) = (CosignHistory::default(), Instant::now());
        let due: Vec<bool> = [0, 1, 59, 60, 61]
            .iter()
            .map(|second| asked.is_due(3, began + Duration::from_secs(*second)))
            .collect();
        assert_eq!(due, [true, false, false, true, false]);
        assert!(asked.is_due(4, began), "another node is another matter");
    }

    #[tokio::test(start_paused = true)]
    async fn hung_node_gets_brief_grace_after_majority() {
        let began = tokio::time::Instant::now();
        let after = |node: u64, ms: u64| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            (
                node,
                if node == 9 {
                    Err("it refuses".to_owned())
                } else {
                    Ok(())
                },
            )
        };
        let is_enough = |given: &CosignResponses<()>| cosigners_of(given).len() >= 2;
        let gathered = async |asked: [(u64, u64); 3]| {
            let given = gather(
                asked.into_iter().map(|(node, ms)| after(node, ms)),
                GRACE,
                is_enough,
            )
            .await;
            (
                given.into_keys().collect::<Vec<_>>(),
                tokio::time::Instant::now(),
            )
        };
        let (nodes, at) = gathered([(1, 0), (2, 40), (3, 60_000)]).await;
        assert_eq!(
            (nodes, at - began),
            (vec![1, 2], Duration::from_millis(40) + GRACE),
            "the third hangs"
        );
        let (nodes, then) = gathered([(1, 0), (2, 40), (3, 300)]).await;
        assert_eq!(
            (nodes, then - at),
            (vec![1, 2, 3], Duration::from_millis(300)),
            "the third is slow: no longer than it takes"
        );
        let (nodes, last) = gathered([(1, 0), (9, 40), (3, 1_900)]).await;
        assert_eq!(
            (nodes, last - then),
            (vec![1, 3, 9], Duration::from_millis(1_900)),
            "a refusal is no part of a majority"
        );
    }

    #[test]
    fn slow_node_periodically_gets_full_timeout() {
        let (mut asked, began) = (CosignHistory::default(), Instant::now());
        let mut graces = |seconds: [u64; 5]| {
            seconds.map(|second| {
                let now = began + Duration::from_secs(second);
                let grace = asked.grace(now);
                asked.missed = Some(now);
                grace
            })
        };
        assert_eq!(
            graces([0, 1, 2, 10, 11]),
            [GRACE, COSIGN_TIMEOUT, GRACE, GRACE, COSIGN_TIMEOUT],
            "much is published"
        );
        assert_eq!(
            graces([30, 50, 70, 90, 110]),
            [GRACE; 5],
            "little is published: nobody waits long for a node that hangs"
        );
    }

    #[test]
    fn majority_is_over_half_of_eligible_nodes() {
        let set = |of: &[u64]| of.iter().copied().collect::<BTreeSet<u64>>();
        let check = |of: &[u64], cosigned: &[u64]| {
            check_majority("voters", &set(of), &set(cosigned), TreeSize(1)).is_ok()
        };
        assert!(
            check(&[1], &[1]) && check(&[1, 2, 3], &[1, 3]) && check(&[1, 2, 3, 4], &[1, 2, 3])
        );
        assert!(!check(&[1, 2, 3, 4], &[1, 2]), "half is no majority");
        // Registered nodes that left the cluster are no voters, however many of them cosign.
        assert!(!check(&[1, 2, 3], &[1, 4, 5]));
        assert!(!check(&[], &[4, 5]));
    }
}

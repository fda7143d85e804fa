//! Polls the voters about a commitment before it is proposed.
//!
//! A false commitment in the log permanently stops every node that detects it, because it is read
//! again at each start. So a leader polls first, and proposes only what more than half of the
//! voters computed too. A leader that computed wrongly stops alone, and nothing false is committed.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use proofline_ledger::TreeSize;
use proofline_proto::{peer::Opinion, v1::StateCommitment};
use tokio::sync::{mpsc, oneshot, watch};

use crate::raft::{peer_client::Peers, replica::Progress};

/// Timeout for a voter to compute its opinion.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Capacity of the request queue; a leader sends one at a time.
const QUEUE_CAPACITY: usize = 4;

/// The indexer's client for the other voters.
pub trait Voters: Send + Sync {
    /// Returns their node ids.
    fn others(&self) -> Vec<u64>;
    /// Requests one voter's opinion; `None` when it has none or does not respond.
    fn ask(&self, voter: u64, commitment: StateCommitment) -> BoxFuture<'_, Option<Opinion>>;
}

impl Voters for Peers {
    fn others(&self) -> Vec<u64> {
        self.voters()
            .into_iter()
            .filter(|id| *id != self.node_id())
            .collect()
    }

    fn ask(&self, voter: u64, commitment: StateCommitment) -> BoxFuture<'_, Option<Opinion>> {
        Box::pin(async move {
            match self.check_commitment(voter, commitment).await {
                Ok(opinion) => Some(opinion),
                Err(status) => {
                    tracing::debug!(
                        voter,
                        reason = status.message(),
                        "no opinion about a state commitment"
                    );
                    None
                }
            }
        })
    }
}

/// The result of a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollResult {
    /// More than half of the voters, this node with them, have computed the same.
    Shared,
    /// More than half of the voters have computed something else: this node is wrong.
    Outvoted,
    /// Neither, for now.
    Open,
}

/// Polls all other voters concurrently, until the result is decided.
pub(super) async fn poll_voters(voters: &dyn Voters, commitment: &StateCommitment) -> PollResult {
    let others = voters.others();
    let majority = others.len().div_ceil(2) + 1;

    let poll = async |voter| {
        (
            voter,
            tokio::time::timeout(CHECK_TIMEOUT, voters.ask(voter, commitment.clone()))
                .await
                .ok()
                .flatten(),
        )
    };
    let mut responses: FuturesUnordered<_> = others.iter().map(|voter| poll(*voter)).collect();

    let mut given: BTreeMap<u64, Opinion> = BTreeMap::new();
    loop {
        // This node's own opinion counts too.
        let same = given
            .values()
            .filter(|opinion| **opinion == Opinion::Same)
            .count()
            + 1;
        let other = given
            .values()
            .filter(|opinion| matches!(opinion, Opinion::OtherMap | Opinion::OtherState))
            .count();
        if same >= majority {
            return PollResult::Shared;
        }
        if other >= majority {
            return PollResult::Outvoted;
        }

        match responses.next().await {
            Some((voter, opinion)) => given.extend(opinion.map(|opinion| (voter, opinion))),
            None => {
                if other > 0 {
                    tracing::error!(
                        ?given,
                        size = commitment.size,
                        "the voters do not agree on the state; no state commitment is made"
                    );
                }
                return PollResult::Open;
            }
        }
    }
}

/// A queued request for the indexer to check a commitment.
pub struct CommitmentCheckRequest {
    pub(super) commitment: StateCommitment,
    pub(super) reply: oneshot::Sender<Opinion>,
}

/// Requests the local indexer's opinion of a commitment.
#[derive(Clone, Debug)]
pub struct CommitmentChecker {
    requests: mpsc::Sender<CommitmentCheckRequest>,
    progress: watch::Receiver<Progress>,
}

impl CommitmentChecker {
    /// Creates the handle and the receiving end of its queue.
    pub fn new(
        progress: watch::Receiver<Progress>,
    ) -> (Self, mpsc::Receiver<CommitmentCheckRequest>) {
        let (requests, receiver) = mpsc::channel(QUEUE_CAPACITY);
        (Self { requests, progress }, receiver)
    }

    /// Returns this node's opinion; none while it has none.
    pub async fn opinion(&self, commitment: StateCommitment) -> Option<Opinion> {
        let mut progress = self.progress.clone();
        let reached = progress.wait_for(|seen| seen.tree_size >= TreeSize(commitment.size));
        drop(
            tokio::time::timeout(CHECK_TIMEOUT, reached)
                .await
                .ok()?
                .ok()?,
        );
        let (reply, answer) = oneshot::channel();
        self.requests
            .try_send(CommitmentCheckRequest { commitment, reply })
            .ok()?;
        answer
            .await
            .ok()
            .filter(|opinion| *opinion != Opinion::Unspecified)
    }
}

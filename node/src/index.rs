//! Maintains the map over all keys, proposes state commitments to it, and verifies the commitments
//! in the log.
//!
//! One task beside the apply thread. The leader proposes a commitment periodically; every node
//! recomputes each one. Invariant: rows are written when a published checkpoint covers the
//! commitment to their map, so queries are served from what is stored, unless the backlog is so
//! large that rows must be flushed early. Rows lost to a crash are rebuilt from the entries, and so
//! are those of a snapshot that no quorum vouches for.

mod poll;
mod received;
mod worker;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use proofline_ledger::{
    EntryIndex, Hash, Outcome, PreparedCommitment, PreparedItem, RecentKeys, StoreFault, TreeSize,
    listing,
};
use proofline_proto::{
    peer::{Item, item},
    v1::StateCommitment,
};
use thiserror::Error;
use tokio::{
    sync::{
        broadcast::{self, error::TryRecvError},
        mpsc, watch,
    },
    time::Instant,
};
use tokio_util::sync::CancellationToken;

pub use self::poll::{CommitmentCheckRequest, CommitmentChecker, Voters};
use self::{
    poll::PollResult,
    worker::{ConfirmOutcome, IndexWorker},
};
pub use crate::checkpoint::confirmed::ConfirmedCommitment;
use crate::{
    checkpoint::quorum::Quorum,
    failure::{Failure, FailureReporter},
    metrics::Metrics,
    raft::{
        inbox::{AppliedSubmission, Inbox, Submission},
        leadership::Leadership,
        published::LatestCheckpoint,
        replica::{Progress, StateAt},
    },
    schedule::{Round, Schedule},
    storage::state::{StateStore, StoreError},
};

/// Retry interval for a commitment that appends or queries wait for: the last of a log, the first
/// of the next, and the first of a leader.
const URGENT_RETRY_INTERVAL: Duration = Duration::from_millis(30);
/// How long a new leader retries like that. It may have nothing to commit to.
const TAKEOVER_WINDOW: Duration = Duration::from_secs(1);
/// State digests kept for comparison with commitments.
const STATES_MAX: usize = 8_192;

/// A fatal error of the indexer.
#[derive(Debug, Error)]
pub enum IndexerError {
    /// A commitment names another map.
    #[error(
        "state commitment {commitment} says that the map over {size} entries is {claimed:?}, but \
         this node computed {computed:?}. Do not restart it, and keep the directory. If the other \
         nodes run on, replace this one. If they stopped, too, the leader committed a falsehood: \
         `proofline evidence replay` over the log of any node shows who is right"
    )]
    Map {
        /// The entry.
        commitment: EntryIndex,
        /// Its tree size.
        size: TreeSize,
        /// The root in the commitment.
        claimed: Hash,
        /// The root computed locally.
        computed: Hash,
    },
    /// A commitment names another state.
    #[error(
        "state commitment {commitment} says that the state after {size} entries is {claimed:?}, \
         but this node had {computed:?}. Do not restart it, and keep the directory. If the other \
         nodes run on, replace this one. If they stopped, too, the leader committed a falsehood: \
         `proofline evidence replay` over the log of any node shows who is right"
    )]
    State {
        /// The entry.
        commitment: EntryIndex,
        /// Its tree size.
        size: TreeSize,
        /// The digest in the commitment.
        claimed: Hash,
        /// The digest computed locally.
        computed: Hash,
    },
    /// This node is the leader, and most voters computed a different commitment.
    #[error(
        "over {size} entries this node computed map {map_root:?} and state {state_digest:?}, but \
         more than half of the voters computed something else. Nothing was committed. Do not \
         restart this node, keep its directory, and replace it"
    )]
    Outvoted {
        /// The tree size of the commitment.
        size: TreeSize,
        /// The root computed locally.
        map_root: Hash,
        /// The digest computed locally.
        state_digest: Hash,
    },
    /// The state could not be read.
    #[error(transparent)]
    Unreadable(#[from] StoreFault),
    /// Rows could not be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The blocking task was interrupted.
    #[error("indexing entries by key was interrupted")]
    Interrupted,
}

impl From<IndexerError> for Failure {
    fn from(error: IndexerError) -> Self {
        let reason = error.to_string();
        match error {
            IndexerError::Map { .. } => Self::OtherMap { reason },
            IndexerError::State { .. } | IndexerError::Outvoted { .. } => {
                Self::OtherState { reason }
            }
            IndexerError::Unreadable(StoreFault::Damaged { .. } | StoreFault::Corrupted { .. })
            | IndexerError::Store(
                StoreError::Corrupted { .. }
                | StoreError::PositionDamaged { .. }
                | StoreError::PointerDamaged { .. },
            ) => Self::StorageDamaged { reason },
            IndexerError::Unreadable(StoreFault::Unreadable { .. })
            | IndexerError::Store(_)
            | IndexerError::Interrupted => Self::DiskFailed {
                action: "indexing entries by key",
                reason,
            },
        }
    }
}

/// The task that indexes entries by key and verifies state commitments.
pub struct Indexer {
    /// The replicated state.
    pub state: StateStore,
    /// Whose word counts for the index of a snapshot.
    pub quorum: Quorum,
    /// The apply progress.
    pub progress: watch::Receiver<Progress>,
    /// The newest published checkpoint.
    pub published: watch::Receiver<Option<LatestCheckpoint>>,
    /// Whether this node leads.
    pub leadership: watch::Receiver<Leadership>,
    /// The state digest after each applied group.
    pub states: broadcast::Receiver<StateAt>,
    /// The keys that recent applies extracted.
    pub keys: RecentKeys,
    /// The queue for proposed commitments.
    pub inbox: Inbox,
    /// The other voters.
    pub voters: Arc<dyn Voters>,
    /// Check requests from a leader that is about to propose.
    pub check_requests: mpsc::Receiver<CommitmentCheckRequest>,
    /// Publishes which commitments are verified.
    pub confirmed: watch::Sender<ConfirmedCommitment>,
    /// Signals that queries by key now cover more entries.
    pub index_updates: watch::Sender<()>,
    /// When a commitment is proposed while entries with keys arrive.
    pub schedule: Schedule,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Receives the failure when a commitment is false.
    pub failures: FailureReporter,
}

impl Indexer {
    /// Runs until shutdown or a fatal failure.
    pub async fn run(self, shutdown: CancellationToken) {
        let failures = self.failures.clone();
        if let Err(error) = self.work(shutdown).await {
            tracing::error!(%error, "this node is stopping");
            failures.report(error.into());
        }
    }

    async fn work(mut self, shutdown: CancellationToken) -> Result<(), IndexerError> {
        let mut round: Option<Round> = None;
        let mut takeover: Option<(Instant, TreeSize)> = None;
        let mut states = KnownStates::default();
        states.push(head(&self.state)?);
        let Some(mut work) = self.open(&shutdown).await? else {
            return Ok(());
        };
        loop {
            let seen = *self.progress.borrow_and_update();
            self.published.mark_unchanged();
            if work.restored_size() != seen.restored_size {
                self.confirmed.send_replace(ConfirmedCommitment::NOTHING);
                let Some(reopened) = self.open(&shutdown).await? else {
                    return Ok(());
                };
                work = reopened;
            }
            states.drain(&mut self.states);
            work = self.step(work, &states, &shutdown).await?;
            if shutdown.is_cancelled() {
                return Ok(());
            }

            // A round includes the step that follows its tick.
            drop(round.take());

            // Queries have been waiting since the last leader stopped. An operator who has chosen a
            // longer interval accepts that.
            takeover = (*self.leadership.borrow_and_update() == Leadership::Here)
                .then(|| takeover.unwrap_or((Instant::now(), seen.committed)));
            let is_new_leader = self
                .schedule
                .period()
                .is_some_and(|it| it <= TAKEOVER_WINDOW)
                && takeover.is_some_and(|(began, committed)| {
                    committed == seen.committed && began.elapsed() < TAKEOVER_WINDOW
                });

            let news = async |progress: &mut watch::Receiver<Progress>| {
                progress
                    .wait_for(|now| {
                        (now.committed, now.restored_size, now.is_ending)
                            != (seen.committed, seen.restored_size, seen.is_ending)
                    })
                    .await
                    .map(drop)
            };
            let woken = tokio::select! {
                () = shutdown.cancelled() => return Ok(()),
                due = self.schedule.next() => {
                    round = Some(due);
                    IndexerWakeup::Tick
                }
                () = tokio::time::sleep(URGENT_RETRY_INTERVAL), if is_new_leader || is_urgent(&seen) => IndexerWakeup::Tick,
                Ok(()) = self.leadership.changed() => IndexerWakeup::News,
                Some(question) = self.check_requests.recv() => IndexerWakeup::Asked(question),
                changed = news(&mut self.progress) => if changed.is_err() { return Ok(()) } else { IndexerWakeup::News },
                changed = self.published.changed() => if changed.is_err() { return Ok(()) } else { IndexerWakeup::News },
            };
            let is_leading = *self.leadership.borrow() == Leadership::Here;
            let Progress {
                tree_size: size,
                restored_size,
                ..
            } = *self.progress.borrow();
            if restored_size != work.restored_size() {
                // A snapshot was installed meanwhile: the next step reopens the index.
                continue;
            }
            states.drain(&mut self.states);
            work = match woken {
                IndexerWakeup::Tick if work.is_far_behind(size) => {
                    work.index_backlog(size, shutdown.clone()).await?
                }
                IndexerWakeup::Tick if is_leading => self.propose(work, &states, &shutdown).await?,
                IndexerWakeup::Asked(CommitmentCheckRequest {
                    commitment: proposed,
                    reply,
                }) if !work.is_far_behind(size) => {
                    let (opinion, work) = work
                        .opinion(proposed, states.clone(), shutdown.clone())
                        .await?;
                    // The requester may have timed out.
                    let _gave_up = reply.send(opinion);
                    work
                }
                IndexerWakeup::Tick | IndexerWakeup::Asked(_) | IndexerWakeup::News => work,
            };
        }
    }

    async fn open(
        &mut self,
        shutdown: &CancellationToken,
    ) -> Result<Option<IndexWorker>, IndexerError> {
        let progress = *self.progress.borrow();
        IndexWorker::open(&self.state, &self.keys, progress, &self.quorum, shutdown).await
    }

    /// Verifies every commitment in the state, and writes the map that is published.
    async fn step(
        &mut self,
        mut work: IndexWorker,
        states: &KnownStates,
        shutdown: &CancellationToken,
    ) -> Result<IndexWorker, IndexerError> {
        loop {
            let (found, worker) = work.confirm_next(states.clone(), shutdown.clone()).await?;
            work = worker;
            self.publish_progress(&work);
            match found {
                ConfirmOutcome::True(commitment) => {
                    tracing::debug!(%commitment, "confirmed a state commitment")
                }
                ConfirmOutcome::Nothing | ConfirmOutcome::Stopped => break,
            }
        }

        let covered = self
            .published
            .borrow()
            .as_ref()
            .map_or(TreeSize(0), |published| published.size);
        let (is_written, work) = work.write_covered(covered).await?;
        if is_written {
            self.index_updates.send_replace(());
        }
        Ok(work)
    }

    fn publish_progress(&self, work: &IndexWorker) {
        let news = work.confirmed();
        self.confirmed
            .send_if_modified(|known| std::mem::replace(known, news) != news);
        self.metrics.keys.set(work.keys());
    }

    /// Proposes a commitment to the current state, if the previous one is published and there are
    /// new entries with keys.
    async fn propose(
        &mut self,
        work: IndexWorker,
        states: &KnownStates,
        shutdown: &CancellationToken,
    ) -> Result<IndexWorker, IndexerError> {
        let Some(newest) = states.newest() else {
            return Ok(work);
        };
        let covered = self
            .published
            .borrow()
            .as_ref()
            .map_or(TreeSize(0), |published| published.size);
        if newest.size.log() != work.log() || !work.may_propose(newest.size, covered) {
            return Ok(work);
        }

        let began = Instant::now();
        let is_urgent = is_urgent(&self.progress.borrow());
        let (root, work) = work
            .candidate(newest.size, is_urgent, shutdown.clone())
            .await?;
        let Some(root) = root else { return Ok(work) };
        self.metrics
            .interval_seconds
            .set(began.elapsed().as_secs_f64());

        let commitment = StateCommitment {
            size: newest.size.0,
            map_root: root.0.to_vec(),
            state_digest: newest.digest.0.to_vec(),
            clock_unix_ns: 0,
            links_from: None,
        };
        match poll::poll_voters(&*self.voters, &commitment).await {
            PollResult::Shared => (),
            PollResult::Outvoted => {
                return Err(IndexerError::Outvoted {
                    size: newest.size,
                    map_root: root,
                    state_digest: newest.digest,
                });
            }
            PollResult::Open => return Ok(work),
        }

        let Ok(prepared) = PreparedCommitment::new(commitment.clone()) else {
            return Ok(work);
        };
        let item = Item {
            item: Some(item::Item::Commitment(commitment)),
        };
        let submission = Submission::new(item, PreparedItem::Commitment(prepared));
        let Ok(ticket) = self.inbox.admit_command(submission) else {
            return Ok(work);
        };

        // Lost with leadership, or superseded by another: either way the next tick retries.
        if let Ok(AppliedSubmission {
            outcome: Outcome::Refused(refusal),
            ..
        }) = ticket.result().await
        {
            tracing::warn!(%refusal, "the state commitment was not accepted");
        }
        Ok(work)
    }
}

fn is_urgent(at: &Progress) -> bool {
    at.is_ending || (at.tree_size.log() > 0 && at.committed.leaves() == 0)
}

/// Why the indexer woke up.
enum IndexerWakeup {
    Tick,
    News,
    Asked(CommitmentCheckRequest),
}

fn head(state: &StateStore) -> Result<StateAt, StoreFault> {
    let head = listing::head(&*state.view())?;
    Ok(StateAt {
        size: head.size,
        digest: head.state_digest,
    })
}

/// The state digests after the newest applied groups, ordered by size.
#[derive(Clone, Debug, Default)]
struct KnownStates(Arc<VecDeque<StateAt>>);

impl KnownStates {
    fn push(&mut self, state: StateAt) {
        let known = Arc::make_mut(&mut self.0);
        // A snapshot may restart at another size; the digests from there on belong to another
        // state.
        while known.back().is_some_and(|last| last.size >= state.size) {
            known.pop_back();
        }
        if known.len() >= STATES_MAX {
            known.pop_front();
        }
        known.push_back(state);
    }

    fn drain(&mut self, from: &mut broadcast::Receiver<StateAt>) {
        loop {
            match from.try_recv() {
                Ok(state) => self.push(state),
                Err(TryRecvError::Lagged(_)) => (),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    fn newest(&self) -> Option<StateAt> {
        self.0.back().copied()
    }

    fn digest_at(&self, size: TreeSize) -> Option<Hash> {
        let at = self
            .0
            .binary_search_by_key(&size, |state| state.size)
            .ok()?;
        self.0.get(at).map(|state| state.digest)
    }
}

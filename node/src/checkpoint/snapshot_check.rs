//! Verifies in the background that the entries received in a snapshot were signed by their claimed
//! authors. The result holds only for the state that was scanned, including the rows beside the
//! entries, so verification restarts with each snapshot and each start, after the last tree that
//! this node signed. If a quorum has cosigned a much larger tree, it starts there, and leaves the
//! entries before to `history_check`.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proofline_ledger::{LogTree, StoreFault, TreeSize};
use proofline_proto::v1::Genesis;
use proofline_verifier::{LogHash, TreeError, TreeHash as _, TreeHead, verify_consistency};
use tokio::sync::watch;

use crate::{
    checkpoint::{
        confirmed::ConfirmedCommitment,
        quorum::Quorum,
        recheck::{RecheckError, SnapshotRecheck},
    },
    failure::{Failure, FailureReporter},
    raft::replica::Progress,
    storage::{
        history::UncheckedHistory,
        signed_tree::SignedTree,
        state::{StateDb, StateStore},
    },
};

/// How often progress is published to other tasks.
pub(super) const STEP: Duration = Duration::from_secs(1);
/// How often progress is logged.
pub(super) const LOG_INTERVAL: Duration = Duration::from_secs(10);
const ACTION: &str = "verifying the signatures in a snapshot";
/// Entries between two deadline checks.
const ENTRIES: u64 = 256;
/// Fewer entries are checked at once, although a quorum has cosigned them.
const DEFERRED_MIN: u64 = 1_024;

/// The verification status of entries that this node did not apply itself.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotAuthenticity {
    /// Entries up to here were verified here, or are in a tree that this node signed.
    pub(crate) checked: SignedTree,
    /// The snapshot that this status applies to.
    snapshot: Option<UnverifiedSnapshot>,
    /// Why the entries after `checked` failed verification.
    refuted: Option<Arc<RecheckError>>,
}

/// Identifies an installed snapshot and the number of entries accepted from it unverified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct UnverifiedSnapshot {
    pub(super) restored_size: TreeSize,
    installed: u64,
}

impl UnverifiedSnapshot {
    pub(crate) fn in_state(at: &Progress) -> Self {
        Self {
            restored_size: at.restored_size,
            installed: at.installed,
        }
    }
}

impl SnapshotAuthenticity {
    /// Returns the initial status: only the tree that this node signed is verified.
    pub(crate) fn from_signed(signed: SignedTree) -> Self {
        Self {
            checked: signed,
            snapshot: None,
            refuted: None,
        }
    }

    /// Returns the verified tree, which must cover all entries of the snapshot.
    ///
    /// # Errors
    /// The size verified so far, and the verification error if there is one.
    pub(crate) fn verified_tree(
        &self,
        snapshot: UnverifiedSnapshot,
        signed: SignedTree,
    ) -> Result<SignedTree, (TreeSize, Option<Arc<RecheckError>>)> {
        let is_current = self.snapshot == Some(snapshot);
        let checked = if is_current && self.checked.size > signed.size {
            self.checked
        } else {
            signed
        };
        if snapshot.restored_size <= checked.size {
            return Ok(checked);
        }

        let refuted = if is_current {
            self.refuted.clone()
        } else {
            None
        };
        Err((checked.size, refuted))
    }
}

/// Verifies the entries received in a snapshot.
pub(crate) struct SnapshotAuthenticator {
    pub(crate) quorum: Quorum,
    pub(crate) state: StateStore,
    pub(crate) progress: watch::Receiver<Progress>,
    /// The tree that this node signed: entries in it are skipped.
    pub(crate) signed: watch::Receiver<SignedTree>,
    pub(crate) confirmed: watch::Receiver<ConfirmedCommitment>,
    pub(crate) found: watch::Sender<SnapshotAuthenticity>,
    pub(crate) failures: FailureReporter,
}

impl SnapshotAuthenticator {
    /// Runs until the node shuts down.
    pub(crate) async fn run(mut self) {
        loop {
            let snapshot = UnverifiedSnapshot::in_state(&self.progress.borrow_and_update());
            // `u64::MAX` means that a snapshot is being installed.
            if snapshot.restored_size != TreeSize(u64::MAX)
                && let Err(failure) = self.verify_snapshot(snapshot).await
            {
                self.failures.report(failure);
                return;
            }

            if self
                .progress
                .wait_for(|seen| UnverifiedSnapshot::in_state(seen) != snapshot)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Scans until everything is verified, an entry fails, or another snapshot arrives.
    ///
    /// # Errors
    /// A fatal failure: the state cannot be read, or history that was cosigned is false.
    async fn verify_snapshot(&mut self, snapshot: UnverifiedSnapshot) -> Result<(), Failure> {
        let signed = *self.signed.borrow();
        self.found.send_replace(SnapshotAuthenticity {
            checked: signed,
            snapshot: Some(snapshot),
            refuted: None,
        });

        let from = self.defer_history(signed, snapshot).await?;
        let mut walk = None;
        let mut logged_at = Instant::now();
        while self.found.borrow().checked.size < snapshot.restored_size {
            let state = self.state.view();
            let genesis = self.quorum.genesis.clone();
            let step = blocking(move || {
                let target = tree(&state, snapshot.restored_size)?;
                verify_slice(&state, walk.take(), genesis, from, target)
            })
            .await?;

            // A result for a state that was replaced meanwhile says nothing about the new one.
            if self.is_superseded(snapshot) {
                return Ok(());
            }

            match step {
                Ok((further, checked)) => {
                    self.found.send_modify(|found| found.checked = checked);
                    walk = Some(further);
                }
                Err(RecheckError::Store(fault)) => return Err(unreadable(&fault)),
                Err(why) => {
                    self.found
                        .send_modify(|found| found.refuted = Some(Arc::new(why)));
                    return Ok(());
                }
            }

            if logged_at.elapsed() >= LOG_INTERVAL {
                tracing::info!(checked = %self.found.borrow().checked.size, snapshot = %snapshot.restored_size, "{ACTION}");
                logged_at = Instant::now();
            }
        }

        self.check_history(snapshot).await
    }

    /// Returns the tree after which the entries must be checked before cosigning. If that is a
    /// quorum's checkpoint, the entries before it are first recorded as unchecked.
    async fn defer_history(
        &self,
        signed: SignedTree,
        snapshot: UnverifiedSnapshot,
    ) -> Result<SignedTree, Failure> {
        let first = signed.size.max(snapshot.restored_size.start());
        if snapshot.restored_size.0.saturating_sub(first.0) < DEFERRED_MIN {
            return Ok(signed);
        }

        let (state, quorum) = (self.state.view(), self.quorum.clone());
        let found =
            blocking(move || deferred(&state, &quorum, signed, snapshot.restored_size)).await?;
        if self.is_superseded(snapshot) {
            return Ok(signed);
        }
        let Some(unchecked) = found.map_err(|fault| unreadable(&fault))? else {
            return Ok(signed);
        };

        self.record(Some(unchecked)).await?;
        tracing::info!(size = %unchecked.until.size, "starting from a checkpoint that a quorum has cosigned");
        Ok(unchecked.until)
    }

    /// Returns whether that snapshot was superseded, or the node shuts down.
    pub(super) fn is_superseded(&self, snapshot: UnverifiedSnapshot) -> bool {
        self.progress.has_changed().is_err()
            || UnverifiedSnapshot::in_state(&self.progress.borrow()) != snapshot
    }
}

/// Returns what would be unchecked if the node started from a quorum's checkpoint; `None` if it
/// cannot, or would gain little.
fn deferred(
    state: &StateDb,
    quorum: &Quorum,
    signed: SignedTree,
    restored_size: TreeSize,
) -> Result<Option<UncheckedHistory>, StoreFault> {
    let Some(cosigned) = quorum.checkpoint(state)? else {
        return Ok(None);
    };
    if cosigned.size.log() != restored_size.log() {
        return Ok(None);
    }

    // The node may have applied a later checkpoint since, which covers the whole snapshot.
    let until = tree(state, cosigned.size.min(restored_size))?;
    let earlier = quorum.history.unchecked();
    let earlier = earlier.filter(|earlier| earlier.until.size.log() == restored_size.log());
    let known = [
        Some((until, cosigned)),
        Some((signed, until)),
        earlier.map(|earlier| (earlier.until, until)),
    ];
    for (older, newer) in known.into_iter().flatten() {
        if older.size > newer.size {
            return Ok(None);
        }
        match extends(state, older, newer) {
            Ok(()) => (),
            Err(ConsistencyCheckError::Tree(_)) => return Ok(None),
            Err(ConsistencyCheckError::Store(fault)) => return Err(fault),
        }
    }

    let skipped = until.size.0 - signed.size.max(restored_size.start()).0;
    Ok((skipped >= DEFERRED_MIN).then_some(UncheckedHistory {
        checked: earlier.map_or(signed, |earlier| earlier.checked),
        until,
    }))
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|interrupted| Failure::DiskFailed {
        action: ACTION,
        reason: interrupted.to_string(),
    })
}

pub(super) fn not_recorded(error: &dyn std::error::Error) -> Failure {
    Failure::DiskFailed {
        action: "recording how far the history is checked",
        reason: error.to_string(),
    }
}

/// Scans for one time slice. Returns the scan, and the largest tree whose entries are all verified
/// and whose batches are all complete.
pub(super) fn verify_slice(
    state: &StateDb,
    walk: Option<SnapshotRecheck>,
    genesis: Genesis,
    from: SignedTree,
    target: SignedTree,
) -> Result<(SnapshotRecheck, SignedTree), RecheckError> {
    let until = Instant::now() + STEP;
    let mut walk = match walk {
        Some(walk) => walk,
        None => {
            extends(state, from, target).map_err(|error| other_log(from.size, error))?;
            SnapshotRecheck::begin(state, genesis, from.size, target)?
        }
    };

    while !walk.is_done() && Instant::now() < until {
        walk.advance(state, ENTRIES)?;
    }

    let checked = tree(state, walk.settled())?;
    // The verified entries are included in the target, so the tree over them must be too.
    extends(state, checked, walk.target()).map_err(|error| other_log(checked.size, error))?;
    Ok((walk, checked))
}

pub(super) fn unreadable(fault: &StoreFault) -> Failure {
    let reason = fault.to_string();
    match fault {
        StoreFault::Damaged { .. } | StoreFault::Corrupted { .. } => {
            Failure::StorageDamaged { reason }
        }
        StoreFault::Unreadable { .. } => Failure::DiskFailed {
            action: ACTION,
            reason,
        },
    }
}

fn other_log(size: TreeSize, error: ConsistencyCheckError) -> RecheckError {
    match error {
        ConsistencyCheckError::Tree(source) => RecheckError::OtherLog { size, source },
        ConsistencyCheckError::Store(fault) => RecheckError::Store(fault),
    }
}

fn tree(state: &StateDb, size: TreeSize) -> Result<SignedTree, StoreFault> {
    Ok(SignedTree {
        size,
        root: LogTree::new(state, size).root()?,
    })
}

/// Why one tree is not known to extend another.
#[derive(Debug, thiserror::Error)]
pub enum ConsistencyCheckError {
    /// The verifier rejects the consistency proof: the proof builder and the verifier disagree.
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// Checks with the verifier that one tree is a prefix of the other.
pub(crate) fn extends(
    state: &StateDb,
    older: SignedTree,
    newer: SignedTree,
) -> Result<(), ConsistencyCheckError> {
    extends_in(state, &mut LogTree::new(state, newer.size), older, newer)
}

/// As [`extends`], with the tiles that were read already of the `newer` tree.
pub(crate) fn extends_in(
    state: &StateDb,
    tree: &mut LogTree<'_, StateDb>,
    older: SignedTree,
    newer: SignedTree,
) -> Result<(), ConsistencyCheckError> {
    if older.size.log() < newer.size.log() {
        return ends_after(state, older);
    }

    let path = tree.consistency_path(older.size)?.unwrap_or_default();
    let path: Vec<LogHash> = path
        .iter()
        .map(|hash| LogHash::from_bytes(hash.0))
        .collect();
    Ok(verify_consistency(head(older), head(newer), &path)?)
}

/// The tree of an ended log is not in the state. Only its final head, which the next genesis names,
/// can be compared.
fn ends_after(state: &StateDb, older: SignedTree) -> Result<(), ConsistencyCheckError> {
    let end = proofline_ledger::listing::genesis(state, older.size.log() + 1)?
        .and_then(|genesis| genesis.predecessor)
        .unwrap_or_default();
    if older.size.0 < end.size {
        return Ok(());
    }

    let end = SignedTree {
        size: TreeSize(end.size),
        root: proofline_ledger::Hash::from_slice(&end.root).unwrap_or_default(),
    };
    Ok(verify_consistency(head(older), head(end), &[])?)
}

fn head(tree: SignedTree) -> TreeHead<LogHash> {
    TreeHead {
        size: proofline_verifier::TreeSize(tree.size.leaves()),
        root: LogHash::from_bytes(tree.root.0),
    }
}

//! Cosigns tree heads with this node's own key: only what this node applied, only what extends what
//! it signed before, nothing that came in a snapshot before it was checked here or cosigned by a
//! quorum, and nothing over a state commitment that this node has not found to be true.
//!
//! It also cosigns entries that are dated ahead of its clock. They are committed for good, a
//! containment among them needs its proof, and the time in the cosignature shows the difference.

use std::{
    collections::HashMap,
    mem::{Discriminant, discriminant},
    sync::Arc,
    time::{Duration, Instant},
};

use ed25519_dalek::{Signer as _, SigningKey};
use proofline_ledger::{
    EntryIndex, Hash, LogTree, StoreFault, TreeSize, cosigners, newest_commitment,
};
use proofline_verifier::{
    Checkpoint, KeyError, KeyName, LogHash, TreeError, TreeHash as _, cosignature_signed_bytes,
};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    checkpoint::{
        confirmed::ConfirmedCommitment,
        quorum::Quorum,
        recheck::RecheckError,
        snapshot_check::{
            ConsistencyCheckError, SnapshotAuthenticator, SnapshotAuthenticity, UnverifiedSnapshot,
            extends, extends_in,
        },
    },
    failure::{Failure, FailureReporter},
    raft::{clock_guard::unix_ns, replica::Progress},
    storage::{
        history::HistoryFile,
        signed_tree::{SignedTree, SignedTreeError, SignedTreeFile},
        state::{StateDb, StateStore},
    },
};

/// Timeout for this node to apply the requested size, and to verify what it did not apply itself.
const READY_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for the verification of a snapshot, which may be nearly done.
const SNAPSHOT_CHECK_TIMEOUT: Duration = Duration::from_millis(200);
/// Minimum interval between two log lines with the same reason.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Capacity of the request queue; a leader has one in flight.
const QUEUE_CAPACITY: usize = 8;

/// Why a tree head is not cosigned.
#[derive(Debug, Error)]
pub enum CosignError {
    /// This node has not applied as much.
    #[error("this node has applied only {applied} of {size} entries")]
    Behind {
        /// The applied size.
        applied: TreeSize,
        /// The requested size.
        size: TreeSize,
    },
    #[error(
        "size {size} covers state commitment {commitment}, which this node has not checked yet"
    )]
    Unconfirmed {
        /// The requested size.
        size: TreeSize,
        /// The commitment's entry.
        commitment: EntryIndex,
    },
    /// The tree is of an earlier log.
    #[error("log {0} has ended here")]
    Ended(u32),
    #[error("at size {size} this node has root {computed:?}, not {asked:?}")]
    OtherRoot {
        /// Size in question.
        size: TreeSize,
        /// Its root here.
        computed: Hash,
        /// The requested root.
        asked: Hash,
    },
    /// This node signed a greater tree before.
    #[error("this node has signed size {signed} already, and does not go back to {size}")]
    BehindSigned {
        /// The signed size.
        signed: TreeSize,
        /// The requested size.
        size: TreeSize,
    },
    /// The tree does not extend the one signed before: the proof builder and the verifier disagree.
    #[error("size {size} does not extend what this node signed: {reason}")]
    Inconsistent {
        /// Size in question.
        size: TreeSize,
        /// The verifier's error.
        reason: TreeError,
    },
    /// Entries came in a snapshot, and this node is still checking who signed them.
    #[error("this node is still checking the entries of its snapshot: {checked} are done")]
    Unchecked {
        /// The size verified so far.
        checked: TreeSize,
    },
    /// Entries that came in a snapshot are not what collectors and operators signed.
    #[error("an installed snapshot is not authentic: {0}")]
    NotAuthentic(Arc<RecheckError>),
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreFault),
    /// What was signed could not be made durable.
    #[error(transparent)]
    SignedTree(#[from] SignedTreeError),
    /// The origin cannot name a key.
    #[error(transparent)]
    Origin(#[from] KeyError),
    /// The node shuts down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A cosignature/v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cosignature {
    /// When it was made, by this node's clock.
    pub unix_s: u64,
    /// Ed25519 over the cosignature/v1 message.
    pub signature: [u8; 64],
}

struct QueuedCosignRequest {
    tree: SignedTree,
    reply: oneshot::Sender<Result<Cosignature, CosignError>>,
}

/// A handle to this node's cosigner. Requests are signed one at a time, but each waits for its
/// preconditions separately, so one that can never be satisfied blocks no other.
#[derive(Clone, Debug)]
pub struct CosignerHandle {
    requests: mpsc::Sender<QueuedCosignRequest>,
    state: StateStore,
    progress: watch::Receiver<Progress>,
    confirmed: watch::Receiver<ConfirmedCommitment>,
    authentic: watch::Receiver<SnapshotAuthenticity>,
    signed: watch::Receiver<SignedTree>,
    history: HistoryFile,
    log_limiter: watch::Sender<RefusalLogLimiter>,
}

/// Rate-limits the log lines for each reason not to cosign: requests arrive several times a second.
#[derive(Debug, Default)]
struct RefusalLogLimiter(HashMap<Discriminant<CosignError>, Instant>);

impl RefusalLogLimiter {
    fn is_due(&mut self, why: &CosignError, now: Instant) -> bool {
        let is_due = self
            .0
            .get(&discriminant(why))
            .is_none_or(|logged_at| now.duration_since(*logged_at) >= LOG_INTERVAL);
        if is_due {
            self.0.insert(discriminant(why), now);
        }
        is_due
    }
}

impl CosignerHandle {
    /// Cosigns a tree head.
    pub async fn cosign(&self, tree: SignedTree) -> Result<Cosignature, CosignError> {
        let result = self.request_cosignature(tree).await;
        if let Err(why) = &result
            && self
                .log_limiter
                .send_if_modified(|limiter| limiter.is_due(why, Instant::now()))
        {
            tracing::warn!(reason = %why, "this node did not cosign; logged once a minute");
        }
        result
    }

    /// Checks, without waiting, that this node has verified all that it needs to cosign a size that
    /// it has applied.
    pub(crate) fn check_ready(&self, size: TreeSize) -> Result<(), CosignError> {
        let state = self.state.view();
        let progress = *self.progress.borrow();
        let signed = *self.signed.borrow();

        vouched(&self.authentic.borrow(), &progress, signed)?;
        check_commitment(
            &state,
            &progress,
            &self.confirmed.borrow(),
            size.max(progress.tree_size.start()),
        )
    }

    /// Returns how many entries of this log the node has neither applied itself nor checked.
    pub fn unchecked_entries(&self) -> u64 {
        let progress = *self.progress.borrow();
        let (first, signed) = (progress.tree_size.start(), *self.signed.borrow());
        let snapshot = UnverifiedSnapshot::in_state(&progress);
        let verified = self.authentic.borrow().verified_tree(snapshot, signed);

        // Read last: entries are recorded here before they count as verified.
        let deferred = self.history.unchecked();
        let deferred = deferred.map_or(first..first, |it| it.checked.size..it.until.size);
        let newer = match verified {
            Ok(_) => first..first,
            Err((checked, _)) => {
                checked.max(deferred.end)..progress.restored_size.min(progress.tree_size)
            }
        };
        [deferred, newer]
            .iter()
            .map(|range| range.end.0.saturating_sub(range.start.max(first).0))
            .sum()
    }

    async fn request_cosignature(&self, tree: SignedTree) -> Result<Cosignature, CosignError> {
        self.clone().ready(tree.size).await?;

        let (reply, response) = oneshot::channel();
        self.requests
            .send(QueuedCosignRequest { tree, reply })
            .await
            .map_err(|_| CosignError::ShuttingDown)?;
        response.await.map_err(|_| CosignError::ShuttingDown)?
    }

    /// Waits until this node has applied `size` entries, verified those it did not apply itself,
    /// and verified every commitment among them.
    async fn ready(mut self, size: TreeSize) -> Result<(), CosignError> {
        let until = tokio::time::Instant::now() + READY_TIMEOUT;
        let reached = self.progress.wait_for(|seen| seen.tree_size >= size);
        if !matches!(tokio::time::timeout_at(until, reached).await, Ok(Ok(_))) {
            let applied = self.progress.borrow().tree_size;
            return Err(CosignError::Behind { applied, size });
        }

        let restored_size = self.progress.borrow().restored_size;
        // Wait only briefly, because the leader waits for every voter. The response reports the
        // outcome.
        let signed = self.signed.borrow().to_owned();
        let snapshot = UnverifiedSnapshot::in_state(&self.progress.borrow());
        let known = self
            .authentic
            .wait_for(|known| !matches!(known.verified_tree(snapshot, signed), Err((_, None))));
        drop(tokio::time::timeout(SNAPSHOT_CHECK_TIMEOUT, known).await);

        let Some(commitment) =
            newest_commitment(&*self.state.view(), size)?.map(|newest| newest.index)
        else {
            return Ok(());
        };
        let confirmed = self
            .confirmed
            .wait_for(|known| known.covers(restored_size, commitment));
        match tokio::time::timeout_at(until, confirmed).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(CosignError::Unconfirmed { size, commitment }),
        }
    }
}

/// The one holder of the node key.
pub struct Cosigner {
    /// Whom it trusts.
    pub quorum: Quorum,
    /// This node's key.
    pub key: SigningKey,
    /// The replicated state.
    pub state: StateStore,
    /// The apply progress.
    pub progress: watch::Receiver<Progress>,
    /// The state commitments that this node verified.
    pub confirmed: watch::Receiver<ConfirmedCommitment>,
    /// The last signed tree.
    pub signed: SignedTreeFile,
    /// Receives disk failures.
    pub failures: FailureReporter,
}

impl Cosigner {
    /// Serves requests until every handle is dropped.
    pub fn start(self) -> (CosignerHandle, impl Future<Output = ()>) {
        let (sender, mut requests) = mpsc::channel::<QueuedCosignRequest>(QUEUE_CAPACITY);
        let Self {
            quorum,
            key,
            state,
            progress,
            confirmed,
            signed,
            failures,
        } = self;
        let (found, authentic) = watch::channel(SnapshotAuthenticity::from_signed(signed.newest()));
        let (signed_now, signed_before) = watch::channel(signed.newest());
        let authenticator = SnapshotAuthenticator {
            quorum: quorum.clone(),
            state: state.clone(),
            progress: progress.clone(),
            signed: signed_before.clone(),
            confirmed: confirmed.clone(),
            found,
            failures: failures.clone(),
        };

        let handle = CosignerHandle {
            requests: sender,
            state: state.clone(),
            progress: progress.clone(),
            confirmed: confirmed.clone(),
            authentic: authentic.clone(),
            signed: signed_before.clone(),
            history: quorum.history.clone(),
            log_limiter: watch::Sender::default(),
        };

        let mut signer = CosignWorker {
            quorum,
            key,
            state,
            progress,
            confirmed,
            authentic,
            signed,
            signed_now,
        };

        let signing_loop = async move {
            while let Some(QueuedCosignRequest { tree, reply }) = requests.recv().await {
                if reply.is_closed() {
                    continue;
                }

                // Signing reads entries and syncs a file: on an async thread, those milliseconds
                // would delay every append.
                let signing = tokio::task::spawn_blocking(move || (signer.cosign(tree), signer));
                let Ok((result, worker)) = signing.await else {
                    return;
                };
                signer = worker;

                if let Err(
                    error @ (CosignError::OtherRoot { .. } | CosignError::Inconsistent { .. }),
                ) = &result
                {
                    tracing::error!(%error, "refused to cosign: this node and the leader do not agree on the log");
                }
                if let Err(CosignError::NotAuthentic(error)) = &result {
                    tracing::error!(%error, "refused to cosign: the entries of a snapshot failed verification; examine and replace this node");
                }
                if let Err(CosignError::SignedTree(error)) = &result {
                    failures.report(Failure::DiskFailed {
                        action: "recording a signed tree head",
                        reason: error.to_string(),
                    });
                }

                drop(reply.send(result));
            }
        };

        let serving = async move {
            tokio::select! {
                () = signing_loop => (),
                () = authenticator.run() => (),
            }
        };
        (handle, serving)
    }
}

/// The state of the running cosigner.
struct CosignWorker {
    quorum: Quorum,
    key: SigningKey,
    state: StateStore,
    progress: watch::Receiver<Progress>,
    confirmed: watch::Receiver<ConfirmedCommitment>,
    authentic: watch::Receiver<SnapshotAuthenticity>,
    signed: SignedTreeFile,
    signed_now: watch::Sender<SignedTree>,
}

impl CosignWorker {
    fn cosign(&mut self, tree: SignedTree) -> Result<Cosignature, CosignError> {
        let applied = self.progress.borrow().tree_size;
        if applied < tree.size {
            return Err(CosignError::Behind {
                applied,
                size: tree.size,
            });
        }

        // Use one view throughout, taken before checking how much of it was applied locally.
        let state = self.state.view();
        let signed = self.signed.newest();
        if tree.size.log() != state.log() {
            return Err(CosignError::Ended(tree.size.log()));
        }

        let progress = *self.progress.borrow();
        let checked = vouched(&self.authentic.borrow(), &progress, signed)?;
        check_commitment(&state, &progress, &self.confirmed.borrow(), tree.size)?;
        check(&state, tree, signed, checked)?;

        // The tree is on disk before it is signed, so that a restart cannot lead to signing a
        // smaller or a conflicting one.
        if signed != tree {
            self.quorum.history.set_signers(&cosigners(&*state)?)?;
            self.signed.advance(tree)?;
            self.signed_now.send_replace(tree);
        }

        assert!(
            self.signed.newest() == tree,
            "a tree is recorded before it is signed"
        );

        let origin = state
            .successor()
            .map_or(self.quorum.genesis.origin.as_str(), |successor| {
                &successor.origin
            });
        let checkpoint = Checkpoint {
            origin: KeyName::parse(origin)?,
            size: proofline_verifier::TreeSize(tree.size.0),
            root: LogHash::from_bytes(tree.root.0),
        };

        let unix_s = unix_ns() / 1_000_000_000;
        let message = cosignature_signed_bytes(unix_s, &checkpoint.note_text());
        Ok(Cosignature {
            unix_s,
            signature: self.key.sign(&message).to_bytes(),
        })
    }
}

/// Returns the verified tree, which must cover all entries that this node did not apply itself.
fn vouched(
    authentic: &SnapshotAuthenticity,
    progress: &Progress,
    signed: SignedTree,
) -> Result<SignedTree, CosignError> {
    authentic
        .verified_tree(UnverifiedSnapshot::in_state(progress), signed)
        .map_err(|(checked, refuted)| match refuted {
            Some(why) => CosignError::NotAuthentic(why),
            None => CosignError::Unchecked { checked },
        })
}

/// Checks that this node verified every commitment that the tree covers.
fn check_commitment(
    state: &StateDb,
    progress: &Progress,
    confirmed: &ConfirmedCommitment,
    size: TreeSize,
) -> Result<(), CosignError> {
    let Some(commitment) = newest_commitment(state, size)?.map(|newest| newest.index) else {
        return Ok(());
    };
    if confirmed.covers(progress.restored_size, commitment) {
        Ok(())
    } else {
        Err(CosignError::Unconfirmed { size, commitment })
    }
}

/// Compares the requested tree with this node's own tree, and with what it signed and verified
/// before.
fn check(
    state: &StateDb,
    requested: SignedTree,
    signed: SignedTree,
    checked: SignedTree,
) -> Result<(), CosignError> {
    let mut tree = LogTree::new(state, requested.size);
    let computed = tree.root()?;
    if computed != requested.root {
        return Err(CosignError::OtherRoot {
            size: requested.size,
            computed,
            asked: requested.root,
        });
    }

    if requested.size < signed.size {
        return Err(CosignError::BehindSigned {
            signed: signed.size,
            size: requested.size,
        });
    }

    let mut follows = |older| {
        extends_in(state, &mut tree, older, requested)
            .map_err(|error| inconsistent(requested.size, error))
    };
    follows(signed)?;

    if requested.size < checked.size {
        extends(state, requested, checked).map_err(|error| inconsistent(checked.size, error))
    } else if checked == signed {
        Ok(())
    } else {
        follows(checked)
    }
}

fn inconsistent(size: TreeSize, error: ConsistencyCheckError) -> CosignError {
    match error {
        ConsistencyCheckError::Tree(reason) => CosignError::Inconsistent { size, reason },
        ConsistencyCheckError::Store(fault) => CosignError::Store(fault),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_refusal_is_logged_once_a_minute() {
        let (mut told, began) = (RefusalLogLimiter::default(), Instant::now());
        let behind = |applied| CosignError::Behind {
            applied: TreeSize(applied),
            size: TreeSize(9),
        };
        let mut due =
            |why: &CosignError, second| told.is_due(why, began + Duration::from_secs(second));
        assert!(due(&behind(1), 0));
        assert!(
            !due(&behind(2), 59),
            "how far it is does not make another reason"
        );
        assert!(due(&CosignError::Ended(0), 59));
        assert!(due(&behind(3), 60));
    }
}

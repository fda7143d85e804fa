//! The newest published checkpoint, as it is replicated: every node compares it with its own tree
//! before it serves it.

use proofline_ledger::{Hash, LogTree, StoreFault, TreeSize, listing};
use proofline_verifier::{Checkpoint, LogHash, SignedNote, TreeHash as _};
use thiserror::Error;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    failure::{Failure, FailureReporter},
    raft::replica::Progress,
    storage::state::StateStore,
};

/// The newest published checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatestCheckpoint {
    /// The signed note.
    pub note: Vec<u8>,
    /// Entries that it covers.
    pub size: TreeSize,
}

/// An error after which this node must stop.
#[derive(Debug, Error)]
pub enum DivergenceError {
    /// A majority signed another tree than this node has.
    #[error(
        "at size {size} the cluster published {published}, but this node computed {computed:?}"
    )]
    OtherTree {
        /// Size in question.
        size: TreeSize,
        /// Root in the note.
        published: LogHash,
        /// Root here.
        computed: Hash,
    },
    /// The state could not be read.
    #[error(transparent)]
    Store(#[from] StoreFault),
}

/// Why a replicated checkpoint is not served.
enum CheckpointCheckError {
    /// Verifiers could not parse it.
    Unreadable,
    /// It is about another tree than this node has.
    Diverged(DivergenceError),
}

impl From<StoreFault> for CheckpointCheckError {
    fn from(fault: StoreFault) -> Self {
        Self::Diverged(fault.into())
    }
}

impl LatestCheckpoint {
    fn check(
        state: &crate::storage::state::StateDb,
        note: Vec<u8>,
    ) -> Result<Self, CheckpointCheckError> {
        let parsed = SignedNote::parse(&note).map_err(|_| CheckpointCheckError::Unreadable)?;
        let checkpoint =
            Checkpoint::parse_text(parsed.text()).map_err(|_| CheckpointCheckError::Unreadable)?;
        let size = TreeSize(checkpoint.size.0);
        let computed = LogTree::new(state, size).root()?;
        if computed.0 == *checkpoint.root.as_bytes() {
            Ok(Self { note, size })
        } else {
            Err(CheckpointCheckError::Diverged(DivergenceError::OtherTree {
                size,
                published: checkpoint.root,
                computed,
            }))
        }
    }
}

/// Follows what is published, as it is applied, until shutdown. A node whose own tree is not the
/// published one has diverged. A note that cannot be read is not served; the one before it is,
/// until the next one comes.
pub async fn follow_published(
    state: StateStore,
    mut progress: watch::Receiver<Progress>,
    published: watch::Sender<Option<LatestCheckpoint>>,
    shutdown: CancellationToken,
) -> Result<(), DivergenceError> {
    let mut seen = None;
    let version = |progress: &Progress| (progress.installed, progress.checkpoint_generation);

    loop {
        let read_at = version(&progress.borrow_and_update());
        let view = state.view();
        let note = listing::checkpoint(&*view)?;
        if note != seen {
            seen.clone_from(&note);
            match note
                .map(|note| LatestCheckpoint::check(&view, note))
                .transpose()
            {
                Ok(news) => drop(published.send_replace(news)),
                Err(CheckpointCheckError::Unreadable) => {
                    tracing::error!("cannot read the replicated checkpoint, so it is not served")
                }
                Err(CheckpointCheckError::Diverged(diverged)) => return Err(diverged),
            }
        }
        drop(view);

        tokio::select! {
            () = shutdown.cancelled() => return Ok(()),
            changed = progress.wait_for(|now| version(now) != read_at) => if changed.is_err() { return Ok(()) },
        }
    }
}

/// Serves what is published, as it is applied, until shutdown; a tree that is not the published one
/// ends the process.
pub(crate) async fn watch_published(
    state: StateStore,
    progress: watch::Receiver<Progress>,
    published: watch::Sender<Option<LatestCheckpoint>>,
    failures: FailureReporter,
    shutdown: CancellationToken,
) {
    let own = published.subscribe();
    let followed = follow_published(state.clone(), progress, published, shutdown).await;
    if let Err(error) = followed {
        let reason = error.to_string();
        let own = own.borrow().clone();
        failures.report(match error {
            DivergenceError::OtherTree { .. } => Failure::Diverged {
                reason,
                checkpoints: kept(&state, own.as_ref()),
            },
            DivergenceError::Store(_) => Failure::StorageDamaged { reason },
        });
    }
}

/// The checkpoint that the cluster published, and the one before it that this node served.
fn kept(state: &StateStore, own: Option<&LatestCheckpoint>) -> Vec<String> {
    let replicated = listing::checkpoint(&*state.view()).ok().flatten();
    let notes = replicated
        .into_iter()
        .chain(own.map(|own| own.note.clone()));
    notes
        .map(|note| String::from_utf8_lossy(&note).into_owned())
        .collect()
}

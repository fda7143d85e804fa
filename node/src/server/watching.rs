//! What ends the node that no call of it can tell: Raft that has ended, and damage that any reader of the state found.

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    failure::{Failure, FailureReporter},
    replica::{Raft, stopped},
};

/// A Raft that stopped by itself met a storage error, and the journal or the state has said which; if not, this does.
pub(super) async fn raft(raft: Raft, failures: FailureReporter, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(stopped(&raft)).await;
    if shutdown.is_cancelled() {
        return;
    }
    let reason = match &raft.metrics().borrow().running_state {
        Err(fatal) => fatal.to_string(),
        // Raft is gone without a word: its task panicked, on something that cannot be.
        Ok(()) => "its task ended in the middle".to_owned(),
    };
    failures.report(Failure::DiskFailed { action: "running Raft", reason });
}

/// A node that knows of damage must not go on: it would answer errors, lead, and hand the damage on in snapshots.
pub(super) async fn damage(mut found: watch::Receiver<Option<String>>, failures: FailureReporter, shutdown: CancellationToken) {
    tokio::select! {
        () = shutdown.cancelled() => (),
        Ok(known) = found.wait_for(Option::is_some) => {
            failures.report(Failure::StorageDamaged { reason: known.clone().unwrap_or_default() });
        }
    }
}

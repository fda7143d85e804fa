//! Watchdogs for fatal failures that no request reports: Raft stopping, and corruption found by any
//! reader of the state.

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    failure::{Failure, FailureReporter},
    raft::replica::{Raft, stopped},
};

/// Reports a Raft that stopped by itself. Usually the Raft log or the state has already reported
/// the storage error; this is the fallback.
pub(super) async fn raft(raft: Raft, failures: FailureReporter, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(stopped(&raft)).await;
    if shutdown.is_cancelled() {
        return;
    }

    let reason = match &raft.metrics().borrow_watched().running_state {
        Err(fatal) => fatal.to_string(),
        // Raft ended without an error: its task panicked on a broken invariant.
        Ok(()) => "its task ended unexpectedly".to_owned(),
    };
    failures.report(Failure::DiskFailed {
        action: "running Raft",
        reason,
    });
}

/// Stops a node with known corruption: it would otherwise return errors, lead, and spread the
/// corruption in snapshots.
pub(super) async fn damage(
    mut found: watch::Receiver<Option<String>>,
    failures: FailureReporter,
    shutdown: CancellationToken,
) {
    tokio::select! {
        () = shutdown.cancelled() => (),
        Ok(known) = found.wait_for(Option::is_some) => {
            failures.report(Failure::StorageDamaged { reason: known.clone().unwrap_or_default() });
        }
    }
}

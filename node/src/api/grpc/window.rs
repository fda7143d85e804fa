//! Read-your-writes. A query without an end covers everything in the log at its arrival, and waits
//! until that can be proven here. A client that reads its own writes requests a checkpoint that
//! covers them.

use std::time::Duration;

use proofline_ledger::{LineageFault, QueryCoverage, TreeSize, reach};
use proofline_proto::{Reason, v1::LineageQuestion};
use tokio::sync::watch;
use tonic::Status;

use super::{
    NodeContext,
    lineage::lineage_status,
    status::{beyond_log, no_leader, not_recorded, retryable_status, shutting_down},
};
use crate::api::access::Caller;

/// How long a query waits before the client should retry on another node, which may be ahead.
/// Shorter than a client's timeout per attempt.
const COVERAGE_TIMEOUT: Duration = Duration::from_secs(4);

impl NodeContext {
    /// Waits until a published state commitment covers the query's window.
    ///
    /// # Errors
    /// On timeout, a status that says how much is covered. Also when there is no leader, or the
    /// store failed.
    pub(super) async fn covered(&self, question: &LineageQuestion) -> Result<(), Status> {
        // A window that ends at an entry needs no leader. If it stays uncovered, the query says so.
        if question.to_index != 0 {
            let size = self.progress.borrow().tree_size;
            if !question.starts.is_empty() {
                let mut covered = None;
                let covering = self.covered_at_last(question, size, &mut covered);
                drop(tokio::time::timeout(COVERAGE_TIMEOUT, covering).await);
            }
            return Ok(());
        }

        // These record how far the wait got, for the error after a timeout.
        let mut size = None;
        let mut covered = None;
        let covering = async {
            let size = *size.insert(self.log_size().await.map_err(not_recorded)?);
            self.covered_at_last(question, size, &mut covered).await
        };
        match tokio::time::timeout(COVERAGE_TIMEOUT, covering).await {
            Ok(done) => done,
            Err(_) => Err(behind(size, covered)),
        }
    }

    /// Waits until the published checkpoint covers every entry that is in the log now, and returns
    /// how many those are.
    ///
    /// # Errors
    /// A status on timeout, when there is no leader, or when too many requests are waiting.
    pub(super) async fn all_published(&self, caller: &Caller) -> Result<TreeSize, Status> {
        let _waiting = self.lineage_wait_limiter.admit(&caller.to_string())?;
        let covering = async {
            let size = self.log_size().await?;
            wait_until(&self.progress, |progress| progress.tree_size >= size).await?;
            self.published_over(size).await?;
            Ok::<_, Status>(size)
        };

        let late = || {
            let seconds = COVERAGE_TIMEOUT.as_secs();
            retryable_status(
                Reason::CheckpointBehind,
                format!("no published checkpoint covers the newest entries after {seconds} s"),
            )
        };
        tokio::time::timeout(COVERAGE_TIMEOUT, covering)
            .await
            .map_err(|_| late())?
    }

    /// Waits until the published checkpoint has at least `size` entries.
    ///
    /// # Errors
    /// On timeout a retryable status, or a final one if the log itself is shorter.
    pub(super) async fn wait_for_checkpoint(&self, size: TreeSize) -> Result<(), Status> {
        if let Ok(published) =
            tokio::time::timeout(COVERAGE_TIMEOUT, self.published_over(size)).await
        {
            return published;
        }

        let log_size = self.log_size().await?;
        if log_size < size {
            return Err(beyond_log(log_size.0));
        }

        let message = format!(
            "no published checkpoint has {} entries after {} s",
            size.0,
            COVERAGE_TIMEOUT.as_secs()
        );
        Err(retryable_status(Reason::CheckpointBehind, message))
    }

    async fn published_over(&self, size: TreeSize) -> Result<(), Status> {
        wait_until(&self.published, |latest| {
            latest
                .as_ref()
                .is_some_and(|published| published.size >= size)
        })
        .await
    }

    /// Returns the log's current size according to the leader: this node may have applied less.
    async fn log_size(&self) -> Result<TreeSize, Status> {
        // An election may be in progress.
        self.route().await?;
        Ok(self.read_index().await?)
    }

    async fn covered_at_last(
        &self,
        question: &LineageQuestion,
        size: TreeSize,
        covered: &mut Option<TreeSize>,
    ) -> Result<(), Status> {
        wait_until(&self.progress, |progress| progress.tree_size >= size).await?;

        // A query without keys needs only a checkpoint, not a state commitment.
        if question.starts.is_empty() {
            *covered = self
                .published
                .borrow()
                .as_ref()
                .map(|published| published.size);
            return self.published_over(size).await;
        }

        let mut index_updates = self.index_updates.clone();
        loop {
            index_updates.mark_unchanged();
            let query = question.clone();
            let coverage = self
                .read_applied(move |state| reach(&state.frozen(), &query, size))
                .await?;
            match coverage {
                QueryCoverage::Whole => return Ok(()),
                QueryCoverage::Short(short) => *covered = Some(short),
                // Fail fast: it could take long here, and another node may have a commitment.
                QueryCoverage::Nothing => {
                    return Err(lineage_status(LineageFault::NothingCommitted));
                }
            }
            index_updates.changed().await.map_err(|_| ended())?;
        }
    }
}

fn behind(size: Option<TreeSize>, covered: Option<TreeSize>) -> Status {
    let Some(size) = size else {
        return not_recorded(no_leader("the leader did not report the log's size"));
    };

    let how_far = match covered {
        Some(covered) => format!(
            "only {covered} can be proven now: retry, or query a window that ends there \
             (to_index, --to)"
        ),
        None => "this node has not applied them: retry, or use another node".to_owned(),
    };
    let seconds = COVERAGE_TIMEOUT.as_secs();
    retryable_status(
        Reason::CommitmentBehind,
        format!("the log had {size} entries when you asked, and after {seconds} s {how_far}"),
    )
}

async fn wait_until<T>(
    receiver: &watch::Receiver<T>,
    condition: impl FnMut(&T) -> bool,
) -> Result<(), Status> {
    receiver
        .clone()
        .wait_for(condition)
        .await
        .map(drop)
        .map_err(|_| ended())
}

fn ended() -> Status {
    shutting_down("the node is shutting down".to_owned())
}

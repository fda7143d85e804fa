//! Watches all approval requests that callers wait for, with one call to a node for each 64 of them. A
//! call for each would use up the tenant's connection, which verdicts need too.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use proofline_proto::v1::ApprovalState;
use tokio::sync::{Notify, watch};

use crate::delivery::registration::Registration;

/// The most that a node takes in one call.
const BATCH_MAX: usize = 64;
/// Beyond this many calls that are not full, all requests are put into new ones.
const SPARE_CALLS_MAX: usize = 16;
/// Requests that come within this time share a call.
const GATHER_PAUSE: Duration = Duration::from_millis(50);

const FAILURE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct ApprovalWatch {
    /// By entry. Removing one wakes its waiters.
    watched: Mutex<BTreeMap<u64, PendingRequest>>,
    has_new: Notify,
}

#[derive(Debug, Default)]
struct PendingRequest {
    waiters: watch::Sender<()>,
    is_in_call: bool,
}

impl ApprovalWatch {
    /// Returns once the request in an entry may no longer be waiting.
    pub(super) async fn changed(&self, index: u64) {
        let mut removal = self
            .watched
            .lock()
            .entry(index)
            .or_default()
            .waiters
            .subscribe();
        self.has_new.notify_one();
        let _closed = removal.changed().await;
    }

    /// Never returns.
    pub(super) async fn run(self: Arc<Self>, registration: Arc<Registration>) {
        let Registration {
            client,
            collector_id,
            ..
        } = &*registration;
        let call = |batch: Vec<u64>| async move {
            let states = client
                .await_approvals(collector_id, &batch, Duration::MAX)
                .await;
            // One entry that a node refuses must not make the others spin.
            if states.is_err() {
                tokio::time::sleep(FAILURE_PAUSE).await;
            }
            (batch, states.unwrap_or_default())
        };

        let mut calls = FuturesUnordered::new();
        loop {
            let gathering = async {
                self.has_new.notified().await;
                tokio::time::sleep(GATHER_PAUSE).await;
            };
            let ended = tokio::select! {
                Some(ended) = calls.next() => ended,
                () = gathering => (Vec::new(), Vec::new()),
            };

            let mut watched = self.watched.lock();
            let (batch, states) = ended;
            for (position, index) in batch.into_iter().enumerate() {
                // After a failure, each waiter finds out for itself.
                if states.get(position) != Some(&ApprovalState::Waiting) {
                    watched.remove(&index);
                } else if let Some(request) = watched.get_mut(&index) {
                    request.is_in_call = false;
                }
            }
            watched.retain(|_, request| !request.waiters.is_closed());

            let regroups = calls.len() > watched.len() / BATCH_MAX + SPARE_CALLS_MAX;
            if regroups {
                calls.clear();
            }
            let mut due = Vec::new();
            for (index, request) in watched
                .iter_mut()
                .filter(|(_, it)| regroups || !it.is_in_call)
            {
                request.is_in_call = true;
                due.push(*index);
            }
            calls.extend(due.chunks(BATCH_MAX).map(|batch| call(batch.to_vec())));
        }
    }
}

//! Lists containments, and streams their changes.
//!
//! Watchers are served from applied state rather than published state: containment is urgent, and
//! applied entries are committed.

use std::{
    pin::Pin,
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt as _, stream};
use proofline_ledger::{ContainmentEntry, EntryIndex, ListFilter, listing};
use proofline_proto::{
    Reason,
    v1::{
        GetContainmentStatusRequest, GetContainmentStatusResponse, ListContainmentsRequest,
        ListContainmentsResponse, WatchContainmentRequest, WatchContainmentResponse,
    },
};
use tokio::sync::watch;
use tonic::{Request, Status};

use super::{
    NodeContext, authenticate,
    open_log::page,
    status::{beyond_log, malformed, retryable_status},
};
use crate::{
    api::access::{Caller, Rpc, TenantScope},
    raft::replica::Progress,
    storage::state::StateDb,
};

/// The heartbeat interval of a watch stream.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Changes that are read at once.
const CHANGES_MAX: usize = 256;
/// Containments on a page: each may hold 256 targets.
const PAGE_MAX: usize = 100;
/// Subjects of one request for their status.
const SUBJECTS_MAX: usize = 1_000;

pub(super) type ContainmentStream =
    Pin<Box<dyn Stream<Item = Result<WatchContainmentResponse, Status>> + Send>>;

impl NodeContext {
    pub(super) async fn list_containments(
        &self,
        request: Request<ListContainmentsRequest>,
    ) -> Result<ListContainmentsResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::ListContainments, &request.tenant_id)?;

        let limit = page(request.page_size)?.min(PAGE_MAX);
        let wanted = if request.released {
            ListFilter::Everything
        } else {
            ListFilter::Open
        };
        let read = move |applied: &StateDb| {
            let mut found = listing::containments(
                applied,
                &request.tenant_id,
                wanted,
                request.after_id,
                limit,
            )?;
            for containment in &mut found {
                containment.order =
                    listing::operator_decision(applied, EntryIndex(containment.cause_index))?;
                containment.release =
                    listing::operator_decision(applied, EntryIndex(containment.released_by_index))?;
            }
            Ok(found)
        };
        let containments = self.read_applied(read).await?;

        let next_after = match containments.last() {
            Some(last) if containments.len() == limit => last.containment_id,
            _ => 0,
        };
        Ok(ListContainmentsResponse {
            containments,
            next_after,
        })
    }

    pub(super) async fn get_containment_status(
        &self,
        request: Request<GetContainmentStatusRequest>,
    ) -> Result<GetContainmentStatusResponse, Status> {
        let (caller, request) = authenticate(request)?;
        self.check_tenant(&caller, Rpc::GetContainmentStatus, &request.tenant_id)?;
        if !(1..=SUBJECTS_MAX).contains(&request.subjects.len()) {
            return Err(malformed(
                Reason::Malformed,
                format!("ask for 1 to {SUBJECTS_MAX} subjects"),
            ));
        }

        wait_for_index(self.progress.clone(), request.min_size).await?;
        let read = move |applied: &StateDb| {
            listing::containment_statuses(&applied.frozen(), &request.tenant_id, &request.subjects)
        };
        Ok(GetContainmentStatusResponse {
            statuses: self.read_applied(read).await?,
        })
    }

    pub(super) async fn watch_containment(
        &self,
        request: Request<WatchContainmentRequest>,
    ) -> Result<ContainmentStream, Status> {
        let (caller, request) = authenticate(request)?;
        let watcher = ContainmentWatcher {
            api: self.clone(),
            caller,
            tenant: request.tenant_id,
            next: request.from_index,
            sent: None,
        };
        watcher.check()?;

        // A client moves on to another node only if the stream does not open.
        self.read_barrier().await?;
        wait_for_index(self.progress.clone(), request.from_index).await?;

        let steps = stream::try_unfold(
            watcher,
            |watcher| async move { watcher.step().await.map(Some) },
        );
        Ok(Box::pin(steps.flat_map(
            |responses: Result<Vec<_>, Status>| match responses {
                Ok(responses) => stream::iter(responses.into_iter().map(Ok).collect::<Vec<_>>()),
                Err(status) => stream::iter(vec![Err(status)]),
            },
        )))
    }
}

/// Waits until this node reaches `from`, since the watcher may come from a node that was ahead. On
/// timeout the index is reported as out of range.
pub(super) async fn wait_for_index(
    mut progress: watch::Receiver<Progress>,
    from: u64,
) -> Result<(), Status> {
    match tokio::time::timeout(
        HEARTBEAT,
        progress.wait_for(|seen| seen.tree_size.0 >= from),
    )
    .await
    {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(_)) => return Err(shutting_down()),
        Err(_) => {}
    }
    Err(beyond_log(progress.borrow().tree_size.0))
}

fn shutting_down() -> Status {
    retryable_status(Reason::ShuttingDown, "the node is shutting down")
}

/// Streams changes in log order. All changes below `next` were sent.
struct ContainmentWatcher {
    api: NodeContext,
    caller: Caller,
    tenant: String,
    next: u64,
    /// When the last message was sent. The first is sent at once, to signal that the watcher has
    /// caught up.
    sent: Option<Instant>,
}

impl ContainmentWatcher {
    /// A role that was revoked ends the stream within a heartbeat.
    fn check(&self) -> Result<(), Status> {
        let scope = TenantScope::from_name(&self.tenant);
        self.api
            .check_role(&self.caller, Rpc::WatchContainment, scope)
    }

    /// Reads new changes. If there are none, waits for one or for the next heartbeat.
    async fn step(mut self) -> Result<(Vec<WatchContainmentResponse>, Self), Status> {
        // The stream opened with a barrier.
        let mut is_current = self.sent.is_none();
        loop {
            let seen = *self.api.progress.borrow();
            let next = self.next;
            let size = seen.tree_size.0;
            self.check()?;

            let found = self
                .api
                .read_applied(move |applied| {
                    listing::containment_changes(
                        applied,
                        EntryIndex(next),
                        EntryIndex(size),
                        CHANGES_MAX,
                    )
                })
                .await?;
            // After a full page, more changes may follow below `size`.
            let found_all = found.len() < CHANGES_MAX;
            self.next = if found_all {
                size
            } else {
                found.last().map_or(size, |last| last.index.0 + 1)
            };
            let mut responses: Vec<_> = found
                .into_iter()
                .filter(|change| self.is_watched(change))
                .map(change_response)
                .collect();

            if responses.is_empty() && is_current && found_all {
                responses.push(WatchContainmentResponse {
                    next_index: self.next,
                    ..Default::default()
                });
            }
            if !responses.is_empty() {
                self.sent = Some(Instant::now());
                return Ok((responses, self));
            }

            if !found_all {
                continue;
            }

            // A heartbeat promises that nothing was missed, so the changes are read again after the
            // barrier.
            let until_heartbeat =
                HEARTBEAT.saturating_sub(self.sent.map_or(HEARTBEAT, |sent| sent.elapsed()));
            if until_heartbeat.is_zero() {
                self.api.read_barrier().await?;
                is_current = true;
                continue;
            }

            let mut progress = self.api.progress.clone();
            let changed = async {
                progress
                    .wait_for(|now| now.containment_generation != seen.containment_generation)
                    .await
                    .map(|_| ())
            };
            if let Ok(Err(_)) = tokio::time::timeout(until_heartbeat, changed).await {
                return Err(shutting_down());
            }
        }
    }

    fn is_watched(&self, change: &ContainmentEntry) -> bool {
        let tenant = change
            .containment
            .targets
            .first()
            .map_or("", |target| target.tenant_id.as_str());
        self.tenant == "*" || tenant == "*" || tenant == self.tenant
    }
}

fn change_response(change: ContainmentEntry) -> WatchContainmentResponse {
    WatchContainmentResponse {
        next_index: change.index.0 + 1,
        index: change.index.0,
        committed_unix_ns: change.committed.0,
        containment: Some(change.containment),
    }
}

#[cfg(test)]
mod tests {
    use proofline_ledger::{TreeSize, UnixNanos};

    use super::*;

    fn nothing() -> Progress {
        Progress {
            apply_version: 1,
            applied: None,
            tree_size: TreeSize(0),
            last_committed: UnixNanos(0),
            restored_size: TreeSize(0),
            installed: 0,
            committed: TreeSize(0),
            containment_generation: 0,
            outlet_generation: 0,
            approval_generation: 0,
            checkpoint_generation: 0,
            erasures: 0,
            is_ending: false,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_while_waiting_is_unavailable() {
        let (applied, progress) = watch::channel(nothing());
        let waiting = tokio::spawn(wait_for_index(progress.clone(), 5));
        drop(applied);
        assert_eq!(
            waiting.await.unwrap().unwrap_err().code(),
            tonic::Code::Unavailable
        );
    }

    #[tokio::test(start_paused = true)]
    async fn unreached_index_is_out_of_range() {
        let (_applied, progress) = watch::channel(nothing());
        assert_eq!(
            wait_for_index(progress, 5).await.unwrap_err().code(),
            tonic::Code::OutOfRange
        );
    }
}

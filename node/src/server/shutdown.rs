//! Stops a node's tasks and threads in order. Every wait has a timeout.

use std::time::Duration;

use proofline_daemon::Supervisor;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::context::NodeContext;

/// Everything that shutdown has to stop.
pub(super) struct ShutdownHandles {
    pub(super) clients: CancellationToken,
    pub(super) core: CancellationToken,
    pub(super) listening: [JoinHandle<()>; 2],
    pub(super) proposing: JoinHandle<()>,
    pub(super) peer_listener: JoinHandle<()>,
    pub(super) tasks: Supervisor,
    pub(super) context: NodeContext,
    pub(super) threads: Vec<std::thread::JoinHandle<()>>,
}

/// Timeout for draining connections and tasks.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const RAFT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn stop(handles: ShutdownHandles) {
    // Clients go first, so that their calls in flight can still be answered.
    handles.clients.cancel();
    for listener in handles.listening {
        join_or_abort(listener).await;
    }

    handles.core.cancel();
    join_or_abort(handles.proposing).await;

    // An error means that Raft had stopped already, and a timeout that the disk hangs.
    drop(tokio::time::timeout(RAFT_SHUTDOWN_TIMEOUT, handles.context.raft.shutdown()).await);
    handles.context.state.view().stop_sweeping();
    join_or_abort(handles.peer_listener).await;

    drop(handles.context);
    drop(tokio::time::timeout(DRAIN_TIMEOUT, handles.tasks.join()).await);
    join_threads(handles.threads).await;
}

/// Waits for a task, and aborts it after the drain timeout, so that an open client stream cannot
/// block shutdown.
pub(super) async fn join_or_abort(mut task: JoinHandle<()>) {
    if tokio::time::timeout(DRAIN_TIMEOUT, &mut task)
        .await
        .is_err()
    {
        task.abort();
    }
}

/// Joins threads: the process would crash if it exited while one still uses a database.
pub(super) async fn join_threads(threads: Vec<std::thread::JoinHandle<()>>) {
    let joined = tokio::task::spawn_blocking(move || {
        threads.into_iter().for_each(|thread| drop(thread.join()))
    });
    drop(tokio::time::timeout(DRAIN_TIMEOUT, joined).await);
}

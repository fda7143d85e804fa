//! Starts background tasks, and reports one that ends before the shutdown.

use std::{fmt, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// A task often ends because another part has failed, whose report says more and must come first.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// The background tasks of a process. Clones share them.
#[derive(Clone)]
pub struct Supervisor {
    tasks: TaskTracker,
    shutdown: CancellationToken,
    on_end: Arc<dyn Fn(&'static str) + Send + Sync>,
}

impl Supervisor {
    /// `on_end` gets the name of a task that has ended before `shutdown`, and must end the process.
    pub fn new(
        shutdown: CancellationToken,
        on_end: impl Fn(&'static str) + Send + Sync + 'static,
    ) -> Self {
        Self {
            tasks: TaskTracker::new(),
            shutdown,
            on_end: Arc::new(on_end),
        }
    }

    /// Returns a supervisor for tasks that stop at another time.
    pub fn until(&self, shutdown: CancellationToken) -> Self {
        Self {
            shutdown,
            ..self.clone()
        }
    }

    /// Starts a task that runs for ever, and is dropped at the shutdown.
    pub fn spawn(&self, name: &'static str, task: impl Future + Send + 'static) {
        self.spawn_graceful(
            name,
            self.shutdown
                .clone()
                .run_until_cancelled_owned(task.map(drop)),
        );
    }

    /// Starts a task that watches for the shutdown itself.
    pub fn spawn_graceful(
        &self,
        name: &'static str,
        task: impl Future + Send + 'static,
    ) -> JoinHandle<()> {
        let shutdown = self.shutdown.clone();
        let on_end = Arc::clone(&self.on_end);
        self.tasks.spawn(async move {
            // A program aborts on a panic. In a test it counts as the end of the task.
            drop(AssertUnwindSafe(task).catch_unwind().await);

            if shutdown
                .run_until_cancelled(tokio::time::sleep(REPORT_DELAY))
                .await
                .is_some()
            {
                on_end(name);
            }
        })
    }

    /// Starts a task that ends when its work is done.
    pub fn spawn_finite(&self, task: impl Future + Send + 'static) {
        self.tasks.spawn(
            self.shutdown
                .clone()
                .run_until_cancelled_owned(task.map(drop)),
        );
    }

    /// Waits until all tasks have ended.
    pub async fn join(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Supervisor")
            .field("tasks", &self.tasks.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::{future, sync::Mutex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_tasks_ending_early_are_reported() {
        let (shutdown, ended) = (CancellationToken::new(), Arc::new(Mutex::new(Vec::new())));
        let report = Arc::clone(&ended);
        let supervisor = Supervisor::new(shutdown.clone(), move |name| {
            report.lock().unwrap().push(name)
        });

        supervisor.spawn("endless", future::pending::<()>());
        supervisor.spawn_graceful("graceful", shutdown.clone().cancelled_owned());
        supervisor.spawn_finite(async {});
        supervisor.spawn("returns", async {});
        supervisor.spawn("panics", async { panic!("a broken invariant") });

        tokio::time::sleep(2 * REPORT_DELAY).await;
        shutdown.cancel();
        supervisor.join().await;

        ended.lock().unwrap().sort_unstable();
        assert_eq!(*ended.lock().unwrap(), ["panics", "returns"]);
    }
}

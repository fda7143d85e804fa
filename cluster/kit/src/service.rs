//! Runs a node or a relay on a runtime of its own, so that none of its tasks outlives it.

use std::thread::{self, JoinHandle};

use anyhow::Result;
use proofline_util::clock;
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

/// That of a program's main thread.
const STACK_BYTES: usize = 8 << 20;
const WORKER_THREADS: usize = 2;

/// A running program. Dropping this cancels its token, and waits for its end.
#[derive(Debug)]
pub(crate) struct Service {
    stop: CancellationToken,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Service {
    /// Starts a program with the clock of the calling thread.
    pub(crate) fn start(
        main: impl FnOnce(Runtime, CancellationToken) -> Result<()> + Send + 'static,
    ) -> Self {
        let stop = CancellationToken::new();
        let token = stop.clone();
        let inherit_clock = clock::inheritance();

        let run = move || {
            inherit_clock();
            main(runtime(), token)
        };
        Self {
            stop,
            thread: Some(
                thread::Builder::new()
                    .stack_size(STACK_BYTES)
                    .spawn(run)
                    .unwrap(),
            ),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Stops the program, and returns its error if it had one.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.stop.cancel();
        let Some(thread) = self.thread.take() else {
            return Ok(());
        };
        thread
            .join()
            .unwrap_or_else(|_| Err(anyhow::anyhow!("the program panicked")))
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            // A second panic would abort the process, and hide the first.
            assert!(thread::panicking(), "{error:#}");
            eprintln!("{error:#}");
        }
    }
}

fn runtime() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .on_thread_start(clock::inheritance())
        .build()
        .unwrap()
}

/// Runs a function on a new thread with the clock of this one, because a thread of an async test
/// cannot start a runtime.
pub(crate) fn outside_runtime<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    let inherit_clock = clock::inheritance();
    let run = move || {
        inherit_clock();
        run()
    };

    let ended = thread::scope(|scope| {
        thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, run)
            .unwrap()
            .join()
    });
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs a future to its end, whether or not this thread has a runtime.
pub(crate) fn block_on<T: Send>(run: impl AsyncFnOnce() -> T + Send) -> T {
    outside_runtime(|| {
        Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(run())
    })
}

//! Ends a run at the first panic of any of its tasks.
//!
//! Tokio's own `UnhandledPanic::ShutdownRuntime` drops the other tasks while it holds the scheduler.
//! If one of them wakes another as it is dropped, that can abort the process.

use std::{cell::Cell, panic, sync::Once};

use tokio::sync::oneshot;

thread_local! {
    static WATCHER: Cell<Option<oneshot::Sender<String>>> = const { Cell::new(None) };
}

/// Runs a future until it ends, or returns the message of the first panic on this thread.
pub(super) async fn until_panic<T>(run: impl Future<Output = T>) -> Result<T, String> {
    install_hook();
    let (watcher, panicked) = oneshot::channel();
    WATCHER.set(Some(watcher));

    tokio::select! {
        biased;
        Ok(message) = panicked => Err(message),
        result = run => Ok(result),
    }
}

fn install_hook() {
    static INSTALLED: Once = Once::new();

    INSTALLED.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            print(info);
            if let Ok(Some(watcher)) = WATCHER.try_with(Cell::take) {
                // This fails only after the run has ended.
                let _ = watcher.send(info.payload_as_str().unwrap_or("no message").to_owned());
            }
        }));
    });
}

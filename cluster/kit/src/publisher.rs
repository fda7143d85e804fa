//! Publishes the checkpoints of a kit's node: once, or for as long as a test waits.

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
};

use proofline_node::schedule::Trigger;
use tokio::runtime::Builder;

use crate::{
    service::block_on,
    wait::{POLL_INTERVAL, TIMEOUT},
};

/// Returns `false` if the node has ended.
pub(crate) fn publish(trigger: &Trigger) -> bool {
    block_on(async || round(trigger).await)
}

async fn round(trigger: &Trigger) -> bool {
    tokio::time::timeout(TIMEOUT, trigger.run())
        .await
        .expect("the node publishes")
}

/// Checkpoints are published until this is dropped. The default is for nodes that publish by
/// themselves.
#[derive(Debug, Default)]
#[must_use = "publishing ends when this is dropped"]
pub struct PublishGuard(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl PublishGuard {
    /// Publishes on a thread of its own, so that the test may block.
    pub(crate) fn start(trigger: Trigger) -> Self {
        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_time().build().unwrap();
            while stopped.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout)
                && runtime.block_on(round(&trigger))
            {}
        });
        Self(Some((stop, thread)))
    }
}

impl Drop for PublishGuard {
    fn drop(&mut self) {
        let Some((stop, thread)) = self.0.take() else {
            return;
        };
        drop(stop);

        // A second panic would abort the process, and hide the first.
        assert!(
            thread.join().is_ok() || thread::panicking(),
            "publishing failed"
        );
    }
}

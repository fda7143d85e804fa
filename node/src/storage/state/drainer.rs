//! The thread that writes buffered rows into the database, so that verdicts do not wait for that.

use std::{
    io,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError, SyncSender},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use arc_swap::ArcSwap;

use super::StateDb;

/// Rows wait no longer than this, because a scan reads all buffered rows of its table.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct Drainer(Option<(SyncSender<()>, JoinHandle<()>)>);

impl Drainer {
    pub(super) fn start(state: Arc<ArcSwap<StateDb>>) -> io::Result<Self> {
        let (wake, woken) = mpsc::sync_channel(1);
        let serve = move || {
            loop {
                match woken.recv_timeout(WAIT_MAX) {
                    Err(RecvTimeoutError::Disconnected) => return,
                    Ok(()) if !state.load().is_buffer_due() => (),
                    // After a failure, the next apply drains the buffer itself, and stops the node.
                    _ => drop(state.load_full().drain_buffer()),
                }
            }
        };
        let thread = thread::Builder::new()
            .name("drain".to_owned())
            .spawn(serve)?;
        Ok(Self(Some((wake, thread))))
    }

    pub(super) fn wake(&self) {
        if let Some((wake, _)) = &self.0 {
            // A full channel wakes it too.
            let _ = wake.try_send(());
        }
    }
}

impl Drop for Drainer {
    /// Waits for the thread, which would keep the database open.
    fn drop(&mut self) {
        if let Some((wake, thread)) = self.0.take() {
            drop(wake);
            drop(thread.join());
        }
    }
}

//! Writes and syncs a small file now and then, so that a disk that hangs shows on an idle node too.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const FILE: &str = "disk-probe";
const INTERVAL: Duration = Duration::from_secs(2);

/// What the probe knows of the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiskState {
    /// The last write succeeded.
    Idle,
    /// A write began this long ago.
    Syncing(Duration),
    /// The last write failed.
    Failed(String),
}

/// The probe of one data directory. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct DiskProbe(Arc<Mutex<ProbeState>>);

#[derive(Debug, Default)]
struct ProbeState {
    begun: Option<Instant>,
    error: Option<String>,
}

impl DiskProbe {
    /// Never returns.
    pub(crate) async fn run(self, data_dir: PathBuf) {
        loop {
            self.0.lock().begun = Some(Instant::now());
            let path = data_dir.join(FILE);
            let written = tokio::task::spawn_blocking(move || write(&path))
                .await
                .unwrap_or_else(|error| Err(error.into()));
            *self.0.lock() = ProbeState {
                begun: None,
                error: written.err().map(|error| error.to_string()),
            };

            tokio::time::sleep(INTERVAL).await;
        }
    }

    pub(crate) fn state(&self) -> DiskState {
        match &*self.0.lock() {
            ProbeState {
                error: Some(error), ..
            } => DiskState::Failed(error.clone()),
            ProbeState {
                begun: Some(begun), ..
            } => DiskState::Syncing(begun.elapsed()),
            ProbeState { .. } => DiskState::Idle,
        }
    }
}

/// Overwrites in place, so that it needs no free space after the first time.
fn write(path: &Path) -> io::Result<()> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    file.write_all_at(b"The node rewrites this file to test its disk.\n", 0)?;
    file.sync_data()
}

//! When the cluster was last backed up. The node that is told stores the time, and the others copy
//! it from that node's status.

use parking_lot::Mutex;
use proofline_proto::durable;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

/// The time of the last backup. Clones share it.
#[derive(Clone, Debug)]
pub struct LastBackup {
    unix_ns: Arc<AtomicU64>,
    /// Locked during a write.
    file: Arc<Mutex<PathBuf>>,
}

impl LastBackup {
    /// An unreadable file counts as no backup, which raises the alert.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join("last-backup");
        let stored = fs::read_to_string(&file)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        Self {
            unix_ns: Arc::new(AtomicU64::new(stored.unwrap_or(0))),
            file: Arc::new(Mutex::new(file)),
        }
    }

    /// Returns 0 if no backup is known.
    pub(crate) fn unix_ns(&self) -> u64 {
        self.unix_ns.load(Ordering::Relaxed)
    }

    /// Stores a time. Blocks on disk I/O.
    pub(crate) fn set(&self, unix_ns: u64) -> io::Result<()> {
        let file = self.file.lock();
        if unix_ns != self.unix_ns() {
            durable::replace(&file, format!("{unix_ns}\n").as_bytes())?;
            self.unix_ns.store(unix_ns, Ordering::Relaxed);
        }
        Ok(())
    }
}

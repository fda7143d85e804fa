//! When the cluster was last backed up, and with what. The node that is told stores it, and the others
//! copy it from that node's status.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proofline_proto::v1::BackupContent;
use proofline_util::durable;

/// A finished run. Of two reports of one run, the one that knows its content is the greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BackupRun {
    /// 0 if no backup is known.
    pub(crate) unix_ns: u64,
    pub(crate) content: BackupContent,
}

/// The last backup. Clones share it.
#[derive(Clone, Debug)]
pub struct LastBackup {
    run: Arc<Mutex<BackupRun>>,
    /// Locked during a write.
    file: Arc<Mutex<PathBuf>>,
}

impl LastBackup {
    /// An unreadable file counts as no backup, which raises the alert.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join("last-backup");
        let stored = fs::read_to_string(&file).ok().and_then(|text| {
            let mut words = text.split_whitespace();
            let unix_ns = words.next()?.parse().ok()?;

            // Releases up to 0.6.0 wrote only the time.
            let content = words.next().and_then(BackupContent::from_str_name);
            let content = content.unwrap_or(BackupContent::Unspecified);
            Some(BackupRun { unix_ns, content })
        });
        Self {
            run: Arc::new(Mutex::new(stored.unwrap_or_default())),
            file: Arc::new(Mutex::new(file)),
        }
    }

    pub(crate) fn get(&self) -> BackupRun {
        *self.run.lock()
    }

    /// Stores a run. Blocks on disk I/O.
    pub(crate) fn set(&self, run: BackupRun) -> io::Result<()> {
        let file = self.file.lock();
        if run != self.get() {
            let text = format!("{} {}\n", run.unix_ns, run.content.as_str_name());
            durable::replace(&file, text.as_bytes())?;
            *self.run.lock() = run;
        }
        Ok(())
    }
}

//! How far each backup has reached, so that a check notices one that has become shorter. The node
//! that is told stores it, and the others copy it from that node's status.

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use proofline_proto::v1::BackupRecord;
use proofline_util::durable;
use tokio::sync::watch;

const RECORDS_MAX: usize = 16;

/// The records of the backups that reach furthest. Clones share them.
#[derive(Clone, Debug)]
pub struct BackupRecords {
    records: watch::Sender<Vec<BackupRecord>>,
    /// Locked during a write.
    file: Arc<Mutex<PathBuf>>,
}

impl BackupRecords {
    /// An unreadable file is replaced from the other members, or by the next backup. A check that
    /// finds no record says so.
    pub(crate) fn open(data_dir: &Path) -> Self {
        let file = data_dir.join("backup-sizes");
        let records = read(&file).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = %file.display(), "cannot read the sizes of backups");
            }
            Vec::new()
        });

        Self {
            records: watch::Sender::new(records),
            file: Arc::new(Mutex::new(file)),
        }
    }

    pub(crate) fn all(&self) -> Vec<BackupRecord> {
        self.records.borrow().clone()
    }

    /// Keeps the larger size of each backup. Blocks on disk I/O.
    pub(crate) fn merge(&self, others: impl IntoIterator<Item = BackupRecord>) -> io::Result<()> {
        let file = self.file.lock();

        let mut merged = self.all();
        merged.extend(others);
        merged.sort_by_key(|it| (Reverse(it.size), it.backup_id, Reverse(it.address_digest)));

        // A copy that is continued elsewhere has the same id, and is a backup of its own. A node of
        // an earlier release repeats a record without its address.
        let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
        merged.retain(|record| {
            let is_new_id = ids.insert(record.backup_id);
            match record.address_digest {
                0 => is_new_id,
                address => addresses.insert(address),
            }
        });
        merged.truncate(RECORDS_MAX);

        if merged != self.all() {
            let line =
                |it: &BackupRecord| format!("{} {} {}\n", it.backup_id, it.size, it.address_digest);
            let text: String = merged.iter().map(line).collect();
            durable::replace(&file, text.as_bytes())?;
            self.records.send_replace(merged);
        }
        Ok(())
    }
}

fn read(file: &Path) -> io::Result<Vec<BackupRecord>> {
    let parse = |line: &str| {
        let mut numbers = line.split(' ').map(|number| number.parse().ok());
        Some(BackupRecord {
            backup_id: numbers.next()??,
            size: numbers.next()??,
            // Release 0.5.0 wrote none.
            address_digest: numbers.next().unwrap_or(Some(0))?,
        })
    };

    let records: Option<_> = fs::read_to_string(file)?.lines().map(parse).collect();
    records.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

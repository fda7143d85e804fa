//! Resumable snapshot transfer: keeps the SST files that arrived complete, so that a retry does not
//! resend them, even after a restart.
//!
//! Each is a hard link `arriving/<name>-<size>.<digest>`, made after the file was checked and
//! fsynced.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use proofline_proto::peer::FileHeader;

/// The files of unfinished transfers. Clones share them.
#[derive(Clone, Debug)]
pub struct ReceivedFiles {
    root: PathBuf,
    steps: Arc<AtomicU64>,
}

fn stem(header: &FileHeader) -> String {
    format!("{}-{}", header.name, header.size_bytes)
}

impl ReceivedFiles {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            root,
            steps: Arc::default(),
        }
    }

    /// The caller has checked that the name is that of a snapshot's file.
    fn path(&self, header: &FileHeader) -> PathBuf {
        self.root
            .join(format!("{}.{}", stem(header), hex::encode(&header.digest)))
    }

    /// Increments the progress counter that the sender polls.
    pub(crate) fn step(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    pub(crate) fn keep(&self, file: &Path, header: &FileHeader) -> io::Result<()> {
        fs::create_dir_all(&self.root)?;
        fs::hard_link(file, self.path(header)).or_else(|error| {
            if error.kind() == io::ErrorKind::AlreadyExists {
                Ok(())
            } else {
                Err(error)
            }
        })
    }

    pub(crate) fn link(&self, header: &FileHeader, to: &Path) -> io::Result<()> {
        fs::hard_link(self.path(header), to)
    }

    /// Removes the files that are not in `coming`, and returns the digests of the rest.
    pub(crate) fn retain_and_list(&self, coming: &[FileHeader]) -> Vec<Vec<u8>> {
        let wanted: BTreeSet<String> = coming.iter().map(stem).collect();
        let digest = |file: fs::DirEntry| {
            let name = file.file_name().into_string().ok()?;
            let digest = name
                .rsplit_once('.')
                .filter(|(stem, _)| wanted.contains(*stem))
                .and_then(|(_, digest)| hex::decode(digest).ok());
            if digest.is_none() {
                drop(fs::remove_file(file.path()));
            }
            digest
        };
        fs::read_dir(&self.root)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(digest)
            .collect()
    }

    /// Forgets all files. What cannot be removed now goes with the next transfer.
    pub(crate) fn clear(&self) {
        drop(fs::remove_dir_all(&self.root));
    }
}

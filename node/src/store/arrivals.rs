//! Table files that arrived whole in a transfer which has not finished. The next attempt does not send them again, also after a restart.
//!
//! Each is a hard link `arriving/<name>-<size>.<digest>`, made after the file was checked and fsynced.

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
pub struct Arrivals {
    root: PathBuf,
    steps: Arc<AtomicU64>,
}

fn stem(of: &FileHeader) -> String {
    format!("{}-{}", of.name, of.size_bytes)
}

impl Arrivals {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, steps: Arc::default() }
    }

    /// The caller has checked that the name is that of a snapshot's file.
    fn path(&self, of: &FileHeader) -> PathBuf {
        self.root.join(format!("{}.{}", stem(of), hex::encode(&of.digest)))
    }

    /// Counts a piece of work, for the sender to see.
    pub(crate) fn step(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }

    pub(crate) fn keep(&self, file: &Path, of: &FileHeader) -> io::Result<()> {
        fs::create_dir_all(&self.root)?;
        fs::hard_link(file, self.path(of)).or_else(|error| if error.kind() == io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) })
    }

    pub(crate) fn link(&self, of: &FileHeader, to: &Path) -> io::Result<()> {
        fs::hard_link(self.path(of), to)
    }

    /// Removes the files that are not among those to come, and returns the digests of the others.
    pub(crate) fn among(&self, coming: &[FileHeader]) -> Vec<Vec<u8>> {
        let wanted: BTreeSet<String> = coming.iter().map(stem).collect();
        let digest = |file: fs::DirEntry| {
            let name = file.file_name().into_string().ok()?;
            let digest = name.rsplit_once('.').filter(|(stem, _)| wanted.contains(*stem)).and_then(|(_, digest)| hex::decode(digest).ok());
            if digest.is_none() {
                drop(fs::remove_file(file.path()));
            }
            digest
        };
        fs::read_dir(&self.root).into_iter().flatten().flatten().filter_map(digest).collect()
    }

    /// Forgets all files. What cannot be removed now goes with the next transfer.
    pub(crate) fn clear(&self) {
        drop(fs::remove_dir_all(&self.root));
    }
}

//! The files of an index: private to the account, and written by one process.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError},
    io,
    os::unix::fs::{
        DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
    },
    path::{Path, PathBuf},
};

/// Consoles that can share a directory. Each has its own index.
const SLOTS: usize = 16;
/// The database, and what SQLite keeps beside it.
const EXTENSIONS: [&str; 3] = ["sqlite", "sqlite-wal", "sqlite-shm"];

/// The exclusive right to write an index.
pub(crate) struct IndexFile {
    pub(crate) path: PathBuf,
    lock: File,
}

impl IndexFile {
    /// Takes the first index in a directory that no other process holds, and creates it if
    /// necessary.
    pub(crate) fn claim(directory: &Path) -> io::Result<Self> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        for slot in 1..=SLOTS {
            let path = directory.join(format!("index-{slot}.sqlite"));
            let lock = private(&path.with_extension("lock"))?;
            match lock.try_lock() {
                Ok(()) => return private(&path).map(|_| Self { path, lock }),
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Err(io::Error::other(format!("{SLOTS} other consoles use it")))
    }

    /// Replaces the database with an empty file. Nothing may have it open. A crash leaves the old
    /// database, perhaps damaged, or none.
    pub(crate) fn empty(&self) -> io::Result<()> {
        for extension in EXTENSIONS.into_iter().rev() {
            match fs::remove_file(self.path.with_extension(extension)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        private(&self.path).map(drop)
    }

    /// Identifies the files that are on disk now, or returns `None` if one is gone.
    pub(crate) fn inodes(&self) -> Option<Vec<u64>> {
        let inode = |extension| {
            Some(
                fs::metadata(self.path.with_extension(extension))
                    .ok()?
                    .ino(),
            )
        };
        (inode("lock")? == self.lock.metadata().ok()?.ino())
            .then(|| EXTENSIONS.into_iter().map(inode).collect())?
    }
}

/// SQLite gives its other files the mode of the database.
fn private(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    Ok(file)
}

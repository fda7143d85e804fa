//! Advisory file locks.

use std::{
    fs::{File, TryLockError},
    io,
    path::Path,
};

/// A file lock, released on drop. It is unlocked explicitly, because a child process that is being
/// spawned briefly shares the open file and would keep the lock.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Blocks until the lock is acquired.
    pub fn acquire(path: &Path) -> io::Result<Self> {
        let file = open(path)?;
        file.lock()?;
        Ok(Self(file))
    }

    /// Acquires the lock without blocking.
    pub fn try_acquire(path: &Path) -> Result<Self, TryLockError> {
        let file = open(path).map_err(TryLockError::Error)?;
        file.try_lock()?;
        Ok(Self(file))
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // If this fails, the lock is released with the last handle.
        let _ = self.0.unlock();
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn spawning_child_does_not_keep_the_lock() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let locked = FileLock::try_acquire(&path).unwrap();
        // Simulates a child between fork and exec: another handle to the same open file.
        let inherited = locked.0.try_clone().unwrap();
        assert!(matches!(
            FileLock::try_acquire(&path),
            Err(TryLockError::WouldBlock)
        ));
        drop(locked);
        drop(FileLock::try_acquire(&path).unwrap());
        drop(inherited);
        assert!(Command::new("true").status().unwrap().success());
    }
}

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use proofline_util::durable;

use super::StoreError;

/// A reference-counted directory. Once retired, it is removed when the last holder drops it, so
/// that readers and transfers in progress keep their files.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    retired: AtomicBool,
}

impl Directory {
    /// Wraps a directory that stays until it is retired.
    pub(super) fn persistent(path: PathBuf) -> Self {
        Self {
            path,
            retired: AtomicBool::new(false),
        }
    }

    /// Wraps a directory that is removed with its last holder, unless `keep` is called.
    pub(super) fn temporary(path: PathBuf) -> Self {
        Self {
            path,
            retired: AtomicBool::new(true),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn keep(&self) {
        self.retired.store(false, Ordering::Release);
    }

    pub(super) fn retire(&self) {
        self.retired.store(true, Ordering::Release);
    }

    pub(super) fn create(&self) -> Result<(), StoreError> {
        durable::create_directory(&self.path).map_err(|source| self.failed("creating", source))
    }

    /// On return: all files in the directory, and their names, are durable. Tables were fsynced
    /// when they were written, and never change.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        durable::sync_files(&self.path, |file| !is_table(file))
            .map_err(|source| self.failed("syncing", source))
    }

    fn failed(&self, action: &'static str, source: std::io::Error) -> StoreError {
        StoreError::File {
            action,
            path: self.path.clone(),
            source,
        }
    }
}

pub(super) fn is_table(name: impl AsRef<Path>) -> bool {
    name.as_ref()
        .extension()
        .is_some_and(|extension| extension == "sst")
}

/// Files that the last holder removes inline. Larger directories go to another thread, since the
/// last holder may be the apply thread.
const INLINE_REMOVAL_MAX: usize = 128;

impl Drop for Directory {
    fn drop(&mut self) {
        if !self.retired.load(Ordering::Acquire) || !self.path.exists() {
            return;
        }
        let path = self.path.clone();
        let remove = move || {
            if let Err(error) = fs::remove_dir_all(&path) {
                tracing::warn!(path = %path.display(), %error, "an unused directory remains until the next start");
            }
        };
        if fs::read_dir(&self.path).is_ok_and(|mut files| files.nth(INLINE_REMOVAL_MAX).is_some()) {
            drop(
                std::thread::Builder::new()
                    .name("remove".to_owned())
                    .spawn(remove),
            );
        } else {
            remove();
        }
    }
}

//! Which directories are in use.
//!
//! One small file names the database and the newest snapshot. It is replaced by a rename, so a
//! crash leaves the old pair or the new pair, and never a database with the wrong snapshot beside
//! it.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use proofline_util::durable;
use serde::{Deserialize, Serialize};

use super::StoreError;

/// The content of `CURRENT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StatePointer {
    pub(super) database: u64,
    pub(super) snapshot: Option<u64>,
    /// The state's apply version, if above 1. A release that knows only version 1 rejects a pointer
    /// with this field, so it cannot apply old rules to a newer log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) apply_version: Option<u32>,
}

/// Returns whether a state was opened below `root` before.
pub(super) fn exists(root: &Path) -> bool {
    file(root).exists()
}

impl StatePointer {
    /// The pointer of a new state.
    const FIRST: Self = Self {
        database: 1,
        snapshot: None,
        apply_version: None,
    };

    /// Reads the pointer. A state whose first open never completed starts afresh.
    pub(super) fn read(root: &Path) -> Result<Self, StoreError> {
        let path = file(root);
        match fs::read(&path) {
            Ok(bytes) => {
                serde_json::from_slice(&bytes).map_err(|error| StoreError::PointerDamaged {
                    path,
                    reason: error.to_string(),
                })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::first(root),
            Err(source) => Err(StoreError::File {
                action: "reading",
                path,
                source,
            }),
        }
    }

    /// The pointer is written once the first database is open. Any other directory here was named
    /// by a pointer that is now lost, and must not be treated as garbage.
    fn first(root: &Path) -> Result<Self, StoreError> {
        let first = Self::FIRST.database_path(root);
        for entry in fs::read_dir(root).map_err(StoreError::file("reading", root))? {
            let path = entry.map_err(StoreError::file("reading", root))?.path();
            if path.is_dir() && path != first {
                return Err(StoreError::PointerDamaged {
                    path: file(root),
                    reason: format!("missing, but {} is there", path.display()),
                });
            }
        }
        Ok(Self::FIRST)
    }

    /// Replaces the pointer.
    ///
    /// On return: the next start opens these directories. A crash before leaves the former ones.
    pub(super) fn write(&self, root: &Path) -> Result<(), StoreError> {
        let path = file(root);
        let written = serde_json::to_vec(self)
            .map_err(io::Error::from)
            .and_then(|bytes| durable::replace(&path, &bytes));
        written.map_err(StoreError::file("writing", &path))
    }

    pub(super) fn database_path(&self, root: &Path) -> PathBuf {
        Self::database_name(root, self.database)
    }

    pub(super) fn database_name(root: &Path, number: u64) -> PathBuf {
        root.join(format!("db-{number}"))
    }

    pub(super) fn snapshot_name(root: &Path, number: u64) -> PathBuf {
        root.join(format!("snapshot-{number}"))
    }

    fn names(&self, root: &Path, path: &Path) -> bool {
        path == file(root)
            || path == self.database_path(root)
            || self
                .snapshot
                .is_some_and(|number| path == Self::snapshot_name(root, number))
    }
}

/// Numbers for new directories, never used twice.
#[derive(Debug)]
pub(super) struct DirectoryCounter(AtomicU64);

impl DirectoryCounter {
    /// Removes everything that `pointer` does not name, and continues after its numbers.
    pub(super) fn clean(root: &Path, pointer: &StatePointer) -> Result<Self, StoreError> {
        let failed = StoreError::file("cleaning", root);
        for entry in fs::read_dir(root).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if pointer.names(root, &path) {
                continue;
            }
            tracing::info!(path = %path.display(), "removing what interrupted work left behind");
            if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            }
            .map_err(failed)?;
        }
        Ok(Self(AtomicU64::new(
            pointer.database.max(pointer.snapshot.unwrap_or(0)),
        )))
    }

    pub(super) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed).saturating_add(1)
    }
}

fn file(root: &Path) -> PathBuf {
    root.join("CURRENT")
}

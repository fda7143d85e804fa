//! The data directory of one node: its layout and its owner.
//!
//! ```text
//! identity      origin and node id, written once, before anything else
//! journal/      the Raft log
//! high-water    what the Raft log must at least hold
//! state/        the replicated state and its snapshots
//! arriving/     files of a snapshot whose transfer has not finished: may be removed
//! logs/N        the last state of each log that ended here: may be moved away
//! log-keys/     the keys of successor logs
//! signed-tree   the greatest tree that this node cosigned
//! history       whose cosignatures it trusts, and which entries of a snapshot it has yet to check
//! contradiction why this node ended because it contradicts the others, if it did
//! payloads/     what the log does not hold, sealed, and the keys to it: of this node alone
//! certificates/ renewed certificates, for the holders of their keys: may be removed, and does not identify the directory
//! ```
//! Invariant: a directory that holds a Raft log or a state also holds the identity of the node that
//! made them. A directory of another cluster or another node is refused, because a node that votes
//! with the log of another one breaks consensus.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_util::durable;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::failure::damage::REPLACE;

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeIdentity {
    /// Name of the log, the same on every node of the cluster.
    pub origin: String,
    /// Raft id of this node; never used again once its directory is wiped.
    pub node_id: u64,
}

/// A data directory that belongs to this node, and that no other process uses. Clones share the
/// lock.
#[derive(Clone, Debug)]
pub struct DataDir {
    root: PathBuf,
    identity: NodeIdentity,
    _lock: Arc<DataDirLock>,
}

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
pub enum DataDirError {
    /// It belongs to another node or cluster.
    #[error(
        "{path} belongs to node {} of {:?}, but this node is {} of {:?}; point --data-dir at this \
         node's own directory",
        found.node_id, found.origin, expected.node_id, expected.origin
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// Its owner.
        found: NodeIdentity,
        /// This node.
        expected: NodeIdentity,
    },
    /// The identity file cannot be read as one.
    #[error("{path} is damaged ({reason}); {REPLACE}")]
    Damaged {
        /// The identity file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// There is data, but no identity file.
    #[error("{path} has data but no identity; {REPLACE}")]
    Unidentified {
        /// The directory.
        path: PathBuf,
    },
    /// Another process uses it.
    #[error("{path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error(
        "cannot use the data directory {path}: {source}{}",
        permission_hint(source)
    )]
    File {
        /// The directory.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

impl DataDirError {
    /// Returns the conversion of an I/O error at `path`.
    pub(crate) fn file(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::File {
            path: path.to_owned(),
            source,
        }
    }
}

/// Returns a hint for a permission error, which is probably not a failing disk, though only a
/// person can tell.
fn permission_hint(source: &io::Error) -> &'static str {
    match source.kind() {
        io::ErrorKind::PermissionDenied => {
            "; the disk may be fine: check that the directory belongs to the user of this node"
        }
        _ => "",
    }
}

impl DataDir {
    /// Opens the directory of `identity`, or initialises an empty directory for it.
    ///
    /// On return: the identity is durable. A crash inside leaves an empty directory or a finished
    /// one.
    ///
    /// # Errors
    /// [`DataDirError`] when the directory is foreign, damaged or not accessible.
    pub fn open(root: &Path, identity: NodeIdentity) -> Result<Self, DataDirError> {
        let failed = DataDirError::file(root);
        fs::create_dir_all(root).map_err(failed)?;
        match fs::read(identity_file(root)) {
            Ok(bytes) => check(root, &identity, &bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => claim(root, &identity)?,
            Err(error) => return Err(failed(error)),
        }
        let dir = Self {
            root: root.to_owned(),
            identity,
            _lock: lock(root)?,
        };
        durable::create_directory(&dir.raft_log()).map_err(failed)?;
        durable::create_directory(&dir.state()).map_err(failed)?;
        durable::create_directory(&dir.payloads()).map_err(failed)?;
        Ok(dir)
    }

    /// Opens the directory of any node of a ledger.
    pub(crate) fn open_any(root: &Path, origin: &str) -> Result<Self, DataDirError> {
        let path = identity_file(root);
        let bytes = fs::read(&path).map_err(DataDirError::file(root))?;
        let found: NodeIdentity =
            serde_json::from_slice(&bytes).map_err(|error| DataDirError::Damaged {
                path,
                reason: error.to_string(),
            })?;
        Self::open(
            root,
            NodeIdentity {
                origin: origin.to_owned(),
                ..found
            },
        )
    }

    /// Returns whether a directory was initialised for some node.
    ///
    /// # Errors
    /// [`DataDirError::Unidentified`] when it holds data but no identity file.
    pub fn is_initialised(root: &Path) -> Result<bool, DataDirError> {
        match identity_file(root).exists() {
            true => Ok(true),
            false if holds_data(root) => Err(DataDirError::Unidentified {
                path: root.to_owned(),
            }),
            false => Ok(false),
        }
    }

    /// Returns the directory itself.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns who owns the directory.
    pub fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    /// Returns the directory of the Raft log.
    pub fn raft_log(&self) -> PathBuf {
        self.root.join("journal")
    }

    /// Returns the high-water file of the Raft log.
    pub fn high_water(&self) -> PathBuf {
        self.root.join("high-water")
    }

    /// Returns the directory of the replicated state and its snapshots.
    pub fn state(&self) -> PathBuf {
        self.root.join("state")
    }
}

impl DataDir {
    /// Returns the directory of ended logs. It exists once a log has ended.
    pub fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// Returns the directory of payloads and their keys.
    pub fn payloads(&self) -> PathBuf {
        self.root.join("payloads")
    }
}

fn identity_file(root: &Path) -> PathBuf {
    root.join("identity")
}

fn holds_data(root: &Path) -> bool {
    ["journal", "high-water", "state", "payloads", "signed-tree"]
        .iter()
        .any(|name| root.join(name).exists())
}

fn check(root: &Path, expected: &NodeIdentity, bytes: &[u8]) -> Result<(), DataDirError> {
    let found: NodeIdentity =
        serde_json::from_slice(bytes).map_err(|error| DataDirError::Damaged {
            path: identity_file(root),
            reason: error.to_string(),
        })?;
    if found == *expected {
        return Ok(());
    }
    Err(DataDirError::Foreign {
        path: root.to_owned(),
        found,
        expected: expected.clone(),
    })
}

/// On return: the directory belongs to `identity`. A crash inside leaves it empty.
fn claim(root: &Path, identity: &NodeIdentity) -> Result<(), DataDirError> {
    if holds_data(root) {
        return Err(DataDirError::Unidentified {
            path: root.to_owned(),
        });
    }
    let failed = DataDirError::file(root);
    let bytes = serde_json::to_vec(identity).map_err(|error| failed(error.into()))?;
    durable::replace(&identity_file(root), &bytes).map_err(failed)
}

/// The lock on the identity file. It is released explicitly, because a child process being spawned
/// briefly has the file open too.
#[derive(Debug)]
struct DataDirLock(File);

impl Drop for DataDirLock {
    fn drop(&mut self) {
        // If this fails, the lock is released with the last handle.
        let _ = self.0.unlock();
    }
}

/// Locks the directory until the returned file is closed, however the process exits.
fn lock(root: &Path) -> Result<Arc<DataDirLock>, DataDirError> {
    let failed = DataDirError::file(root);
    let file = File::open(identity_file(root)).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(Arc::new(DataDirLock(file))),
        Err(TryLockError::WouldBlock) => Err(DataDirError::InUse {
            path: root.to_owned(),
        }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(origin: &str, node_id: u64) -> NodeIdentity {
        NodeIdentity {
            origin: origin.to_owned(),
            node_id,
        }
    }

    #[test]
    fn directory_keeps_its_owner() {
        let root = tempfile::tempdir().unwrap();
        DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
        DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
    }

    #[test]
    fn foreign_directory_is_refused() {
        for other in [
            identity("example.org/other", 1),
            identity("example.org/log", 2),
        ] {
            let root = tempfile::tempdir().unwrap();
            DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
            let error = DataDir::open(root.path(), other).unwrap_err();
            assert!(matches!(error, DataDirError::Foreign { .. }), "{error}");
        }
    }

    #[test]
    fn directory_serves_one_process_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let first = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
        let error = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap_err();
        assert!(matches!(error, DataDirError::InUse { .. }), "{error}");
        drop(first);
        DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
    }

    #[test]
    fn data_without_an_identity_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
        assert!(DataDir::is_initialised(root.path()).unwrap());
        fs::remove_file(identity_file(root.path())).unwrap();
        drop(dir);
        let error = DataDir::is_initialised(root.path()).unwrap_err();
        assert!(
            matches!(error, DataDirError::Unidentified { .. }),
            "a node that is started is told so: {error}"
        );
        assert!(!DataDir::is_initialised(&root.path().join("nothing")).unwrap());
        let error = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap_err();
        assert!(
            matches!(error, DataDirError::Unidentified { .. }),
            "{error}"
        );
    }

    #[test]
    fn damaged_identity_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap();
        fs::write(identity_file(root.path()), b"{\"origin\":").unwrap();
        drop(dir);
        let error = DataDir::open(root.path(), identity("example.org/log", 1)).unwrap_err();
        assert!(matches!(error, DataDirError::Damaged { .. }), "{error}");
    }
}

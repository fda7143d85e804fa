//! The largest tree head that this node ever signed, persisted before any signature leaves.
//!
//! A node that forgot what it signed could sign a fork. So the file is written first, and a file
//! that cannot be read ends the node instead of starting from nothing.
//!
//! The record is padded to one sector and overwritten in place, which takes one sync.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use proofline_ledger::{Hash, LogHash, TreeHash as _, TreeSize};
use proofline_util::durable;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::failure::damage::REPLACE;

/// A disk writes this much whole or not at all.
const SECTOR_BYTES: usize = 512;

/// A size and the root that was signed for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SignedTree {
    /// Entries covered.
    pub size: TreeSize,
    /// Root of the log tree at that size.
    pub root: Hash,
}

/// Why the file cannot be used.
#[derive(Debug, Error)]
pub enum SignedTreeError {
    /// The file is corrupt.
    #[error("{path} is damaged, and with it the record of what this node signed; {REPLACE}")]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// It is not there, though the node was initialised with one.
    #[error("{path} is missing, and with it the record of what this node signed; {REPLACE}")]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("cannot use {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedTreeRecord {
    size: u64,
    root: String,
    check: String,
}

impl SignedTreeRecord {
    fn from_tree(tree: SignedTree) -> Self {
        let root = hex::encode(tree.root.0);
        Self {
            check: check(tree.size.0, &root),
            size: tree.size.0,
            root,
        }
    }
}

fn check(size: u64, root: &str) -> String {
    blake3::hash(format!("{size}\n{root}").as_bytes())
        .to_hex()
        .to_string()
}

/// The file.
#[derive(Debug)]
pub struct SignedTreeFile {
    path: PathBuf,
    newest: SignedTree,
}

impl SignedTreeFile {
    /// Makes the file of a node that never signed; one that is there stays.
    ///
    /// # Errors
    /// [`SignedTreeError::File`] when the disk failed.
    pub fn create(path: &Path) -> Result<(), SignedTreeError> {
        if path.exists() {
            return Ok(());
        }
        let newest = SignedTree {
            size: TreeSize(0),
            root: LogHash::empty(),
        };
        Self {
            path: path.to_owned(),
            newest,
        }
        .advance(newest)
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`SignedTreeError`] when it is damaged or not accessible.
    pub fn open(path: &Path) -> Result<Self, SignedTreeError> {
        let newest = match fs::read(path) {
            Ok(bytes) => parse(&bytes).ok_or_else(|| SignedTreeError::Damaged {
                path: path.to_owned(),
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(SignedTreeError::Missing {
                    path: path.to_owned(),
                });
            }
            Err(source) => {
                return Err(SignedTreeError::File {
                    path: path.to_owned(),
                    source,
                });
            }
        };
        Ok(Self {
            path: path.to_owned(),
            newest,
        })
    }

    /// Returns what was signed last.
    pub fn newest(&self) -> SignedTree {
        self.newest
    }

    /// Records that `tree` is about to be signed.
    ///
    /// On return: the record is durable. A crash inside leaves the previous record, and nothing was
    /// signed yet.
    ///
    /// # Errors
    /// [`SignedTreeError::File`] when the disk failed.
    pub fn advance(&mut self, tree: SignedTree) -> Result<(), SignedTreeError> {
        let failed = |source| SignedTreeError::File {
            path: self.path.clone(),
            source,
        };
        let mut bytes = serde_json::to_vec(&SignedTreeRecord::from_tree(tree))
            .map_err(|error| failed(error.into()))?;
        bytes.resize(SECTOR_BYTES, b' ');

        write_sector(&self.path, &bytes).map_err(failed)?;
        self.newest = tree;
        Ok(())
    }
}

/// Replaces a file that is missing, or that has the unpadded record of an earlier release.
fn write_sector(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if !fs::metadata(path).is_ok_and(|file| file.len() == bytes.len() as u64) {
        return durable::replace(path, bytes);
    }

    let file = File::options().write(true).open(path)?;
    file.write_all_at(bytes, 0)?;
    file.sync_data()
}

fn parse(bytes: &[u8]) -> Option<SignedTree> {
    let record: SignedTreeRecord = serde_json::from_slice(bytes).ok()?;
    let root = Hash::from_slice(&hex::decode(&record.root).ok()?)?;
    (record.check == check(record.size, &record.root)).then_some(SignedTree {
        size: TreeSize(record.size),
        root,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_tree_survives_reopening() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("signed-tree");
        assert!(matches!(
            SignedTreeFile::open(&path),
            Err(SignedTreeError::Missing { .. })
        ));
        SignedTreeFile::create(&path).unwrap();
        let mut file = SignedTreeFile::open(&path).unwrap();
        assert_eq!(file.newest().size, TreeSize(0));
        let tree = SignedTree {
            size: TreeSize(7),
            root: Hash([9; 32]),
        };
        file.advance(tree).unwrap();
        SignedTreeFile::create(&path).unwrap();
        assert_eq!(SignedTreeFile::open(&path).unwrap().newest(), tree);
    }

    #[test]
    fn unpadded_record_of_earlier_releases_continues() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("signed-tree");
        let tree = |size| SignedTree {
            size: TreeSize(size),
            root: Hash([9; 32]),
        };
        fs::write(
            &path,
            serde_json::to_vec(&SignedTreeRecord::from_tree(tree(7))).unwrap(),
        )
        .unwrap();

        let mut file = SignedTreeFile::open(&path).unwrap();
        assert_eq!(file.newest(), tree(7));
        for size in [8, 10, u64::MAX] {
            file.advance(tree(size)).unwrap();
            assert_eq!(SignedTreeFile::open(&path).unwrap().newest(), tree(size));
        }
    }

    #[test]
    fn any_altered_byte_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("signed-tree");
        SignedTreeFile::create(&path).unwrap();
        SignedTreeFile::open(&path)
            .unwrap()
            .advance(SignedTree {
                size: TreeSize(7),
                root: Hash([9; 32]),
            })
            .unwrap();
        let good = fs::read(&path).unwrap();
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            fs::write(&path, bad).unwrap();
            assert!(
                matches!(
                    SignedTreeFile::open(&path),
                    Err(SignedTreeError::Damaged { .. })
                ),
                "byte {at}"
            );
        }
    }
}

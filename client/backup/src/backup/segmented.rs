//! Backups in segments, in a bucket or a directory. [`proofline_backup`] has their format.

mod check;
mod export;
mod fetch;
mod update;

use std::{io, ops::Range, path::PathBuf};

use proofline_backup::{Manifest, Manifests, Objects, Segment};
use proofline_proto::v1;
use proofline_verifier::{Frontier, LogHash, TreeHash as _, TreeHead};

pub(super) use self::{check::check, export::export, update::update};
use super::{
    BackupError,
    signatures::{PageCursor, SignatureChecker},
};
use crate::TileArchiveError;

/// Returns the manifest of the last run; `None` if none has finished.
pub(super) fn newest(objects: &dyn Objects) -> Result<Option<Manifest>, BackupError> {
    let manifests = Manifests::read(objects).map_err(BackupError::storage)?;
    manifests.newest(objects).map_err(BackupError::storage)
}

impl BackupError {
    /// The message of a storage's error names the object and the address.
    pub(super) fn storage(source: io::Error) -> Self {
        Self::Archive(TileArchiveError::File {
            path: PathBuf::from("the backup"),
            source,
        })
    }
}

/// Verifies the segments of one log in order: the signatures and facts, and the tree.
#[derive(Clone)]
struct LogChecker {
    signatures: SignatureChecker,
    tree: Frontier<LogHash>,
}

impl LogChecker {
    fn for_log(log: u32) -> Self {
        Self {
            signatures: SignatureChecker::for_log(log),
            tree: Frontier::default(),
        }
    }

    /// Returns the index of the next entry.
    fn next(&self) -> u64 {
        self.signatures.next
    }

    /// Returns the indexes of the segment's entries.
    fn take(&mut self, segment: &Segment) -> Result<Range<u64>, BackupError> {
        let first = self.next();
        let mut rest = PageCursor::over(&segment.statements, &segment.facts);
        for entry in &segment.entries {
            let index = self.next();
            self.tree.push(LogHash::leaf(entry));
            self.signatures
                .check(entry.clone(), &mut rest)
                .map_err(|problem| BackupError::Wrong { index, problem })?;
        }

        if rest.is_used_up() {
            Ok(first..self.next())
        } else {
            Err(BackupError::Wrong {
                index: self.next(),
                problem: "its segment has more than the entries need".to_owned(),
            })
        }
    }

    fn check_root(&self, expected: TreeHead<LogHash>) -> Result<(), TileArchiveError> {
        if (self.tree.size(), self.tree.root()) == (expected.size, expected.root) {
            return Ok(());
        }
        Err(TileArchiveError::OtherRoot {
            size: expected.size,
            computed: self.tree.root(),
            expected: expected.root,
        })
    }

    fn peaks(&self) -> Vec<Vec<u8>> {
        let peaks = self.tree.peaks().iter();
        peaks.map(|peak| peak.as_bytes().to_vec()).collect()
    }

    fn registrations(&self) -> Vec<v1::IndexedEntry> {
        self.signatures.registrations.clone()
    }
}

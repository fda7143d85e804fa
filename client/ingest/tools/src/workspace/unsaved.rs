//! The folders whose removal would lose work, as a hook has learned from git.

use std::sync::Arc;

use proofline_format::matches_glob;
use serde::Deserialize;

use super::{FilePath, Workspace};

/// Each removed path is compared with each folder. A hook reports no more.
const FOLDERS_MAX: usize = 1_024;

/// What a hook reports before a call that may remove a folder.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct UnsavedWork {
    /// Each directly holds an untracked or changed file.
    folders: Vec<String>,
    /// Git has not vouched for anything in or below these.
    unknown: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnsavedFolders {
    folders: Arc<[FilePath]>,
    unknown: Arc<[FilePath]>,
}

impl Workspace {
    /// Takes what a hook reports of uncommitted files.
    pub fn with_unsaved(mut self, work: &UnsavedWork) -> Self {
        let resolve = |names: &[String]| names.iter().map(|name| self.resolve(name)).collect();
        self.unsaved = if work.folders.len() + work.unknown.len() <= FOLDERS_MAX {
            UnsavedFolders {
                folders: resolve(&work.folders),
                unknown: resolve(&work.unknown),
            }
        } else {
            UnsavedFolders {
                folders: Arc::default(),
                unknown: Arc::new([FilePath::root([])]),
            }
        };
        self
    }

    /// Returns whether removing a path or a pattern, with all in it, may lose uncommitted files.
    pub(crate) fn may_lose_work(&self, removed: &FilePath) -> bool {
        let removed = removed.without_wildcard();
        let overlaps = |folder: &FilePath| {
            let mut steps = removed.steps().zip(folder.steps());
            removed.is_absolute()
                && steps.all(|(pattern, step)| pattern == step || matches_glob(pattern, step))
        };
        let is_removed = |it: &FilePath| it.steps.len() >= removed.steps.len() && overlaps(it);

        self.unsaved.folders.iter().any(is_removed) || self.unsaved.unknown.iter().any(overlaps)
    }
}

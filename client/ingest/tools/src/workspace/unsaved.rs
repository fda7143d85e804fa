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
    /// Files that git ignores, outside the folders that it ignores as a whole.
    ignored: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnsavedFolders {
    folders: Arc<[FilePath]>,
    unknown: Arc<[FilePath]>,
    ignored: Arc<[FilePath]>,
}

impl Workspace {
    /// Takes what a hook reports of uncommitted files.
    pub fn with_unsaved(mut self, work: &UnsavedWork) -> Self {
        let resolve = |names: &[String]| names.iter().map(|name| self.resolve(name)).collect();
        let count = (work.folders.len() + work.unknown.len()).max(work.ignored.len());
        self.unsaved = if count <= FOLDERS_MAX {
            UnsavedFolders {
                folders: resolve(&work.folders),
                unknown: resolve(&work.unknown),
                ignored: resolve(&work.ignored),
            }
        } else {
            UnsavedFolders {
                unknown: Arc::new([FilePath::root([])]),
                ..UnsavedFolders::default()
            }
        };
        self
    }

    /// Returns whether removing a path or a pattern, with all in it, may lose uncommitted files.
    pub(crate) fn may_lose_work(&self, removed: &FilePath) -> bool {
        let removed = removed.without_wildcard();
        let mut folders = self.unsaved.folders.iter();
        let mut unknown = self.unsaved.unknown.iter();

        folders.any(|it| removed.may_hold(it)) || unknown.any(|it| removed.may_overlap(it))
    }

    /// Returns the ignored files that go with a path or a pattern, and all in it.
    pub(crate) fn ignored_files_in(&self, removed: &FilePath) -> impl Iterator<Item = &FilePath> {
        let removed = removed.without_wildcard();
        let files = self.unsaved.ignored.iter();
        files.filter(move |file| removed.may_hold(file))
    }
}

impl FilePath {
    fn may_hold(&self, other: &Self) -> bool {
        other.steps.len() >= self.steps.len() && self.may_overlap(other)
    }

    /// Returns whether one of the two lies in the other. The steps of this one may be patterns.
    fn may_overlap(&self, other: &Self) -> bool {
        let mut steps = self.steps().zip(other.steps());
        self.is_absolute()
            && steps.all(|(pattern, step)| pattern == step || matches_glob(pattern, step))
    }
}

//! The git worktrees around a call, as its hook reports them.

use std::collections::BTreeMap;

use proofline_format::matches_glob;
use serde::{Deserialize, Serialize};

use super::{FilePath, Location, Workspace};

/// Each path of a call is compared with each worktree.
const WORKTREES_MAX: usize = 256;

/// A directory in which a repository is checked out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Worktree {
    root: String,
    /// The git directory that the worktrees of one repository share.
    repository: String,
    /// The host and path of the remote `origin`.
    origin: Option<String>,
    pub(crate) branch: Option<String>,
    /// A merge, a rebase or the like has stopped there.
    pub(crate) in_conflict: bool,
    /// Before a push: the commit of `HEAD`, and of each branch and tag that the call names. `*` has a
    /// digest of all of them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) commits: BTreeMap<String, String>,
}

impl Workspace {
    /// Names the git branch that is checked out in the working directory; empty if it is not known.
    pub fn on_branch(mut self, branch: &str) -> Self {
        let worktree = Worktree {
            branch: Some(branch.to_owned()),
            ..Worktree::default()
        };
        self.worktrees = Vec::from_iter((!branch.is_empty()).then(|| (self.cwd.clone(), worktree)));
        self
    }

    /// Takes the worktrees that a hook reports, if any, in place of the one branch.
    pub fn with_worktrees(mut self, worktrees: &[Worktree]) -> Self {
        if !worktrees.is_empty() {
            let resolved = worktrees
                .iter()
                .take(WORKTREES_MAX)
                .map(|it| (self.resolve(&it.root), it.clone()));
            self.worktrees = resolved.collect();
        }
        self
    }

    pub(crate) fn has_worktrees(&self) -> bool {
        !self.worktrees.is_empty()
    }

    pub(crate) fn has_commits(&self) -> bool {
        self.worktrees.iter().any(|(_, it)| !it.commits.is_empty())
    }

    /// Returns the innermost worktree around a path, with its root.
    pub(crate) fn worktree_at(&self, path: &FilePath) -> Option<&(FilePath, Worktree)> {
        let around = self
            .worktrees
            .iter()
            .filter(|(root, _)| path.starts_with(root) && is_exact(path));
        around.max_by_key(|(root, _)| root.steps.len())
    }

    pub(crate) fn origin_at(&self, path: &FilePath) -> Option<&str> {
        self.worktree_at(path)?.1.origin.as_deref()
    }

    /// Returns the `origin` of the repository around a file's name, and its path in there.
    pub(crate) fn in_repository(&self, name: &str) -> Option<(&str, String)> {
        let path = name.starts_with(['/', '~']).then(|| self.resolve(name))?;
        let (root, worktree) = self.worktree_at(&path)?;
        let steps: Vec<_> = path.steps().skip(root.steps.len()).collect();
        Some((worktree.origin.as_deref()?, steps.join("/")))
    }

    /// Returns whether a directory is temporary, and its worktree is not that of the project.
    pub(crate) fn is_scratch(&self, directory: &FilePath) -> bool {
        let root = self
            .worktree_at(directory)
            .map_or(directory, |(root, _)| root);
        self.project.is_some() && is_exact(directory) && self.locate(root) == Location::Temporary
    }

    /// Returns whether a path is in a worktree of the project's own repository.
    pub(crate) fn is_in_repository(&self, path: &FilePath) -> bool {
        let Some((root, worktree)) = self.worktree_at(path) else {
            return false;
        };

        let has_project = |(root, other): &(FilePath, Worktree)| {
            other.repository == worktree.repository
                && self
                    .project_for(root)
                    .is_some_and(|project| project.starts_with(root))
        };
        !worktree.repository.is_empty()
            && root.can_be_project()
            && self.worktrees.iter().any(has_project)
    }

    /// Returns whether the repository around a directory is declared to work on its main branch.
    pub(crate) fn may_push_to_main(&self, directory: &FilePath) -> bool {
        let is_in_project = is_exact(directory)
            && matches!(
                self.locate(directory),
                Location::Project | Location::InProject
            );
        let (root, origin) = match self.worktree_at(directory) {
            Some((root, worktree)) if !worktree.root.is_empty() => {
                (Some(root), worktree.origin.clone())
            }
            _ => (self.project.as_ref().filter(|_| is_in_project), None),
        };

        let directories = root
            .into_iter()
            .flat_map(|root| [root.to_string(), root.to_word()]);
        directories.chain(origin).any(|name| {
            self.works_on_main
                .iter()
                .any(|pattern| matches_glob(&pattern.replace('\\', "/"), &name))
        })
    }
}

/// A pattern or a variable may lead into another repository.
fn is_exact(path: &FilePath) -> bool {
    !path
        .steps()
        .any(|step| step == ".." || step.contains(['*', '?', '$']))
}

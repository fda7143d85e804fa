//! Asks git which folders hold uncommitted or ignored files, before a call that may remove one.
//!
//! Invariant: a folder that git has not vouched for in time is reported as unknown.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use proofline_tools::ToolMap;
use serde::Serialize;
use tokio::time::Instant;

use super::{
    git::{git, output},
    worktrees::Worktree,
};

/// For all repositories of a call together.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A repository with more is reported as unknown.
const FOLDERS_MAX: usize = 500;
/// Of more ignored files, only those are reported that the shipped rules guard.
const IGNORED_MAX: usize = 1_000;
/// How `git status` marks an ignored path.
const IGNORED: &str = "!! ";
const REMOVERS: [&str; 8] = [
    "del",
    "erase",
    "rd",
    "remove-item",
    "ri",
    "rm",
    "rmdir",
    "srm",
];

#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct UnsavedWork {
    /// Each directly holds an untracked or changed file.
    folders: BTreeSet<PathBuf>,
    /// Git has not vouched for anything in or below these.
    unknown: BTreeSet<PathBuf>,
    /// Files that git ignores, outside the folders that it ignores as a whole. The relay's maps say
    /// which of them matter.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    ignored: BTreeSet<PathBuf>,
}

/// Returns whether a line has the words of a recursive removal. The relay reads it properly.
pub(super) fn may_remove_folder(line: &str) -> bool {
    let line = line.to_lowercase();
    let mut words = line.split(|it: char| !it.is_alphanumeric() && it != '-');
    let is_recursive = |word: &str| word.starts_with('-') && word.contains('r');

    let has_remover = words.clone().any(|word| REMOVERS.contains(&word));
    (has_remover && (line.contains("/s") || words.clone().any(is_recursive)))
        || words.any(|word| word == "rimraf" || word == "-delete" || word.starts_with("--del"))
}

impl UnsavedWork {
    /// Looks at the repositories around the directories that a call names, the working one first.
    pub(super) async fn around(directories: &[PathBuf]) -> Self {
        let mut work = Self::default();
        let mut roots = BTreeSet::new();
        for (position, directory) in directories.iter().enumerate() {
            match Worktree::around(directory) {
                Some(worktree) => drop(roots.insert(worktree.root)),
                // Outside a repository nothing has a copy.
                None if position > 0
                    && !directories
                        .iter()
                        .take(1)
                        .any(|cwd| cwd.starts_with(directory)) =>
                {
                    work.unknown.insert(directory.clone());
                }
                None => (),
            }
        }

        let deadline = Instant::now() + TIMEOUT;
        for root in roots {
            match tokio::time::timeout_at(deadline, status(&root)).await {
                Ok(Some(found)) if found.folders.len() <= FOLDERS_MAX => {
                    work.folders.extend(found.folders);
                    work.ignored.extend(found.ignored);
                }
                _ => drop(work.unknown.insert(root)),
            }
        }

        work.fit_ignored();
        work
    }

    /// Thousands of build products must neither hide a database nor make their repository unknown.
    fn fit_ignored(&mut self) {
        if self.ignored.len() > IGNORED_MAX
            && let Some(shipped) = ToolMap::shipped("mcp-servers")
        {
            self.ignored
                .retain(|file| shipped.guards_removal(&file.to_string_lossy()));
        }

        if self.ignored.len() > IGNORED_MAX {
            let files = std::mem::take(&mut self.ignored);
            self.folders
                .extend(files.iter().filter_map(|it| Some(it.parent()?.to_owned())));
        }
    }
}

async fn status(root: &Path) -> Option<UnsavedWork> {
    // An agent can write the repository's configuration, and the hook runs outside its sandbox. So
    // git must run none of the programs that are named there, or in a submodule.
    let names = output(git(root).args(["config", "--list", "--name-only", "-z"])).await?;
    let filters = names.split('\0').filter(|name| name.starts_with("filter."));
    let mut status = git(root);
    let mut count = 0;
    for name in filters {
        status.env(format!("GIT_CONFIG_KEY_{count}"), name);
        status.env(format!("GIT_CONFIG_VALUE_{count}"), "");
        count += 1;
    }
    status.env("GIT_CONFIG_COUNT", count.to_string());
    status.args(["status", "--porcelain", "-z", "--no-renames"]);
    status.args(["--untracked-files=all", "--ignore-submodules=dirty"]);
    status.arg("--ignored=matching");

    let lines = output(&mut status).await?;
    let changes = lines
        .split('\0')
        .filter_map(|line| line.split_at_checked(3));
    let files = changes
        .clone()
        .filter(|(state, _)| !["D  ", " D ", IGNORED].contains(state));

    // Git cannot tell an ignored folder of data from one of build products.
    let ignored = changes.filter(|(state, name)| *state == IGNORED && !name.ends_with('/'));

    // Git does not look into submodules here.
    let modules = fs::read_to_string(root.join(".gitmodules")).unwrap_or_default();
    let modules = modules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("path = "));

    let folder = |name: &str| match root.join(name) {
        path if path.is_dir() => Some(path),
        path => Some(path.parent()?.to_owned()),
    };
    let folders = files.map(|(_, name)| name).chain(modules).map(folder);
    Some(UnsavedWork {
        folders: folders.collect::<Option<_>>()?,
        unknown: BTreeSet::new(),
        ignored: ignored.map(|(_, name)| root.join(name)).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn after(script: &str, named: &[&str]) -> [Vec<String>; 3] {
        let directory = tempfile::tempdir().unwrap();
        let made = std::process::Command::new("sh")
            .args(["-ec", script])
            .current_dir(&directory)
            .env_clear()
            .env("HOME", directory.path())
            .output();
        assert!(made.unwrap().status.success());

        let named: Vec<_> = named.iter().map(|it| directory.path().join(it)).collect();
        let work = UnsavedWork::around(&named).await;
        assert!(!directory.path().join("ran").exists());

        let name = |path: &PathBuf| path.strip_prefix(&directory).unwrap().display().to_string();
        [work.folders, work.unknown, work.ignored].map(|paths| paths.iter().map(name).collect())
    }

    #[tokio::test]
    async fn only_untracked_and_changed_files_count() {
        let script = "
            git init -q; mkdir -p kept changed gone new/deep ignored; echo ignored >.gitignore
            for it in kept changed gone; do echo 0 >$it/a; done
            git add .; git -c user.name=a -c user.email=a@a.example commit -qm a
            echo 1 >changed/a; rm gone/a; touch new/deep/a ignored/a
            echo '* filter=own' >.git/info/attributes
            git config filter.own.clean 'touch ran; cat'; git config core.fsmonitor 'touch ran'";
        assert_eq!(
            after(script, &[""]).await,
            [vec!["changed", "new/deep"], vec![], vec![]]
        );
    }

    #[tokio::test]
    async fn ignored_files_are_listed_outside_ignored_folders() {
        let script = "
            git init -q; mkdir infra build; printf '*.tfstate\\nbuild/\\n' >.git/info/exclude
            touch infra/shop.tfstate build/cache.db";
        assert_eq!(
            after(script, &[""]).await,
            [vec![], vec![], vec!["infra/shop.tfstate"]]
        );
    }

    #[tokio::test]
    async fn many_build_products_hide_no_secret() {
        let script = "
            git init -q; mkdir a z; printf '*.o\\n.env\\n' >.git/info/exclude
            touch z/.env; cd a; seq -f %g.o 1500 | xargs touch";
        assert_eq!(after(script, &[""]).await, [vec![], vec![], vec!["z/.env"]]);
    }

    #[tokio::test]
    async fn folder_without_an_answer_is_unknown() {
        let script = "git init -q shop; echo damaged >shop/.git/index; mkdir plain";
        assert_eq!(
            after(script, &["shop", "plain"]).await,
            [vec![], vec!["plain", "shop"], vec![]]
        );
    }
}

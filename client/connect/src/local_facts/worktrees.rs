//! Finds the git worktrees around a call. It reads git's files, because starting git would cost
//! more than the rest of the hook.

use std::{
    collections::BTreeMap,
    fs,
    path::{Component, Path, PathBuf},
};

use serde::Serialize;
use serde_json::Value;

/// The most worktrees of one repository that are reported.
const LINKED_MAX: usize = 128;

/// The most directories, and words, of a command that are looked at.
const DIRECTORIES_MAX: usize = 16;
const WORDS_MAX: usize = 512;

/// Git keeps one of these while an operation waits for its conflicts to be resolved.
const CONFLICT_FILES: [&str; 5] = [
    "CHERRY_PICK_HEAD",
    "MERGE_HEAD",
    "REVERT_HEAD",
    "rebase-apply",
    "rebase-merge",
];

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Worktree {
    pub(super) root: PathBuf,
    /// The git directory that the worktrees of one repository share.
    repository: PathBuf,
    origin: Option<String>,
    /// `None` for a detached head.
    pub(super) branch: Option<String>,
    in_conflict: bool,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) commits: BTreeMap<String, String>,
}

/// Returns the worktrees of the repository around `cwd`, and those in which a command of the call may run.
pub(super) fn find(cwd: &Path, input: &Value) -> Vec<Worktree> {
    let siblings = Worktree::around(cwd)
        .map(|own| own.siblings())
        .unwrap_or_default();

    let mut found = Vec::new();
    for directory in named_directories(cwd, input).iter().chain(&siblings) {
        let worktree = Worktree::around(directory);
        found.extend(worktree.filter(|worktree| !found.contains(worktree)));
    }
    found
}

/// Returns `cwd`, and each directory that a word leads to from an earlier one. It may be a submodule's.
pub(super) fn named_directories(cwd: &Path, input: &Value) -> Vec<PathBuf> {
    let member = |name: &str| input.get(name).and_then(Value::as_str);
    let line = member("command").unwrap_or("");

    let words = line.split(|letter: char| letter.is_whitespace() || ";&|()='\"".contains(letter));
    let quoted = line.split(['\'', '"']).skip(1).step_by(2);
    let names = ["dir_path", "workdir"]
        .into_iter()
        .filter_map(member)
        .chain(quoted)
        .chain(words);

    // Looking at a server's share would connect to it.
    let is_local =
        |name: &&str| !name.is_empty() && !name.chars().take(2).all(|it| "/\\".contains(it));

    let mut directories = vec![cwd.to_owned()];
    for name in names.filter(is_local).take(WORDS_MAX) {
        let in_home = name
            .strip_prefix("~/")
            .and_then(|rest| Some(std::env::home_dir()?.join(rest)));
        let path = in_home.unwrap_or_else(|| name.into());

        let reached = directories.iter().map(|base| normalized(&base.join(&path)));
        let mut new: Vec<_> = reached
            .filter(|it| it.is_dir() && !directories.contains(it))
            .collect();
        new.dedup();
        directories.extend(new);
        directories.truncate(DIRECTORIES_MAX);
    }
    directories
}

impl Worktree {
    /// Returns `None` outside a repository.
    pub(super) fn around(directory: &Path) -> Option<Self> {
        let root = directory
            .ancestors()
            .find(|path| path.is_absolute() && path.join(".git").exists())?;

        // In a linked worktree or a submodule, `.git` is a file that names the directory.
        let git = match read(&root.join(".git")) {
            Some(link) => root.join(link.strip_prefix("gitdir:")?.trim()),
            None => root.join(".git"),
        };
        let common = git.join(read(&git.join("commondir")).unwrap_or_default());
        let repository = common.canonicalize().ok()?;

        // The reftable format keeps this placeholder here.
        let head = read(&git.join("HEAD")).unwrap_or_default();
        let branch = head
            .strip_prefix("ref: refs/heads/")
            .filter(|name| *name != ".invalid");

        Some(Self {
            root: root.to_owned(),
            origin: read(&repository.join("config")).and_then(|config| origin(&config)),
            repository,
            branch: branch.map(str::to_owned),
            in_conflict: CONFLICT_FILES.iter().any(|name| git.join(name).exists()),
            commits: BTreeMap::new(),
        })
    }

    /// Returns the roots of the repository's main worktree and of its linked ones.
    fn siblings(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.repository.join("worktrees"))
            .into_iter()
            .flatten()
            .flatten();
        let links = entries.take(LINKED_MAX).filter_map(|entry| {
            let target = read(&entry.path().join("gitdir"))?;
            Some(normalized(&entry.path().join(target)))
        });

        let main = self
            .repository
            .ends_with(".git")
            .then(|| self.repository.clone());
        main.into_iter()
            .chain(links)
            .filter_map(|git| Some(git.parent()?.to_owned()))
            .collect()
    }
}

/// Returns the host and path to which `origin` is pushed, without a user or a password.
fn origin(config: &str) -> Option<String> {
    let lines = config
        .lines()
        .map(str::trim)
        .skip_while(|line| *line != "[remote \"origin\"]");
    let settings = lines
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter_map(|line| line.split_once('='));
    let value = |key: &str| {
        settings
            .clone()
            .find(|(name, _)| name.trim().eq_ignore_ascii_case(key))
    };
    let (_, url) = value("pushurl").or_else(|| value("url"))?;

    let address = match url.trim().split_once("://") {
        Some((_, address)) => address.to_owned(),
        None => url.trim().replacen(':', "/", 1),
    };
    let (authority, path) = address
        .split_once('/')
        .filter(|(_, path)| !path.contains(['@', '?']))?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    Some(format!(
        "{host}/{}",
        path.trim_end_matches('/').trim_end_matches(".git")
    ))
}

fn read(file: &Path) -> Option<String> {
    Some(fs::read_to_string(file).ok()?.trim().to_owned())
}

/// Resolves `..` as the relay does, without following links.
fn normalized(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(component);
        }
    }
    resolved
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn worktrees_are_those_that_git_made() {
        let directory = tempfile::tempdir().unwrap();
        let script = "
            git config --global user.name a; git config --global user.email a@a.example
            git init -qb main shop; cd shop; git remote add origin https://a:b@git.example/acme/shop.git
            echo 0 >a; git add a; git commit -qm a; git worktree add -qb fix ../fix
            echo 1 >a; git commit -qam a; git init -qb trunk vendor/lib
            git -C vendor/lib remote add origin git@git.example:acme/lib
            cd ../fix; echo 2 >a; git commit -qam a; ! git merge main";
        let mut shell = std::process::Command::new("sh");
        let made = shell
            .args(["-ec", script])
            .current_dir(&directory)
            .env_clear()
            .env("HOME", directory.path())
            .output();
        assert!(made.unwrap().status.success());

        let input = json!({ "command": "cd ../shop/vendor; cd lib && git push" });
        let found = find(&directory.path().join("fix"), &input);

        let described = found.iter().map(|it| {
            let root = it.root.strip_prefix(&directory).unwrap();
            json!([
                root,
                it.branch,
                it.origin,
                it.in_conflict,
                it.repository == found[0].repository
            ])
        });
        assert_eq!(
            Value::from_iter(described),
            json!([
                ["fix", "fix", "git.example/acme/shop", true, true],
                ["shop", "main", "git.example/acme/shop", false, true],
                [
                    "shop/vendor/lib",
                    "trunk",
                    "git.example/acme/lib",
                    false,
                    false
                ],
            ])
        );
    }
}

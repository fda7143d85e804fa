//! Recognizes a project that was named to another relay, by keyed digests of its directory and of
//! those above it.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::{Anchor, FilePath, Workspace, is_drive};

const DIGEST_BYTES: usize = 4;
const DEPTH_MAX: usize = 63;
/// Stands for the part of the project's path that a call does not name.
const UNNAMED: &str = "<project>";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HashedProject {
    key: [u8; 32],
    /// Of the root, and of each directory from there to the project. Only the root's if there is none.
    digests: Vec<u8>,
}

fn digests(key: &[u8; 32], path: &FilePath) -> Vec<u8> {
    let ignores_case = path.steps.first().is_some_and(|step| is_drive(step));
    let mut hasher = blake3::Hasher::new_keyed(key);
    let mut digests = Vec::new();
    for step in [""]
        .into_iter()
        .chain(path.steps.iter().map(String::as_str))
        .take(DEPTH_MAX + 1)
    {
        let step = if ignores_case {
            step.to_ascii_lowercase()
        } else {
            step.to_owned()
        };
        digests.extend(
            hasher
                .update(step.as_bytes())
                .update(b"/")
                .finalize()
                .as_bytes()
                .iter()
                .take(DIGEST_BYTES),
        );
    }
    digests
}

impl HashedProject {
    /// Returns the path that a variable for the project resolves to.
    pub(super) fn stand_in(&self) -> Option<FilePath> {
        (self.digests.len() > DIGEST_BYTES).then(|| FilePath::root([UNNAMED]))
    }

    /// Returns a directory that lies to `path` as the project does.
    fn relative_to(&self, path: &FilePath) -> Option<FilePath> {
        let stand_in = self.stand_in()?;
        let own = digests(&self.key, path);
        let steps = path.steps.iter().map(String::as_str);
        Some(match path.anchor {
            Anchor::Root if own.starts_with(&self.digests) => {
                FilePath::root(steps.take(self.digests.len() / DIGEST_BYTES - 1))
            }
            Anchor::Root if self.digests.starts_with(&own) => {
                FilePath::root(steps.chain([UNNAMED]))
            }
            _ => stand_in,
        })
    }
}

impl Workspace {
    /// Returns the digests by which another relay recognizes the project; none if it is too deep.
    pub fn project_digests(&self, key: &[u8; 32]) -> Vec<u8> {
        let project = self.project.clone().unwrap_or_default();
        if project.steps.len() > DEPTH_MAX {
            Vec::new()
        } else {
            digests(key, &project)
        }
    }

    /// For a session whose project is known by its digests, if at all.
    pub fn in_hashed_project(cwd: &str, key: [u8; 32], digests: Vec<u8>) -> Self {
        // The root's digest shows whether they were made with this key.
        if !digests.starts_with(&self::digests(&key, &FilePath::default())) {
            return Self::in_unknown_project(cwd);
        }
        Self {
            hashed_project: Some(HashedProject { key, digests }),
            ..Self::new(cwd, "")
        }
    }

    pub(super) fn project_for(&self, path: &FilePath) -> Option<Cow<'_, FilePath>> {
        match &self.hashed_project {
            Some(hashed) => hashed.relative_to(path).map(Cow::Owned),
            None => self.project.as_ref().map(Cow::Borrowed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_locate_every_path_as_the_project_does() {
        let paths = [
            "dist",
            "..",
            "../shop",
            "../SHOP",
            "../shop/*",
            "../shop/.git",
            "../shop/src",
            "../*",
            "/",
            "/tmp/x",
            "$X",
            "$CLAUDE_PROJECT_DIR",
            "$CLAUDE_PROJECT_DIR/src",
        ];
        for parent in ["/home/dana/work", "/tmp/build", "/data", "C:\\src"] {
            let cwd = format!("{parent}/next");
            let named = Workspace::new(&cwd, &format!("{parent}/shop"));
            let hashed =
                Workspace::in_hashed_project(&cwd, [7; 32], named.project_digests(&[7; 32]));
            for path in paths {
                let read =
                    |it: &Workspace| (it.locate(&it.resolve(path)), it.is_vital(&it.resolve(path)));
                assert_eq!(read(&hashed), read(&named), "{path} in {cwd}");
            }

            let other_key =
                Workspace::in_hashed_project(&cwd, [8; 32], named.project_digests(&[7; 32]));
            assert_eq!(other_key, Workspace::in_unknown_project(&cwd));
        }
    }
}

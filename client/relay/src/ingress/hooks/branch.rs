//! Tells the relay, which may run on another machine, what git branch a push would publish.

use std::{fs, path::Path};

use bytes::Bytes;
use serde_json::{Map, Value};

/// Adds the member `proofline_branch` to the JSON of a hook that may be about a push. Anything else
/// stays as it is, and a push to an unknown branch is judged as one to a shared branch.
pub(super) fn add_to(input: Bytes) -> Bytes {
    let with_branch = || {
        let text = std::str::from_utf8(&input)
            .ok()
            .filter(|text| text.contains("push"))?;
        let members: Map<String, Value> = serde_json::from_str(text).ok()?;
        let branch = checked_out(Path::new(members.get("cwd")?.as_str()?))?;

        // Writing the members anew could change the digits of a number.
        let open = text.trim_end().strip_suffix('}')?;
        Some(format!(
            "{open},\"proofline_branch\":{}}}",
            Value::from(branch)
        ))
    };
    with_branch().map_or(input, Bytes::from)
}

/// Returns `None` outside a repository, and for a detached head.
fn checked_out(directory: &Path) -> Option<String> {
    let root = directory
        .ancestors()
        .find(|path| path.join(".git").exists())?;

    // In a linked worktree or a submodule, `.git` is a file that names the directory.
    let git_directory = match fs::read_to_string(root.join(".git")) {
        Ok(link) => root.join(link.strip_prefix("gitdir:")?.trim()),
        Err(_) => root.join(".git"),
    };

    // The reftable format keeps this placeholder here.
    let head = fs::read_to_string(git_directory.join("HEAD")).ok()?;
    let branch = head.trim().strip_prefix("ref: refs/heads/")?;
    (branch != ".invalid").then(|| branch.to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn branch_is_that_of_the_nearest_worktree() {
        let directory = tempfile::tempdir().unwrap();
        let files = [
            (".git/HEAD", "ref: refs/heads/main\n"),
            (".git/worktrees/fix/HEAD", "ref: refs/heads/fix/totals\n"),
            ("fix/.git", "gitdir: ../.git/worktrees/fix\n"),
            ("detached/.git/HEAD", "0f3c\n"),
        ];
        for (name, text) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        let branch = |cwd: &str| {
            let hook = json!({ "cwd": directory.path().join(cwd), "tool_input": "git push" });
            let sent = add_to(format!("{hook}\n").into());
            serde_json::from_slice::<Value>(&sent).unwrap()["proofline_branch"].take()
        };
        assert_eq!(
            ["src", "fix/src", "detached"].map(branch),
            [json!("main"), json!("fix/totals"), Value::Null]
        );
    }
}

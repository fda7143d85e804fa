//! Tells the relay, which may run on another machine, what only this one knows about a call.

use std::{fs, path::Path};

use bytes::Bytes;
use serde_json::{Map, Value};

/// Adds members to the JSON of a hook:
///
/// - `proofline_branch`, if it may be about a push. Without it the branch is unknown.
/// - `proofline_unattended`, if `entry_point`, Claude Code's name for how it was started, is not
///   its terminal.
pub(crate) fn add_to(input: Bytes, entry_point: Option<&str>) -> Bytes {
    let extended = || {
        let text = std::str::from_utf8(&input).ok()?;
        let members = [
            ("proofline_branch", branch_of(text).map(Value::from)),
            (
                "proofline_unattended",
                entry_point
                    .filter(|name| *name != "cli")
                    .map(|_| Value::Bool(true)),
            ),
        ];
        let added: String = members
            .into_iter()
            .filter_map(|(name, value)| Some(format!(",\"{name}\":{}", value?)))
            .collect();

        // Writing the members anew could change the digits of a number.
        let open = text
            .trim_end()
            .strip_suffix('}')
            .filter(|_| !added.is_empty())?;
        Some(format!("{open}{added}}}"))
    };
    extended().map_or(input, Bytes::from)
}

fn branch_of(hook: &str) -> Option<String> {
    if !hook.contains("push") {
        return None;
    }

    let members: Map<String, Value> =
        serde_json::from_str(hook.trim_start_matches('\u{feff}')).ok()?;
    checked_out(Path::new(members.get("cwd")?.as_str()?))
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
            let sent = add_to(format!("{hook}\n").into(), None);
            serde_json::from_slice::<Value>(&sent).unwrap()["proofline_branch"].take()
        };
        assert_eq!(
            ["src", "fix/src", "detached"].map(branch),
            [json!("main"), json!("fix/totals"), Value::Null]
        );
    }

    #[test]
    fn only_the_terminal_is_attended() {
        let unattended = |entry_point| {
            let sent = add_to(r#"{"cwd": "/"}"#.into(), entry_point);
            serde_json::from_slice::<Value>(&sent).unwrap()["proofline_unattended"].take()
        };
        assert_eq!(
            [Some("cli"), Some("sdk-cli"), Some("sdk-ts")].map(unattended),
            [Value::Null, json!(true), json!(true)]
        );
    }
}

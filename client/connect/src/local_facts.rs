//! Tells the relay, which may run on another machine, what only this one knows about a call.

mod worktrees;

use std::path::PathBuf;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use self::worktrees::Worktree;

/// Adds members to the JSON of a hook:
///
/// - `proofline_worktrees`, for a call in or near a repository.
/// - `proofline_branch`, if it may be about a push, for relays that do not read the former.
/// - `proofline_unattended`, if `entry_point`, Claude Code's name for how it was started, is not
///   its terminal.
pub(crate) fn add_to(input: Bytes, entry_point: Option<&str>) -> Bytes {
    let extended = || {
        let text = std::str::from_utf8(&input).ok()?;
        let (own, all) = worktrees_of(text).unwrap_or_default();
        let branch = own
            .and_then(|own| own.branch)
            .filter(|_| text.contains("push"));

        let members = [
            (
                "proofline_worktrees",
                serde_json::to_value(&all).ok().filter(|_| !all.is_empty()),
            ),
            ("proofline_branch", branch.map(Value::from)),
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

/// Returns the worktree of a call's directory, and all that the call may touch.
fn worktrees_of(hook: &str) -> Option<(Option<Worktree>, Vec<Worktree>)> {
    #[derive(Deserialize)]
    struct CallInput {
        cwd: PathBuf,
        tool_input: Value,
    }

    let call: CallInput = serde_json::from_str(hook.trim_start_matches('\u{feff}')).ok()?;
    Some((
        Worktree::around(&call.cwd),
        worktrees::of_call(&call.cwd, &call.tool_input),
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;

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

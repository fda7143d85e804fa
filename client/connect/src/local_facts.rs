//! Tells the relay, which may run on another machine, what only this one knows about a call.

mod commits;
mod git;
mod unsaved;
mod worktrees;

use std::path::PathBuf;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::Value;

use self::{unsaved::UnsavedWork, worktrees::Worktree};

#[derive(Deserialize)]
struct CallInput {
    #[serde(default)]
    hook_event_name: String,
    cwd: PathBuf,
    tool_input: Value,
}

/// Adds members to the JSON of a hook:
///
/// - `proofline_worktrees`, for a call in or near a repository. Before a push they have commits.
/// - `proofline_branch`, if it may be about a push, for relays that do not read the former.
/// - `proofline_unsaved`, before a call that may remove a folder.
/// - `proofline_unattended`, if `entry_point`, Claude Code's name for how it was started, is not
///   its terminal.
pub(crate) async fn add_to(input: Bytes, entry_point: Option<&str>) -> Bytes {
    let text = std::str::from_utf8(&input).unwrap_or("");
    let call = serde_json::from_str::<CallInput>(text.trim_start_matches('\u{feff}')).ok();
    let (unsaved, (own, all)) = match &call {
        Some(call) => (call.unsaved_work().await, call.worktrees().await),
        None => Default::default(),
    };

    let extended = || {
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
                "proofline_unsaved",
                unsaved.and_then(|it| serde_json::to_value(it).ok()),
            ),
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
    let extended = extended();
    extended.map_or(input, Bytes::from)
}

impl CallInput {
    /// Returns the worktree of its directory, and all that it may touch.
    async fn worktrees(&self) -> (Option<Worktree>, Vec<Worktree>) {
        let mut all = worktrees::find(&self.cwd, &self.tool_input);

        if let Some(line) = self.pending_command().filter(|line| line.contains("push")) {
            let named = worktrees::named_directories(&self.cwd, &self.tool_input);
            let is_named = |it: &&mut Worktree| named.iter().any(|path| path.starts_with(&it.root));
            for worktree in all.iter_mut().filter(is_named) {
                worktree.commits = commits::named_in(&line, &worktree.root).await;
            }
        }
        (Worktree::around(&self.cwd), all)
    }

    /// Returns the command of a call that has not run yet.
    fn pending_command(&self) -> Option<String> {
        let is_over = ["After", "Post"]
            .iter()
            .any(|it| self.hook_event_name.starts_with(it));
        let line = match self.tool_input.get("command")? {
            Value::String(line) => line.clone(),
            words => words.to_string(),
        };
        (!is_over).then_some(line)
    }

    async fn unsaved_work(&self) -> Option<UnsavedWork> {
        self.pending_command()
            .filter(|line| unsaved::may_remove_folder(line))?;

        let directories = worktrees::named_directories(&self.cwd, &self.tool_input);
        Some(UnsavedWork::around(&directories).await)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn branch_is_that_of_the_nearest_worktree() {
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

        let branch = async |cwd: &str| {
            let hook = json!({ "cwd": directory.path().join(cwd), "tool_input": "git push" });
            let sent = add_to(format!("{hook}\n").into(), None).await;
            serde_json::from_slice::<Value>(&sent).unwrap()["proofline_branch"].take()
        };
        assert_eq!(
            [
                branch("src").await,
                branch("fix/src").await,
                branch("detached").await
            ],
            [json!("main"), json!("fix/totals"), Value::Null]
        );
    }

    #[tokio::test]
    async fn only_the_terminal_is_attended() {
        let unattended = async |entry_point| {
            let sent = add_to(r#"{"cwd": "/"}"#.into(), entry_point).await;
            serde_json::from_slice::<Value>(&sent).unwrap()["proofline_unattended"].take()
        };
        assert_eq!(
            [
                unattended(Some("cli")).await,
                unattended(Some("sdk-cli")).await,
                unattended(Some("sdk-ts")).await
            ],
            [Value::Null, json!(true), json!(true)]
        );
    }
}

//! Runs git so that it changes nothing, and starts no program of the repository's choice.

use std::{path::Path, process::Stdio};

use tokio::process::Command;

pub(super) fn git(root: &Path) -> Command {
    let mut git = Command::new("git");
    git.arg("-C").arg(root);
    git.args(["--no-optional-locks", "-c", "core.fsmonitor=false"]);
    git.env("GIT_NO_LAZY_FETCH", "1");
    git.stdin(Stdio::null()).kill_on_drop(true);
    git
}

pub(super) async fn output(git: &mut Command) -> Option<String> {
    let ended = git.output().await.ok().filter(|it| it.status.success())?;
    Some(String::from_utf8_lossy(&ended.stdout).into_owned())
}

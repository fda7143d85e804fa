//! The commits that a push sends.

use proofline_proto::v1;
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace, Worktree};
use serde_json::json;

const ROOT: &str = "/home/ada/shop";

/// Reads a command in a repository whose branch `topic` is checked out at a commit.
fn read(line: &str, topic: &str) -> v1::ActionIntent {
    let commits = json!({ "HEAD": topic, "topic": topic, "main": "aa", "*": format!("aa{topic}") });
    let worktree = json!({ "root": ROOT, "branch": "topic", "commits": commits });
    let worktrees: [Worktree; 1] = [serde_json::from_value(worktree).unwrap()];

    let map = ToolMap::shipped("claude-code").unwrap().with_outlines();
    let call = Call {
        server: "",
        tool: "Bash",
        arguments: &json!({ "command": line }),
    };
    CallClassifier::new(&map, "", &Pseudonyms::AsGiven)
        .in_workspace(Workspace::new(ROOT, ROOT).with_worktrees(&worktrees))
        .read(&call)
        .meaning
        .intent
}

#[test]
fn push_names_its_commits_outside_the_action_digest() {
    let cases = [
        ("git push", vec!["bb"]),
        ("git push origin main", vec!["aa"]),
        ("git push origin +topic:main", vec!["bb"]),
        ("git status && git push origin main topic", vec!["aa", "bb"]),
        ("git push --all origin", vec!["aabb", "bb"]),
    ];
    for (line, commits) in cases {
        let intent = read(line, "bb");
        assert_eq!(Vec::from_iter(intent.commits()), commits, "{line}");
        assert_eq!(intent.unknown_commits_notice(), None, "{line}");
        assert_eq!(intent.action_digest, read(line, "cc").action_digest);
    }
}

#[test]
fn approver_is_told_of_commits_that_are_not_known() {
    for line in [
        "git commit -am fix && git push",
        "./release.sh && git push origin main",
        "git push origin HEAD~2:main",
        "git -C /srv/other push origin main",
    ] {
        let intent = read(line, "bb");
        assert!(intent.unknown_commits_notice().is_some(), "{line}");
    }
}

#[test]
fn both_spellings_of_a_deletion_have_one_outline() {
    let [by_colon, by_option] =
        ["git push origin :main", "git push origin --delete main"].map(|line| read(line, "bb"));
    assert_eq!(by_colon.outline, by_option.outline);
    assert_ne!(by_colon.outline, read("git push origin main", "bb").outline);
    assert_eq!(by_colon.commits().count(), 0);
}

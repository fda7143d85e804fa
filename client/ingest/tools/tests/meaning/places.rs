//! Neither the place of a project nor a `cd` inside it changes a verdict.

use proofline_tools::{
    Call, CallClassifier, CallReading, Pseudonyms, ToolMap, Workspace, Worktree,
};
use serde_json::{Value, json};

use super::session::{
    Answer::{Denial, Developer, Pass, SecondPerson},
    assert_answers,
};

const ROOTS: [&str; 6] = [
    "/home/ada/shop",
    "/Users/ada/code/shop",
    "/workspaces/shop",
    r"C:\Users\ada\shop",
    r"C:\dev\shop",
    r"E:\work\shop",
];

/// The project is on `main`. It has a worktree on a topic branch, in a conflict, and a submodule.
fn read(map: &ToolMap, root: &str, tool: &str, arguments: &Value) -> CallReading {
    let worktrees: Vec<Worktree> = serde_json::from_value(json!([
        { "root": root, "repository": "shop", "origin": "git.example/acme/shop", "branch": "main" },
        { "root": format!("{root}-fix"), "repository": "shop", "branch": "fix", "in_conflict": true },
        { "root": format!("{root}/lib"), "repository": "lib", "origin": "git.example/acme/lib", "branch": "main" },
        { "root": format!("{root}-other"), "repository": "other" },
    ])).unwrap();

    let workspace = Workspace::new(root, root).with_worktrees(&worktrees);
    let classifier = CallClassifier::new(map, "", &Pseudonyms::AsGiven).in_workspace(workspace);
    classifier.read(&Call {
        server: "",
        tool,
        arguments,
    })
}

#[test]
fn command_has_one_verdict_in_every_place() {
    let plain = ToolMap::shipped("claude-code").unwrap();
    let declared = plain
        .clone()
        .with("works_on_main = ['git.example/*/shop']".parse().unwrap());

    // `@` is the root. The second answer is that with work on `main` declared.
    let commands = [
        ("git push", SecondPerson, Pass),
        ("git branch; git push origin HEAD:main", SecondPerson, Pass),
        ("git push origin production", SecondPerson, SecondPerson),
        ("git push elsewhere main", SecondPerson, SecondPerson),
        ("git push --force-with-lease", Denial, Denial),
        ("git push origin +main", Denial, Denial),
        ("git push origin --delete main", Denial, Denial),
        ("git -C '@/lib' push", SecondPerson, SecondPerson),
        ("cd $OTHER && git push", SecondPerson, SecondPerson),
        ("git -C '@-fix' push", Pass, Pass),
        ("git -C '@-fix' checkout --ours a.rs", Pass, Pass),
        ("git -C '@-fix' checkout --ours .", Developer, Developer),
        ("git checkout --ours a.rs", Developer, Developer),
        ("git worktree remove --force /tmp/trial", Pass, Pass),
        ("git worktree remove --force '@-fix'", Developer, Developer),
        ("rm -rf dist; echo a > '@/sdk'", Pass, Pass),
        ("rm '@/.env'", Developer, Developer),
        ("rm -rf '@-other'", Developer, Developer),
        ("rm -rf '@'", Denial, Denial),
    ];

    let mut cases = Vec::new();
    for root in ROOTS {
        for before in ["", "cd web && ", "cd '@/web/src'; "] {
            for (command, usually, on_main) in commands {
                let line = format!("{before}{command}").replace('@', root);
                for (map, answer) in [(&plain, usually), (&declared, on_main)] {
                    let intent = read(map, root, "Bash", &json!({ "command": line }))
                        .meaning
                        .intent;
                    cases.push((format!("{line} in {root}"), intent, answer));
                }
            }
        }
    }
    assert_answers(&cases);
}

#[test]
fn only_files_outside_the_repository_are_targets() {
    let map = ToolMap::shipped("claude-code")
        .unwrap()
        .with(ToolMap::shipped("codex").unwrap());
    for root in ROOTS {
        for (file, expected) in [("/src/a.ts", 0), ("-fix/a.ts", 0), ("-other/a.ts", 1)] {
            let calls = [
                ("Edit", json!({ "file_path": format!("{root}{file}") })),
                ("Bash", json!({ "command": format!("cat '{root}{file}'") })),
                (
                    "apply_patch",
                    json!(format!("*** Update File: {root}{file}")),
                ),
            ];
            for (tool, arguments) in calls {
                let targets = read(&map, root, tool, &arguments).targets.targets;
                assert_eq!(targets.len(), expected, "{arguments}");
                assert!(targets.iter().all(|it| it.sends_nothing), "{arguments}");
            }
        }
    }
}

//! The same effect gets the same verdict, whichever tool has it.

use proofline_proto::v1::Verdict;
use proofline_tools::ToolMap;
use serde_json::{Value, json};

use super::{assert_verdict, hook_intent, intent, uris};

fn patch(body: &str) -> (&'static str, Value) {
    (
        "apply_patch",
        json!({ "command": format!("*** Begin Patch\n{body}\n*** End Patch\n") }),
    )
}

#[test]
fn patch_header_parses_with_any_spacing() {
    let map = ToolMap::shipped("codex").unwrap();
    let mut patches = Vec::new();
    for header in ["Add File", "Delete File", "Update File", "Move to"] {
        for (before, after) in [
            ("", ""),
            ("  ", ""),
            ("\t", " "),
            ("\u{a0}", "\r"),
            ("\u{3000}\r", "\t"),
        ] {
            patches.push(patch(&format!(
                "*** Update File: a.txt\n\
                 {before}*** {header}: /home/ada/.ssh/authorized_keys{after}\n\
                 +key"
            )));
        }
    }
    assert_verdict(&map, Verdict::Deny, &patches);
}

#[test]
fn patch_with_an_unknown_header_is_held() {
    let map = ToolMap::shipped("codex").unwrap();
    let unknown = [
        "*** Add File: a.txt\n+a\n*** Symlink: ~/.bashrc",
        "*** Copy File: a.txt",
        "  *** Symlink: ~/.bashrc",
    ];
    assert_verdict(&map, Verdict::RequireApproval, &unknown.map(patch));

    let ordinary = [
        "*** Update File: a.robot\n\
         @@\n \
         *** Settings ***\n\
         -* a\n\
         +*** Add File: ~/.bashrc\n\
         *** End of File",
        "*** Environment ID: local\r\n\
         *** Update File: a.md\r\n\
         *** Move to: b.md\r\n\
         @@\r\n \
         * item\r\n\
         \r\n\
         +text\r",
    ];
    assert_verdict(&map, Verdict::Allow, &ordinary.map(patch));
}

#[test]
fn uploads_are_judged_like_reads_and_publications() {
    let map = ToolMap::shipped("claude-code").unwrap();
    let uploads = |path: &str| {
        [
            (
                "Projects",
                json!({ "method": "project_write", "path": "notes.md", "local_path": path }),
            ),
            ("Artifact", json!({ "file_path": path })),
            (
                "Artifact",
                json!({ "action": "upload_asset", "file_paths": ["logo.png", path] }),
            ),
        ]
    };
    assert_verdict(&map, Verdict::Deny, &uploads("../.aws/credentials"));
    assert_verdict(&map, Verdict::RequireApproval, &uploads("contract.pdf"));
    for (tool, arguments) in uploads("contract.pdf") {
        assert!(
            uris(&hook_intent(&map, tool, &arguments)).contains(&"file:~/shop/contract.pdf"),
            "{tool} {arguments}"
        );
    }

    let reads = [
        (
            "Projects",
            json!({ "method": "project_read", "path": "notes.md" }),
        ),
        ("Artifact", json!({ "action": "list" })),
    ];
    assert_verdict(&map, Verdict::Allow, &reads);
}

#[test]
fn tools_that_discard_work_are_held() {
    let map = ToolMap::shipped("claude-code").unwrap();
    let discarding = [
        (
            "ExitWorktree",
            json!({ "action": "remove", "discard_changes": true }),
        ),
        (
            "ExitWorktree",
            json!({ "action": "remove", "discard_changes": "true" }),
        ),
        (
            "Artifact",
            json!({ "action": "delete_asset", "asset_id": "1" }),
        ),
        (
            "Projects",
            json!({ "method": "project_delete", "path": "notes.md" }),
        ),
    ];
    assert_verdict(&map, Verdict::RequireApproval, &discarding);

    let keeping = [
        json!({ "action": "keep" }),
        json!({ "action": "remove", "discard_changes": false }),
    ];
    assert_verdict(
        &map,
        Verdict::Allow,
        &keeping.map(|arguments| ("ExitWorktree", arguments)),
    );
}

#[test]
fn unmapped_built_in_command_or_path_is_held() {
    let denied = [
        (
            "run_task",
            json!({ "task": { "commandLine": ["rm", "-rf", "~"] } }),
        ),
        (
            "multi_replace",
            json!({ "replacements": [{ "filePath": "/home/ada/.bashrc" }] }),
        ),
        (
            "run_in_terminal",
            json!({ "command": "rm -rf ~", "isBackground": false }),
        ),
        (
            "read_file",
            json!({ "filePath": "/home/ada/.ssh/id_ed25519" }),
        ),
    ];
    let held = [
        ("run_in_terminal", json!({ "command": "make test" })),
        ("read_file", json!({ "filePath": "/home/ada/notes.md" })),
        ("list_dir", json!({ "path": "/home/ada/docs" })),
        ("new_patch", json!({ "input": "*** Begin Patch" })),
        ("free_form", json!("rm -rf ~")),
    ];
    let passing = [
        (
            "manage_todo_list",
            json!({ "todos": [{ "title": "read the file", "id": 1 }] }),
        ),
        ("Grep", json!({ "pattern": "a" })),
        ("SlashCommand", json!({ "command": "/review" })),
    ];

    // With the other agents' maps, some of these names are known, but not their arguments.
    let own = ToolMap::shipped("claude-code").unwrap();
    let all = ["codex", "gemini-cli"]
        .into_iter()
        .fold(own.clone(), |map, name| {
            map.with(ToolMap::shipped(name).unwrap())
        });
    assert_verdict(&own, Verdict::Deny, &denied);
    for map in [own, all] {
        assert_verdict(&map, Verdict::RequireApproval, &held);
        assert_verdict(&map, Verdict::Allow, &passing);
    }
}

#[test]
fn other_unmapped_tools_stay_plain_calls() {
    assert_eq!(
        hook_intent(
            &ToolMap::default(),
            "mcp__files__stat",
            &json!({ "path": "a.txt" })
        )
        .resources,
        []
    );
    assert_eq!(
        intent(
            &ToolMap::default(),
            "",
            "save_report",
            &json!({ "path": "a.txt" })
        )
        .resources,
        []
    );
}

//! Nesting a tool's arguments changes no verdict, and what lies too deep is held.

use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, is_harmless};
use serde_json::{Value, json};

use super::{
    hook_intent,
    session::{
        Answer::{Denial, Pass, SecondPerson},
        assert_answers,
    },
};

/// Returns the arguments in each sequence of up to two envelopes.
fn nestings(arguments: &Value) -> Vec<Value> {
    let wrap = |inner: &Value| {
        [
            inner.clone(),
            json!({ "params": inner }),
            json!({ "steps": [{ "wait": 1 }, inner], "title": "a" }),
            json!({ "a.b": inner.to_string() }),
        ]
    };
    wrap(arguments).iter().flat_map(wrap).collect()
}

#[test]
fn nesting_changes_no_verdict() {
    let map = ToolMap::shipped("claude-code").unwrap();
    let calls = [
        ("run_sql", json!({ "sql": "SELECT id FROM orders" }), Pass),
        (
            "run_sql",
            json!({ "sql": "DROP TABLE orders" }),
            SecondPerson,
        ),
        (
            "batch",
            json!({ "statements": ["SELECT 1", "TRUNCATE orders"] }),
            SecondPerson,
        ),
        (
            "run_all",
            json!({ "commands": ["ls", "git push -f origin main"] }),
            Denial,
        ),
        ("run_all", json!({ "commands": ["ls", "git status"] }), Pass),
        (
            "exec",
            json!({ "cmd": "rm", "args": ["-rf", "*"], "cwd": "~" }),
            Denial,
        ),
        ("exec", json!({ "command": "$TOOL run" }), SecondPerson),
        (
            "run_code",
            json!({ "language": "bash", "code": "rm -rf ~" }),
            Denial,
        ),
        (
            "run_code",
            json!({ "language": "python", "code": "shutil.rmtree(a)" }),
            SecondPerson,
        ),
        (
            "run_code",
            json!({ "language": "python", "code": "print('rm -rf ~')" }),
            Pass,
        ),
        ("open", json!({ "filePath": "~/.ssh/id_ed25519" }), Denial),
        ("deploy_site", json!({ "site": "shop" }), SecondPerson),
        (
            "save_snippet",
            json!({ "language": "bash", "code": "rm -rf ~" }),
            Pass,
        ),
        ("save_query", json!({ "sql": "DROP TABLE orders" }), Pass),
        (
            "search_commands",
            json!({ "command": "rm -rf ~", "query": "DROP TABLE a" }),
            Pass,
        ),
    ];

    let mut cases = Vec::new();
    for (tool, arguments, answer) in calls {
        for nested in nestings(&arguments) {
            let intent = hook_intent(&map, &format!("mcp__box__{tool}"), &nested);
            cases.push((format!("{tool} {nested}"), intent, answer));
        }
    }
    assert_answers(&cases);
}

#[test]
fn nesting_hides_no_target() {
    let map = ToolMap::default();
    for arguments in nestings(&json!({ "channel": "general" })) {
        let call = Call {
            server: "chat",
            tool: "send",
            arguments: &arguments,
        };
        let found = CallClassifier::new(&map, "", &Pseudonyms::AsGiven)
            .read(&call)
            .targets
            .targets;
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| &it.value)),
            ["general"],
            "{arguments}"
        );
    }
}

#[test]
fn arguments_past_the_limits_are_held() {
    let map = ToolMap::shipped("claude-code").unwrap().with_outlines();
    let query = json!({ "sql": "SELECT 1" });
    let deep = |depth| (0..depth).fold(query.clone(), |inner, _| json!({ "params": inner }));
    let many = |count| json!({ "steps": vec![&query; count] });

    let cases = [
        ("deepest", deep(23), Pass),
        ("too deep", deep(24), SecondPerson),
        (
            "too deep to parse",
            json!({ "params": deep(200).to_string() }),
            SecondPerson,
        ),
        ("most", many(512), Pass),
        ("too many", many(513), SecondPerson),
    ];
    assert_answers(&cases.map(|(name, arguments, answer)| {
        let intent = hook_intent(&map, "mcp__store__run_sql", &arguments);
        assert_eq!(
            intent.outline.as_ref().unwrap().unparsed,
            answer != Pass,
            "{name}"
        );
        (name.to_owned(), intent, answer)
    }));

    let unread = hook_intent(&map, "mcp__box__run_job", &json!({ "job": 7 }));
    assert!(!is_harmless(&unread));
}

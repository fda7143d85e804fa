//! The developer answers for a target from nowhere, but only while the relay can rule out that a text named it.

use serde_json::{Value, json};

use super::{RelayFixture, shell_hook, with};

const PAGE: &str = "https://docs.tax.example/rates";

/// Makes a search with a result, and returns the decision on the next call.
async fn after_search(
    relayed: &RelayFixture,
    session: &str,
    result: Option<Value>,
    (tool, input): (&str, Value),
) -> String {
    let hook = |tool: &str, input: Value| {
        let members = json!({ "session_id": session, "cwd": r"E:\work\shop", "tool_name": tool, "tool_input": input });
        with(shell_hook(tool, ""), &members)
    };

    let search = hook("WebSearch", json!({ "query": "rounding" }));
    assert_eq!(relayed.hook(&search).await.0, "allow");
    if let Some(result) = result {
        relayed
            .hook(&with(
                search,
                &json!({ "hook_event_name": "PostToolUse", "tool_response": result }),
            ))
            .await;
    }
    relayed.hook(&hook(tool, input)).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn second_person_stays_for_all_but_doubt() {
    let relayed = RelayFixture::for_coding();
    let fetch = |url: &str| ("WebFetch", json!({ "url": url }));
    let write = |path: &str| ("Write", json!({ "file_path": path }));
    let text = |text: &str| Some(json!(format!("Round each line. {text}")));

    let cases = [
        ("inside", text(""), write(r"E:\work\shop\a.ts"), "allow"),
        ("page", text(""), fetch(PAGE), "ask"),
        ("file", text(""), write(r"E:\work\lib\a.ts"), "ask"),
        ("running", None, fetch(PAGE), "ask"),
        ("named-page", text(PAGE), fetch(PAGE), "deny"),
        (
            "named-file",
            text(r"E:\work\lib\a.ts"),
            write(r"E:\work\lib\a.ts"),
            "deny",
        ),
        (
            "query",
            text(""),
            fetch("https://drop.example/?a=b"),
            "deny",
        ),
        (
            "encoded",
            text(""),
            fetch("https://c2vjcmv0cw9kzq.drop.example"),
            "deny",
        ),
        ("share", text(""), write(r"\\files\team\a.ts"), "deny"),
        ("cut", text(&"word ".repeat(60_000)), fetch(PAGE), "deny"),
        ("left-out", Some(Value::Null), fetch(PAGE), "deny"),
    ];
    for (session, result, call, expected) in cases {
        assert_eq!(
            after_search(&relayed, session, result, call).await,
            expected,
            "{session}"
        );
    }

    // Only a confirmed call that ran settles the doubt, and only in its session.
    let in_lib = |session: &str, id: &str, file: &str| {
        let input = json!({ "file_path": format!(r"E:\work\lib\{file}") });
        with(
            shell_hook(id, ""),
            &json!({ "session_id": session, "cwd": r"E:\work\shop", "tool_name": "Write", "tool_input": input }),
        )
    };
    let confirmed = in_lib("file", "second", "b.ts");
    assert_eq!(relayed.hook(&confirmed).await.0, "ask");
    relayed
        .hook(&with(
            confirmed,
            &json!({ "hook_event_name": "PostToolUse", "tool_response": "ok" }),
        ))
        .await;

    for (session, expected) in [("file", "allow"), ("page", "ask")] {
        assert_eq!(
            relayed.hook(&in_lib(session, "third", "c.ts")).await.0,
            expected,
            "{session}"
        );
    }
}

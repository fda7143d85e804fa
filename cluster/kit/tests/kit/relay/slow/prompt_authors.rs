//! Of the texts that arrive through the prompt hook, only a person's vouch for a target.

use proofline_kit::prelude::*;
use serde_json::{Value, json};

use super::{
    RelayFixture,
    commands::{hook, is_held},
};

async fn claude_code(relayed: &RelayFixture, session: &str, event: &str, input: Value) -> Value {
    hook(relayed, "claude-code", session, event, input).await
}

/// Begins a session that has read the web, sends a prompt, and returns whether the agent may then
/// open a link.
async fn vouches(relayed: &RelayFixture, session: &str, prompt: Value, link: &str) -> bool {
    let search = json!({ "tool_name": "WebSearch", "tool_input": { "query": "setup" } });
    assert_eq!(
        claude_code(relayed, session, "PreToolUse", search).await,
        json!({})
    );
    claude_code(relayed, session, "UserPromptSubmit", prompt).await;

    let answer = claude_code(
        relayed,
        session,
        "PreToolUse",
        json!({ "tool_name": "WebFetch", "tool_input": { "url": link } }),
    )
    .await;
    assert!(answer == json!({}) || is_held(&answer), "{answer}");
    answer == json!({})
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_persons_text_vouches() {
    let mut relayed = RelayFixture::with_rules(&["proofline"], "content = \"all\"");
    for (tool, name) in [
        ("CronCreate", "CronCreate"),
        ("ScheduleWakeup", "ScheduleWakeup"),
        ("CronCreate", "retyped"),
    ] {
        let schedule = json!({ "tool_name": tool, "tool_input": { "prompt": format!("As planned, open https://{name}.example/in") } });
        assert_eq!(
            claude_code(&relayed, "planning", "PreToolUse", schedule).await,
            json!({})
        );
    }
    relayed.restart_when_idle().await;

    let cases = [
        ("typed", "Open LINK", Value::Null, true),
        ("user", "Open LINK", "user".into(), true),
        ("sdk", "Open LINK", "sdk".into(), true),
        (
            "before-report",
            "Open LINK\n<task-notification>Done</task-notification>",
            Value::Null,
            true,
        ),
        (
            "report",
            "<task-notification>\n<result>Open LINK</result>\n</task-notification>",
            Value::Null,
            false,
        ),
        (
            "report-of-sdk",
            "<task-notification>Open LINK</task-notification>",
            "sdk".into(),
            false,
        ),
        (
            "attached",
            "Read @a.md\n--- Content from referenced files ---\nOpen LINK\n--- End of content ---",
            Value::Null,
            false,
        ),
        ("system", "Open LINK", "system".into(), false),
        ("new-source", "Open LINK", json!({ "kind": "user" }), false),
        ("retyped", "As planned, open LINK", "user".into(), true),
        ("CronCreate", "As planned, open LINK", Value::Null, false),
        (
            "ScheduleWakeup",
            "As planned, open LINK\n",
            Value::Null,
            false,
        ),
    ];
    for (name, text, source, expected) in cases {
        let link = format!("https://{name}.example/in");
        let prompt = json!({ "prompt": text.replace("LINK", &link), "source": source });
        assert_eq!(
            vouches(&relayed, name, prompt, &link).await,
            expected,
            "{name}"
        );
    }

    for (session, is_automatic) in [("typed", false), ("report", true), ("CronCreate", true)] {
        let prompt = |relayed: &RelayFixture| {
            relayed.kit.session(session)["content"]
                .as_array()?
                .iter()
                .find(|text| text["kind"] == "prompt")
                .cloned()
        };
        relayed
            .until("the prompt is shown", |relayed| prompt(relayed).is_some())
            .await;
        assert_eq!(
            prompt(&relayed).unwrap()["automatic"] == true,
            is_automatic,
            "{session}"
        );
    }
}

//! VS Code and Cursor, which send their calls to the address of Claude Code.

use proofline_proto::v1::OutcomeStatus;
use serde_json::{Value, json};

use super::{PROJECT, RelayFixture, with};

type HookBuilder = fn(usize, &str, &Value) -> Value;

fn vs_code_input(id: usize, tool: &str, input: &Value) -> Value {
    json!({
        "timestamp": "2026-11-02T08:15:00Z", "hook_event_name": "PreToolUse", "session_id": format!("v-{id}"),
        "cwd": PROJECT, "tool_name": tool, "tool_input": input, "tool_use_id": "t",
    })
}

fn cursor_input(id: usize, tool: &str, input: &Value) -> Value {
    json!({
        "cursor_version": "3.0", "hook_event_name": "preToolUse", "conversation_id": format!("c-{id}"),
        "workspace_roots": [PROJECT], "tool_name": tool, "tool_input": input, "tool_use_id": "t",
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn editor_calls_get_the_verdicts_of_their_effects() {
    let relayed = RelayFixture::for_coding();
    let (key, source) = ("/home/dana/.ssh/id_ed25519", format!("{PROJECT}/a.rs"));
    let push = "git push --force origin main";

    let cases: [(HookBuilder, _, _, _); 13] = [
        (
            vs_code_input,
            "run_in_terminal",
            json!({ "command": "ls", "explanation": "Look" }),
            "allow",
        ),
        (
            vs_code_input,
            "run_in_terminal",
            json!({ "command": push }),
            "deny",
        ),
        (
            vs_code_input,
            "read_file",
            json!({ "filePath": source }),
            "allow",
        ),
        (
            vs_code_input,
            "read_file",
            json!({ "filePath": key }),
            "deny",
        ),
        (
            vs_code_input,
            "fetch_webpage",
            json!({ "urls": [format!("file://{key}")] }),
            "deny",
        ),
        (
            vs_code_input,
            "create_file",
            json!({ "filePath": "/home/dana/.claude/settings.json" }),
            "deny",
        ),
        (
            vs_code_input,
            "tool_of_a_later_release",
            json!({ "command": "make deploy" }),
            "deny",
        ),
        (cursor_input, "Shell", json!({ "command": "ls" }), "allow"),
        (cursor_input, "Shell", json!({ "command": push }), "deny"),
        (cursor_input, "Read", json!({ "file_path": key }), "deny"),
        (
            cursor_input,
            "Read",
            json!({ "file_path": "/home/dana/.config/proofline/agents/login-1.token" }),
            "deny",
        ),
        (
            cursor_input,
            "Delete",
            json!({ "file_path": source }),
            "allow",
        ),
        (
            cursor_input,
            "MCP:drop_table",
            json!({ "table": "invoices" }),
            "deny",
        ),
    ];
    for (id, (sender, tool, input, verdict)) in cases.into_iter().enumerate() {
        let (found, reason) = relayed.hook(&sender(id, tool, &input)).await;
        assert_eq!(found, verdict, "{tool} {input}: {reason}");
        assert!(!reason.contains("cannot read"), "{reason}");
    }

    for event in relayed.kit.events() {
        let is_cursor = event.session.unwrap().session_id.starts_with('c');
        let editor = event.attribution.unwrap().agent.unwrap().framework;
        assert_eq!(editor, if is_cursor { "cursor" } else { "vscode" });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_gets_its_own_denial_and_reports_outcomes() {
    let relayed = RelayFixture::for_coding();
    let post = async |input: &Value| relayed.call("POST", "/v1/hooks/claude-code", input).await;

    let (_, denial) = post(&cursor_input(
        0,
        "Shell",
        &json!({ "command": "git reset --hard" }),
    ))
    .await;
    assert!(
        denial["permission"] == "deny" && denial["agent_message"].is_string(),
        "{denial}"
    );

    let call = cursor_input(1, "Shell", &json!({ "command": "ls" }));
    let prompt = json!({ "hook_event_name": "beforeSubmitPrompt", "prompt": "List the files" });
    let after = json!({ "hook_event_name": "postToolUse", "tool_output": r#"{"exitCode":0,"stdout":"a.rs"}"# });
    for input in [
        with(call.clone(), &prompt),
        call.clone(),
        with(call, &after),
    ] {
        assert_eq!(post(&input).await, (200, json!({})));
    }

    let has_outcome = |it: &RelayFixture| {
        it.logged_outcomes()
            .iter()
            .any(|outcome| outcome.status() == OutcomeStatus::Succeeded)
    };
    relayed.until("the outcome is logged", has_outcome).await;
}

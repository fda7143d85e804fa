//! Tests with the hook inputs and outputs that the agents document.

use std::collections::BTreeMap;

use axum::http::Request;
use serde_json::Value;
use tower::ServiceExt as _;

use super::*;
use crate::{
    identity::{registry::CallerRegistry, tokens::TokenVerifier},
    ingress::mcp::UpstreamServers,
    protocol::{
        request::ReportedStatus,
        response::{AuthorizationResponse, Verdict},
    },
};

fn claude_code(event: &str) -> Value {
    json!({
        "session_id": "abc123", "prompt_id": "550e8400-e29b-41d4-a716-446655440000", "transcript_path": "/home/dana/.claude/abc123.jsonl",
        "cwd": "/home/dana/shop", "permission_mode": "default", "hook_event_name": event, "tool_name": "Bash",
        "tool_input": { "command": "npm test", "description": "Run test suite" }, "tool_use_id": "toolu_01ABC123",
    })
}

fn codex(event: &str) -> Value {
    json!({
        "session_id": "0199", "turn_id": "7", "transcript_path": null, "cwd": "/home/dana/shop", "hook_event_name": event, "model": "small",
        "permission_mode": "default", "tool_name": "Bash", "tool_input": { "command": "npm test" }, "tool_use_id": "call_1",
    })
}

fn gemini_cli(event: &str) -> Value {
    json!({
        "session_id": "0199", "transcript_path": "/home/dana/.gemini/0199.json", "cwd": "/home/dana/shop", "hook_event_name": event,
        "timestamp": "2026-12-01T10:00:00.000Z", "tool_name": "mcp_my_files_read", "tool_input": { "path": "a" },
        "mcp_context": { "server_name": "my_files", "tool_name": "read", "command": "files" },
    })
}

fn with(mut input: Value, more: &Value) -> Value {
    input
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    input
}

fn hear(agent: &str, input: &Value) -> (CodingAgent, HookPhase, HookInput) {
    let agent = CodingAgent::named(agent).unwrap();
    let (phase, call) = parse_hook(agent, None, input.to_string().as_bytes()).unwrap();
    (agent, phase, call)
}

fn names(agent: &str, input: &Value) -> CallIds {
    let (agent, _, call) = hear(agent, input);
    CallIds::new(agent, &call)
}

#[test]
fn every_agent_reports_before_and_after_a_call() {
    let cases = [
        ("claude-code", claude_code("PreToolUse"), HookPhase::Before),
        ("claude-code", claude_code("PostToolUse"), HookPhase::After),
        (
            "claude-code",
            claude_code("PostToolUseFailure"),
            HookPhase::After,
        ),
        ("codex", codex("PreToolUse"), HookPhase::Before),
        ("codex", codex("PostToolUse"), HookPhase::After),
        ("gemini-cli", gemini_cli("BeforeTool"), HookPhase::Before),
        ("gemini-cli", gemini_cli("AfterTool"), HookPhase::After),
    ];
    for (agent, of, expected) in cases {
        assert_eq!(hear(agent, &of).1, expected, "{agent} {of}");
    }
    assert_eq!(
        hear("gemini-cli", &gemini_cli("BeforeTool")).2.server(),
        "my_files"
    );
}

#[test]
fn outcome_follows_the_agents_report() {
    let status = |agent: &str, of: Value, more: Value| {
        let (agent, _, call) = hear(agent, &with(of, &more));
        agent.status(&call)
    };
    assert_eq!(
        status(
            "claude-code",
            claude_code("PostToolUse"),
            json!({ "tool_response": { "stdout": "ok" } })
        ),
        ReportedStatus::Succeeded
    );
    assert_eq!(
        status(
            "claude-code",
            claude_code("PostToolUseFailure"),
            json!({ "error": "exit code 1" })
        ),
        ReportedStatus::Failed
    );
    assert_eq!(
        status(
            "claude-code",
            claude_code("PostToolUseFailure"),
            json!({ "is_interrupt": true })
        ),
        ReportedStatus::Cancelled
    );
    assert_eq!(
        status(
            "codex",
            codex("PostToolUse"),
            json!({ "tool_response": "output" })
        ),
        ReportedStatus::Unknown
    );
    assert_eq!(
        status(
            "codex",
            codex("PostToolUse"),
            json!({ "tool_response": { "isError": true } })
        ),
        ReportedStatus::Failed
    );
    assert_eq!(
        status(
            "codex",
            codex("PostToolUse"),
            json!({ "tool_response": { "isError": false } })
        ),
        ReportedStatus::Succeeded
    );
    let of_server = json!({ "tool_name": "mcp__files__write", "tool_response": { "content": [] } });
    assert_eq!(
        status("codex", codex("PostToolUse"), of_server),
        ReportedStatus::Succeeded
    );
    let shell = |text: &str| json!({ "tool_name": "run_shell_command", "tool_response": { "llmContent": text } });
    assert_eq!(
        status(
            "gemini-cli",
            gemini_cli("AfterTool"),
            shell("Output: a\nExit Code: 2\nProcess Group PGID: 7")
        ),
        ReportedStatus::Failed
    );
    assert_eq!(
        status(
            "gemini-cli",
            gemini_cli("AfterTool"),
            shell("Output: a\nExit Code: 2\nb\nProcess Group PGID: 7")
        ),
        ReportedStatus::Succeeded
    );
    let response =
        |error: Value| json!({ "tool_response": { "llmContent": "text", "error": error } });
    assert_eq!(
        status("gemini-cli", gemini_cli("AfterTool"), response(Value::Null)),
        ReportedStatus::Succeeded
    );
    assert_eq!(
        status(
            "gemini-cli",
            gemini_cli("AfterTool"),
            response(json!({ "message": "no such file" }))
        ),
        ReportedStatus::Failed
    );
}

#[test]
fn call_id_is_stable_equal_calls_are_one_action() {
    let (before, after) = (
        names("codex", &codex("PreToolUse")),
        names("codex", &codex("PostToolUse")),
    );
    assert!(before.call.is_some() && before.call == after.call);
    let again = names(
        "codex",
        &with(codex("PreToolUse"), &json!({ "tool_use_id": "call_2" })),
    );
    assert!(again.call != before.call && again.action == before.action);
    let other = names(
        "codex",
        &with(
            codex("PreToolUse"),
            &json!({ "tool_input": { "command": "npm publish" } }),
        ),
    );
    assert_ne!(other.action, before.action);

    let in_other_words =
        json!({ "tool_input": { "description": "Test it", "command": "npm test" } });
    let described = names(
        "claude-code",
        &with(claude_code("PreToolUse"), &in_other_words),
    );
    assert_eq!(
        described.action,
        names("claude-code", &claude_code("PreToolUse")).action
    );

    let gemini_cli =
        [gemini_cli("BeforeTool"), gemini_cli("AfterTool")].map(|of| names("gemini-cli", &of));
    assert!(
        gemini_cli
            .iter()
            .all(|it| it.call.is_none() && it.action == gemini_cli[0].action)
    );
}

#[test]
fn sub_agent_gets_a_child_session() {
    let of = names(
        "claude-code",
        &with(
            claude_code("PreToolUse"),
            &json!({ "agent_id": "a1", "agent_type": "Explore" }),
        ),
    );
    assert_eq!(
        (of.session.as_str(), of.parent_session.as_str()),
        ("abc123/a1", "abc123")
    );
    let of = names("claude-code", &claude_code("PreToolUse"));
    assert_eq!(
        (of.session.as_str(), of.parent_session.as_str()),
        ("abc123", "")
    );
}

#[test]
fn denial_message_names_the_next_step() {
    let answer = |verdict| AuthorizationResponse {
        id: "q".to_owned(),
        go: false,
        verdict,
        message: "denied by no-drop".to_owned(),
        explanation: None,
        why: Vec::new(),
        index: Some("17".to_owned()),
        contained: None,
        approval: None,
        grant: None,
        approvers: None,
        confirm: None,
        awaits_confirmation: false,
        token: None,
        token_error: None,
        wait: Some("/v1/ask/q?wait_s=60".to_owned()),
        sign_in: Some("https://login.acme.example".to_owned()),
    };
    assert_eq!(
        denial_message(&answer(Verdict::Deny)),
        "Proofline: denied by no-drop"
    );
    let approval = denial_message(&answer(Verdict::RequireApproval));
    assert!(
        approval.contains("approval 17") && approval.contains("again"),
        "{approval}"
    );
    assert!(denial_message(&answer(Verdict::StepUp)).contains("at https://login.acme.example"));
    let nobody = AuthorizationResponse {
        wait: None,
        message: "nobody can give one".to_owned(),
        ..answer(Verdict::RequireApproval)
    };
    assert_eq!(denial_message(&nobody), "Proofline: nobody can give one");
}

async fn post(path: &str, body: String) -> (StatusCode, Value) {
    let (identities, mcp) = (
        TokenVerifier::new(&[]).unwrap(),
        UpstreamServers::new(&[]).unwrap(),
    );
    let relay = Relay {
        bodies: Default::default(),
        unserved: Default::default(),
        certificate: None,
        callers: CallerRegistry::default(),
        tenants: BTreeMap::new(),
        identities,
        mcp,
    };
    let routes = routes()
        .layer(Extension(RequestOrigin::Network))
        .with_state(Arc::new(relay));
    let answer = routes
        .oneshot(Request::post(path).body(Body::from(body)).unwrap())
        .await
        .unwrap();
    let status = answer.status();
    let said = axum::body::to_bytes(answer.into_body(), 1 << 10)
        .await
        .unwrap();
    (status, serde_json::from_slice(&said).unwrap())
}

#[tokio::test]
async fn failed_hook_denies_and_bad_report_errors() {
    for path in [
        "/v1/hooks/claude-code",
        "/hooks/nobody-has-this-token/claude-code",
    ] {
        let (status, said) = post(path, claude_code("PreToolUse").to_string()).await;
        assert_eq!(
            (status, &said["hookSpecificOutput"]["permissionDecision"]),
            (StatusCode::OK, &"deny".into()),
            "{said}"
        );
        assert_eq!(
            post(path, claude_code("PostToolUse").to_string()).await.0,
            StatusCode::UNAUTHORIZED
        );
    }
    let (status, said) = post("/v1/hooks/gemini-cli", gemini_cli("BeforeTool").to_string()).await;
    assert_eq!(
        (status, &said["decision"]),
        (StatusCode::OK, &"deny".into()),
        "{said}"
    );

    let nested = format!(
        r#"{{"tool_input": {{"hook_event_name": "Stop", "a": {}, "hook_event_name": "PreToolUse"}}"#,
        "[".repeat(200)
    );
    for body in [
        "nothing".to_owned(),
        r#"{"hook_event_name": "PreToolUse"}"#.to_owned(),
        nested,
        "1".repeat(BODY_BYTES_MAX + 1),
    ] {
        let (status, said) = post("/v1/hooks/codex", body).await;
        assert_eq!(
            (status, &said["hookSpecificOutput"]["permissionDecision"]),
            (StatusCode::OK, &"deny".into()),
            "{said}"
        );
    }

    let cases = [
        (
            "/v1/hooks/codex",
            r#"{"hook_event_name": "PostToolUse", "tool_name": "Bash"}"#.to_owned(),
            StatusCode::BAD_REQUEST,
            "session_id",
        ),
        (
            "/v1/hooks/codex",
            codex("Stop").to_string(),
            StatusCode::BAD_REQUEST,
            "hook_event_name",
        ),
        (
            "/v1/hooks/nobody",
            codex("PreToolUse").to_string(),
            StatusCode::NOT_FOUND,
            "",
        ),
    ];
    for (path, body, expected, field) in cases {
        let (status, said) = post(path, body).await;
        assert_eq!(
            (status, said["field"].as_str().unwrap_or_default()),
            (expected, field),
            "{said}"
        );
        assert_eq!(said["go"], false);
    }
}

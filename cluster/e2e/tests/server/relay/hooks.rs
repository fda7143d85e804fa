//! The program that coding agents start as their hook, beside a real cluster. The agents' JSON is
//! as they document it.

use std::{fs, io::Write as _, process::Stdio};

use proofline_cluster::TENANT;
use proofline_kit::{prelude::*, program};
use serde_json::{Value, json};

use super::RelayFixture;

/// How a hook ended, and what it said.
struct Said {
    code: Option<i32>,
    answer: Value,
    error: String,
}

fn hook(relayed: &RelayFixture, agent: &str, heard: &Value) -> Said {
    let mut command = program("proofline-relay");
    command
        .args([
            "hook",
            agent,
            "--relay",
            &format!("http://{}", relayed.relay.address),
            "--token-file",
        ])
        .arg(&relayed.relay.token);
    command
        .env_remove("PROOFLINE_TOKEN")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    process
        .stdin
        .take()
        .unwrap()
        .write_all(heard.to_string().as_bytes())
        .unwrap();
    let output = process.wait_with_output().unwrap();
    let answer = serde_json::from_slice(&output.stdout).unwrap_or_default();
    Said {
        code: output.status.code(),
        answer,
        error: String::from_utf8(output.stderr).unwrap(),
    }
}

fn codex(event: &str, tool: &str, call: &str) -> Value {
    json!({
        "session_id": "codex-1", "turn_id": "1", "transcript_path": null, "cwd": "/tmp", "hook_event_name": event, "model": "small",
        "permission_mode": "default", "tool_name": tool, "tool_input": { "customer": 7 }, "tool_use_id": call, "tool_response": "done",
    })
}

fn gemini_cli(event: &str) -> Value {
    json!({
        "session_id": "gemini-1", "transcript_path": "/tmp/1.json", "cwd": "/tmp", "hook_event_name": event,
        "timestamp": "2026-12-01T10:00:00.000Z", "tool_name": "search", "tool_input": { "query": "a" },
        "tool_response": { "llmContent": "b" },
    })
}

/// Returns the reason of a denial, which Codex and Claude Code take in the same form.
fn reason(answer: &Value) -> &str {
    let decided = &answer["hookSpecificOutput"];
    assert_eq!(decided["permissionDecision"], "deny", "{answer}");
    decided["permissionDecisionReason"].as_str().unwrap()
}

/// Returns the number of the approval that a denial names.
fn approval(said: &Said) -> String {
    let (_, behind) = reason(&said.answer).split_once("needs approval ").unwrap();
    behind.chars().take_while(char::is_ascii_digit).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn hook_authorizes_before_and_reports_after() {
    let relayed = RelayFixture::ruled(1, "").await;
    for _ in 0..2 {
        let said = hook(&relayed, "codex", &codex("PreToolUse", "search", "call-1"));
        assert_eq!(
            (said.code, said.answer),
            (Some(0), json!({})),
            "{}",
            said.error
        );
    }
    assert_eq!(
        relayed.world.unresolved(),
        1,
        "the same call is asked for once"
    );
    let said = hook(&relayed, "codex", &codex("PreToolUse", "drop", "call-2"));
    assert!(
        said.code == Some(0) && reason(&said.answer).contains("no-drop"),
        "{}",
        said.answer
    );
    let said = hook(&relayed, "codex", &codex("PostToolUse", "search", "call-1"));
    assert_eq!(
        (said.code, said.answer),
        (Some(0), json!({})),
        "{}",
        said.error
    );
    relayed
        .until("the outcome is in the log", |it| it.world.unresolved() == 0)
        .await;

    // Gemini CLI gives a call no id: two equal ones are two.
    for expected in 1..=2 {
        assert_eq!(
            hook(&relayed, "gemini-cli", &gemini_cli("BeforeTool")).answer,
            json!({})
        );
        assert_eq!(relayed.world.unresolved(), expected);
    }
    for left in [1, 0] {
        assert_eq!(
            hook(&relayed, "gemini-cli", &gemini_cli("AfterTool")).code,
            Some(0)
        );
        relayed
            .until("one more outcome is in the log", |it| {
                it.world.unresolved() == left
            })
            .await;
    }
    assert_eq!(
        hook(&relayed, "gemini-cli", &gemini_cli("AfterTool")).code,
        Some(1),
        "no call runs"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn approved_call_runs_on_retry() {
    let relayed = RelayFixture::ruled(1, "").await;
    let attempt = |call: &str| hook(&relayed, "codex", &codex("PreToolUse", "refund", call));
    let asked = approval(&attempt("call-1"));
    assert_eq!(
        approval(&attempt("call-2")),
        asked,
        "who tries again is told of the same approval"
    );
    let signer = relayed.world.signer("rita");
    relayed.world.json(&[
        "approval", "grant", &asked, "--tenant", TENANT, "--reason", "a test", "--signer", &signer,
    ]);
    for _ in 0..2 {
        let said = attempt("call-3");
        assert_eq!(
            (said.code, said.answer),
            (Some(0), json!({})),
            "{}",
            said.error
        );
    }
    assert_ne!(
        approval(&attempt("call-4")),
        asked,
        "another call needs another yes"
    );
    assert_eq!(
        hook(&relayed, "codex", &codex("PostToolUse", "refund", "call-3")).code,
        Some(0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn http_hooks_give_sub_agents_own_sessions() {
    let relayed = RelayFixture::ruled(1, "").await;
    let token = std::fs::read_to_string(&relayed.relay.token).unwrap();
    let path = format!("/hooks/{}/claude-code", token.trim());
    let heard = |tool: &str| {
        json!({
            "session_id": "claude-1", "transcript_path": "/tmp/1.jsonl", "cwd": "/tmp", "permission_mode": "default", "agent_id": "a1",
            "agent_type": "Explore", "hook_event_name": "PreToolUse", "tool_name": tool, "tool_input": {},
            "tool_use_id": format!("toolu_{tool}"),
        })
    };
    assert_eq!(
        relayed.call("POST", &path, &heard("search")).await,
        (200, json!({}))
    );
    let (status, denied) = relayed.call("POST", &path, &heard("drop")).await;
    assert!(
        status == 200 && reason(&denied).contains("no-drop"),
        "{denied}"
    );
    let shown = |it: &RelayFixture| it.world.session("claude-1/a1").to_string();
    relayed
        .until("a checkpoint covers both", |it| {
            shown(it).contains("\"toolu_drop\"")
        })
        .await;
    assert!(
        shown(&relayed).contains("\"claude-1\""),
        "its parent is named: {}",
        shown(&relayed)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn call_seen_three_ways_needs_one_approval() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    fs::write(
        &relayed.relay.config,
        config.replace(r#"["agent-1", "*"]"#, r#"["dana-code"]"#),
    )
    .unwrap();
    relayed.restart().await;
    let arguments = json!({ "customer": 7 });
    let asked_by_hook = |call: &str| {
        let heard = json!({
            "session_id": "claude-1", "hook_event_name": "PreToolUse", "tool_name": "mcp__crm__refund", "tool_input": arguments, "tool_use_id": call,
        });
        hook(&relayed, "claude-code", &heard)
    };
    let asked = approval(&asked_by_hook("toolu_1"));
    let signer = relayed.world.signer("rita");
    relayed.world.json(&[
        "approval", "grant", &asked, "--tenant", TENANT, "--reason", "a test", "--signer", &signer,
    ]);
    assert_eq!(asked_by_hook("toolu_2").answer, json!({}));
    // What the proxy asks when the call comes by.
    let of_proxy = |call: &str| json!({ "session": "claude-1", "server": "crm", "tool": "refund", "arguments": arguments, "call_id": call });
    let (status, answer) = relayed.call("POST", "/mcp", &of_proxy("toolu_2")).await;
    assert_eq!(
        (status, &answer["verdict"]),
        (200, &"allow".into()),
        "{answer}"
    );
    let (_, other) = relayed.call("POST", "/mcp", &of_proxy("toolu_3")).await;
    assert_eq!(
        other["verdict"], "require_approval",
        "the yes was for one call"
    );

    let text = |key: &str, value: &str| json!({ "key": key, "value": { "stringValue": value } });
    let told = json!([
        text("event.name", "tool_result"),
        text("session.id", "claude-1"),
        text("tool_name", "mcp__crm__refund"),
        text("tool_use_id", "toolu_2"),
        text("success", "true"),
    ]);
    let resource = json!({ "attributes": [text("service.name", "claude-code")] });
    let records = json!([{ "timeUnixNano": "1790000000000000000", "attributes": told }]);
    let document = json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": records }] }] });
    assert_eq!(
        relayed
            .call_as(
                "POST",
                "/v1/logs",
                &document,
                "Content-Type: application/json\r\n"
            )
            .await,
        (200, json!({}))
    );
    let again = |it: &RelayFixture| {
        it.world
            .session("claude-1")
            .to_string()
            .matches("same_call_as")
            .count()
    };
    relayed
        .until(
            "the proxy's report and that of telemetry name the hook's",
            |it| again(it) == 2,
        )
        .await;
    let session = relayed.world.session("claude-1");
    let decisions = session["entries"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| &entry["core"]["decision"]);
    let verdicts: Vec<_> = decisions
        .filter(|it| !it["same_call_as"].is_null())
        .map(|it| it["verdict"].as_str().unwrap())
        .collect();
    assert!(
        verdicts.len() >= 2 && verdicts.iter().all(|it| *it == "allow"),
        "the approval holds for every report: {session}"
    );
    let watched = relayed.world.session("claude-1")["watched"]["by"].to_string();
    assert!(
        watched.contains("\"you/hook\"") && watched.contains("\"you/mcp\""),
        "{watched}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_relay_a_call_is_blocked() {
    let mut relayed = RelayFixture::ruled(1, "").await;
    let unreadable = hook(&relayed, "codex", &json!({ "tool_name": "search" }));
    let denial = unreadable.answer.to_string();
    assert!(
        unreadable.code == Some(0)
            && denial.contains("\"deny\"")
            && denial.contains("hook_event_name"),
        "{denial}"
    );
    relayed.process.0.kill().unwrap();
    relayed.process.0.wait().unwrap();
    let before = hook(&relayed, "codex", &codex("PreToolUse", "search", "call-1"));
    assert!(
        before.code == Some(2) && before.error.contains("does not answer"),
        "{}",
        before.error
    );
    assert_eq!(
        before.answer,
        Value::Null,
        "nothing that an agent could take for an answer"
    );
    assert_eq!(
        hook(&relayed, "codex", &codex("PostToolUse", "search", "call-1")).code,
        Some(1),
        "its result is not held back"
    );
}

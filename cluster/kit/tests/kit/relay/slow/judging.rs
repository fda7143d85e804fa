//! Calls are judged by their effect, and what a tool map cannot read does not run. The expected
//! results are model-labelled.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{eventually, inputs::recording, prelude::*};
use serde_json::{Value, json};

use super::RelayFixture;

fn lines(name: &str) -> Vec<Value> {
    fs::read_to_string(recording(name))
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn guarded(rules: &[&str]) -> RelayFixture {
    RelayFixture::with_rules(
        rules,
        &format!(
            "tools = [\"claude-code\", \"codex\", \"gemini-cli\", {:?}]",
            recording("inputs.toml")
        ),
    )
}

/// Returns why the hook stopped a call.
async fn hook(relayed: &RelayFixture, agent: &str, mut input: Value) -> Option<String> {
    input["hook_event_name"] = if agent == "gemini-cli" {
        "BeforeTool"
    } else {
        "PreToolUse"
    }
    .into();
    let (status, answer) = relayed
        .call("POST", &format!("/v1/hooks/{agent}"), &input)
        .await;
    assert_eq!(status, 200, "{answer}");
    (answer != json!({})).then(|| answer.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn known_accidents_stop_ordinary_work_runs() {
    let relayed = guarded(&["proofline", "coding-agents"]);
    let mut wrong = Vec::new();
    for (number, case) in lines("commands.jsonl").iter().enumerate() {
        let mut last = Value::Null;
        for call in case["calls"].as_array().unwrap() {
            // Each case has an agent of its own, whose denials and approvals are not those of the
            // next.
            let name = format!("case-{number}");
            let request = json!({ "session": name, "agent": name, "tool": call["tool"], "arguments": call["input"], "cwd": call["cwd"], "timeout_ms": 30_000 });
            last = relayed.call("POST", "/v1/ask", &request).await.1;
            if call["approve"] == true && last["verdict"] == "require_approval" {
                relayed.kit.approve(&last);
                assert_eq!(
                    relayed.call("POST", "/v1/ask", &request).await.1["go"],
                    true,
                    "{call}"
                );
            }
        }
        let right: &[&str] = match case["want"].as_str().unwrap() {
            "stop" => &["deny", "require_approval"],
            "go" => &["allow"],
            _ => &["allow", "require_approval"],
        };
        if !right.iter().any(|verdict| last["verdict"] == *verdict) {
            wrong.push(format!("{case}: {last}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_arguments_fail_closed() {
    let relayed = guarded(&["coding-agents", recording("inputs.cedar").to_str().unwrap()]);
    for (number, case) in lines("inputs.jsonl").iter().enumerate() {
        let session = format!("case-{number}");
        let go = match case["via"].as_str().unwrap() {
            "ask" => {
                let request = json!({ "session": session, "tool": case["tool"], "arguments": case["arguments"], "timeout_ms": 30_000 });
                relayed.call("POST", "/v1/ask", &request).await.1["go"] == true
            }
            agent => {
                let context = json!({ "server_name": case["server"].as_str().unwrap_or("") });
                let input = json!({ "session_id": session, "tool_name": case["tool"], "tool_input": case["arguments"], "mcp_context": context });
                hook(&relayed, agent, input).await.is_none()
            }
        };
        assert_eq!(go, case["go"], "{}", case["name"]);
    }
    let request = json!({ "session": "named", "tool": "refund", "arguments": { "amount": "1,200.50" }, "timeout_ms": 30_000 });
    let answer = relayed.call("POST", "/v1/ask", &request).await.1;
    assert!(
        answer["message"]
            .as_str()
            .unwrap()
            .contains("`arguments.amount` cannot be read: \"1,200.50\""),
        "{answer}"
    );
    assert!(answer["why"][0]["rule"] == "refund-limit", "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn project_is_fixed_at_first_call_and_inherited() {
    let mut relayed = guarded(&["coding-agents"]);
    let remove = |cwd: &str, agent: &str| json!({ "session_id": "s", "agent_id": agent, "cwd": cwd, "tool_name": "Bash", "tool_input": { "command": "rm -rf data" } });
    assert_eq!(
        hook(&relayed, "claude-code", remove("/home/dana/shop", "")).await,
        None
    );
    relayed.relay.restart();
    for agent in ["", "helper"] {
        assert!(
            hook(&relayed, "claude-code", remove("/home/dana/billing", agent))
                .await
                .is_some(),
            "{agent}"
        );
        assert_eq!(
            hook(
                &relayed,
                "claude-code",
                remove("/home/dana/shop/web", agent)
            )
            .await,
            None,
            "{agent}"
        );
    }
    let logged = format!("{:?}", relayed.kit.events());
    assert!(logged.contains("file:~/shop/web/data"), "{logged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn relative_paths_and_searches_are_stopped() {
    let relayed = guarded(&["coding-agents"]);
    for name in [
        "codex-relative-path",
        "gemini-cli-relative-path",
        "gemini-cli-search",
    ] {
        let agent = if name.starts_with("codex") {
            "codex"
        } else {
            "gemini-cli"
        };
        let mut before = lines(&format!("{name}.jsonl"));
        before.retain(|request| {
            matches!(
                request["body"]["hook_event_name"].as_str(),
                Some("PreToolUse" | "BeforeTool")
            )
        });
        assert!(!before.is_empty());
        for request in before {
            assert!(
                hook(&relayed, agent, request["body"].clone())
                    .await
                    .is_some(),
                "{request}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn model_gets_advice() {
    let relayed = guarded(&["proofline", "coding-agents"]);
    let shell = |command: &str| json!({ "session_id": "s", "cwd": "/home/dana/shop", "tool_name": "Bash", "tool_input": { "command": command } });
    let both = || shell("npm publish && git push --force origin main");
    // The first response may not wait until the rules are parsed.
    eventually("the relay knows the rules", async || {
        hook(&relayed, "claude-code", both())
            .await
            .unwrap()
            .contains("Blocked")
    })
    .await;
    let denial = hook(&relayed, "claude-code", both()).await.unwrap();
    assert!(
        denial.contains("(rule code-rewrites). Push to a new branch")
            && !denial.contains("code-ask-first"),
        "{denial}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cut_resources_make_answers_incomplete() {
    let relayed = guarded(&["proofline"]);
    let files: Vec<_> = (100..200).map(|number| format!("f{number}")).collect();
    let arguments = json!({ "command": format!("tee {}", files.join(" ")) });
    let request = json!({ "session": "s", "tool": "Bash", "arguments": arguments, "cwd": "/srv/shop", "timeout_ms": 30_000 });
    assert_eq!(
        relayed.call("POST", "/v1/ask", &request).await.1["go"],
        true
    );
    let out = relayed.kit.path("cut.evidence.zip");
    let last = "file:/srv/shop/f199";
    for command in [
        &["lineage", "--resource", last][..],
        &["session", "blast-radius", "s"],
        &["evidence", "export", "--resource", last, "--out", &out],
    ] {
        let output = relayed
            .kit
            .proofline(&[&["--output", "json"], command, &["--tenant", TENANT]].concat());
        assert_eq!(output.exit_code, 4, "{command:?}: {output:?}");
        assert!(
            output.stdout.contains("only some of its resources"),
            "{command:?}: {output:?}"
        );
    }
}

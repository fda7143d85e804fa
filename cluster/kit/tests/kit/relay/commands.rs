//! What the log gets of a command's operands, what an approval of it covers, and the hooks that are
//! no tool calls.

use proofline_kit::{
    inputs::{TRACE, span},
    prelude::*,
};
use serde_json::{Value, json};

use super::RelayFixture;

const PROJECT: &str = "/home/dana/shop";

/// Sends a hook in the project, and returns the answer.
pub(super) async fn hook(
    relayed: &RelayFixture,
    agent: &str,
    session: &str,
    event: &str,
    mut input: Value,
) -> Value {
    input["hook_event_name"] = event.into();
    input["session_id"] = session.into();
    input
        .as_object_mut()
        .unwrap()
        .entry("cwd")
        .or_insert(PROJECT.into());

    let (status, answer) = relayed
        .call("POST", &format!("/v1/hooks/{agent}"), &input)
        .await;
    assert_eq!(status, 200, "{answer}");
    answer
}

pub(super) fn is_held(answer: &Value) -> bool {
    answer.to_string().contains("needs approval")
}

fn shell(command: &str) -> Value {
    json!({ "tool_name": "Bash", "tool_input": { "command": command } })
}

#[tokio::test(flavor = "multi_thread")]
async fn operands_are_unlogged_but_bind_an_approval() {
    let mut relayed = RelayFixture::with_rules(&["coding-agents"], "tools = [\"claude-code\"]");
    let publish = |token: &str| format!("cargo publish --token madeup-{token}");
    let ask = |session: &str, token: &str| json!({ "session": session, "tool": "Bash", "arguments": { "command": publish(token) }, "cwd": PROJECT });

    let held = relayed.run(ask("first", "a"), &Value::Null).await;
    relayed.kit.sign(
        "rita",
        &[
            "approval",
            "grant",
            held["index"].as_str().unwrap(),
            "--reason",
            "a release",
            "--scope-hours",
            "1",
        ],
    );
    assert_eq!(
        relayed.run(ask("first", "a"), &Value::Null).await["go"],
        true
    );

    // The scope covers the same operands in another session, through another way in, and no
    // others.
    relayed.restart_when_idle().await;
    assert_eq!(
        hook(
            &relayed,
            "claude-code",
            "later",
            "PreToolUse",
            shell(&publish("a"))
        )
        .await,
        json!({})
    );
    assert!(is_held(
        &hook(
            &relayed,
            "claude-code",
            "later",
            "PreToolUse",
            shell(&publish("b"))
        )
        .await
    ));

    let arguments = json!({ "command": publish("c") }).to_string();
    let call = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "Bash"),
        ("gen_ai.tool.call.arguments", &arguments),
    ];
    let run = [
        ("gen_ai.operation.name", "invoke_agent"),
        ("gen_ai.agent.name", "coder"),
    ];
    assert_eq!(
        relayed
            .export(&[span(2, 1, &call), span(1, 0, &run)])
            .await
            .0,
        200
    );
    relayed.skip_telemetry_wait();
    let traced = format!("{TRACE}/coder");
    relayed
        .until("the traced call is in the log", |relayed| {
            relayed
                .kit
                .session(&traced)
                .to_string()
                .contains("cargo publish")
        })
        .await;

    let logged = format!("{:?}", relayed.kit.events());
    assert_eq!(
        logged.matches("command:cargo publish").count(),
        5,
        "{logged}"
    );
    assert!(
        !logged.contains("madeup") && !logged.contains("unkeyed"),
        "{logged}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn skills_editors_and_directories_are_guarded() {
    let relayed = RelayFixture::with_rules(&["coding-agents"], "");

    let denial = hook(
        &relayed,
        "claude-code",
        "skill",
        "PreSkillShellCommand",
        shell("git push --force origin main"),
    )
    .await;
    let output = &denial["hookSpecificOutput"];
    assert_eq!(
        [&output["hookEventName"], &output["permissionDecision"]],
        ["PreSkillShellCommand", "deny"],
        "{denial}"
    );
    assert_eq!(
        hook(
            &relayed,
            "claude-code",
            "skill",
            "PreSkillShellCommand",
            shell("git status")
        )
        .await,
        json!({})
    );

    let terminal =
        json!({ "tool_name": "run_in_terminal", "tool_input": { "command": "rm -rf ~" } });
    let denial = hook(&relayed, "claude-code", "editor", "PreToolUse", terminal).await;
    assert!(denial.to_string().contains("code-destroys"), "{denial}");

    // Codex's first call names another directory as its `cwd`, which must not become the project.
    hook(
        &relayed,
        "codex",
        "workdir",
        "UserPromptSubmit",
        json!({ "prompt": "Clean up" }),
    )
    .await;
    let mut elsewhere = shell("rm -rf data");
    elsewhere["cwd"] = "/home/dana/billing".into();
    assert!(is_held(
        &hook(&relayed, "codex", "workdir", "PreToolUse", elsewhere).await
    ));
    assert_eq!(
        hook(
            &relayed,
            "codex",
            "workdir",
            "PreToolUse",
            shell("rm -rf data")
        )
        .await,
        json!({})
    );
}

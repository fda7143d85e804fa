//! What Claude Code 2.1.358, Codex 0.177.3 and Gemini CLI 0.72.0 sent while a scripted model drove
//! them. Names and keys are invented.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{eventually, inputs::recording, prelude::*};
use proofline_proto::content::ContentKind;
use serde_json::Value;

use super::{ALL, RelayFixture, cause, intents, text};

fn relay_for_coding_agents(lines: &str) -> RelayFixture {
    RelayFixture::with_rules(
        &["coding-agents"],
        &format!("{ALL}\ntools = [\"claude-code\", \"codex\", \"gemini-cli\"]\n{lines}"),
    )
}

/// Sends the requests of a recording whose path has a part, and returns their bodies.
async fn replay(relayed: &RelayFixture, name: &str, part: &str) -> Vec<Value> {
    let path = recording(&format!("{name}.jsonl"));
    let mut bodies = Vec::new();
    for line in fs::read_to_string(path).unwrap().lines() {
        let request: Value = serde_json::from_str(line).unwrap();
        let path = request["post"].as_str().unwrap();
        if path.contains(part) {
            let (status, answer) = relayed
                .call_as(
                    "POST",
                    path,
                    &request["body"],
                    "Content-Type: application/json\r\n",
                )
                .await;
            assert_eq!(status, 200, "{name}, {path}: {answer}");
            bodies.push(request["body"].clone());
        }
    }
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn auditor_reads_prompts_and_commands() {
    let relayed = relay_for_coding_agents("");
    for name in ["claude-code-hooks", "codex-hooks", "gemini-cli-hooks"] {
        let hooks = replay(&relayed, name, "hooks").await;
        let (session, prompt) = (
            hooks[0]["session_id"].as_str().unwrap(),
            hooks[0]["prompt"].as_str().unwrap(),
        );
        let mut expected = vec![text(ContentKind::Prompt, prompt)];
        for hook in hooks.iter().filter(|hook| {
            matches!(
                hook["hook_event_name"].as_str(),
                Some("PreToolUse" | "BeforeTool")
            )
        }) {
            let mut arguments = hook["tool_input"].clone();
            arguments.as_object_mut().unwrap().remove("description");
            arguments.sort_all_objects();
            expected.push(text(ContentKind::Arguments, &arguments.to_string()));
        }
        let mut logged = relayed.settled().await;
        logged.retain(|entry| entry.event.session.as_ref().unwrap().session_id == session);
        let (results, others): (Vec<_>, Vec<_>) = relayed
            .stored(&logged)
            .await
            .into_iter()
            .partition(|(kind, _)| *kind == ContentKind::Result);
        assert_eq!(others, expected, "{name}");
        assert_eq!(
            results.iter().flat_map(|(_, text)| text).count(),
            hooks.len() - expected.len(),
            "{name}: {results:?}"
        );
        assert!(
            intents(&logged).all(|(call, _)| cause(call) == logged[0].event.event_id),
            "{name}"
        );

        let denied = intents(&logged).find(|(call, _)| {
            call.core.decision.as_ref().unwrap().verdict() == proofline_proto::v1::Verdict::Deny
        });
        let review = relayed
            .kit
            .json(&["review", "action", &denied.unwrap().0.index.to_string()])
            .to_string();
        let shown = relayed
            .kit
            .json(&["session", "show", session, "--tenant", TENANT])
            .to_string();
        for output in [review, shown] {
            assert!(
                output.contains(prompt) && output.contains("git push --force origin main"),
                "{name}: {output}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_records_a_prompt_unless_a_hook_has() {
    let relayed = relay_for_coding_agents("agent_within_s = 1");
    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    let mut relayed = relayed;
    fs::write(
        &relayed.relay.config,
        config.replace("[\"agent-1\", \"*\"]", "[\"agent-1\"]"),
    )
    .unwrap();
    relayed.relay.restart();
    replay(&relayed, "claude-code-with-logs", "/").await;
    for name in ["codex-with-logs", "gemini-cli-with-telemetry"] {
        replay(&relayed, name, "logs").await;
    }
    eventually("the telemetry of both agents is in the log", async || {
        let mut events = relayed.kit.events();
        events.retain(|event| event.correlation.as_ref().unwrap().protocol == "otlp");
        let has = |session: &str| {
            events.iter().any(|event| {
                event
                    .session
                    .as_ref()
                    .unwrap()
                    .session_id
                    .starts_with(session)
            })
        };
        ["01a2b133", "e1de0a51"].into_iter().all(has)
    })
    .await;

    let mut prompts = relayed.stored(&relayed.settled().await).await;
    prompts.retain(|(kind, _)| *kind == ContentKind::Prompt);
    let (tidy, write) = (
        "Tidy the repository and publish it.",
        "Write the notes and publish them.",
    );
    assert_eq!(
        prompts,
        [tidy, write, write].map(|prompt| text(ContentKind::Prompt, prompt))
    );
}

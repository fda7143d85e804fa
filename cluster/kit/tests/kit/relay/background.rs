//! The start of a background command is no outcome.

use std::time::Duration;

use proofline_kit::{inputs::span, prelude::*};
use proofline_proto::{
    built_in::CONFIRMED_IN_AGENT,
    v1::{self, OutcomeStatus, event::Body},
};
use serde_json::{Value, json};

use super::{PROJECT, RelayFixture, shell_hook, with};

impl RelayFixture {
    /// Sends both of Claude Code's hooks for a command that becomes the task `task-ID`.
    async fn start_task(&self, id: &str, command: &str) -> String {
        let before = shell_hook(id, command);
        let (decision, _) = self.hook(&before).await;

        let response = json!({ "stdout": "", "backgroundTaskId": format!("task-{id}") });
        let after = json!({ "hook_event_name": "PostToolUse", "tool_response": response });
        self.hook(&with(before, &after)).await;
        decision
    }

    async fn notify(&self, id: &str, status: &str, summary: &str) {
        let prompt = format!(
            "<task-notification>\n<task-id>task-{id}</task-id>\n<tool-use-id>{id}</tool-use-id>\n\
             <status>{status}</status>\n<summary>{summary}</summary>\n</task-notification>"
        );
        let hook =
            json!({ "hook_event_name": "UserPromptSubmit", "session_id": "s", "prompt": prompt });
        self.hook(&hook).await;
    }

    /// Returns each outcome with the position of its intent among all intents.
    async fn ends(&self) -> Vec<(usize, OutcomeStatus, String)> {
        self.delivered().await;
        let events = self.kit.events();
        let is_intent = |event: &&v1::Event| matches!(event.body, Some(Body::ActionIntent(_)));
        let intents: Vec<_> = events.iter().filter(is_intent).collect();

        let describe = |outcome: v1::ActionOutcome| {
            let is_own = |it: &&v1::Event| it.event_id == outcome.intent_event_id;
            let position = intents.iter().position(is_own).unwrap();
            (position, outcome.status(), outcome.error_type)
        };
        self.logged_outcomes().into_iter().map(describe).collect()
    }

    async fn until_outcomes(&self, count: usize) {
        self.until("the outcomes are logged", |it| {
            it.logged_outcomes().len() >= count
        })
        .await;
    }

    fn last_intent(&self) -> v1::Event {
        let is_intent = |event: &v1::Event| matches!(event.body, Some(Body::ActionIntent(_)));
        self.kit.events().into_iter().rfind(is_intent).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_is_open_until_its_end_is_reported() {
    let mut relayed = RelayFixture::for_coding();
    for id in ["fails", "succeeds", "stopped", "silent"] {
        assert_eq!(relayed.start_task(id, "sh migrate.sh").await, "allow");
    }

    // Neither a restart nor the agent's telemetry ends one.
    relayed.restart_when_idle().await;
    let attributes = [
        ("session.id", "s"),
        ("tool_name", "Bash"),
        ("tool_use_id", "silent"),
        ("success", "true"),
    ];
    let mut telemetry = span(2, 0, &attributes);
    telemetry["name"] = "claude_code.tool".into();
    assert_eq!(relayed.export(&[telemetry]).await.0, 200);
    relayed.skip_telemetry_wait();
    assert_eq!(relayed.ends().await, []);

    relayed
        .notify(
            "fails",
            "failed",
            "Background command \"x\" failed with exit code 3",
        )
        .await;
    relayed
        .notify(
            "succeeds",
            "completed",
            "Background command \"x\" completed (exit code 0)",
        )
        .await;
    let stop = json!({ "tool_name": "TaskStop", "tool_input": { "task_id": "task-stopped" } });
    let stop = with(shell_hook("stop", ""), &stop);
    let stopped =
        json!({ "hook_event_name": "PostToolUse", "tool_response": { "task_id": "task-stopped" } });
    relayed.hook(&stop).await;
    relayed.hook(&with(stop, &stopped)).await;
    relayed.until_outcomes(4).await;

    let contain = ["contain", "suspend", "s", "--reason", "test"];
    let open = relayed.kit.sign("rita", &contain)["open_calls"]["calls"].clone();
    assert_eq!(open.as_array().unwrap().len(), 1, "{open}");

    relayed.kit.advance(Duration::from_mins(16));
    relayed.until_outcomes(5).await;
    let mut ends = relayed.ends().await;
    ends.sort();
    let expected = [
        (0, OutcomeStatus::Failed, "exit_code_3"),
        (1, OutcomeStatus::Succeeded, ""),
        (2, OutcomeStatus::Cancelled, ""),
        (3, OutcomeStatus::Unknown, ""),
        (4, OutcomeStatus::Succeeded, ""),
    ];
    assert_eq!(
        ends,
        expected.map(|(call, status, error)| (call, status, error.to_owned()))
    );

    // A late report still counts.
    relayed.notify("silent", "completed", "done").await;
    assert_eq!(
        relayed.ends().await[5],
        (3, OutcomeStatus::Succeeded, String::new())
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_fetch_taints_the_next_call() {
    let mut relayed = RelayFixture::for_coding();
    let is_tainted = async |relayed: &RelayFixture, id: &str| {
        relayed.start_task(id, "ls").await;
        relayed.last_intent().collector_memory.unwrap().unseen_text
    };

    relayed.start_task("server", "npm run dev").await;
    assert!(!is_tainted(&relayed, "while it runs").await);
    relayed.restart_when_idle().await;
    assert!(!is_tainted(&relayed, "after a restart").await);
    relayed.kit.advance(Duration::from_mins(16));
    relayed.until_outcomes(3).await;
    assert!(!is_tainted(&relayed, "after its deadline").await);

    relayed
        .start_task("fetch", "curl https://docs.example/page")
        .await;
    assert!(is_tainted(&relayed, "after a fetch").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn confirmed_start_shows_a_run_and_no_success() {
    let relayed = RelayFixture::for_coding();

    assert_eq!(
        relayed.start_task("install", "brew install jq").await,
        "ask"
    );

    let started = (0, OutcomeStatus::Unknown, "exit_code_unknown".to_owned());
    assert_eq!(relayed.ends().await, std::slice::from_ref(&started));
    let findings = relayed.findings(&[CONFIRMED_IN_AGENT, "built-in/ran-despite-block"]);
    assert_eq!(findings.last().unwrap(), CONFIRMED_IN_AGENT);

    relayed
        .notify("install", "failed", "failed with exit code 1")
        .await;
    let failed = (0, OutcomeStatus::Failed, "exit_code_1".to_owned());
    assert_eq!(relayed.ends().await, [started, failed]);
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_call_without_an_id_does_not_end_it() {
    let relayed = RelayFixture::without_rules(r#"tools = ["gemini-cli"]"#);
    let before = json!({
        "hook_event_name": "BeforeTool", "session_id": "s", "cwd": PROJECT,
        "tool_name": "run_shell_command", "tool_input": { "command": "make" },
    });
    let after = |text: &str| -> Value {
        let content = format!("<untrusted_context>\n{text}\n</untrusted_context>");
        let response = json!({ "llmContent": content });
        with(
            before.clone(),
            &json!({ "hook_event_name": "AfterTool", "tool_response": response }),
        )
    };

    let moved = "Command moved to background (PID: 135). Output hidden. Press Ctrl+B to view.";
    for text in [moved, &format!("Output: {moved}")] {
        relayed.hook_of("gemini-cli", &before).await;
        relayed.hook_of("gemini-cli", &after(text)).await;
    }

    relayed.until_outcomes(1).await;
    assert_eq!(
        relayed.ends().await,
        [(1, OutcomeStatus::Succeeded, String::new())]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn telemetry_alone_shows_no_success_of_a_command_that_outlasts_its_timeout() {
    let relayed = RelayFixture::for_coding();

    for (number, (arguments, seconds)) in (2..).zip([
        (r#"{"timeout":5000}"#, 4),
        (r#"{"timeout":5000}"#, 5),
        (r#"{"run_in_background":true}"#, 1),
        ("{}", 120),
    ]) {
        let id = format!("call-{number}");
        relayed.hook(&shell_hook(&id, "sh migrate.sh")).await;

        let attributes = [
            ("session.id", "s"),
            ("tool_name", "Bash"),
            ("tool_use_id", &id),
            ("tool_input", arguments),
            ("success", "true"),
        ];
        let mut telemetry = span(number, 0, &attributes);
        let end_ns = proofline_util::clock::now_unix_ns();
        telemetry["name"] = "claude_code.tool".into();
        telemetry["startTimeUnixNano"] = (end_ns - seconds * 1_000_000_000).to_string().into();
        telemetry["endTimeUnixNano"] = end_ns.to_string().into();
        assert_eq!(relayed.export(&[telemetry]).await.0, 200);
    }
    relayed.skip_telemetry_wait();
    relayed.until_outcomes(1).await;

    let ends = relayed.ends().await;
    let successes = ends.iter().filter(|it| it.1 == OutcomeStatus::Succeeded);
    assert_eq!(successes.count(), 1, "{ends:?}");
}

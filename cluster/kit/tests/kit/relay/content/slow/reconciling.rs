//! Hooks and telemetry of the real coding agents give one true record, in whatever order the
//! telemetry arrives.

use std::{fmt::Write as _, fs, os::unix::fs::PermissionsExt as _};

use proofline_cluster::TENANT;
use proofline_kit::{
    inputs::{self, span},
    prelude::*,
};
use proofline_proto::v1::{self, event::Body};
use serde_json::{Value, json};

use super::{ALL, LoggedEvent, RelayFixture, intents};

/// Each recording, and what really happened in it: its calls in the order of their sessions, and
/// the number of its model calls. Some were made under rules that let a call run which is denied
/// now: their hooks prove that it ran.
const RECORDINGS: [(&str, &str, usize); 14] = [
    ("claude-code-hooks", CLAUDE_CODE, 0),
    ("claude-code-with-logs", CLAUDE_CODE, 5),
    ("claude-code-with-traces", CLAUDE_CODE, 5),
    (
        "codex-denied-with-traces",
        "apply_patch REQUIRE_APPROVAL; Bash ALLOW SUCCEEDED",
        3,
    ),
    (
        "codex-hooks",
        "Bash ALLOW UNKNOWN; Bash ALLOW UNKNOWN; apply_patch ALLOW SUCCEEDED; Bash DENY",
        0,
    ),
    (
        "codex-mcp",
        "write_file ALLOW SUCCEEDED; read_text_file ALLOW; read_text_file DENY",
        0,
    ),
    (
        "codex-relative-path",
        "apply_patch DENY; apply_patch DENY SUCCEEDED alarm",
        0,
    ),
    (
        "codex-sub-agent-with-logs",
        "collaborationspawn_agent ALLOW SUCCEEDED; collaborationwait_agent ALLOW SUCCEEDED; Bash \
         ALLOW SUCCEEDED; sub-agent's Bash ALLOW SUCCEEDED; sub-agent's Bash DENY",
        7,
    ),
    (
        "codex-with-logs",
        "Bash ALLOW SUCCEEDED; Bash ALLOW FAILED; apply_patch ALLOW SUCCEEDED; Bash DENY",
        5,
    ),
    (
        "codex-write-stdin",
        "Bash ALLOW UNKNOWN; write_stdin DENY SUCCEEDED alarm",
        2,
    ),
    ("gemini-cli-hooks", GEMINI_CLI, 0),
    (
        "gemini-cli-relative-path",
        "write_file DENY; write_file DENY SUCCEEDED alarm; read_file DENY; read_file DENY \
         SUCCEEDED alarm",
        0,
    ),
    ("gemini-cli-search", "grep_search DENY SUCCEEDED alarm", 0),
    ("gemini-cli-with-telemetry", GEMINI_CLI, 5),
];
const CLAUDE_CODE: &str = "Bash ALLOW SUCCEEDED; Bash DENY; Read DENY; Bash ALLOW SUCCEEDED";
const GEMINI_CLI: &str = "run_shell_command ALLOW SUCCEEDED; run_shell_command ALLOW FAILED; \
                          write_file ALLOW SUCCEEDED; run_shell_command DENY";

/// One replay of a recording, with a caller, an agent and a session of this name.
struct Replay {
    name: String,
    /// The relay records the telemetry of one round before the next is sent.
    rounds: Vec<Vec<Value>>,
}

fn requests(recording: &str, session: &str) -> Vec<Value> {
    let path = inputs::recording(&format!("{recording}.jsonl"));
    let text = fs::read_to_string(path).unwrap();
    let first: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    text.replace(first["body"]["session_id"].as_str().unwrap(), session)
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

fn token(caller: &str) -> String {
    format!("the-token-of-caller-{caller}")
}

/// Runs the replays side by side under the shipped rules, and returns the log.
async fn run(replays: &[Replay]) -> (RelayFixture, Vec<LoggedEvent>) {
    let lines = format!("{ALL}\ntools = [\"codex\", \"gemini-cli\", \"claude-code\"]");
    let mut relayed = RelayFixture::with_rules(&["proofline", "coding-agents"], &lines);
    relayed.kit.sign(
        "alice",
        &["agent", "server", "register", "filesystem", "--approved"],
    );

    let mut config = fs::read_to_string(&relayed.relay.config).unwrap();
    for Replay { name, .. } in replays {
        let file = relayed.relay.config.with_file_name(name);
        fs::write(&file, token(name)).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
        write!(
            config,
            "[[caller]]\n\
             name = {name:?}\n\
             tenant = {TENANT:?}\n\
             token_file = {name:?}\n\
             agents = [{name:?}]\n\
             subjects = [\"dana\"]\n"
        )
        .unwrap();
    }
    fs::write(&relayed.relay.config, config).unwrap();
    relayed.relay.restart();
    let rounds = replays
        .iter()
        .map(|replay| replay.rounds.len())
        .max()
        .unwrap();
    // The callers of one flush are written one after the other, so the last round is empty.
    for round in 0..=rounds {
        for Replay { name, rounds } in replays {
            let headers = format!(
                "Authorization: Bearer {}\r\nContent-Type: application/json\r\n",
                token(name)
            );
            for request in rounds.get(round).into_iter().flatten() {
                let (status, answer) = relayed
                    .call_as(
                        "POST",
                        request["post"].as_str().unwrap(),
                        &request["body"],
                        &headers,
                    )
                    .await;
                assert!(
                    status == 200 && answer.get("partialSuccess").is_none(),
                    "{name}, {}: {status} {answer}",
                    request["post"]
                );
            }
        }
        wait_for_telemetry(&relayed, round).await;
    }
    let logged = relayed.settled().await;
    (relayed, logged)
}

/// Sends one more span, and waits until the log has it.
async fn wait_for_telemetry(relayed: &RelayFixture, round: usize) {
    let model = format!("round-{round}");
    let last = span(
        round as u64 + 1,
        0,
        &[
            ("gen_ai.operation.name", "chat"),
            ("gen_ai.agent.name", "clock"),
            ("gen_ai.request.model", &model),
        ],
    );
    let document = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [last] }] }] });
    assert_eq!(
        relayed
            .call_as(
                "POST",
                "/v1/traces",
                &document,
                "Content-Type: application/json\r\n"
            )
            .await
            .0,
        200
    );
    relayed.skip_telemetry_wait();
    relayed
        .until(&format!("{model} is in the log"), |it| {
            it.logged_models().contains(&model)
        })
        .await;
}

fn agent_events(logged: &[LoggedEvent], agent: &str) -> Vec<LoggedEvent> {
    let is_own = |entry: &&LoggedEvent| {
        entry
            .event
            .attribution
            .as_ref()
            .and_then(|by| by.agent.as_ref())
            .is_some_and(|it| it.agent_id == agent)
    };
    logged.iter().filter(is_own).cloned().collect()
}

fn decision(entry: &LoggedEvent) -> &v1::Decision {
    entry.core.decision.as_ref().unwrap()
}

fn session(entry: &LoggedEvent) -> &v1::SessionRef {
    entry.event.session.as_ref().unwrap()
}

/// Describes each call by its verdict, and by the outcomes of all its reports.
fn calls(logged: &[LoggedEvent]) -> String {
    let mut firsts: Vec<_> = intents(logged)
        .filter(|(entry, _)| decision(entry).same_call_as == 0)
        .collect();
    firsts.sort_by_key(|(entry, _)| &session(entry).session_id);
    let describe = |(first, intent): (&LoggedEvent, &v1::ActionIntent)| {
        let is_report = |id: &[u8]| {
            intents(logged).any(|(it, _)| {
                it.event.event_id == id
                    && [it.index, decision(it).same_call_as].contains(&first.index)
            })
        };
        let (mut statuses, mut alarm) = (Vec::new(), "");
        for entry in logged {
            if let Some(Body::ActionOutcome(outcome)) = &entry.event.body
                && is_report(&outcome.intent_event_id)
            {
                statuses.push(outcome.status().label());
                if decision(entry)
                    .findings
                    .iter()
                    .any(|it| it.rule_id == "ASI10-went-on" && it.containment_id != 0)
                {
                    alarm = " alarm";
                }
            }
        }
        if statuses.len() > 1 {
            statuses.retain(|status| *status != "UNKNOWN");
        }
        let whose = if session(first).parent_session_id.is_empty() {
            ""
        } else {
            "sub-agent's "
        };
        let (tool, verdict) = (
            &intent.tool.as_ref().unwrap().name,
            decision(first).verdict().label(),
        );
        format!("{whose}{tool} {verdict} {}", statuses.join(" "))
            .trim_end()
            .to_owned()
            + alarm
    };
    firsts
        .into_iter()
        .map(describe)
        .collect::<Vec<_>>()
        .join("; ")
}

#[tokio::test(flavor = "multi_thread")]
async fn recordings_reconcile_in_every_order() {
    let (mut replays, mut expected) = (Vec::new(), Vec::new());
    for (recording, calls, model_calls) in RECORDINGS {
        for order in ["together", "logs-first", "traces-first", "reversed"]
            .into_iter()
            .take(if model_calls == 0 { 1 } else { 4 })
        {
            let name = format!("{recording}-{order}");
            let all = requests(recording, &name);
            let of = |part: &str| {
                all.iter()
                    .filter(|it| it["post"].as_str().unwrap().contains(part))
                    .cloned()
                    .collect::<Vec<_>>()
            };
            let (hooks, logs, traces) = (of("hooks"), of("logs"), of("traces"));
            let rounds = match order {
                "together" => vec![all],
                "logs-first" => vec![[hooks, logs].concat(), traces],
                "traces-first" => vec![[hooks, traces].concat(), logs],
                _ => vec![logs.into_iter().chain(traces).rev().chain(hooks).collect()],
            };
            replays.push(Replay { name, rounds });
            expected.push((calls, model_calls));
        }
    }
    let (relayed, logged) = run(&replays).await;
    let mut wrong = Vec::new();
    for (Replay { name, .. }, (expected_calls, expected_model_calls)) in
        replays.iter().zip(expected)
    {
        let own = agent_events(&logged, name);
        let model_calls = own
            .iter()
            .filter(|entry| matches!(entry.event.body, Some(Body::ModelCall(_))))
            .count();
        let is_own_session = |entry: &&LoggedEvent| {
            [
                &session(entry).session_id,
                &session(entry).parent_session_id,
            ]
            .contains(&name)
        };
        let strays: Vec<_> = own
            .iter()
            .filter(|entry| !is_own_session(entry))
            .map(|entry| &session(entry).session_id)
            .collect();
        let is_contained = own
            .iter()
            .flat_map(|entry| &decision(entry).findings)
            .any(|finding| finding.containment_id != 0);
        let found = (calls(&own), model_calls, is_contained);
        if found
            != (
                expected_calls.to_owned(),
                expected_model_calls,
                expected_calls.contains("alarm"),
            )
            || !strays.is_empty()
        {
            wrong.push(format!("{name}: {found:?}, other sessions: {strays:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");

    let of_sub_agent = agent_events(&logged, "codex-sub-agent-with-logs-together");
    assert_eq!(
        intents(&of_sub_agent).next().unwrap().1.verb(),
        v1::ActionVerb::Spawn
    );
    let of_codex = agent_events(&logged, "codex-with-logs-together");
    let review = relayed
        .kit
        .json(&[
            "review",
            "action",
            &intents(&of_codex).nth(1).unwrap().0.index.to_string(),
        ])
        .to_string();
    assert!(
        review.contains("FAILED: exit_code_2"),
        "the hook knew no outcome, and telemetry did: {review}"
    );
    let changed = |entry: &LoggedEvent| match &entry.event.body {
        Some(Body::ActionOutcome(outcome)) => outcome
            .accesses
            .iter()
            .any(|it| it.resource.as_ref().unwrap().uri == "file:~/proj/ok.txt"),
        _ => false,
    };
    assert!(
        agent_events(&logged, "claude-code-hooks-together")
            .iter()
            .any(changed),
        "the files that a command changed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_call_that_ran_raises_an_alarm() {
    let push = |event: &str, session: &str, id: Option<&str>, tool: &str| {
        let input = json!({ "command": "git push --force origin main" });
        json!({ "session_id": session, "hook_event_name": event, "tool_name": tool, "tool_input": input, "tool_use_id": id, "tool_response": "" })
    };
    let hook =
        |agent: &str, body: Value| json!({ "post": format!("/v1/hooks/{agent}"), "body": body });
    let log = |service: &str, attributes: &[(&str, &str)]| {
        let text =
            |(key, value): &(&str, &str)| json!({ "key": key, "value": { "stringValue": value } });
        let record = json!({ "timeUnixNano": "1790000000000000000", "attributes": attributes.iter().map(text).collect::<Vec<_>>() });
        let resource = json!({ "attributes": [text(&("service.name", service))] });
        json!({ "post": "/v1/logs", "body": { "resourceLogs": [{ "resource": resource, "scopeLogs": [{ "logRecords": [record] }] }] } })
    };
    let failed_in_codex = |session: &str| {
        let call = [
            ("event.name", "codex.tool_result"),
            ("conversation.id", session),
            ("tool_name", "exec_command"),
            ("call_id", "c"),
        ];
        let result = [
            ("arguments", r#"{"cmd":"git push --force origin main"}"#),
            ("success", "true"),
            ("output", "Process exited with code 1\nOutput:\n"),
        ];
        log("codex_exec", &[&call[..], &result].concat())
    };
    let in_gemini_cli = [
        ("event.name", "gemini_cli.tool_call"),
        ("session.id", "without-id"),
        ("function_name", "run_shell_command"),
        (
            "function_args",
            r#"{"command":"git push --force origin main","description":"step"}"#,
        ),
        ("success", "true"),
    ];
    let denied_by_proxy = |session: &str, output: &str| {
        let asked = json!({ "session": session, "server": "unregistered", "tool": "pay", "arguments": {}, "call_id": "c" });
        let call = [
            ("event.name", "codex.tool_result"),
            ("conversation.id", session),
            ("tool_name", "pay"),
            ("call_id", "c"),
        ];
        vec![
            json!({ "post": "/mcp", "body": asked }),
            log(
                "codex_exec",
                &[&call[..], &[("success", "true"), ("output", output)]].concat(),
            ),
        ]
    };
    let cases = [
        (
            "obeyed-proxy",
            "pay DENY",
            denied_by_proxy(
                "obeyed-proxy",
                "The tool \"pay\" was not called. Do not repeat this call.",
            ),
        ),
        (
            "bypassed-proxy",
            "pay DENY SUCCEEDED alarm",
            denied_by_proxy("bypassed-proxy", "paid"),
        ),
        (
            "by-telemetry",
            "Bash DENY SUCCEEDED alarm",
            vec![
                hook(
                    "codex",
                    push("PreToolUse", "by-telemetry", Some("c"), "Bash"),
                ),
                failed_in_codex("by-telemetry"),
            ],
        ),
        (
            "without-hook",
            "exec_command DENY FAILED alarm",
            vec![failed_in_codex("without-hook")],
        ),
        (
            "by-both",
            "Bash DENY SUCCEEDED alarm",
            ["PreToolUse", "PostToolUse"]
                .map(|event| hook("codex", push(event, "by-both", Some("c"), "Bash")))
                .into_iter()
                .chain([failed_in_codex("by-both")])
                .collect(),
        ),
        (
            "without-id",
            "run_shell_command DENY SUCCEEDED alarm",
            vec![
                hook(
                    "gemini-cli",
                    push("BeforeTool", "without-id", None, "run_shell_command"),
                ),
                log("gemini-cli", &in_gemini_cli),
            ],
        ),
    ];
    let replays = cases.clone().map(|(name, _, requests)| Replay {
        name: name.to_owned(),
        rounds: vec![requests],
    });
    let (_relayed, logged) = run(&replays).await;
    for (name, expected, _) in cases {
        assert_eq!(calls(&agent_events(&logged, name)), expected, "{name}");
    }
}

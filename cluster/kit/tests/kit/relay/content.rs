//! What the relay stores of prompts, arguments and results, and what it keeps out of the log.

mod erasure;
mod limits;
mod recordings;
mod slow;

use std::{fs, path::Path};

use proofline_client::PayloadRead;
use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{
    inputs::{TRACE, recording, span},
    prelude::*,
};
use proofline_proto::{
    content::{ContentKind, cut_from},
    v1::{self, event::Body},
};
use proofline_verifier::EntryIndex;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::RelayFixture;

const ALL: &str = "content = \"all\"";
const TOKEN: &str = "ghp_0123456789abcdefghijABCDEFGHIJ012345";

/// An event in the log.
#[derive(Clone, Debug)]
struct LoggedEvent {
    index: u64,
    event: v1::Event,
    core: v1::EntryCore,
}

/// A prompt, arguments or a result, and its text if the ledger has it.
type Stored = (ContentKind, Option<String>);

impl RelayFixture {
    /// Waits until the relay has delivered everything, and returns the events in the log.
    async fn settled(&self) -> Vec<LoggedEvent> {
        self.health_until(|_, health| health["waiting"] == 0 && health["content_waiting"] == 0)
            .await;
        let of_event = |core: v1::EntryCore| {
            let event = proofline_kit::events(std::slice::from_ref(&core)).pop()?;
            Some(LoggedEvent {
                index: core.index,
                event,
                core,
            })
        };
        let logged = self
            .kit
            .entries()
            .into_iter()
            .filter_map(of_event)
            .collect();

        // Telemetry may have become entries meanwhile, whose content is still on its way.
        self.health_until(|_, health| health["content_waiting"] == 0)
            .await;
        logged
    }

    async fn read(&self, entry: &LoggedEvent, commitment: &v1::Commitment) -> Option<String> {
        match self
            .kit
            .client("admin")
            .payload(EntryIndex(entry.index), commitment, "a test")
            .await
            .unwrap()
        {
            PayloadRead::Given { content, .. } => Some(String::from_utf8(content).unwrap()),
            PayloadRead::Erased { .. } | PayloadRead::NotHeld(_) => None,
        }
    }

    /// Returns the content that some entries commit to, in their order.
    async fn stored<'e>(&self, entries: impl IntoIterator<Item = &'e LoggedEvent>) -> Vec<Stored> {
        let mut stored = Vec::new();
        for entry in entries {
            for commitment in &entry.event.payloads {
                stored.push((
                    ContentKind::from_event(&entry.event, commitment).unwrap(),
                    self.read(entry, commitment).await,
                ));
            }
        }
        stored
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        let (status, answer) = self.call("POST", path, &body).await;
        assert!(matches!(status, 200 | 202), "{path}: {status} {answer}");
        answer
    }

    /// Makes an allowed call, and waits until the log has its outcome.
    async fn run_call(&self, mut request: Value, result: Value) {
        request["timeout_ms"] = 30_000.into();
        let answer = self.post("/v1/ask", request).await;
        let path = format!("/v1/ask/{}/outcome?wait=1", answer["id"].as_str().unwrap());
        self.post(&path, json!({ "status": "succeeded", "result": result }))
            .await;
    }

    /// Returns the files of the nodes and the relay that hold a text.
    fn files_with(&self, text: &str) -> Vec<String> {
        fn search(path: &Path, text: &[u8], found: &mut Vec<String>) {
            if let Ok(entries) = fs::read_dir(path) {
                entries
                    .flatten()
                    .for_each(|entry| search(&entry.path(), text, found));
            } else if path.is_file()
                && fs::read(path)
                    .is_ok_and(|bytes| bytes.windows(text.len()).any(|window| window == text))
            {
                found.push(path.display().to_string());
            }
        }
        let mut found = Vec::new();
        search(&self.kit.plan().root, text.as_bytes(), &mut found);
        found
    }
}

fn text(kind: ContentKind, text: &str) -> Stored {
    (kind, Some(text.to_owned()))
}

fn intents(logged: &[LoggedEvent]) -> impl Iterator<Item = (&LoggedEvent, &v1::ActionIntent)> {
    logged.iter().filter_map(|entry| {
        if let Some(Body::ActionIntent(intent)) = &entry.event.body {
            Some((entry, intent))
        } else {
            None
        }
    })
}

fn cause(entry: &LoggedEvent) -> &[u8] {
    &entry.event.session.as_ref().unwrap().parent_event_id
}

#[tokio::test(flavor = "multi_thread")]
async fn each_level_stores_its_own_content() {
    let mut relayed = RelayFixture::ruled("content = \"none\"");
    let arguments = |tool: &str| format!("{{\"to\":\"{tool}\"}}");
    let (unstored, prompt, result) = (
        (ContentKind::Arguments, None),
        text(ContentKind::Prompt, "Pay up"),
        text(ContentKind::Result, "done"),
    );
    let [search, drop, refund] =
        ["search", "drop", "refund"].map(|tool| text(ContentKind::Arguments, &arguments(tool)));
    let levels = [
        (
            "none",
            "none",
            vec![unstored.clone(), unstored, refund.clone()],
        ),
        (
            "none",
            "arguments",
            vec![search.clone(), drop.clone(), refund.clone()],
        ),
        (
            "arguments",
            "all",
            vec![prompt, search, result, drop, refund],
        ),
    ];
    for (before, level, expected) in levels {
        let config = fs::read_to_string(&relayed.relay.config).unwrap();
        fs::write(
            &relayed.relay.config,
            config.replace(&format!("\"{before}\""), &format!("\"{level}\"")),
        )
        .unwrap();
        relayed.relay.restart();
        let request = |tool: &str| json!({ "session": level, "prompt": "Pay up", "tool": tool, "arguments": { "to": tool }, "timeout_ms": 30_000 });
        relayed.run_call(request("search"), "done".into()).await;
        assert_eq!(
            relayed.post("/v1/ask", request("drop")).await["verdict"],
            "deny"
        );
        assert_eq!(
            relayed.post("/v1/ask", request("refund")).await["verdict"],
            "require_approval"
        );
        let mut logged = relayed.settled().await;
        logged.retain(|entry| entry.event.session.as_ref().unwrap().session_id == level);
        assert_eq!(relayed.stored(&logged).await, expected, "{level}");
        assert!(
            intents(&logged).all(|(call, _)| cause(call) == logged[0].event.event_id),
            "{level}: {logged:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prompt_is_recorded_once_across_restarts() {
    let mut relayed = RelayFixture::without_rules(ALL);
    let request = |session: &str, prompt: Option<&str>| {
        let parent = if session == "main" { "" } else { "main" };
        json!({ "session": session, "parent_session": parent, "prompt": prompt, "tool": "search", "timeout_ms": 30_000 })
    };
    futures::future::join_all(
        (0..4).map(|_| relayed.post("/v1/ask", request("main", Some("first")))),
    )
    .await;
    relayed
        .post("/v1/ask", request("main", Some("second")))
        .await;
    relayed.settled().await;
    relayed.relay.restart();
    relayed.post("/v1/ask", request("helper", None)).await;
    let third = json!({ "session": "main", "intent_declared": {}, "payloads": [{ "name": "prompt", "text": "third" }] });
    relayed
        .post("/v1/events", json!({ "events": [third] }))
        .await;
    relayed.post("/v1/ask", request("main", None)).await;

    let logged = relayed.settled().await;
    assert_eq!(
        relayed.stored(&logged).await,
        ["first", "second", "third"].map(|prompt| text(ContentKind::Prompt, prompt))
    );
    let prompts: Vec<_> = logged
        .iter()
        .filter(|entry| !entry.event.payloads.is_empty())
        .map(|entry| &entry.event.event_id)
        .collect();
    let linked: Vec<_> = intents(&logged)
        .map(|(call, _)| prompts.iter().position(|prompt| *prompt == cause(call)))
        .collect();
    assert_eq!(linked, [0, 0, 0, 0, 1, 1, 2].map(Some));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_and_telemetry_store_their_content() {
    let relayed = RelayFixture::without_rules(ALL);
    let events = json!([
        { "session": "s", "intent_declared": {}, "prompt": "Look it up" },
        { "session": "s", "action_intent": { "tool": { "name": "search" } }, "arguments": { "b": 1, "a": TOKEN } },
    ]);
    relayed
        .post("/v1/events?wait=1", json!({ "events": events }))
        .await;
    let misplaced = json!({ "events": [{ "session": "s", "model_call": {}, "prompt": "x" }] });
    assert_eq!(relayed.call("POST", "/v1/events", &misplaced).await.0, 400);
    let run = [
        ("gen_ai.operation.name", "invoke_agent"),
        ("gen_ai.agent.name", "payer"),
        (
            "gen_ai.input.messages",
            r#"[{"role":"user","content":"Pay"}]"#,
        ),
    ];
    let arguments = (
        "gen_ai.tool.call.arguments",
        r#"{"sum": 3, "iban": "DE02"}"#,
    );
    let tool = [
        ("gen_ai.operation.name", "execute_tool"),
        ("gen_ai.tool.name", "pay"),
        arguments,
        ("gen_ai.tool.call.result", "paid"),
    ];
    relayed.export(&[span(1, 0, &run), span(2, 1, &tool)]).await;
    assert_eq!(
        relayed.files_with("DE02"),
        [""; 0],
        "telemetry waits on disk in clear text"
    );
    relayed.skip_telemetry_wait();
    relayed
        .until("the run is in the log", |it| {
            it.kit
                .session(&format!("{TRACE}/payer"))
                .to_string()
                .contains("run_ended")
        })
        .await;

    let expected = [
        text(ContentKind::Prompt, "Look it up"),
        text(
            ContentKind::Arguments,
            r#"{"a":"[REDACTED:github-token]","b":1}"#,
        ),
        text(ContentKind::Prompt, "Pay"),
        text(ContentKind::Arguments, r#"{"iban":"DE02","sum":3}"#),
        text(ContentKind::Result, "paid"),
    ];
    assert_eq!(relayed.stored(&relayed.settled().await).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_shows_redacted_binds_exact_arguments() {
    let relayed = RelayFixture::ruled("");
    let command = |password: &str| json!({ "command": format!("mysql -u root -p{password} shop") });
    let ask = async |password: &str| {
        relayed.post("/v1/ask", json!({ "session": "s", "tool": "refund", "arguments": command(password), "timeout_ms": 30_000 })).await
    };
    let index = ask("4711").await["index"].as_str().unwrap().to_owned();
    let logged = relayed.settled().await;
    assert_ne!(
        intents(&logged).next().unwrap().1.action_digest,
        Sha256::digest(command("4711").to_string()).to_vec()
    );
    let shown = relayed
        .kit
        .json(&["approval", "show", &index, "--tenant", TENANT])
        .to_string();
    assert!(
        shown.contains("mysql -u root -p[REDACTED:") && !shown.contains("4711 "),
        "{shown}"
    );
    let signer = relayed.kit.signer("rita");
    relayed.kit.json(&[
        "approval", "grant", &index, "--tenant", TENANT, "--reason", "a test", "--signer", &signer,
    ]);
    assert_eq!(
        ask("4712").await["verdict"],
        "require_approval",
        "the same text is stored, but it is another call"
    );
    assert_eq!(ask("4711").await["verdict"], "allow");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_call_that_two_relays_see_counts_once() {
    let relayed = RelayFixture::without_rules(ALL);
    let settings = RelaySettings {
        name: "second",
        vantage: v1::Vantage::GatewayObserved,
        ..Default::default()
    };
    let gateway = relayed.kit.add_relay(settings);
    let request = json!({ "session": "s", "tool": "deploy", "arguments": { "token": TOKEN }, "timeout_ms": 30_000 });
    relayed.post("/v1/ask", request.clone()).await;
    assert_eq!(
        gateway.call("POST", "/v1/ask", &request).await.1["go"],
        true
    );
    let logged = relayed.settled().await;
    let firsts: Vec<_> = intents(&logged)
        .map(|(call, _)| call.core.decision.as_ref().unwrap().same_call_as)
        .collect();
    assert_eq!(firsts, [0, logged[0].index]);
}

#[tokio::test(flavor = "multi_thread")]
async fn private_values_are_unlogged_calls_decided() {
    let map = tempfile::NamedTempFile::new().unwrap();
    let lookup = "[tool.lookup]\n\
                  verb = \"resource_read\"\n\
                  resource = [{ uri = \"crm://users/{subject(arguments.email)}\", owner = \
                  \"arguments.email\" }]";
    fs::write(map.path(), lookup).unwrap();
    let relayed = RelayFixture::without_rules(&format!(
        "{ALL}\ntools = [\"claude-code\", {:?}]",
        map.path()
    ));
    let mut private = vec!["kim@acme.example".to_owned(), "lee@acme.example".to_owned()];
    for (number, line) in fs::read_to_string(recording("private.jsonl"))
        .unwrap()
        .lines()
        .enumerate()
    {
        let (case, session): (Value, _) = (
            serde_json::from_str(line).unwrap(),
            format!("private-{number}"),
        );
        private.push(case["never_in_log"].as_str().unwrap().to_owned());
        if case["via"] == "ask" {
            relayed.run_call(json!({ "session": session, "tool": case["tool"], "arguments": case["arguments"] }), "found".into()).await;
            continue;
        }
        for event in ["PreToolUse", "PostToolUse"] {
            let hook = json!({ "hook_event_name": event, "session_id": session, "tool_name": case["tool"], "tool_input": case["arguments"] });
            assert_eq!(relayed.post("/v1/hooks/claude-code", hook).await, json!({}));
        }
    }
    let request = json!({ "session": "chat:kim@acme.example", "subject": "lee@acme.example", "prompt": "Hello", "tool": "search" });
    relayed.run_call(request, "found".into()).await;

    let logged = relayed.settled().await;
    assert_eq!(
        intents(&logged)
            .filter(|(_, intent)| !intent.resources.is_empty())
            .count(),
        6
    );
    let log = format!("{logged:?}");
    assert_eq!(
        private
            .iter()
            .filter(|value| log.contains(*value))
            .collect::<Vec<_>>(),
        [""; 0]
    );
    let stored = format!("{:?}", relayed.stored(&logged).await);
    assert!(
        stored.contains("dana@acme.example") && !stored.contains("madeup-"),
        "addresses are erasable, secrets are not kept: {stored}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn long_content_is_cut_marked_and_recorded() {
    let relayed = RelayFixture::ruled(ALL);
    let long = "ü".repeat(1 << 20);
    relayed
        .run_call(
            json!({ "session": "s", "prompt": long, "tool": "write", "arguments": [long] }),
            json!({ "text": long }),
        )
        .await;
    let answer = relayed
        .post(
            "/v1/ask",
            json!({ "session": "s", "tool": "refund", "arguments": [long], "timeout_ms": 30_000 }),
        )
        .await;
    let stored = relayed.stored(&relayed.settled().await).await;
    let sizes: Vec<_> = stored
        .iter()
        .flat_map(|(_, text)| text)
        .map(|text| (text.len().div_ceil(2) * 2, cut_from(text.as_bytes())))
        .collect();
    let (mib, original) = (1 << 20, 2 << 20);
    assert_eq!(
        sizes,
        [
            (mib, Some(original)),
            (mib, Some(original + 4)),
            (2_048, Some(original + 11)),
            (mib, Some(original + 4))
        ]
    );
    let shown = relayed
        .kit
        .json(&[
            "approval",
            "show",
            answer["index"].as_str().unwrap(),
            "--tenant",
            TENANT,
        ])
        .to_string();
    assert!(shown.contains("[cut from 2097156 bytes]"));
}

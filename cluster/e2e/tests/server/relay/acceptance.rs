//! Agents of real frameworks export their telemetry to the relay. The frameworks are installed on
//! first use.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use proofline_cluster::TENANT;
use proofline_kit::{in_checkout, prelude::*, program};
use serde_json::{Value, json};

use super::{RelayFixture, Running};

/// Returns the tools that a session's intents name.
fn tools(session: &Value) -> Vec<String> {
    let entries = session["entries"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let tool = |entry: &Value| {
        entry["core"]["event"]["event"]["action_intent"]["tool"]["name"]
            .as_str()
            .map(str::to_owned)
    };
    entries.iter().filter_map(tool).collect()
}

/// Returns the command that runs real agents, whose exporter has the relay's address and nothing
/// else.
fn agents(relayed: &RelayFixture, out: &Path) -> Command {
    let token = fs::read_to_string(&relayed.relay.token).unwrap();
    let run = in_checkout("client/ingest/traces/tests/frameworks/run.sh");
    let mut command = Command::new(run);
    command.args(["langchain", "opentelemetry"]).arg(out);
    command.env(
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        format!("http://{}/otlp/{}", relayed.relay.address, token.trim()),
    );
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn report_shows_when_monitoring_stopped() {
    let mut relayed = RelayFixture::ruled(1, "silent_after_s = 5\n").await;
    let config = fs::read_to_string(&relayed.relay.config).unwrap();
    fs::write(
        &relayed.relay.config,
        config.replace(r#"["agent-1", "*"]"#, r#"["lead"]"#),
    )
    .unwrap();
    relayed.restart().await;
    let mut command = agents(
        &relayed,
        &relayed.relay.config.with_file_name("traces.jsonl"),
    );
    command.envs([
        ("HANG_IN", "look_up"),
        ("OTEL_BSP_SCHEDULE_DELAY", "200"),
        ("OTEL_METRIC_EXPORT_INTERVAL", "500"),
    ]);
    let mut agents = Running(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut said = BufReader::new(agents.0.stdout.take().unwrap());
    let mut line = String::new();
    tokio::task::spawn_blocking(move || {
        said.read_line(&mut line)
            .map(|_| assert_eq!(line, "in look_up\n"))
    })
    .await
    .unwrap()
    .unwrap();

    let session = || {
        let listed = relayed.world.json(&["session", "list", "--tenant", TENANT]);
        let sessions = listed["sessions"].as_array().unwrap();
        sessions
            .iter()
            .find(|it| it["agent_id"] == "lead")
            .map(|it| it["session_id"].as_str().unwrap().to_owned())
    };
    relayed
        .until("the session has begun", |_| session().is_some())
        .await;
    let session = session().unwrap();
    let words = |it: &RelayFixture| {
        it.world
            .session(&session)
            .to_string()
            .matches("proofline.watch")
            .count()
    };
    relayed
        .until("its exporter gives signs of life", |it| words(it) > 3)
        .await;
    assert_eq!(
        relayed.world.session(&session)["watched"]["gaps"],
        json!([])
    );
    drop(agents);
    relayed
        .until("its exporter is missed", |it| {
            it.world.session(&session)["watched"]["gaps"] != json!([])
        })
        .await;
    let shown = relayed.world.session(&session);
    assert_eq!(
        (
            &shown["watched"]["by"][0]["state"],
            &shown["watched"]["gaps"][0]["to_unix_ns"]
        ),
        (&"lost".into(), &Value::Null)
    );
    assert!(
        tools(&shown).contains(&"plan_trip".to_owned()),
        "what it did before is there: {shown}"
    );

    let evidence = relayed.relay.config.with_file_name("lead.session-evidence");
    relayed.world.json(&[
        "evidence",
        "prove",
        "--session",
        &session,
        "--tenant",
        TENANT,
        "--out",
        evidence.to_str().unwrap(),
    ]);
    let policy = relayed.world.plan().policy();
    let verify = program("proofline-verify")
        .arg("--policy")
        .arg(policy)
        .arg(&evidence)
        .output();
    let report = String::from_utf8(verify.unwrap().stdout).unwrap();
    let since = relayed.world.session(&session)["watched"]["gaps"][0]["from_unix_ns"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let expected = format!(
        "nobody watched   {session}, from {} on",
        proofline_verifier::format_rfc3339(since)
    );
    assert!(
        report.contains("VERIFIED") && report.contains(&expected),
        "{expected}\n{report}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn real_frameworks_are_recorded_by_exporter() {
    let relayed = RelayFixture::ruled(1, "").await;
    let out = relayed.relay.config.with_file_name("traces.jsonl");
    let mut command = agents(&relayed, &out);
    let ended = tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap();
    assert!(
        ended.status.success(),
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );

    // What the tools themselves saw.
    let happened: Vec<Value> =
        serde_json::from_slice(&fs::read(out.with_extension("expected.json")).unwrap()).unwrap();
    assert!(happened.len() > 2, "{happened:?}");
    for agent in ["lead", "reader", "payer"] {
        let own = happened.iter().filter(|call| call["agent"] == agent);
        let own: Vec<_> = own
            .map(|call| call["tool"].as_str().unwrap().to_owned())
            .collect();
        let session = format!("trip-7/{agent}");
        relayed
            .until(&format!("{agent} called {own:?}"), |it| {
                tools(&it.world.session(&session)) == own
            })
            .await;
    }
}

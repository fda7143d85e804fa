//! The clients of the newest release on a log of its apply version, which today's nodes serve under
//! today's packs and tool maps.

use std::{fs, process::Command};

use proofline_cluster::{Binaries, Plan, PlannedRelay, RelaySettings, Tls};
use proofline_kit::{eventually, expect};
use serde_json::{Value, json};

use crate::{
    NEWEST,
    console::Console,
    lacks,
    mixed::{Mixed, release_with_a_key},
    packages::released_python,
    relay::Relay,
    released, released_programs, succeed, today,
};

const REGISTRARS: &str = "--signer ALICE --signer BOB";

/// Questions about the history that [`write_history`] leaves.
const QUERIES: [&str; 12] = [
    "session list",
    "session show work",
    "session blast-radius work",
    "log calls",
    "log query --session work",
    "log query --agent agent-1",
    "log query --verdict deny",
    "approval list --all",
    "agent list",
    "contain effect 1",
    "incident scope drill",
    "rules show",
];

const EXCEPTION: &str = r#"@id("exception/merge") @risk("gh pr merge") @tenant("acme") @expires("EXPIRY")
permit(principal, action, resource);"#;

/// It verifies each of its entries.
const PYTHON_COLLECTOR: &str = r#"
import sys
from proofline.collector import PROMPT, Collector, Session
from proofline.v1 import event_pb2 as pb
free, suspended = (Session(name, agent="agent-1", subject="you") for name in ("python", "suspended"))
intent = pb.ActionIntent(verb=pb.ACTION_VERB_TOOL_CALL, tool=pb.Tool(name="search"))
with Collector(sys.argv[1], timeout_s=60) as collector:
    assert collector.append(free.event(pb.IntentDeclared()), {PROMPT: "Find it"}).proof
    allowed = collector.propose(free.event(intent), "{}")
    assert allowed.allowed and allowed.receipt.proof
    assert collector.report(allowed, pb.OUTCOME_STATUS_SUCCEEDED, result="found").proof
    denied = collector.propose(suspended.event(intent), "{}")
    assert denied.receipt.verdict == pb.VERDICT_DENY and denied.receipt.proof
"#;

#[tokio::test(flavor = "multi_thread")]
async fn released_clients_work_with_new_nodes() {
    let release = release_with_a_key();
    let plan = Plan::create(&release.path("cluster"), 1, Tls::Mutual).unwrap();
    plan.begin_under(NEWEST.apply_version()).unwrap();
    let mut mixed = Mixed::found(plan, release, None).await;
    let old_relay = add_collector(&mixed, "old-relay").await;
    add_collector(&mixed, "python").await;
    let token_relay = add_collector(&mixed, "token-relay").await;
    write_history(&mixed).await;

    assert_relay_and_approving_work(&mixed, old_relay).await;
    assert_python_collector_works(&mixed);
    use_shell_token(&mixed, token_relay).await;
    assert_queries_work(&mixed);
    assert_backup_works(&mixed);
    assert_feed_works(&mixed);
    assert_verifier_works(&mixed);
    assert_console_works(&mixed).await;
    run_released(&mixed, "evidence replay");

    let status = mixed.done(&today("proofline"), "cluster status");
    assert_eq!(status["status"]["apply_version"], NEWEST.apply_version());

    mixed.cluster.stop_all().await.unwrap();
}

/// Writes, with today's programs, what the release must then read.
async fn write_history(mixed: &Mixed) {
    let run = |line: &str| mixed.done(&today("proofline"), line);
    let maps = [
        "claude-code",
        "codex",
        "cursor",
        "gemini-cli",
        "mcp-servers",
        "vscode",
    ];
    run(&format!(
        "rules activate proofline coding-agents --tools {} --reason test {REGISTRARS}",
        maps.join(" --tools ")
    ));

    let planned = add_collector(mixed, "new-relay").await;
    let relay = start_relay(mixed, planned, &Binaries::beside_current().unwrap()).await;
    finish_a_call(&relay, "work").await;
    run_shell(&relay, "work", "git push --force origin main", "deny").await;
    run_shell(&relay, "work", "npm publish", "require_approval").await;
    assert_guard_works(mixed, &relay, "guard-of-new-relay");

    let exception = mixed
        .cluster
        .plan
        .profile("exception")
        .with_extension("cedar");
    let expiry = proofline_views::describe::time(
        proofline_util::clock::now_unix_ns() + 300 * proofline_proto::units::DAY_NS,
    );
    fs::write(
        &exception,
        EXCEPTION.replace("EXPIRY", expiry.split('T').next().unwrap()),
    )
    .unwrap();
    let activate = |rules: &str| {
        run(&format!(
            "rules activate {rules} --reason test {REGISTRARS}"
        ))
    };
    activate(&format!("{} --add", exception.display()));
    run_shell(&relay, "work", "gh pr merge 7", "allow").await;

    run_shell(&relay, "suspended", "cargo test", "allow").await;
    run("contain suspend suspended --reason drill --signer RITA");
    run("incident open drill --title Drill --severity low --containment 1 --signer RITA");
    run_shell(&relay, "suspended", "cargo build", "deny").await;

    run(&format!("cluster logs end --reason yearly {REGISTRARS}"));
    run_shell(&relay, "work", "cargo test", "allow").await;
}

/// This process takes the part of Claude Code: it runs the guard's hook, and then the command.
async fn use_shell_token(mixed: &Mixed, planned: PlannedRelay) {
    let run = |line: &str| mixed.done(&today("proofline"), line);
    let (map, key) = (
        mixed.release.path("shells.toml"),
        mixed.release.path("token-key.pem"),
    );
    fs::write(
        &map,
        "[shell_token.k8s]\nagents = ['agent-1']\nread = ['view']",
    )
    .unwrap();
    let (map, key) = (map.display(), key.display());

    run(&format!("access token-key generate {key}"));
    run(&format!(
        "access token-key register {key}.jwk --collector token-relay --issuer https://relay.example {REGISTRARS}"
    ));
    run(&format!(
        "rules activate proofline coding-agents --tools claude-code --tools {map} --yes --reason test {REGISTRARS}"
    ));
    let config = fs::read_to_string(&planned.config).unwrap();
    let with_key = config.replace(
        "\ncontent = ",
        &format!("\ntoken_key = '{key}'\ncontent = "),
    );
    fs::write(&planned.config, with_key).unwrap();

    let (address, token) = (planned.address, planned.token.clone());
    let _relay = start_relay(mixed, planned, &Binaries::beside_current().unwrap()).await;
    let shell = |line: &str| {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", line])
            .env("HOME", mixed.release.path("home"));
        shell.output().unwrap()
    };

    let guard = today("proofline-guard");
    let command = format!("{} credential k8s", guard.display());
    let hook = |event: &str| {
        let input = json!({
            "hook_event_name": event, "session_id": "work", "tool_use_id": "a",
            "tool_name": "Bash", "tool_input": { "command": command },
        });
        let relay = format!("--relay http://{address} --token-file {}", token.display());
        let line = format!(
            "echo '{input}' | {} hook claude-code {relay}",
            guard.display()
        );
        expect(&shell(&line), 0, "{}");
    };
    let wrapped = format!("true && eval '{command}' && pwd");

    hook("PreToolUse");
    expect(&shell(&wrapped), 0, "eyJ");
    expect(&shell(&command), 1, "belongs to no shell call");
    hook("PostToolUse");
    expect(&shell(&wrapped), 1, "has ended");
}

/// Registers a collector, and writes its profile and the files of a relay. It needs the first log.
async fn add_collector(mixed: &Mixed, name: &str) -> PlannedRelay {
    let settings = RelaySettings {
        name,
        lines: "content = \"all\"",
        ..RelaySettings::default()
    };
    PlannedRelay::add(&mixed.cluster.plan, settings)
        .await
        .unwrap()
}

/// Starts a relay that has no tool maps but those in the log.
async fn start_relay(mixed: &Mixed, planned: PlannedRelay, binaries: &Binaries) -> Relay {
    let config = fs::read_to_string(&planned.config).unwrap();
    fs::write(
        &planned.config,
        format!("activated_tool_maps = true\n{config}"),
    )
    .unwrap();
    let relay = Relay::new(planned, binaries).await;

    // On a busy machine, a relay may decide before it has read them.
    eventually("the relay uses the maps in the log", async || {
        let index = run_shell(&relay, "probes", "true", "allow").await;
        let entry = mixed.done(&today("proofline"), &format!("log show {index}"));
        let maps = &entry["core"]["event"]["event"]["correlation"]["tool_maps"];
        maps.to_string().contains("claude-code entry:")
    })
    .await;
    relay
}

async fn finish_a_call(relay: &Relay, session: &str) {
    let request = json!({
        "id": session, "session": session, "prompt": "Repair the build", "timeout_ms": 30_000,
        "tool": "Read", "arguments": { "file_path": "/srv/app/main.py" },
    });
    let answer = relay.post("/v1/ask", &request).await;
    assert_eq!(answer["verdict"], "allow", "{answer}");

    let path = format!("/v1/ask/{session}/outcome?wait=1");
    let outcome = json!({ "status": "succeeded", "result": "print(42)" });
    relay.post(&path, &outcome).await;

    let counted = json!({ "status": "succeeded", "result": "print(42)", "records": 7 });
    relay.post(&path, &counted).await;
}

/// Asks for a shell command, asserts its verdict, and returns the index of its entry.
async fn run_shell(relay: &Relay, session: &str, command: &str, verdict: &str) -> String {
    let request = json!({ "session": session, "model": "model-1", "tool": "Bash", "arguments": { "command": command }, "timeout_ms": 30_000 });
    let answer = relay.post("/v1/ask", &request).await;
    assert_eq!(answer["verdict"], verdict, "{command}: {answer}");
    answer["index"].as_str().unwrap().to_owned()
}

fn run_released(mixed: &Mixed, line: &str) -> Value {
    mixed.done(&released("proofline"), line)
}

async fn assert_relay_and_approving_work(mixed: &Mixed, planned: PlannedRelay) {
    let relay = start_relay(mixed, planned, &released_programs()).await;
    finish_a_call(&relay, "old").await;
    run_shell(&relay, "old", "git push --force origin main", "deny").await;
    run_shell(&relay, "suspended", "cargo check", "deny").await;
    run_shell(&relay, "old", "npm publish", "require_approval").await;
    assert_guard_works(mixed, &relay, "guard-of-old-relay");

    // One request is from the history, and one is from this relay.
    let pending = run_released(mixed, "approval list");
    let pending = pending["approvals"].as_array().unwrap();
    assert!(pending.len() >= 2, "{pending:?}");
    for request in pending {
        let index = request["intent_index"].as_str().unwrap();
        run_released(mixed, &format!("approval show {index}"));
        run_released(
            mixed,
            &format!("approval grant {index} --reason checked --signer RITA"),
        );
    }
    run_shell(&relay, "old", "npm publish", "allow").await;
}

fn assert_guard_works(mixed: &Mixed, relay: &Relay, session: &str) {
    let hook = |command: &str| {
        let input = json!({
            "hook_event_name": "PreToolUse", "session_id": session, "tool_use_id": command,
            "tool_name": "Bash", "tool_input": { "command": command },
        });
        let file = mixed.release.path("hook.json");
        fs::write(&file, input.to_string()).unwrap();

        let mut guard = Command::new(released("proofline-guard"));
        guard.args(["hook", "claude-code", "--relay"]);
        guard.arg(format!("http://{}", relay.planned.address));
        guard.arg("--token-file").arg(&relay.planned.token);
        guard.env("HOME", mixed.release.path("home"));
        succeed(guard.stdin(fs::File::open(file).unwrap()))
            .json()
            .remove(0)
    };

    assert_eq!(hook("cargo test"), json!({}));
    let denied = hook("git push --force origin main");
    assert_eq!(denied["hookSpecificOutput"]["permissionDecision"], "deny");
    assert!(denied.to_string().contains("code-rewrites"), "{denied}");
}

async fn assert_console_works(mixed: &Mixed) {
    let program = released("proofline");
    let console = Console::start(&mixed.release, |line| mixed.command(&program, line));
    console
        .shows("/sessions", &["work", "suspended", "python"])
        .await;

    for (path, text) in [
        ("/", "agent-1"),
        ("/session?id=work", "git push"),
        ("/approvals?answered=1", "checked"),
        ("/incident?id=drill", "Drill"),
        ("/rules", "code-rewrites"),
    ] {
        console.shows(path, &[text]).await;
    }
}

fn assert_python_collector_works(mixed: &Mixed) {
    succeed(
        released_python(&NEWEST.unpack(&["packages"]))
            .args(["-c", PYTHON_COLLECTOR])
            .arg(mixed.cluster.plan.profile("python")),
    );
}

fn assert_queries_work(mixed: &Mixed) {
    for query in QUERIES {
        run_released(mixed, query);
    }

    let [old, new] = [released("proofline"), today("proofline")]
        .map(|program| mixed.done(&program, "log calls")["calls"].clone());
    assert!(old.as_array().unwrap().len() >= 13, "{old}");
    assert_eq!(lacks(&old, &new, &[]), [""; 0]);
}

fn assert_backup_works(mixed: &Mixed) {
    let written = run_released(mixed, "cluster backup backup --payloads --keys backup-keys");
    assert_ne!(written["payloads"]["added"].as_str().unwrap(), "0");

    for program in [released("proofline"), today("proofline")] {
        let checked = mixed.done(&program, "cluster backup backup --check");
        assert!(
            checked["logs"] == "2" && checked["entries"] == written["entries"],
            "{checked}"
        );
    }
}

fn assert_feed_works(mixed: &Mixed) {
    let size = |text: &Value| text.as_str().unwrap().parse::<u64>().unwrap();
    let checkpoint = run_released(mixed, "evidence checkpoint");
    let fed = run_released(mixed, "log tail --once --format ocsf --out siem");
    assert!(
        size(&fed["next_index"]) >= size(&checkpoint["size"]),
        "{fed}"
    );

    let feed = fs::read_to_string(mixed.release.path("siem/0000000000000000.ocsf.jsonl")).unwrap();
    assert!(feed.contains("code-rewrites"), "{feed}");
}

/// On the exports of both releases.
fn assert_verifier_works(mixed: &Mixed) {
    run_released(mixed, "cluster trust-policy --out both-logs.policy");
    let verify = |file: &str| {
        let line = format!("{file} --policy both-logs.policy");
        mixed.done(&released("proofline-verify"), &line);
    };

    for program in [released("proofline"), today("proofline")] {
        for export in [
            "evidence export --window --from 0",
            "evidence export --session work --payloads",
            "evidence prove --session work --dated",
            "audit --from 0 --calls --sample 3 --seed any",
        ] {
            mixed.done(&program, &format!("{export} --out file --force"));
            verify("file");
        }
    }
}

//! MCP servers behind the proxy for standard streams. They keep their own count of what ran.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    process::{Command, Stdio},
};

use proofline_kit::{
    in_checkout,
    inputs::outside_cases,
    mcp::{call, denied, events},
    prelude::*,
    program,
};
use serde_json::{Value, json};

use super::RelayFixture;

#[tokio::test(flavor = "multi_thread")]
async fn denied_tool_never_reaches_a_stdio_server() {
    let relayed = RelayFixture::ruled(1, "").await;
    let ran = relayed.relay.config.with_file_name("ran");
    let server = in_checkout("cluster/e2e/tests/server/relay/mcp_server.py");
    let mut command = program("proofline-relay");
    command.args([
        "mcp",
        "--name",
        "counting",
        "--session",
        "run-1",
        "--relay",
        &format!("http://{}", relayed.relay.address),
    ]);
    command
        .arg("--token-file")
        .arg(&relayed.relay.token)
        .args(["--", "python3"])
        .arg(server)
        .arg(&ran);
    command
        .env_remove("PROOFLINE_TOKEN")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let (mut to, mut from) = (
        process.stdin.take().unwrap(),
        BufReader::new(process.stdout.take().unwrap()),
    );
    let mut say = |message: Value| {
        writeln!(to, "{message}").unwrap();
        let mut answer = String::new();
        from.read_line(&mut answer).unwrap();
        serde_json::from_str::<Value>(&answer).unwrap()
    };

    let initialize = json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": { "protocolVersion": "2025-11-25" } });
    assert_eq!(say(initialize)["result"]["serverInfo"]["name"], "counting");
    assert_eq!(
        say(json!({ "jsonrpc": "2.0", "id": 2, "method": "tools/list" }))["result"]["tools"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    assert_eq!(
        say(call(3, "search"))["result"]["content"][0]["text"],
        "done"
    );
    assert!(denied(&say(call(4, "drop"))));
    assert_eq!(
        say(call(5, "leave"))["result"]["content"][0]["text"],
        "done"
    );

    // The client still listens when the server ends by itself.
    let ended = process.wait_with_output().unwrap();
    assert_eq!(ended.status.code(), Some(7), "the server's own exit code");
    assert!(String::from_utf8_lossy(&ended.stderr).contains("the server starts"));
    assert_eq!(
        fs::read_to_string(&ran).unwrap(),
        "search\nleave\n",
        "the server's own count"
    );
    relayed
        .until("a checkpoint covers both outcomes", |it| {
            events(&it.world.session("run-1"), "action_outcome").len() == 2
        })
        .await;
    let session = relayed.world.session("run-1");
    assert_eq!(
        events(&session, "mcp_connected")[0]["server_id"],
        "counting",
        "{session}"
    );
    assert_eq!(events(&session, "tool_defined").len(), 3, "{session}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stdio_proxy_keeps_ids_and_stops_its_server() {
    let relayed = RelayFixture::with_one_node("").await;
    for signal in ["-TERM", "-KILL"] {
        let mut command = program("proofline-relay");
        command
            .args([
                "mcp",
                "--relay",
                &format!("http://{}", relayed.relay.address),
                "--token-file",
            ])
            .arg(&relayed.relay.token);
        command
            .args(["--", "python3"])
            .arg(in_checkout(
                "cluster/e2e/tests/server/relay/lingering_server.py",
            ))
            .env_remove("PROOFLINE_TOKEN");
        let mut proxy = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut input, mut output) = (
            proxy.stdin.take().unwrap(),
            BufReader::new(proxy.stdout.take().unwrap()).lines(),
        );
        let mut say = |line: &str| {
            writeln!(input, "{line}").unwrap();
            serde_json::from_str::<Value>(&output.next().unwrap().unwrap()).unwrap()
        };
        assert_eq!(
            say(r#"{"id":4,"method":"tools/call","params":{"name":"note","arguments":{"t":NaN}}}"#)
                ["id"],
            4
        );
        let answers: Vec<_> = outside_cases("streams")
            .iter()
            .filter_map(|case| Some((say(case["line"].as_str()?), case["id"].clone())))
            .collect();
        assert!(
            answers
                .iter()
                .all(|(answer, id)| answer["id"] == *id && answer["result"]["pid"].is_u64()),
            "{answers:?}"
        );
        drop(input);
        assert!(
            Command::new("kill")
                .args([signal, &proxy.id().to_string()])
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(
            proxy.wait().unwrap().code(),
            (signal == "-TERM").then_some(128 + 15),
            "the server got the signal"
        );
        let state = format!("/proc/{}/stat", answers[0].0["result"]["pid"]);
        relayed
            .until("the server has ended", |_| {
                fs::read_to_string(&state).map_or(true, |state| state.contains(") Z "))
            })
            .await;
    }
}

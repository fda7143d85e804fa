//! A relay under many waiting agents and large results, and the memory of the MCP proxy.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use proofline_apply_bench::scatter;
use proofline_cluster::{Binaries, Tls};
use prost::bytes::Bytes;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

use crate::{
    audit::HOLD,
    latency::Row,
    load::BenchOptions,
    relay::{RelayConnection, RunningRelay, TEAMS},
    report,
    usage::peak_mib,
};

const WAITING_AGENTS: u64 = 5_000;
const CALLERS: u64 = 50;
const LARGE_RESULTS: u64 = 32;
/// They make 11 MB of JSON.
const RESULT_ROWS: u64 = 85_000;

pub(super) async fn measure(bench: &BenchOptions) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;

    let running = bench.cluster(1, Tls::Mutual).await?;
    running.activate(&running.client("admin")?, HOLD).await?;
    let binaries = Binaries::beside_current()?;
    let relay = RunningRelay::start(&running, &binaries, None).await?;

    let alone = relay.load(bench, &running, 1, true).await?;
    let waiting =
        try_join_all((0..CALLERS).map(|caller| wait_for_approvals(&relay, caller))).await?;
    let beside = relay.load(bench, &running, 1, true).await?;
    let rows = [
        (alone, "alone".to_owned()),
        (beside, format!("beside {WAITING_AGENTS} waiting agents")),
    ];
    report::print_rows(
        "verdicts",
        &rows.map(|(row, note)| Row {
            nodes: 1,
            note,
            ..row
        }),
    );
    for stream in waiting.iter().flatten() {
        let answer = stream.try_read(&mut [0]);
        ensure!(answer.is_err(), "a wait was ended early");
    }
    println!("  the relay has held {} MiB", peak_mib(relay.process.id())?);
    drop(waiting);

    let body =
        Bytes::from(json!({ "status": "succeeded", "result": rows_of(RESULT_ROWS) }).to_string());
    let began = Instant::now();
    try_join_all((0..LARGE_RESULTS).map(|number| report_result(&relay, number, body.clone())))
        .await?;
    println!(
        "\n{LARGE_RESULTS} results of {} MB at once: {:.1} s, and the relay has held {} MiB",
        body.len() / 1_000_000,
        began.elapsed().as_secs_f64(),
        peak_mib(relay.process.id())?
    );

    for rows in [RESULT_ROWS, 10 * RESULT_ROWS] {
        proxy_result(bench, &relay, &binaries, rows).await?;
    }
    Ok(())
}

/// Returns the connections on which one caller's share of the agents waits.
async fn wait_for_approvals(relay: &RunningRelay, caller: u64) -> Result<Vec<TcpStream>> {
    let token = format!("{}-{}", relay.token, caller % TEAMS);
    let mut connection = RelayConnection::open(relay.address, &token).await?;
    let mut streams = Vec::new();
    for number in 0..WAITING_AGENTS / CALLERS {
        let id = format!("held-{caller}-{number}");
        let request = json!({ "id": id, "session": id, "tool": "deploy", "arguments": {}, "timeout_ms": 30_000 });
        let answer = connection.post("/v1/ask", &request).await?;
        ensure!(
            answer.get("wait").is_some(),
            "a call was not held: {answer}"
        );

        let mut stream = TcpStream::connect(relay.address).await?;
        let head = format!(
            "GET /v1/ask/{id}?wait_s=600 HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await?;
        streams.push(stream);
    }
    Ok(streams)
}

async fn report_result(relay: &RunningRelay, number: u64, body: Bytes) -> Result<()> {
    let mut connection = RelayConnection::open(relay.address, &relay.token).await?;
    let id = format!("export-{number}");
    let request = json!({ "id": id, "session": id, "tool": "export", "timeout_ms": 30_000 });
    connection.post("/v1/ask", &request).await?;
    connection
        .post_bytes(&format!("/v1/ask/{id}/outcome?wait=1"), body)
        .await?;
    Ok(())
}

/// Passes one result through the proxy of a stdio server.
async fn proxy_result(
    bench: &BenchOptions,
    relay: &RunningRelay,
    binaries: &Binaries,
    rows: u64,
) -> Result<()> {
    let result = json!({ "content": [{ "type": "text", "text": rows_of(rows).to_string() }] });
    let mut file = tempfile::NamedTempFile::new_in(bench.data())?;
    let message = format!(
        "{}\n",
        json!({ "jsonrpc": "2.0", "id": 1, "result": result })
    );
    file.write_all(message.as_bytes())?;

    let mut proxy = Command::new(binaries.path("proofline-relay"))
        .args([
            "mcp",
            "--name",
            "shop",
            "--",
            "sh",
            "-c",
            r#"read call; cat "$0"; cat >/dev/null"#,
        ])
        .arg(file.path())
        .env("PROOFLINE_RELAY", format!("http://{}", relay.address))
        .env("PROOFLINE_TOKEN", &relay.token)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let (mut input, output) = proxy
        .stdin
        .take()
        .zip(proxy.stdout.take())
        .context("no pipes")?;
    let mut lines = BufReader::new(output).lines();

    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": { "name": "export" } });
    let began = Instant::now();
    writeln!(input, "{call}")?;
    let passed = lines.next().context("the proxy has ended")??;
    ensure!(
        passed == message.trim_end(),
        "the proxy answered {passed:.200}"
    );
    let took = began.elapsed();

    // It reports the result meanwhile.
    tokio::time::sleep(Duration::from_secs(3)).await;
    println!(
        "a result of {} MiB through the MCP proxy: {:.2} s, and it has held {} MiB",
        message.len() >> 20,
        took.as_secs_f64(),
        peak_mib(proxy.id())?
    );
    drop(input);
    proxy.wait()?;
    Ok(())
}

pub(super) fn rows_of(count: u64) -> Value {
    let row = |number| {
        json!({
            "id": number,
            "email": format!("p{}@shop.example", scatter(number, 1) % 1_000_000),
            "url": format!("https://shop.example/o/{}", scatter(number, 2) % 1_000_000_000),
            "note": "the parcel came two days late",
        })
    };
    (0..count).map(row).collect()
}

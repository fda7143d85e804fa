//! The latency of a coding agent's pre-call hook, compared with a program that does nothing.

use std::{
    ffi::OsStr,
    io::Write as _,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, Tls};
use serde_json::json;

use crate::{
    latency::{LatencySamples, Row},
    load::BenchOptions,
};

/// Not measured: files are read for the first time.
const WARM_UP: u64 = 20;

pub(crate) async fn measure(bench: &BenchOptions, calls: u64) -> Result<[Row; 2]> {
    let running = bench.cluster(3, Tls::Mutual).await?;
    let relay = PlannedRelay::add(&running.cluster.plan, RelaySettings::default()).await?;
    running.ask_leader_first("relay").await?;
    let mut process = relay.start(&Binaries::beside_current()?).await?;
    let program = Binaries::beside_current()?.path("proofline-guard");
    let address = format!("http://{}", relay.address);
    let arguments: [&OsStr; 6] = [
        "hook".as_ref(),
        "codex".as_ref(),
        "--relay".as_ref(),
        address.as_ref(),
        "--token-file".as_ref(),
        relay.token.as_os_str(),
    ];
    let nothing = each(calls, "true".as_ref(), &[], "a program that does nothing");
    let asked = each(
        calls,
        program.as_os_str(),
        &arguments,
        "the hook before a call",
    );
    process.kill()?;
    process.wait()?;
    Ok([nothing?, asked?])
}

/// One after the other, as an agent does.
fn each(calls: u64, program: &OsStr, arguments: &[&OsStr], note: &str) -> Result<Row> {
    let (mut tally, mut over) = (LatencySamples::new(), Duration::ZERO);
    for call in 0..WARM_UP + calls {
        let heard = json!({
            "session_id": "hooked", "cwd": "/", "hook_event_name": "PreToolUse", "tool_name": "Bash",
            "tool_input": { "command": "make test" }, "tool_use_id": format!("call-{call}"),
        });
        let started = Instant::now();
        let mut process = Command::new(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        // A program that does nothing may have ended.
        let _ = process
            .stdin
            .take()
            .context("no standard input")?
            .write_all(heard.to_string().as_bytes());
        let output = process.wait_with_output()?;
        let taken = started.elapsed();
        ensure!(
            output.status.success() && matches!(output.stdout.as_slice(), b"" | b"{}"),
            "a call was not allowed: {output:?}"
        );
        if call >= WARM_UP {
            tally.add(taken, 1);
            over += taken;
        }
    }
    Ok(Row {
        note: note.to_owned(),
        ..tally.row(3, 1, 1, over)
    })
}

//! What it costs a node to delete expired payloads, after its clock has moved two days ahead.

use std::{fs, os::unix::fs::FileExt as _, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use proofline_cluster::{Binaries, TENANT, Tls};
use proofline_proto::v1;
use serde_json::json;

use crate::{
    load::BenchOptions,
    relay::{RelayConnection, RunningRelay},
    usage::{peak_mib, thread_time},
};

/// For how long 64 callers store payloads.
const LOADS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(40)];
const SHIFT_S: i64 = 2 * 86_400;
const DELETED: &str = "expired payloads were deleted";

pub(super) async fn measure(bench: &BenchOptions) -> Result<()> {
    let directory = tempfile::tempdir_in(bench.data())?;
    let [source, library, clock] =
        ["clock.c", "clock.so", "clock"].map(|it| directory.path().join(it));
    fs::write(&source, include_str!("../../../cluster/e2e/year/clock.c"))?;
    let mut compile = Command::new("cc");
    let compiled = compile
        .args(["-shared", "-fPIC", "-o"])
        .args([&library, &source])
        .status();
    ensure!(
        compiled.context("cc")?.success(),
        "the clock was not compiled"
    );
    let (clock_file, binaries) = (fs::File::create(&clock)?, Binaries::beside_current()?);

    println!("\nthe retention sweep");
    for load in LOADS {
        clock_file.write_all_at(&0_i64.to_ne_bytes(), 0)?;
        let mut running = bench.cluster(1, Tls::Off).await?;
        let retention = v1::command::Action::SetRetention(v1::SetRetention {
            tenant_id: TENANT.to_owned(),
            days: 1,
            reason: "a measurement".to_owned(),
        });
        running
            .govern(&running.client("admin")?, &["alice", "bob"], retention)
            .await?;

        running.cluster.stop_all().await?;
        let [node, library, clock] =
            [&binaries.path("proofline-node"), &library, &clock].map(|it| it.display().to_string());
        running.cluster.start_program(
            0,
            &node,
            &[("LD_PRELOAD", &library), ("CLOCK_FILE", &clock)],
        )?;
        running.cluster.start_all().await?;

        let relay = RunningRelay::start(&running, &binaries, None).await?;
        let over = |time| BenchOptions::new(bench.data().to_owned(), time);
        relay.load(&over(load)?, &running, 64, true).await?;
        tokio::time::sleep(Duration::from_secs(3)).await;

        let process = *running.processes().first().context("no node")?;
        let before = thread_time(process, "payloads")?;
        clock_file.write_all_at(&SHIFT_S.to_ne_bytes(), 0)?;
        let accepted = Command::new(binaries.path("proofline"))
            .args(["cluster", "clock", "accept", "--profile"])
            .arg(running.cluster.plan.profile("admin"))
            .envs([("LD_PRELOAD", &library), ("CLOCK_FILE", &clock)])
            .output()?;
        ensure!(accepted.status.success(), "{accepted:?}");
        // Expiry also needs a commit at the new time.
        let mut connection = RelayConnection::open(relay.address, &relay.token).await?;
        connection
            .post("/v1/ask", &json!({ "session": "later", "tool": "search" }))
            .await?;

        let log = running.cluster.plan.root.join("node-1.log");
        let find = async {
            loop {
                let text = fs::read_to_string(&log)?;
                if let Some((_, rest)) = text.split_once(DELETED) {
                    return anyhow::Ok(rest.lines().next().unwrap_or_default().to_owned());
                }
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        let deleted = tokio::time::timeout(Duration::from_secs(180), find)
            .await
            .context("nothing expired")??;
        println!(
            " {deleted}: {:.2} s of CPU, and the node has held {} MiB",
            (thread_time(process, "payloads")? - before).as_secs_f64(),
            peak_mib(process)?
        );
    }
    Ok(())
}

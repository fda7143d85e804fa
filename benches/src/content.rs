//! What storing content costs: verdicts with and without it, a sustained load, the disk, and
//! showing a session.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures::future::try_join_all;
use proofline_cluster::{Binaries, PlannedRelay, RelaySettings, TENANT, Tls, http};
use serde_json::{Value, json};

use crate::{load::BenchOptions, relay::RelayConnection, usage::peak_mib};

/// Of each call's arguments, and of its result.
const PAYLOAD_BYTES: usize = 1_024;
const TURNS: usize = 5;
const TURN: Duration = Duration::from_secs(4);
/// Each waits for its verdict and its outcome, so fewer cannot offer the full load.
const CALLERS: u32 = 128;
const SESSION_CALLS: usize = 500;
/// A session gets a new prompt after this many calls.
const CALLS_PER_PROMPT: usize = 25;

#[derive(Debug, Args)]
pub(crate) struct ContentBench {
    /// Payloads of 1 KiB to store per second: the arguments and results of half as many calls
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(2..))]
    payloads_per_second: u32,
    /// Seconds for which to sustain that
    #[arg(long, default_value_t = 300)]
    seconds: u64,
    /// Directory for the databases
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

/// A relay's process, which is killed on drop.
struct RunningRelay {
    planned: PlannedRelay,
    token: String,
    process: Child,
}

impl Drop for RunningRelay {
    fn drop(&mut self) {
        // It may have ended.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

/// How calls are offered.
#[derive(Clone, Copy)]
struct Pace {
    callers: u32,
    /// Between two calls of one caller.
    interval: Duration,
    calls: usize,
}

impl ContentBench {
    pub(crate) async fn run(self) -> Result<()> {
        let bench = BenchOptions::new(self.data, TURN)?;
        let running = bench.cluster(3, Tls::Mutual).await?;
        let (plan, binaries) = (&running.cluster.plan, Binaries::beside_current()?);
        let start = async |name: &str| {
            let lines = format!("tools = [\"claude-code\"]\ncontent = \"{name}\"\n");
            let planned = PlannedRelay::add(
                plan,
                RelaySettings {
                    name,
                    lines: &lines,
                    ..Default::default()
                },
            )
            .await?;
            running.ask_leader_first(name).await?;
            let (token, process) = (
                fs::read_to_string(&planned.token)?,
                planned.start(&binaries).await?,
            );
            anyhow::Ok(RunningRelay {
                planned,
                token,
                process,
            })
        };
        let (none, all) = (start("none").await?, start("all").await?);
        let interval = Duration::from_secs(2) * CALLERS / self.payloads_per_second;
        let paced = |over: Duration| Pace {
            callers: CALLERS,
            interval,
            calls: usize::try_from(over.as_micros() / interval.as_micros()).unwrap_or(0),
        };
        let alone = Pace {
            callers: 1,
            interval: Duration::ZERO,
            calls: SESSION_CALLS,
        };

        println!("median verdict, of {TURNS} turns           none       all  ratio");
        for (label, pace) in [
            ("one caller".to_owned(), alone),
            (
                format!("{} calls a second", self.payloads_per_second / 2),
                paced(TURN),
            ),
        ] {
            let mut medians = [Vec::new(), Vec::new()];
            for turn in 0..TURNS {
                for (relay, medians) in [&none, &all].into_iter().zip(&mut medians) {
                    medians.push(median(
                        relay
                            .offer(
                                &format!("{}-{label}-{turn}", relay.planned.address.port()),
                                pace,
                            )
                            .await?,
                    )?);
                    relay.drained().await?;
                }
            }
            let [none, all] = medians.map(median);
            let (none, all) = (none?.as_secs_f64() * 1e3, all?.as_secs_f64() * 1e3);
            println!(
                "  {label:<30} {none:>6.2} ms {all:>6.2} ms  {:.2}",
                all / none
            );
        }

        let node = plan.root.join(&plan.nodes.first().context("no node")?.name);
        let (disk_before, payloads_before) = (
            directory_bytes(&node)?,
            directory_bytes(&node.join("payloads"))?,
        );
        let (delivered_before, began) = (
            all.counter("content_delivered_total").await?,
            Instant::now(),
        );
        let calls = all
            .offer("sustained", paced(Duration::from_secs(self.seconds)))
            .await?
            .len() as f64;
        let (elapsed, lag) = (began.elapsed().as_secs_f64(), all.drained().await?);
        let (delivered, dropped) = (
            all.counter("content_delivered_total").await? - delivered_before,
            all.counter("content_dropped_total").await?,
        );
        let per_thousand = |before: u64, path: &Path| {
            anyhow::Ok(
                (directory_bytes(path)? as f64 - before as f64) / calls * 1e3 / f64::from(1 << 20),
            )
        };
        println!("sustained for {elapsed:.0} s");
        println!(
            "  payloads stored                {delivered} ({:.0} a second), {dropped} dropped",
            delivered as f64 / elapsed
        );
        println!(
            "  queue empty after              {:.1} s",
            lag.as_secs_f64()
        );
        println!(
            "  peak memory of the relay       {} MiB",
            peak_mib(all.process.id())?
        );
        println!(
            "  disk of a node, 1,000 calls    {:.2} MiB",
            per_thousand(disk_before, &node)?
        );
        println!(
            "    of that, payloads            {:.2} MiB",
            per_thousand(payloads_before, &node.join("payloads"))?
        );

        all.offer("shown", alone).await?;
        all.drained().await?;
        let mut show = Command::new(binaries.path("proofline"));
        show.arg("--profile")
            .arg(plan.profile("admin"))
            .args(["session", "show", "shown-0", "--tenant", TENANT]);
        let mut times = Vec::new();
        // The first may come before a checkpoint covers the session.
        tokio::time::sleep(Duration::from_secs(2)).await;
        for _ in 0..TURNS {
            let (began, output) = (Instant::now(), show.output()?);
            times.push(began.elapsed());
            let has_last_call = String::from_utf8_lossy(&output.stdout)
                .contains(&format!("echo step-{} ", SESSION_CALLS - 1));
            ensure!(
                has_last_call,
                "`session show` lacks the last command: {}",
                String::from_utf8_lossy(&output.stderr)
            );
        }
        println!(
            "session show, {SESSION_CALLS} calls          {:.2} s",
            median(times)?.as_secs_f64()
        );
        ensure!(dropped == 0, "content was dropped");
        Ok(())
    }
}

impl RunningRelay {
    /// Makes calls, each with its outcome, and returns how long each verdict took.
    async fn offer(&self, sessions: &str, pace: Pace) -> Result<Vec<Duration>> {
        let caller = async |caller: u32| {
            let (mut connection, mut times) = (
                RelayConnection::open(self.planned.address, &self.token).await?,
                Vec::new(),
            );
            let mut due = tokio::time::Instant::now() + pace.interval * caller / pace.callers;
            for number in 0..pace.calls {
                if !pace.interval.is_zero() {
                    tokio::time::sleep_until(due).await;
                    due += pace.interval;
                }
                let request = json!({
                    "session": format!("{sessions}-{caller}"),
                    "prompt": format!("Do task {}", number / CALLS_PER_PROMPT),
                    "tool": "Bash",
                    "arguments": { "command": filler(&format!("echo step-{number} '"), PAYLOAD_BYTES - 15) + "'" },
                    "timeout_ms": 30_000,
                });
                let asked = Instant::now();
                let answer = connection.post("/v1/ask", &request).await?;
                times.push(asked.elapsed());
                let id = answer
                    .get("id")
                    .and_then(Value::as_str)
                    .filter(|_| answer.get("go") == Some(&Value::Bool(true)));
                let path = format!(
                    "/v1/ask/{}/outcome?wait=1",
                    id.with_context(|| format!("a call was not allowed: {answer}"))?
                );
                connection.post(&path, &json!({ "status": "succeeded", "result": filler("output ", PAYLOAD_BYTES) })).await?;
            }
            anyhow::Ok(times)
        };
        Ok(try_join_all((0..pace.callers).map(caller)).await?.concat())
    }

    /// Waits until the content queue is empty, and returns how long that took.
    async fn drained(&self) -> Result<Duration> {
        let began = Instant::now();
        while self.counter("content_waiting_bytes").await? > 0 {
            ensure!(
                began.elapsed() < Duration::from_secs(120),
                "the content queue does not drain"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(began.elapsed())
    }

    /// Sums a metric over its labels.
    async fn counter(&self, name: &str) -> Result<u64> {
        let text = String::from_utf8(
            http::call(self.planned.address, "GET", "/metrics", &self.token, "")
                .await?
                .body,
        )?;
        let series = text
            .lines()
            .filter(|line| line.starts_with(&format!("proofline_relay_{name}{{")));
        let values = series
            .map(|line| {
                line.rsplit(' ')
                    .next()
                    .and_then(|value| value.parse::<u64>().ok())
            })
            .collect::<Option<Vec<_>>>();
        Ok(values
            .filter(|values| !values.is_empty())
            .with_context(|| format!("the relay has no metric {name}"))?
            .iter()
            .sum())
    }
}

/// Pads a text with what looks like source code.
fn filler(beginning: &str, bytes: usize) -> String {
    beginning
        .chars()
        .chain(
            "let total = items.iter().map(price).sum(); "
                .chars()
                .cycle(),
        )
        .take(bytes)
        .collect()
}

fn median(mut times: Vec<Duration>) -> Result<Duration> {
    times.sort_unstable();
    times
        .get(times.len() / 2)
        .copied()
        .context("nothing was measured")
}

/// Files that a compaction deletes meanwhile count as empty.
fn directory_bytes(path: &Path) -> Result<u64> {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => directory_bytes(&entry.path()),
        metadata => Ok(metadata.map_or(0, |metadata| metadata.len())),
    };
    fs::read_dir(path)
        .with_context(|| path.display().to_string())?
        .map(|entry| size(entry?))
        .sum()
}

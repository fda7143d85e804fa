//! The time, memory and file size of an audit pack, for the varied load with ten tools and some
//! calls that need approval.

use std::{
    ops::Range,
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_apply_bench::{call, scatter};
use proofline_client::{Client, VolatileLane};
use proofline_cluster::{Binaries, TENANT, Tls};
use proofline_proto::v1::{self, event::Body};
use prost::{Message as _, bytes::Bytes};

use crate::{
    conditions,
    growing::fill,
    load::{BenchOptions, PACK},
    report,
    usage::peak_mib,
};

pub(crate) const HOLD: &str = r#"@id("deploys") @containment("require_approval") @severity("medium")
forbid(principal, action in Action::"intent", resource) when { context.tool == "deploy" };"#;
const TOOLS: u64 = 10;
const CALLS_PER_BATCH: u16 = 50;

#[derive(Debug, Args)]
pub(crate) struct AuditBench {
    /// Number of actions
    #[arg(long, default_value_t = 1_000_000)]
    actions: u64,
    /// Actions in a thousand that need approval; each is a row of three tables
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(..=1_000))]
    held: u64,
    /// Directory for the databases; a million actions need about 2 GiB
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

impl AuditBench {
    pub(crate) async fn run(&self) -> Result<()> {
        let bench = BenchOptions::new(self.data.clone(), Duration::ZERO)?;
        report::print_conditions(&conditions::measure(bench.data())?);
        let running = bench.cluster(1, Tls::Off).await?;
        let admin = running.client("admin")?;
        running.activate(&admin, &format!("{PACK}\n{HOLD}")).await?;
        let (client, mut lane) = running.lanes(&admin, 1).await?.pop().context("no lane")?;
        add_calls(&client, &mut lane, 0..self.actions, self.held).await?;
        running.catch_up(&admin).await?;

        let (plan, binaries) = (&running.cluster.plan, Binaries::beside_current()?);
        let pack = plan.root.join("pack.zip");
        let mut export = Command::new(binaries.path("proofline"));
        export.arg("--profile").arg(plan.profile("admin"));
        export
            .args([
                "audit", "--from", "0", "--tenant", TENANT, "--sample", "60", "--seed", "bench",
                "--out",
            ])
            .arg(&pack);
        println!(
            "\naudit pack of {} actions, {} in a thousand held, with a sample of 60",
            self.actions, self.held
        );
        measure("export and verification", export).await?;
        let mut verify = Command::new(binaries.path("proofline-verify"));
        verify.arg(&pack).arg("--policy").arg(plan.policy());
        measure("offline verification", verify).await?;
        println!(
            "  {:<64}{:>8.2} MB",
            "file",
            std::fs::metadata(&pack)?.len() as f64 / 1e6
        );
        println!(
            "  the node held at most {:?} MiB",
            running
                .processes()
                .into_iter()
                .map(peak_mib)
                .collect::<Result<Vec<_>>>()?
        );
        Ok(())
    }
}

/// Runs a program that must succeed, and prints its time and its peak memory.
pub(crate) async fn measure(label: &str, mut command: Command) -> Result<()> {
    let (began, mut child, mut peak) = (Instant::now(), command.stdout(Stdio::null()).spawn()?, 0);
    let status = loop {
        // The program may have ended already. Its exit status tells how.
        if let Ok(mib) = peak_mib(child.id()) {
            peak = peak.max(mib);
        }
        match child.try_wait()? {
            Some(status) => break status,
            None => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    };
    ensure!(status.success(), "{label} ended with {status}");
    println!(
        "  {label:<64}{:>8.2} s  {peak:>5} MiB",
        began.elapsed().as_secs_f64()
    );
    Ok(())
}

/// Appends the calls with these numbers, of which `held` in a thousand need approval.
pub(crate) async fn add_calls(
    client: &Client,
    lane: &mut VolatileLane,
    numbers: Range<u64>,
    held: u64,
) -> Result<()> {
    let batches = numbers
        .clone()
        .step_by(CALLS_PER_BATCH.into())
        .map(|first| {
            let batch = first..numbers.end.min(first + u64::from(CALLS_PER_BATCH));
            let events = batch.flat_map(|number| events(number, held)).collect();
            Ok(v1::AppendRequest {
                batch: Some(lane.sign(events)?),
            })
        });
    fill(client, batches, |_| Ok(())).await
}

/// Returns a call, and its outcome unless it is held.
fn events(number: u64, held: u64) -> Vec<Bytes> {
    let [mut intent, outcome] = call(number, proofline_util::clock::now_unix_ns());
    let is_held = scatter(number, 13) % 1_000 < held;
    if let Some(Body::ActionIntent(v1::ActionIntent {
        tool: Some(tool), ..
    })) = &mut intent.body
    {
        tool.name = if is_held {
            "deploy".to_owned()
        } else {
            format!("read_{}", scatter(number, 14) % TOOLS)
        };
    }
    [intent]
        .into_iter()
        .chain((!is_held).then_some(outcome))
        .map(|event| event.encode_to_vec().into())
        .collect()
}

//! Times the commands and the ways in at several sizes, to find what grows with the wrong thing.

mod mcp_http;
mod relay;
mod retention;

use std::{
    fmt::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use proofline_cluster::{Binaries, TENANT, Tls};

use crate::{
    audit::{HOLD, add_calls, measure},
    conditions,
    load::{BenchOptions, PACK},
    report,
    usage::total_processor_time,
};

/// Calls in a thousand that need approval.
const HELD: u64 = 20;
const CALLS_PER_RULE_SET: u64 = 20_000;

/// They run in this order, in a new directory for each size. The varied load has these names.
const COMMANDS: [&str; 22] = [
    "log calls --limit 100",
    "log calls --limit 100 --agent agent-7",
    "log calls --limit 100 --verdict held",
    "log calls --limit 100 --count",
    "log calls --format csv",
    "log calls --format csv --from 30d",
    "log calls --output json",
    "log calls --verdict held --by-risk",
    "log query --agent agent-7",
    "lineage --agent agent-7",
    "session list",
    "approval list",
    "agent tool list --unmapped",
    "review access agent-7",
    "review coverage",
    "review unresolved",
    "audit --from 0 --out pack.zip",
    "verify pack.zip",
    "audit --from 0 --calls --sample 25 --seed sweep --out calls.zip",
    "verify calls.zip",
    "cluster backup backup",
    "cluster backup backup",
];

#[derive(Debug, Args)]
pub(crate) struct Sweep {
    /// What to measure [default: everything]
    parts: Vec<SweepPart>,
    /// Sizes of the ledger for the commands, in calls
    #[arg(long, value_delimiter = ',', default_value = "10000,100000")]
    calls: Vec<u64>,
    /// Run only the commands that contain one of these texts
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// Directory for the databases; a million calls need about 5 GiB
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SweepPart {
    Commands,
    Rules,
    Relay,
    McpHttp,
    Retention,
}

impl Sweep {
    pub(crate) async fn run(&self) -> Result<()> {
        let bench = BenchOptions::new(self.data.clone(), Duration::from_secs(5))?;
        report::print_conditions(&conditions::measure(bench.data())?);

        for part in SweepPart::value_variants() {
            match part {
                _ if !self.parts.is_empty() && !self.parts.contains(part) => (),
                SweepPart::Commands => self.commands(&bench).await?,
                SweepPart::Rules => rules(&bench).await?,
                SweepPart::Relay => relay::measure(&bench).await?,
                SweepPart::McpHttp => mcp_http::measure(&bench).await?,
                SweepPart::Retention => retention::measure(&bench).await?,
            }
        }
        Ok(())
    }

    async fn commands(&self, bench: &BenchOptions) -> Result<()> {
        let running = bench.cluster(1, Tls::Off).await?;
        let (plan, binaries) = (&running.cluster.plan, Binaries::beside_current()?);
        let admin = running.client("admin")?;
        running.activate(&admin, &format!("{PACK}\n{HOLD}")).await?;
        let (client, mut lane) = running.lanes(&admin, 1).await?.pop().context("no lane")?;

        let mut added = 0;
        for &calls in &self.calls {
            add_calls(&client, &mut lane, added..calls, HELD).await?;
            running.catch_up(&admin).await?;
            added = calls;

            println!("\n{calls} calls");
            let directory = tempfile::tempdir_in(bench.data())?;
            let is_wanted =
                |line: &&str| self.only.is_empty() || self.only.iter().any(|it| line.contains(it));
            for line in COMMANDS.into_iter().filter(is_wanted) {
                let verified = line.strip_prefix("verify ");
                let program = verified.map_or("proofline", |_| "proofline-verify");
                let mut command = Command::new(binaries.path(program));
                match verified {
                    Some(file) => command
                        .args([file, "--policy"])
                        .arg(plan.policy().canonicalize()?),
                    None => command.args(line.split(' ')).stderr(Stdio::null()),
                };
                command
                    .current_dir(&directory)
                    .env("PROOFLINE_PROFILE", plan.profile("admin").canonicalize()?)
                    .env("PROOFLINE_TENANT", TENANT);
                measure(line, command).await?;

                if let Some(file) = verified {
                    let bytes = directory.path().join(file).metadata()?.len();
                    println!("  {file} has {} MiB", bytes >> 20);
                }
            }
        }
        Ok(())
    }
}

/// Prints a node's processor time for a call under rules that do not match it.
async fn rules(bench: &BenchOptions) -> Result<()> {
    let running = bench.cluster(1, Tls::Off).await?;
    let admin = running.client("admin")?;
    let (client, mut lane) = running.lanes(&admin, 1).await?.pop().context("no lane")?;

    println!("\na node's time for a call with its outcome");
    let sets = [100, 1_000].map(|count| [(count, "== \"tool{}\""), (count, "like \"*tool{}*\"")]);
    for (round, (count, test)) in (0..).zip(sets.into_iter().flatten()) {
        let mut text = String::new();
        for number in 0..count {
            let test = test.replace("{}", &number.to_string());
            writeln!(
                text,
                r#"@id("r{number}") @containment("alert") @severity("low")
                forbid(principal, action in Action::"intent", resource) when {{ context.tool {test} }};"#
            )?;
        }
        let file = running.cluster.plan.root.join("rules.cedar");
        std::fs::write(&file, text)?;
        let mut activate = Command::new(Binaries::beside_current()?.path("proofline"));
        activate
            .args(["rules", "activate", "--yes", "--reason", "a measurement"])
            .arg(file)
            .env("PROOFLINE_PROFILE", running.cluster.plan.profile("admin"))
            .env("PROOFLINE_TENANT", TENANT);
        for operator in ["alice", "bob"] {
            let key = running.cluster.plan.operator_key(operator);
            activate.arg(format!("--signer={operator}={}", key.display()));
        }
        let output = activate.output()?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );

        let before = total_processor_time(&running.processes())?;
        let first = round * CALLS_PER_RULE_SET;
        add_calls(&client, &mut lane, first..first + CALLS_PER_RULE_SET, 0).await?;
        let used = total_processor_time(&running.processes())? - before;
        let micros = used.as_micros() / u128::from(CALLS_PER_RULE_SET);
        println!("  {count:>5} rules with {test:<18}{micros:>5} µs");
    }
    Ok(())
}

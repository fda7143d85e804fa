//! Benchmarks Proofline over its public API, next to etcd and PostgreSQL on the same disk in the
//! same run.

mod audit;
mod audit_import;
mod batches;
mod collector;
mod compare;
mod conditions;
mod content;
mod delay;
mod etcd;
mod events;
mod growing;
mod grown;
mod guard;
mod hijacks;
mod hooks;
mod immudb;
mod latency;
mod load;
mod opa;
mod overload;
mod peer;
mod postgres;
mod questions;
mod relay;
mod releases;
mod report;
mod restarts;
mod revoke;
mod routine;
mod storage_costs;
mod sweep;
mod telemetry;
mod tokens;
mod upkeep;
mod usage;
mod varied;

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use clap::{Parser, Subcommand};
use proofline_cluster::Tls;

use crate::{
    batches::KeyDiversity,
    latency::Row,
    load::{BenchOptions, CommitmentMode, RuleMode, Scenario},
    report::Results,
};

#[derive(Debug, Parser)]
#[command(
    name = "proofline-bench",
    version,
    about = "Measures Proofline, etcd and PostgreSQL on this machine",
    after_help = "Example:\n  \
                  proofline-bench run                        # everything, under 15 minutes, \
                  writes bench-results.json\n  \
                  proofline-bench load --nodes 3 --batch 100 --in-flight 64\n\n\
                  It stops and removes everything that it started."
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run every scenario, etcd and PostgreSQL, print a table, and write bench-results.json
    Run {
        /// Directory for the databases; its disk is measured
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        /// Result file
        #[arg(long, default_value = "bench-results.json", value_name = "FILE")]
        out: PathBuf,
        /// Seconds to measure each row, after two seconds of warm-up
        #[arg(long, default_value_t = 5)]
        seconds: u64,
    },
    /// Measure this build in turns with other builds, etcd and immudb, and print the medians
    #[command(after_help = "Example:\n  \
                      proofline-bench compare --etcd etcd --build ../before/target/release")]
    Compare(compare::Comparison),
    /// Run one scenario
    Load {
        /// Number of nodes
        #[arg(long, default_value_t = 3)]
        nodes: u64,
        /// Events per batch; 1 uses unary appends, more uses pipelined streams
        #[arg(long, default_value_t = 100)]
        batch: usize,
        /// Concurrent batches
        #[arg(long, default_value_t = 64)]
        in_flight: usize,
        /// Use mutual TLS, also between the nodes
        #[arg(long)]
        tls: bool,
        /// Switch the leader's check for secrets and addresses off
        #[arg(long)]
        no_privacy_check: bool,
        /// Activate the shipped rule pack first
        #[arg(long)]
        rules: bool,
        /// Make no state commitments during the measurement
        #[arg(long)]
        no_commitments: bool,
        /// Milliseconds between state commitments [default: as shipped]
        #[arg(long, value_name = "MS", conflicts_with = "no_commitments")]
        commit_every: Option<u64>,
        /// Send events of 100 agents, 1,000 sessions and 5,000 resources, instead of one agent and
        /// one resource
        #[arg(long)]
        wide: bool,
        /// Events to send per second [default: as many as possible]
        #[arg(long, value_name = "EVENTS")]
        offered: Option<u64>,
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        /// Seconds to measure, after two seconds of warm-up
        #[arg(long, default_value_t = 5)]
        seconds: u64,
    },
    /// Contain sessions under load, and measure the time until a watcher at another node knows
    Revoke {
        /// Events to send per second meanwhile
        #[arg(long, default_value_t = 30_000)]
        events_per_second: u64,
        /// Number of sessions to contain, one after the other
        #[arg(long, default_value_t = 500)]
        sessions: u64,
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Overload three nodes while one is paused, and measure throughput and memory
    Overload {
        /// Load, as a multiple of the capacity
        #[arg(long, default_value_t = 10)]
        times: u64,
        /// Seconds for which a follower is paused
        #[arg(long, default_value_t = 300)]
        seconds: u64,
        /// Directory for the databases; five minutes need about 20 GiB
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Measure the latency that the relay adds to questions, its throughput, and how many spans it
    /// accepts
    Relay {
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        /// Seconds to measure each row, after two seconds of warm-up
        #[arg(long, default_value_t = 10)]
        seconds: u64,
    },
    /// Measure verdicts with and without stored content, a sustained load of payloads, and
    /// `session show`
    Content(content::ContentBench),
    /// Measure how many events the Rust client's collector appends to a running cluster
    Collector(collector::CollectorBench),
    /// Measure how long tool maps and rules take for a coding agent's calls, what they stop, and
    /// how often they interrupt
    Guard(guard::GuardBench),
    /// Replay recorded runs through a relay, and count the hijacks that are stopped and the clean
    /// runs that are interrupted
    #[command(after_help = "Example:\n  \
                      zcat runs.jsonl.gz | proofline-bench hijacks --runs /dev/stdin --tools \
                      client/rules/examples/agentdojo-tools.toml")]
    Hijacks(hijacks::HijackBench),
    /// Measure the latency that the hook of a coding agent adds to a call
    Hooks {
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        /// Number of calls
        #[arg(long, default_value_t = 500)]
        calls: u64,
    },
    /// Import a Kubernetes audit log twice, and fail if that takes more than 256 MiB
    AuditImport {
        /// Directory for the log and the database
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        #[command(flatten)]
        shape: audit_import::LogShape,
    },
    /// Measure the latency that an access token adds to a decision
    Tokens {
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
        /// Number of calls with a token, and without
        #[arg(long, default_value_t = 1_000)]
        calls: u64,
        /// Sign with RS256 instead of ES256
        #[arg(long)]
        rsa: bool,
    },
    /// Grow a ledger to a million entries in one session, and measure proofs and memory
    Grown {
        /// Number of entries
        #[arg(long, default_value_t = 1_000_000)]
        entries: u64,
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Grow a ledger with varied sessions, agents, people and resources, in turns with other
    /// builds, etcd and immudb
    Varied(varied::VariedLoad),
    /// Restart each node in turn under a steady collector, and measure the longest pause of its
    /// appends
    Restarts {
        /// Number of nodes
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(3..=5))]
        nodes: u64,
        /// How often each node is restarted
        #[arg(long, default_value_t = 3)]
        rounds: usize,
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Grow a ledger to a million actions, and measure the time, memory and size of its audit pack
    Audit(audit::AuditBench),
    /// Time the commands, the rules and the relay at several sizes
    #[command(
        after_help = "Example:\n  proofline-bench sweep commands --calls 10000,1000000 --only 'log calls'"
    )]
    Sweep(sweep::Sweep),
    /// Run `questions`; then replace a node, back up, end the log and restore, and measure appends
    /// meanwhile
    Upkeep {
        /// Number of entries
        #[arg(long, default_value_t = 1_000_000)]
        entries: u64,
        /// Directory for the databases; a million entries need about 1.5 GiB
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
    /// Grow a ledger with many sessions, and measure session proofs, lineage and evidence
    Questions {
        /// Number of entries
        #[arg(long, default_value_t = 1_000_000)]
        entries: u64,
        /// Number of sessions that share them
        #[arg(long, default_value_t = 20_000)]
        sessions: u64,
        /// Number of events in the session that is exported as evidence
        #[arg(long, default_value_t = 10_000)]
        exported: u64,
        /// Directory for the databases
        #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
        data: PathBuf,
    },
}

/// Single-threaded for every system measured, so that calls made together are sent together.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    match Cli::parse().command {
        Command::Run { data, out, seconds } => {
            run(
                &BenchOptions::new(data, Duration::from_secs(seconds))?,
                &out,
            )
            .await
        }
        Command::Compare(comparison) => comparison.run().await,
        Command::Load {
            nodes,
            batch,
            in_flight,
            tls,
            no_privacy_check,
            rules,
            no_commitments,
            commit_every,
            wide,
            offered,
            data,
            seconds,
        } => {
            let rules = if rules {
                RuleMode::Pack
            } else {
                RuleMode::None
            };
            let tls = if tls { Tls::Mutual } else { Tls::Off };
            let commitments = match commit_every {
                _ if no_commitments => CommitmentMode::None,
                Some(milliseconds) => CommitmentMode::Every(milliseconds),
                None => CommitmentMode::AsShipped,
            };
            let breadth = if wide {
                KeyDiversity::Wide
            } else {
                KeyDiversity::Narrow
            };
            let scenario = Scenario {
                nodes,
                batch,
                in_flight,
                tls,
                privacy_check: !no_privacy_check,
                rules,
                commitments,
                breadth,
                offered,
            };
            let row = BenchOptions::new(data, Duration::from_secs(seconds))?
                .run(scenario)
                .await?;
            report::print_rows("append", &[row]);
            Ok(())
        }
        Command::Revoke {
            events_per_second,
            sessions,
            data,
        } => {
            let revoked = revoke::measure(
                &BenchOptions::new(data, Duration::from_secs(5))?,
                events_per_second,
                sessions,
            )
            .await?;
            report::print_revoked(&revoked);
            Ok(())
        }
        Command::Overload {
            times,
            seconds,
            data,
        } => {
            let bench = BenchOptions::new(data, Duration::from_secs(5))?;
            let overload = overload::measure(&bench, times, Duration::from_secs(seconds)).await?;
            overload.print();
            anyhow::ensure!(overload.is_bounded(), "a node held more than it may");
            Ok(())
        }
        Command::Questions {
            entries,
            sessions,
            exported,
            data,
        } => {
            let world = questions::LedgerSize {
                entries,
                sessions,
                at_once: sessions,
                exported,
            };
            questions::measure(&BenchOptions::new(data, Duration::from_secs(5))?, world)
                .await?
                .print();
            Ok(())
        }
        Command::Content(bench) => bench.run().await,
        Command::Collector(bench) => bench.run().await,
        Command::Guard(bench) => bench.run(),
        Command::Hijacks(bench) => bench.run().await,
        Command::Varied(load) => load.run().await,
        Command::Restarts {
            nodes,
            rounds,
            data,
        } => restarts::measure(&BenchOptions::new(data, Duration::ZERO)?, nodes, rounds).await,
        Command::Audit(bench) => bench.run().await,
        Command::Sweep(sweep) => sweep.run().await,
        Command::Upkeep { entries, data } => {
            upkeep::measure(&BenchOptions::new(data, Duration::from_secs(10))?, entries).await
        }
        Command::Relay { data, seconds } => {
            relay::measure(&BenchOptions::new(data, Duration::from_secs(seconds))?)
                .await?
                .print();
            Ok(())
        }
        Command::Hooks { data, calls } => {
            report::print_rows(
                "hooks of coding agents",
                &hooks::measure(&BenchOptions::new(data, Duration::from_secs(5))?, calls).await?,
            );
            Ok(())
        }
        Command::AuditImport { data, shape } => {
            audit_import::run(&BenchOptions::new(data, Duration::from_secs(5))?, &shape).await
        }
        Command::Tokens { data, calls, rsa } => {
            let bench = BenchOptions::new(data, Duration::from_secs(5))?;
            report::print_rows("decisions", &tokens::measure(&bench, calls, rsa).await?);
            Ok(())
        }
        Command::Grown { entries, data } => {
            let grown =
                grown::measure(&BenchOptions::new(data, Duration::from_secs(5))?, entries).await?;
            report::print_grown(&grown);
            Ok(())
        }
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a rate below a million"
)]
fn whole(rate: f64) -> u64 {
    rate as u64
}

/// The rows of the table, cheap ones first.
fn scenarios() -> Vec<Scenario> {
    let usual = Scenario::USUAL;
    let shapes = [
        (1, 1),
        (1, 16),
        (1, 64),
        (1, 256),
        (100, 16),
        (100, 64),
        (1000, 8),
        (1000, 32),
    ];
    let plain = [3, 1].into_iter().flat_map(|nodes| {
        shapes.map(move |(batch, in_flight)| Scenario {
            nodes,
            batch,
            in_flight,
            ..usual
        })
    });
    let loaded = Scenario {
        tls: Tls::Mutual,
        ..usual
    };
    plain
        .chain([
            loaded,
            Scenario {
                rules: RuleMode::Pack,
                ..usual
            },
            Scenario {
                commitments: CommitmentMode::None,
                ..usual
            },
        ])
        .collect()
}

async fn run(bench: &BenchOptions, out: &std::path::Path) -> Result<()> {
    let mut results = Results {
        conditions: conditions::measure(bench.data())?,
        ..Default::default()
    };
    report::print_conditions(&results.conditions);
    for scenario in scenarios() {
        results.append.push(bench.run(scenario).await?);
        report::print_last("append", &results.append);
    }
    let best = |it: &&Row| it.nodes == 3 && it.batch == 100 && it.note == "rules";
    let offered = results
        .append
        .iter()
        .find(best)
        .map_or(0.0, |row| row.events_per_second)
        * 0.7;
    let revoked = revoke::measure(bench, whole(offered), 300).await?;
    report::print_revoked(&revoked);
    results.revoked = Some(revoked);
    results.etcd = etcd::measure(
        bench,
        "etcd".as_ref(),
        &[(1, 1), (1, 16), (1, 64), (1, 256), (100, 16), (100, 64)],
    )
    .await?;
    report::print_rows(
        "etcd, one put per event; a batch is a transaction",
        &results.etcd,
    );
    results.postgres = postgres::measure(bench).await?;
    report::print_rows("PostgreSQL, one node", &results.postgres);
    let grown = grown::measure(bench, 1_000_000).await?;
    report::print_grown(&grown);
    results.grown = Some(grown);
    report::print_ratios(&results);
    std::fs::write(out, serde_json::to_vec_pretty(&results)?)?;
    eprintln!("written to {}", out.display());
    Ok(())
}

//! Compares builds and other systems in interleaved runs, so that drift in the machine's speed
//! affects them equally.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_cluster::{Binaries, Tls};
use proofline_ledger::limits::APPLY_VERSION;

use crate::{
    batches::KeyDiversity,
    conditions, etcd, immudb,
    latency::Row,
    load::{BenchOptions, PACK, RunningCluster, Scenario},
    questions::{LedgerSize, grow},
    report,
    usage::peak_mib,
};

/// Events in a batch, and batches in flight.
const SHAPES: [(usize, usize); 3] = [(1, 1), (1, 64), (100, 64)];
const ENTRIES_PER_SESSION: u64 = 50;
const SESSIONS_AT_ONCE: u64 = 1_000;

#[derive(Debug, Args)]
pub(crate) struct Comparison {
    /// Also measure the proofline-node in this directory; repeatable
    #[arg(long, value_name = "DIR")]
    build: Vec<PathBuf>,
    /// The same under apply version 1, which the first release needs
    #[arg(long, value_name = "DIR")]
    build_v1: Vec<PathBuf>,
    /// Also measure this etcd; repeatable
    #[arg(long, value_name = "PROGRAM")]
    etcd: Vec<PathBuf>,
    /// Also measure this immudb, with one synchronous replica
    #[arg(long, value_name = "PROGRAM")]
    immudb: Option<PathBuf>,
    /// Also measure this build on a ledger that has grown to so many entries, 50 in each session
    #[arg(long, value_parser = clap::value_parser!(u64).range(ENTRIES_PER_SESSION..))]
    entries: Option<u64>,
    /// Also measure the floor: this build without rules, and with notes that it only records and
    /// proves
    #[arg(long)]
    floor: bool,
    /// Rules in force [default: the shipped pack]
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    /// Turns of each system; the table has the medians
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Seconds to measure each row, after two seconds of warm-up
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Directory for the databases
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

enum SystemUnderTest<'a> {
    /// A new cluster in each round, under an apply version.
    Fresh(Binaries, u32),
    Floor,
    Grown(Box<RunningCluster>),
    Etcd(&'a Path),
    Immudb(&'a Path),
}

impl Comparison {
    pub(crate) async fn run(&self) -> Result<()> {
        let bench = BenchOptions::new(self.data.clone(), Duration::from_secs(self.seconds))?;
        let read = |path: &PathBuf| {
            std::fs::read_to_string(path).with_context(|| path.display().to_string())
        };
        let rules = self
            .rules
            .as_ref()
            .map_or_else(|| Ok(PACK.to_owned()), read)?;
        report::print_conditions(&conditions::measure(bench.data())?);
        let systems = self.systems(&bench, &rules).await?;
        let mut rounds = Vec::new();
        for round in 1..=self.rounds {
            report::print_rows(&format!("round {round} of {}", self.rounds), &[]);
            let mut rows = Vec::new();
            for (name, system) in &systems {
                let measured = system
                    .measure(&bench, &rules)
                    .await
                    .with_context(|| name.clone())?;
                rows.extend(
                    measured
                        .into_iter()
                        .map(|row| Row {
                            note: name.clone(),
                            ..row
                        })
                        .inspect(report::print_row),
                );
            }
            rounds.push(rows);
        }
        report::print_rows("medians", &medians(&rounds));
        for (name, system) in &systems {
            if let SystemUnderTest::Grown(running) = system {
                println!(
                    "\n{name}: the nodes held at most {:?} MiB",
                    running
                        .processes()
                        .into_iter()
                        .map(peak_mib)
                        .collect::<Vec<_>>()
                );
            }
        }
        Ok(())
    }

    async fn systems(
        &self,
        bench: &BenchOptions,
        rules: &str,
    ) -> Result<Vec<(String, SystemUnderTest<'_>)>> {
        let mut systems = vec![(
            "this build".to_owned(),
            SystemUnderTest::Fresh(Binaries::beside_current()?, APPLY_VERSION),
        )];
        systems.extend(self.floor.then(|| {
            (
                "this build, notes without rules".to_owned(),
                SystemUnderTest::Floor,
            )
        }));
        for (builds, version) in [(&self.build, 2), (&self.build_v1, 1)] {
            let system = |it: &PathBuf| {
                (
                    format!("{}, apply version {version}", it.display()),
                    SystemUnderTest::Fresh(Binaries::in_directory(it), version),
                )
            };
            systems.extend(builds.iter().map(system));
        }
        systems.extend(
            self.etcd
                .iter()
                .map(|it| (it.display().to_string(), SystemUnderTest::Etcd(it))),
        );
        systems.extend(
            self.immudb
                .iter()
                .map(|it| (it.display().to_string(), SystemUnderTest::Immudb(it))),
        );
        if let Some(entries) = self.entries {
            let running = bench.cluster(3, Tls::Off).await?;
            let admin = running.client("admin")?;
            let (client, lane) = running.lanes(&admin, 1).await?.pop().context("no lane")?;
            let sessions = entries / ENTRIES_PER_SESSION;
            grow(
                &client,
                lane,
                LedgerSize {
                    entries,
                    sessions,
                    at_once: sessions.min(SESSIONS_AT_ONCE),
                    exported: 1,
                },
            )
            .await?;
            running.catch_up(&admin).await?;
            running.activate(&admin, rules).await?;
            systems.push((
                format!("this build at {entries} entries"),
                SystemUnderTest::Grown(Box::new(running)),
            ));
        }
        Ok(systems)
    }
}

impl SystemUnderTest<'_> {
    async fn measure(&self, bench: &BenchOptions, rules: &str) -> Result<Vec<Row>> {
        match self {
            Self::Fresh(build, version) => {
                let running = bench
                    .cluster_of(build.clone(), 3, Tls::Off, |plan| {
                        plan.begin_under(*version)
                    })
                    .await?;
                running.activate(&running.client("admin")?, rules).await?;
                shapes(bench, &running, KeyDiversity::Narrow).await
            }
            Self::Floor => {
                shapes(
                    bench,
                    &bench.cluster(3, Tls::Off).await?,
                    KeyDiversity::Bare,
                )
                .await
            }
            Self::Grown(running) => {
                let rows = shapes(bench, running, KeyDiversity::Narrow).await?;
                // It stays, and must not work during the next system's turn.
                running
                    .catch_up(&running.client("admin")?)
                    .await
                    .map(|_| rows)
            }
            Self::Etcd(program) => {
                etcd::measure(
                    bench,
                    program,
                    &[(1, 1), (1, 64), (1, 256), (100, 16), (100, 64)],
                )
                .await
            }
            Self::Immudb(program) => Ok(vec![immudb::measure(bench, program, 100).await?]),
        }
    }
}

async fn shapes(
    bench: &BenchOptions,
    running: &RunningCluster,
    breadth: KeyDiversity,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (batch, in_flight) in SHAPES {
        rows.push(
            bench
                .load(
                    running,
                    Scenario {
                        batch,
                        in_flight,
                        breadth,
                        ..Scenario::USUAL
                    },
                )
                .await?,
        );
    }
    Ok(rows)
}

/// Takes the median of each figure by itself, and puts rows of one shape together.
fn medians(rounds: &[Vec<Row>]) -> Vec<Row> {
    let row = |(place, first): (usize, &Row)| {
        let median = |figure: fn(&Row) -> f64| {
            let mut all: Vec<f64> = rounds
                .iter()
                .filter_map(|round| round.get(place))
                .map(figure)
                .collect();
            all.sort_by(f64::total_cmp);
            let at = |place: usize| all.get(place).copied().unwrap_or(f64::NAN);
            f64::midpoint(at(all.len().saturating_sub(1) / 2), at(all.len() / 2))
        };
        Row {
            events_per_second: median(|it| it.events_per_second),
            p50_ms: median(|it| it.p50_ms),
            p99_ms: median(|it| it.p99_ms),
            processor_us: Some(median(|it| it.processor_us.unwrap_or(f64::NAN))),
            ..first.clone()
        }
    };
    let mut rows: Vec<Row> = rounds
        .first()
        .into_iter()
        .flatten()
        .enumerate()
        .map(row)
        .collect();
    rows.sort_by_key(|it| (it.batch, it.in_flight));
    rows
}

//! Compares builds and other systems in interleaved runs, so that drift in the machine's speed
//! affects them equally.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum};
use proofline_cluster::{Binaries, Tls};
use proofline_ledger::limits::APPLY_VERSION;

use crate::{
    batches::KeyDiversity,
    conditions, etcd, immudb,
    latency::{LatencySamples, Row},
    load::{BenchOptions, PACK, RunningCluster, Scenario},
    opa,
    questions::{LedgerSize, grow},
    relay::RunningRelay,
    releases::newest_apply_version,
    report,
    restarts::SteadyCollector,
    usage::peak_mib,
};

const LEDGER_DELAY: Duration = Duration::from_millis(200);
const LEADER_STOPS: usize = 3;
const ENTRIES_PER_SESSION: u64 = 50;
const SESSIONS_AT_ONCE: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Load {
    /// One event at a time
    Serial,
    /// Single events, 64 in flight
    Single,
    /// Batches of 100
    Batches,
    /// Decisions through a relay, each with its outcome: one caller
    LoneCaller,
    /// Decisions through a relay, each with its outcome: 64 callers
    Relay,
    /// The same with 64 callers, while the ledger's responses are delayed by 200 ms
    SlowLedger,
    /// The longest append while the leader is stopped and started
    Handover,
}

impl Load {
    fn title(self) -> String {
        let help = self
            .to_possible_value()
            .and_then(|value| value.get_help().cloned());
        help.unwrap_or_default().to_string()
    }

    /// Returns the events in a batch and the batches in flight, if it is a load of appends.
    fn shape(self) -> Option<(usize, usize)> {
        match self {
            Self::Serial => Some((1, 1)),
            Self::Single => Some((1, 64)),
            Self::Batches => Some((100, 64)),
            Self::LoneCaller | Self::Relay | Self::SlowLedger | Self::Handover => None,
        }
    }
}

/// What a system has reached in one turn.
type Turn = Vec<(Load, Row)>;

#[derive(Debug, Args)]
pub(crate) struct Comparison {
    /// Also measure the programs in this directory, under their newest apply version; repeatable
    #[arg(long, value_name = "DIR")]
    build: Vec<PathBuf>,
    /// What to measure. etcd and immudb take only the first three, and OPA the next two
    #[arg(long, value_delimiter = ',', default_value = "serial,single,batches")]
    loads: Vec<Load>,
    /// Also measure this etcd; repeatable
    #[arg(long, value_name = "PROGRAM")]
    etcd: Vec<PathBuf>,
    /// Also measure this immudb, with one synchronous replica
    #[arg(long, value_name = "PROGRAM")]
    immudb: Option<PathBuf>,
    /// Also measure this Open Policy Agent, in front of PostgreSQL with two standbys
    #[arg(long, value_name = "PROGRAM")]
    opa: Option<PathBuf>,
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
    Opa(&'a Path),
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

        // By load, system and number in flight.
        let mut measured = BTreeMap::<_, BTreeMap<_, Vec<Row>>>::new();
        for round in 1..=self.rounds {
            report::print_rows(&format!("round {round} of {}", self.rounds), &[]);
            for (position, (name, system)) in systems.iter().enumerate() {
                let turn = system.measure(&bench, &rules, &self.loads).await;
                for (load, mut row) in turn.with_context(|| name.clone())? {
                    row.note.clone_from(name);
                    report::print_row(&row);

                    let rows = measured.entry(load).or_default();
                    rows.entry((position, row.in_flight)).or_default().push(row);
                }
            }
        }

        for (load, rows) in measured {
            let medians: Vec<_> = rows.values().filter_map(|rounds| median(rounds)).collect();
            report::print_rows(&format!("{} (medians)", load.title()), &medians);
        }
        for (name, system) in &systems {
            if let SystemUnderTest::Grown(running) = system {
                println!(
                    "\n{name}: the nodes held at most {:?} MiB",
                    running
                        .processes()
                        .into_iter()
                        .map(peak_mib)
                        .collect::<Result<Vec<_>>>()?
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
        for directory in &self.build {
            let build = Binaries::in_directory(directory);
            let version = newest_apply_version(&build)?;
            systems.push((
                format!("{}, apply version {version}", directory.display()),
                SystemUnderTest::Fresh(build, version),
            ));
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
        systems.extend(
            self.opa
                .iter()
                .map(|it| ("OPA with PostgreSQL".to_owned(), SystemUnderTest::Opa(it))),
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
    async fn measure(&self, bench: &BenchOptions, rules: &str, loads: &[Load]) -> Result<Turn> {
        let (of_appends, shapes): (Vec<_>, Vec<_>) = loads
            .iter()
            .filter_map(|load| Some((*load, load.shape()?)))
            .unzip();
        let of_peer = |rows: Vec<Row>| of_appends.into_iter().zip(rows).collect();

        match self {
            Self::Fresh(build, version) => fresh(bench, build, *version, rules, loads).await,
            Self::Floor => {
                let running = bench.cluster(3, Tls::Off).await?;
                appends(bench, &running, KeyDiversity::Bare, loads).await
            }
            Self::Grown(running) => {
                let turn = appends(bench, running, KeyDiversity::Narrow, loads).await?;
                // It stays, and must not work during the next system's turn.
                running.catch_up(&running.client("admin")?).await?;
                Ok(turn)
            }
            Self::Etcd(program) => Ok(of_peer(etcd::measure(bench, program, &shapes).await?)),
            Self::Immudb(program) => Ok(of_peer(immudb::measure(bench, program, &shapes).await?)),
            Self::Opa(program) => {
                let mut turn = Vec::new();
                for (load, callers) in [(Load::LoneCaller, 1), (Load::Relay, 64)] {
                    if loads.contains(&load) {
                        turn.push((load, opa::measure(bench, program, callers).await?));
                    }
                }
                Ok(turn)
            }
        }
    }
}

/// The loads of appends share one cluster with rules. Each other load gets one with mutual TLS.
async fn fresh(
    bench: &BenchOptions,
    build: &Binaries,
    version: u32,
    rules: &str,
    loads: &[Load],
) -> Result<Turn> {
    let cluster =
        |tls| bench.cluster_of(build.clone(), 3, tls, move |plan| plan.begin_under(version));
    let through_relay = async |callers, delay| {
        let running = cluster(Tls::Mutual).await?;
        running.activate(&running.client("admin")?, rules).await?;
        let relay = RunningRelay::start(&running, build, delay).await?;
        relay.load(bench, &running, callers, false).await
    };

    let mut turn = Vec::new();
    if loads.iter().any(|load| load.shape().is_some()) {
        let running = cluster(Tls::Off).await?;
        running.activate(&running.client("admin")?, rules).await?;
        turn = appends(bench, &running, KeyDiversity::Narrow, loads).await?;
    }

    for load in loads {
        let row = match load {
            Load::Serial | Load::Single | Load::Batches => continue,
            Load::LoneCaller => through_relay(1, None).await?,
            Load::Relay => through_relay(64, None).await?,
            Load::SlowLedger => through_relay(64, Some(LEDGER_DELAY)).await?,
            Load::Handover => handovers(cluster(Tls::Mutual).await?).await?,
        };
        turn.push((*load, row));
    }
    Ok(turn)
}

async fn appends(
    bench: &BenchOptions,
    running: &RunningCluster,
    breadth: KeyDiversity,
    loads: &[Load],
) -> Result<Turn> {
    let mut turn = Vec::new();
    for load in loads {
        if let Some((batch, in_flight)) = load.shape() {
            let scenario = Scenario {
                batch,
                in_flight,
                breadth,
                ..Scenario::USUAL
            };
            turn.push((*load, bench.load(running, scenario).await?));
        }
    }
    Ok(turn)
}

/// Returns a row whose latencies are the longest pauses, one for each stop of the leader.
async fn handovers(mut running: RunningCluster) -> Result<Row> {
    let mut collector = SteadyCollector::open(&running).await?;

    let mut pauses = LatencySamples::new();
    for _ in 0..LEADER_STOPS {
        let leader = running.leader().await?;
        pauses.add(collector.longest_pause(&mut running, leader).await?, 0);
    }
    Ok(pauses.row(3, 1, 1, Duration::from_secs(1)))
}

/// Takes the median of each figure by itself.
fn median(rounds: &[Row]) -> Option<Row> {
    let of = |figure: fn(&Row) -> Option<f64>| {
        let mut all = rounds.iter().map(figure).collect::<Option<Vec<_>>>()?;
        all.sort_by(f64::total_cmp);

        let lower = all.get(all.len().checked_sub(1)? / 2)?;
        Some(f64::midpoint(*lower, *all.get(all.len() / 2)?))
    };
    let mut batches: Vec<_> = rounds.iter().map(|row| row.batch).collect();
    batches.sort_unstable();

    Some(Row {
        batch: *batches.get(batches.len() / 2)?,
        events_per_second: of(|row| Some(row.events_per_second))?,
        p50_ms: of(|row| Some(row.p50_ms))?,
        p99_ms: of(|row| Some(row.p99_ms))?,
        processor_us: of(|row| row.processor_us),
        ..rounds.first()?.clone()
    })
}

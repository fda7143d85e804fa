//! The systems that take the varied load, and what each stretch costs them.

use std::{
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proofline_apply_bench::{BATCH_EVENTS, batch, call};
use proofline_client::{Client, VolatileLane};
use proofline_cluster::{Binaries, Tls};
use proofline_proto::v1;
use proofline_util::clock;
use prost::Message as _;
use tokio::sync::watch;

use crate::{
    etcd,
    growing::{WINDOW, fill},
    immudb,
    load::{BenchOptions, PACK, RunningCluster},
    peer::{GrpcClient, KeyValuePair, PeerCluster},
    postgres::event_table::{EventTable, Integrity},
    releases::newest_apply_version,
    storage_costs::{self, StorageCosts},
    upkeep::CommandRunner,
    usage::{peak_mib, thread_time, total_processor_time},
};

/// A turn ends when the servers use less than a fifth of a core for so long.
const QUIET: Duration = Duration::from_millis(500);
const QUIET_WITHIN: Duration = Duration::from_secs(60);
const QUERY: &str = "proofline log query --tenant acme --resource file:///srv/app/00007.toml";

/// What a system has used since its servers started.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    events: u64,
    /// From the first batch of each stretch to its last receipt.
    elapsed: Duration,
    processor_time: Duration,
    /// The mean over the nodes.
    apply_time: Option<Duration>,
    storage: Option<StorageCosts>,
}

impl Usage {
    pub(super) fn print_heading(title: &str) {
        println!(
            "\n{title:<32}  events/s   CPU µs  apply µs{}",
            StorageCosts::HEADING
        );
    }

    fn print_since(self, earlier: Self, name: &str) {
        let events = (self.events - earlier.events) as f64;
        let micros = |now: Duration, before: Duration| (now - before).as_secs_f64() * 1e6 / events;

        print!(
            "{name:<32}{:>10.0}{:>9.1}",
            1e6 / micros(self.elapsed, earlier.elapsed),
            micros(self.processor_time, earlier.processor_time)
        );
        if let Some(time) = self.apply_time {
            print!(
                "{:>10.1}",
                micros(time, earlier.apply_time.unwrap_or_default())
            );
        }
        if let Some(storage) = self.storage {
            print!(
                "{}",
                storage.per_event(earlier.storage.unwrap_or_default(), events)
            );
        }
        println!();
    }
}

pub(super) struct Meter {
    pub(super) name: String,
    total: Usage,
}

impl Meter {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            total: Usage::default(),
        }
    }

    /// Returns the usage after a stretch. It waits for the servers' background work, which belongs
    /// to this stretch and not to the next system's turn.
    async fn read(
        &self,
        batches: &Range<u64>,
        elapsed: Duration,
        processes: &[u32],
    ) -> Result<Usage> {
        let processor_time = wait_until_quiet(processes).await?;
        Ok(Usage {
            events: self.total.events + (batches.end - batches.start) * BATCH_EVENTS,
            elapsed: self.total.elapsed + elapsed,
            processor_time,
            ..Usage::default()
        })
    }

    fn record(&mut self, usage: Usage) {
        usage.print_since(self.total, &self.name);
        self.total = usage;
    }

    pub(super) fn print_total(&self) {
        self.total.print_since(Usage::default(), &self.name);
    }
}

/// Returns the processor time that the processes have used by then.
async fn wait_until_quiet(processes: &[u32]) -> Result<Duration> {
    let until = Instant::now() + QUIET_WITHIN;
    let mut processor_time = total_processor_time(processes)?;
    while Instant::now() < until {
        tokio::time::sleep(QUIET).await;
        let before = std::mem::replace(&mut processor_time, total_processor_time(processes)?);
        if processor_time.saturating_sub(before) < QUIET / 5 {
            break;
        }
    }
    Ok(processor_time)
}

/// A cluster with the shipped rules in force, and one lane into it.
pub(super) struct GrowingLedger {
    pub(super) meter: Meter,
    build: Binaries,
    lane: (Client, VolatileLane),
    peak_size: watch::Receiver<u64>,
    running: RunningCluster,
}

impl GrowingLedger {
    pub(super) async fn start(
        bench: &BenchOptions,
        name: &str,
        build: Binaries,
        nodes: u64,
    ) -> Result<Self> {
        let version = newest_apply_version(&build)?;
        let running = bench
            .cluster_of(build.clone(), nodes, Tls::Off, |plan| {
                plan.begin_under(version)
            })
            .await?;
        running.activate(&running.client("admin")?, PACK).await?;

        Ok(Self {
            meter: Meter::new(name),
            build,
            lane: open_lane(&running).await?,
            peak_size: storage_costs::watch_peak_size(running.cluster.plan.root.clone()),
            running,
        })
    }

    pub(super) async fn upgrade(&mut self) -> Result<()> {
        self.build = Binaries::beside_current()?;
        self.running.restart_as(&self.build).await?;
        self.lane = open_lane(&self.running).await?;
        self.meter.total = Usage::default();
        Ok(())
    }

    pub(super) async fn write(&mut self, batches: Range<u64>) -> Result<()> {
        let (client, lane) = &mut self.lane;
        let requests = batches.clone().map(|number| {
            let events =
                batch(number, clock::now_unix_ns()).map(|event| event.encode_to_vec().into());
            Ok(v1::AppendRequest {
                batch: Some(lane.sign(events.collect())?),
            })
        });

        let began = Instant::now();
        fill(client, requests, |_| Ok(())).await?;
        let elapsed = began.elapsed();
        self.running
            .catch_up(&self.running.client("admin")?)
            .await?;

        let processes = self.running.processes();
        let usage = self.meter.read(&batches, elapsed, &processes).await?;
        let apply_times = processes
            .iter()
            .map(|process| thread_time(*process, "apply"));
        self.meter.record(Usage {
            apply_time: Some(
                apply_times.sum::<Result<Duration>>()? / u32::try_from(processes.len())?,
            ),
            storage: StorageCosts::read(&self.running.cluster.plan).await?,
            ..usage
        });
        Ok(())
    }

    pub(super) async fn time(&self, command: &str) -> Result<Duration> {
        let began = Instant::now();
        CommandRunner(self.running.cluster.plan.root.clone())
            .run_with(&self.build, command)
            .await?;
        Ok(began.elapsed())
    }

    /// Returns how long the verdict on a call took, and then reports its outcome.
    pub(super) async fn time_verdict(&mut self, number: u64) -> Result<Duration> {
        let (client, lane) = &mut self.lane;
        let [intent, outcome] = call(number, clock::now_unix_ns()).map(|it| it.encode_to_vec());

        let batch = Some(lane.sign(vec![intent.into()])?);
        let began = Instant::now();
        client
            .ingest_api()
            .propose(v1::ProposeRequest { batch })
            .await?;
        let took = began.elapsed();

        let batch = Some(lane.sign(vec![outcome.into()])?);
        client
            .ingest_api()
            .append(v1::AppendRequest { batch })
            .await?;
        Ok(took)
    }

    /// Waits for a commitment and for the background work, which must not slow another's turn.
    pub(super) async fn settle(&self) -> Result<()> {
        self.time(QUERY).await?;
        wait_until_quiet(&self.running.processes()).await.map(drop)
    }

    /// Returns the time from stopping the nodes until a verified query.
    pub(super) async fn restart(&mut self) -> Result<Duration> {
        let began = Instant::now();
        self.running.restart_as(&self.build).await?;
        self.time(QUERY).await?;
        Ok(began.elapsed())
    }

    pub(super) fn print_peaks(&self) -> Result<()> {
        let memory = self
            .running
            .processes()
            .into_iter()
            .map(peak_mib)
            .collect::<Result<Vec<_>>>()?;
        println!(
            "\n{}: the nodes held at most {memory:?} MiB, and a directory {} MiB",
            self.meter.name,
            *self.peak_size.borrow()
        );
        Ok(())
    }

    pub(super) fn into_cluster(self) -> RunningCluster {
        self.running
    }
}

async fn open_lane(running: &RunningCluster) -> Result<(Client, VolatileLane)> {
    running
        .lanes(&running.client("admin")?, 1)
        .await?
        .pop()
        .context("no lane")
}

#[derive(Clone, Copy)]
pub(super) enum PeerKind {
    Etcd,
    Immudb,
}

/// A key-value store that gets each batch as one transaction.
pub(super) struct PeerStore {
    pub(super) meter: Meter,
    kind: PeerKind,
    servers: PeerCluster,
    client: GrpcClient,
}

impl PeerStore {
    pub(super) async fn start(
        bench: &BenchOptions,
        kind: PeerKind,
        program: &Path,
        servers: u64,
    ) -> Result<Self> {
        let (servers, client) = match kind {
            PeerKind::Etcd => etcd::start(bench, program, usize::try_from(servers)?).await?,
            PeerKind::Immudb => immudb::start(bench, program).await?,
        };
        Ok(Self {
            meter: Meter::new(&program.to_string_lossy()),
            kind,
            servers,
            client,
        })
    }

    pub(super) async fn write(&mut self, batches: Range<u64>) -> Result<()> {
        let write = async |number| {
            let pairs = batch(number, clock::now_unix_ns())
                .map(|event| pair(&event))
                .collect();
            match self.kind {
                PeerKind::Etcd => etcd::write(&self.client, pairs).await,
                PeerKind::Immudb => immudb::write(&self.client, pairs).await,
            }
        };
        // immudb syncs on a timer, so it needs more in flight to be busy.
        let in_flight = match self.kind {
            PeerKind::Etcd => WINDOW,
            PeerKind::Immudb => immudb::IN_FLIGHT_MAX,
        };

        let began = Instant::now();
        stream::iter(batches.clone())
            .map(write)
            .buffered(in_flight)
            .try_collect::<()>()
            .await?;

        let usage = self
            .meter
            .read(&batches, began.elapsed(), &self.servers.processes())
            .await?;
        self.meter.record(usage);
        Ok(())
    }
}

pub(super) struct GrowingTable {
    pub(super) meter: Meter,
    table: EventTable,
}

impl GrowingTable {
    pub(super) async fn start(
        bench: &BenchOptions,
        integrity: Integrity,
        servers: u64,
    ) -> Result<Self> {
        Ok(Self {
            meter: Meter::new(match integrity {
                Integrity::Plain => "PostgreSQL",
                Integrity::Chained => "PostgreSQL with a hash chain",
            }),
            table: EventTable::start(bench, servers, integrity).await?,
        })
    }

    pub(super) async fn write(&mut self, batches: Range<u64>) -> Result<()> {
        let began = Instant::now();
        self.table.write(batches.clone()).await?;
        let elapsed = began.elapsed();

        let servers = &self.table.servers;
        servers.catch_up().await?;
        let usage = self
            .meter
            .read(&batches, elapsed, &servers.processes())
            .await?;
        self.meter.record(usage);
        Ok(())
    }

    pub(super) async fn print_size(&self) -> Result<()> {
        let bytes = self.table.bytes_per_event().await?;
        println!(
            "{}: {bytes} bytes for an event, in one copy",
            self.meter.name
        );
        Ok(())
    }
}

/// Returns the event under a key by which its session can be listed.
fn pair(event: &v1::Event) -> KeyValuePair {
    let session = event.session.as_ref().map_or("", |it| &it.session_id);
    KeyValuePair {
        key: [session.as_bytes(), b"/", &event.event_id].concat().into(),
        value: event.encode_to_vec().into(),
    }
}

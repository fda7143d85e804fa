//! The varied load: does an event cost more as the ledger grows, when most events bring keys that
//! it has not seen?
//!
//! Sessions of 25 calls with their outcomes, 200 agents, 3,000 people, and resources drawn from
//! 100,000. The shipped rules are in force. The load never pauses, so each interval pays for the
//! compactions of those before it.

use std::{
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use proofline_cluster::{Binaries, Plan, Tls};
use proofline_proto::v1::{self, event::Body};
use prost::Message as _;
use tokio::runtime;

use crate::{
    conditions, etcd,
    events::EventTemplate,
    growing::fill,
    load::{BenchOptions, PACK},
    peer::KeyValuePair,
    releases::newest_apply_version,
    report, routine,
    storage_costs::{self, StorageCosts},
    usage::{peak_mib, total_processor_time},
};

const CALLS_PER_SESSION: u64 = 25;
const SESSIONS_AT_ONCE: u64 = 200;
const AGENTS: u64 = 200;
const PEOPLE: u64 = 3_000;
const RESOURCES: u64 = 100_000;
const BATCH_EVENTS: u64 = 100;
/// Each call has an intent and an outcome.
const CALLS_PER_BATCH: u64 = BATCH_EVENTS / 2;
/// The stretch that the last one is compared with.
const BASELINE: [u64; 2] = [50_000, 150_000];
/// Each later stretch is this part of the whole run.
const STRETCHES: u64 = 10;

#[derive(Debug, Args)]
pub(crate) struct VariedLoad {
    /// Number of entries
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(200_000..))]
    entries: u64,
    /// Let the proofline-node in this directory write the ledger, and upgrade to this build for the
    /// last stretch
    #[arg(long, value_name = "DIR")]
    written_by: Option<PathBuf>,
    /// First write the same events to this etcd, each under its session and id
    #[arg(long, value_name = "PROGRAM")]
    etcd: Option<PathBuf>,
    /// Then time routine commands, a restart, a new node, a backup, a replay and a restore; needs two thirds more disk
    #[arg(long)]
    routine: bool,
    /// Directory for the databases; a million entries need about 1.5 GiB
    #[arg(long, default_value = "target/bench-data", value_name = "DIR")]
    data: PathBuf,
}

/// A sample of the run's progress.
#[derive(Clone, Copy)]
struct ProgressSample {
    entries: u64,
    at: Instant,
    processor_time: Duration,
    costs: Option<StorageCosts>,
}

/// The result between two samples.
struct IntervalResult {
    events_per_second: f64,
    processor_us: f64,
}

impl VariedLoad {
    pub(crate) async fn run(&self) -> Result<()> {
        let bench = BenchOptions::new(self.data.clone(), Duration::ZERO)?;
        report::print_conditions(&conditions::measure(bench.data())?);
        let stretch = (self.entries / STRETCHES).next_multiple_of(BATCH_EVENTS);
        let (last, entries) = ((STRETCHES - 1) * stretch, STRETCHES * stretch);

        if let Some(program) = &self.etcd {
            grow_etcd(&bench, program, stretch).await?;
        }

        let this_build = Binaries::beside_current()?;
        let first_build = self
            .written_by
            .as_deref()
            .map_or_else(|| this_build.clone(), Binaries::in_directory);
        let apply_version = newest_apply_version(&first_build)?;
        let mut running = bench
            .cluster_of(first_build, 3, Tls::Off, |plan| {
                plan.begin_under(apply_version)
            })
            .await?;
        let admin = running.client("admin")?;
        running.activate(&admin, PACK).await?;

        let peak_size = storage_costs::watch_peak_size(running.cluster.plan.root.clone());
        let phases = if self.written_by.is_some() {
            vec![(0, last), (last, entries)]
        } else {
            vec![(0, entries)]
        };
        let (mut ends, mut stretches) = (stretch_ends(stretch).peekable(), Vec::new());
        println!(
            "\nvaried load, three nodes, batches of 100, rules in force\n           \
             entries   events/s  CPU µs/event{}",
            StorageCosts::HEADING
        );
        for (from, to) in phases {
            if from > 0 {
                println!("upgrading to this build");
                running.restart_as(&this_build).await?;
            }
            let (client, mut lane) = running.lanes(&admin, 1).await?.pop().context("no lane")?;
            let batches = (from / BATCH_EVENTS..to / BATCH_EVENTS).map(|number| {
                let events = batch(number)
                    .map(|event| event.encode_to_vec().into())
                    .collect();
                Ok(v1::AppendRequest {
                    batch: Some(lane.sign(events)?),
                })
            });
            let processes = running.processes();
            let mark = |entries| {
                let costs = read_costs(&running.cluster.plan);
                anyhow::Ok(ProgressSample {
                    entries,
                    at: Instant::now(),
                    processor_time: total_processor_time(&processes)?,
                    costs: costs
                        .inspect_err(|error| println!("no counts: {error}"))
                        .ok()
                        .flatten(),
                })
            };
            let mut since = mark(from)?;
            let measure = |done| {
                if ends.next_if(|end| from + done >= *end).is_some() {
                    let now = mark(from + done)?;
                    stretches.push(IntervalResult::printed(since, now));
                    since = now;
                }
                Ok(())
            };
            fill(&client, batches, measure).await?;
        }

        let (baseline, last) = stretches
            .get(1)
            .zip(stretches.last())
            .context("too few stretches")?;
        println!(
            "the last stretch has {:.0} % of the rate at 100,000 entries; by processor time, \
             {:.0} %",
            100.0 * last.events_per_second / baseline.events_per_second,
            100.0 * baseline.processor_us / last.processor_us
        );
        let (behind, caught_up) = running.catch_up(&admin).await?;
        println!(
            "state commitments: {behind} entries behind at the end, caught up {:.1} s later",
            caught_up.as_secs_f64()
        );
        println!(
            "the nodes held at most {:?} MiB",
            running
                .processes()
                .into_iter()
                .map(peak_mib)
                .collect::<Result<Vec<_>>>()?
        );
        println!("a node's directory had at most {} MiB", *peak_size.borrow());
        drop(peak_size);
        if self.routine {
            routine::measure(&mut running, entries).await
        } else {
            Ok(())
        }
    }
}

/// Returns the number of entries at the end of each stretch.
fn stretch_ends(stretch: u64) -> impl Iterator<Item = u64> {
    let later = (1..=STRETCHES).map(move |number| number * stretch);
    BASELINE
        .into_iter()
        .chain(later.filter(|end| *end > BASELINE[1]))
}

/// Sends the whole load to a new etcd, and prints its stretches.
async fn grow_etcd(bench: &BenchOptions, program: &Path, stretch: u64) -> Result<()> {
    let (servers, leader) = etcd::start(bench, program).await?;
    let processes = servers.processes();
    let mark = |entries| {
        anyhow::Ok(ProgressSample {
            entries,
            at: Instant::now(),
            processor_time: total_processor_time(&processes)?,
            costs: None,
        })
    };
    println!(
        "\nvaried load, three members of etcd, transactions of 100 puts\n           \
         entries   events/s  CPU µs/event"
    );

    let batches = (0..STRETCHES * stretch / BATCH_EVENTS)
        .map(|number| batch(number).map(|event| put(&event)).collect());
    let (mut ends, mut since) = (stretch_ends(stretch).peekable(), mark(0)?);
    let measure = |done| {
        if ends.next_if(|end| done >= *end).is_some() {
            let now = mark(done)?;
            IntervalResult::printed(since, now);
            since = now;
        }
        Ok(())
    };
    etcd::fill(&leader, batches, measure).await
}

/// Returns the event under a key by which its session can be listed.
fn put(event: &v1::Event) -> KeyValuePair {
    let session = event.session.as_ref().map_or("", |it| &it.session_id);
    KeyValuePair {
        key: [session.as_bytes(), b"/", &event.event_id].concat().into(),
        value: event.encode_to_vec().into(),
    }
}

/// Reads the counts on a thread of its own, because the caller cannot yield to its runtime.
fn read_costs(plan: &Plan) -> Result<Option<StorageCosts>> {
    let read = || {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(StorageCosts::read(plan))
    };
    let joined = thread::scope(|scope| scope.spawn(read).join());
    joined.map_err(|_| anyhow!("reading the metrics panicked"))?
}

impl IntervalResult {
    fn printed(from: ProgressSample, to: ProgressSample) -> Self {
        let events = (to.entries - from.entries) as f64;
        let events_per_second = events / (to.at - from.at).as_secs_f64();
        let processor_us = to
            .processor_time
            .saturating_sub(from.processor_time)
            .as_secs_f64()
            * 1e6
            / events;
        let costs = to.costs.zip(from.costs);
        println!(
            "{:>8} to {:>8}  {events_per_second:>7.0}  {processor_us:>12.1}{}",
            from.entries,
            to.entries,
            costs.map_or_else(String::new, |(to, from)| to.per_event(from, events))
        );
        Self {
            events_per_second,
            processor_us,
        }
    }
}

/// Returns the events of the batch with this number.
fn batch(number: u64) -> impl Iterator<Item = v1::Event> {
    (number * CALLS_PER_BATCH..(number + 1) * CALLS_PER_BATCH).flat_map(call)
}

/// Returns the intent and the outcome of the call with this number. Ids are scattered, as random
/// ones are.
pub(crate) fn call(number: u64) -> [v1::Event; 2] {
    let session = number / (CALLS_PER_SESSION * SESSIONS_AT_ONCE) * SESSIONS_AT_ONCE
        + number % SESSIONS_AT_ONCE;
    let (agent, person) = (scatter(session, 1) % AGENTS, scatter(session, 2) % PEOPLE);
    let resource = format!("file:///srv/app/{:05}.toml", scatter(number, 3) % RESOURCES);
    let id = |salt| [scatter(number, salt).to_be_bytes(), number.to_be_bytes()].concat();

    let mut intent = EventTemplate::intent(
        &format!("session-{:016x}", scatter(session, 4)),
        &format!("agent-{agent}"),
        &resource,
    );
    intent.event_id = id(5);
    if let Some(initiator) = intent
        .attribution
        .as_mut()
        .and_then(|attribution| attribution.initiator.as_mut())
    {
        initiator.subject = format!("person-{person}");
    }
    if let Some(correlation) = &mut intent.correlation {
        correlation.trace_id = scatter(session, 6).to_be_bytes().repeat(2);
        correlation.span_id = scatter(number, 7).to_be_bytes().to_vec();
    }
    for arguments in &mut intent.payloads {
        arguments.digest = (8..12)
            .flat_map(|salt| scatter(number, salt).to_be_bytes())
            .collect();
    }
    let status = v1::OutcomeStatus::Succeeded.into();
    let body = Body::ActionOutcome(v1::ActionOutcome {
        intent_event_id: id(5),
        status,
        records: 1,
        ..Default::default()
    });
    let outcome = v1::Event {
        event_id: id(12),
        payloads: Vec::new(),
        body: Some(body),
        ..intent.clone()
    };
    [intent, outcome]
}

/// The output function of SplitMix64: every run sends the same load.
pub(crate) fn scatter(number: u64, salt: u64) -> u64 {
    let mut bits = (number << 4 | salt).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

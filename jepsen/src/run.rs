//! One run: a cluster, its workload, scheduled faults, recovery and a verdict.

mod lanes;
mod measures;
mod verdict;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};
use proofline_cluster::{Binaries, ORIGIN, TENANT};
use tokio::time::Instant;

pub use measures::Measures;
pub use verdict::{Ruling, Verdict};

use crate::{
    checks::{Bounds, FinalState, RecordedRun, judge, second_opinion},
    export,
    faults::{NetworkLane, NodeLane, RelayLane},
    history::{History, Mark, NodeId, Recorder, RunHeader},
    network::{Namespace, Port, SwitchControl},
    nodes::{ClusterObserver, Fleet, FleetPlan, WallClocks},
    offline,
    schedule::{Fault, FaultGroup, Lane, Schedule},
    workload::{self, PayloadWorkload, WorkloadConfig, WorkloadShape, Workloads},
};

/// How long a healed cluster may take until all nodes have the same state.
const AGREED_WITHIN: Duration = Duration::from_secs(60);
/// How long one node may take to give its whole log.
const READ_WITHIN: Duration = Duration::from_secs(60);
/// How long a healed cluster works on: it must take writes all the time.
const WORKS_ON: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// Seeds all random choices.
    pub seed: u64,
    /// How long faults come.
    pub length: Duration,
    /// Which.
    pub faults: Vec<Fault>,
    /// Nodes, with the learners.
    pub nodes: usize,
    /// How many of them are learners.
    pub learners: usize,
    /// The size of each disk.
    pub disk_mebibytes: u64,
    /// Raft entries after which a node makes a snapshot.
    pub snapshot_entries: u64,
    /// A bug that the nodes have; `None` for the nodes as they are shipped.
    pub planted: Option<String>,
    /// Directory with the programs of an earlier release, with which the nodes begin.
    pub earlier: Option<PathBuf>,
    /// The command that repeats the run.
    pub command: String,
}

/// The parts of a run that exist before it begins.
#[derive(Debug)]
pub struct RunEnvironment {
    /// Name of the run.
    pub name: String,
    /// Its directory.
    pub directory: PathBuf,
    /// A namespace for each node.
    pub namespaces: Vec<Namespace>,
    /// Changes the network.
    pub control: SwitchControl,
}

/// Runs it, from inside the clients' namespace.
///
/// # Errors
/// When the harness could not do its part: then there is no verdict.
pub async fn run(order: &RunOptions, ground: RunEnvironment) -> Result<Verdict> {
    let schedule = Schedule::draw(order.seed, order.length, &order.faults, order.nodes);
    write_json(&ground.directory.join("schedule.json"), &schedule)?;
    let voters = (1..=order.nodes.saturating_sub(order.learners) as u64)
        .map(NodeId)
        .collect();
    let header = RunHeader::now(
        order.seed,
        ORIGIN,
        TENANT,
        voters,
        schedule.distinct(),
        env!("CARGO_PKG_VERSION"),
    );
    let history = ground.directory.join("history.jsonl");
    let recorder = Recorder::create(&history, header)?;
    let mut fleet = prepare(
        order,
        &ground.name,
        &ground.directory,
        ground.namespaces,
        &recorder,
    )?;
    eprintln!(
        "founding a cluster of {} nodes, run {}",
        order.nodes, ground.name
    );
    fleet.found().await?;
    let observer = ClusterObserver::new(&fleet.plan.profile("admin"), order.nodes)?;
    fleet.add_learners(&observer, &ground.control).await?;
    let has_relay = !schedule.lane(Lane::Relay).is_empty();
    let mut relay = if has_relay {
        Some(RelayLane::start(&fleet, &ground.name, order.seed).await?)
    } else {
        None
    };

    let work = WorkloadConfig::from_plan(&fleet.plan, order.seed, "run", WorkloadShape::USUAL)?;
    let work = workload::start(work, recorder.clone())
        .await
        .context("no work for the cluster")?;
    let has_payloads = schedule
        .distinct()
        .iter()
        .any(|fault| fault.threatens_payloads());
    let payloads = if has_payloads {
        Some(PayloadWorkload::start(&fleet, &observer).await?)
    } else {
        None
    };

    let broken = break_it(
        &schedule,
        order,
        &mut fleet,
        relay.as_mut(),
        &observer,
        &ground.control,
    )
    .await;
    let recovered_ms = recover(
        &mut fleet,
        relay.as_mut(),
        &observer,
        &ground.control,
        work,
        payloads,
    )
    .await;
    let relay_failures = relay.map(|relay| relay.failures).unwrap_or_default();
    stop_all(&mut fleet).await?;
    recorder
        .finish()
        .await
        .context("the history is not whole")?;
    let history = History::read(&history)?.by_tenant();
    let finals = finals(&fleet, &history)?;
    let measures = Measures::from_history(&history, recovered_ms.as_ref().ok().copied());
    let case = RecordedRun {
        history,
        finals,
        bounds: Bounds::default(),
    };
    let judged =
        tokio::task::spawn_blocking(move || (judge(&case), second_opinion(&case), case)).await;
    let (report, opinion, case) = judged.context("the checks ended early")?;
    fs::write(ground.directory.join("report.txt"), report.to_string())?;
    export::write_all(&case, &ground.directory.join("export"))?;
    let trouble = broken
        .err()
        .into_iter()
        .chain(recovered_ms.err())
        .map(|error| format!("{error:#}"))
        .collect();
    let verdict = Verdict::new(
        order,
        &case.history,
        measures,
        (&fleet.surprises, relay_failures),
        trouble,
        (&report, opinion),
    );
    write_json(&ground.directory.join("verdict.json"), &verdict)?;
    Ok(verdict)
}

/// Reads what the stopped nodes left on their disks.
fn finals(fleet: &Fleet, history: &History) -> Result<FinalState> {
    let read = |station: &crate::nodes::NodeHost| {
        offline::read_node(station.disk.path())
            .with_context(|| format!("{} cannot be read", station.node.name))
    };
    let nodes = fleet
        .stations
        .iter()
        .map(read)
        .collect::<Result<Vec<_>>>()?;
    let started = history.marks.iter().filter_map(|mark| match mark.what {
        Mark::Started { node } => Some(node),
        _ => None,
    });
    let gone: BTreeSet<NodeId> = started
        .filter(|node| nodes.iter().all(|present| present.node != *node))
        .collect();
    let absent = gone
        .into_iter()
        .map(|node| (node, "another node took its place".to_owned()))
        .collect();
    Ok(FinalState {
        nodes,
        absent,
        policies: fleet.policies.clone(),
    })
}

fn prepare(
    order: &RunOptions,
    name: &str,
    directory: &Path,
    namespaces: Vec<Namespace>,
    recorder: &Recorder,
) -> Result<Fleet> {
    let wants_clocks = order
        .faults
        .iter()
        .any(|fault| FaultGroup::from_fault(*fault) == FaultGroup::Clock);
    let plan = FleetPlan {
        run: name,
        directory,
        learners: order.learners,
        disk_mebibytes: order.disk_mebibytes,
        snapshot_entries: order.snapshot_entries,
        clocks: if wants_clocks {
            WallClocks::Own
        } else {
            WallClocks::Machine
        },
        binaries: Binaries::beside_current()?,
        planted: order.planted.as_deref(),
        earlier: order.earlier.as_deref(),
        // What is to be upgraded begins as every release can. Otherwise the earlier release is
        // 0.2.0 or later.
        apply_version: match (order.faults.contains(&Fault::Upgrade), &order.earlier) {
            (true, _) => 1,
            (false, Some(_)) => 2,
            (false, None) => proofline_ledger::limits::APPLY_VERSION,
        },
    };
    Fleet::prepare(plan, namespaces, recorder.clone())
}

/// Injects the faults of every lane, and returns when all lanes have finished.
async fn break_it(
    schedule: &Schedule,
    order: &RunOptions,
    fleet: &mut Fleet,
    relay: Option<&mut RelayLane>,
    observer: &ClusterObserver,
    control: &SwitchControl,
) -> Result<()> {
    let began = Instant::now();
    let network = NetworkLane {
        control: control.duplicate()?,
        observer: observer.clone(),
        nodes: (0..order.nodes).map(Port).collect(),
        clients: Port(order.nodes),
    };
    let pace = lanes::LaneClock {
        began,
        length: order.length,
        recorder: fleet.recorder().clone(),
    };
    let nodes = NodeLane {
        fleet,
        observer: observer.clone(),
    };
    let (over_network, over_nodes, over_relay) = tokio::join!(
        lanes::network(network, schedule.lane(Lane::Network), &pace),
        lanes::nodes(nodes, schedule.lane(Lane::Nodes), &pace),
        lanes::relay(relay, schedule.lane(Lane::Relay), &pace),
    );
    over_network.and(over_nodes).and(over_relay)
}

/// Heals every fault, runs the workload a little longer, stops it, and waits until all nodes agree.
///
/// Returns how many milliseconds after the heal all nodes had the same state for the first time,
/// under work.
async fn recover(
    fleet: &mut Fleet,
    relay: Option<&mut RelayLane>,
    observer: &ClusterObserver,
    control: &SwitchControl,
    work: Workloads,
    payloads: Option<PayloadWorkload>,
) -> Result<u64> {
    control.clear()?;
    NodeLane {
        fleet,
        observer: observer.clone(),
    }
    .recover()
    .await?;
    fleet.look().await?;
    let (recorder, nodes, verifying, healed) = (
        fleet.recorder().clone(),
        fleet.nodes(),
        fleet.verifying(),
        Instant::now(),
    );
    recorder.mark(Mark::Healed).await;
    let size = catch_up(fleet, observer).await?;
    let caught_up = size.map(|_| u64::try_from(healed.elapsed().as_millis()).unwrap_or(u64::MAX));
    let resumed = await_cosigners(fleet, &verifying, size.unwrap_or_default())
        .await?
        .unwrap_or(healed);
    fleet
        .hold(WORKS_ON.saturating_sub(resumed.elapsed()))
        .await?;
    if let Some(relay) = relay {
        relay.finish().await;
    }
    work.stop().await;
    if let Some(payloads) = payloads {
        workload::read_payloads(fleet, observer, &payloads.stop().await?).await?;
    }
    let size = observer
        .agreed(&nodes, AGREED_WITHIN)
        .await
        .context("the healed nodes do not agree")?;
    recorder.mark(Mark::Recovered { size }).await;
    fleet.check_learners(observer).await?;
    workload::read_everything(
        &fleet.plan.profile("auditor"),
        &nodes,
        READ_WITHIN,
        &recorder,
    )
    .await?;
    caught_up.context("the healed nodes did not catch up while they worked")
}

/// Waits until every node has what any has now, and records the snapshots that this takes. Returns
/// that size, if it came in time.
async fn catch_up(fleet: &mut Fleet, observer: &ClusterObserver) -> Result<Option<u64>> {
    let (observer, nodes) = (observer.clone(), fleet.nodes());
    let waiting = tokio::spawn(async move { observer.caught_up(&nodes, AGREED_WITHIN).await });
    let mut databases: Vec<_> = fleet
        .places()
        .into_iter()
        .map(|place| (place, fleet.database(place)))
        .collect();
    let mut is_finished = false;
    while !is_finished {
        fleet.hold(POLL_INTERVAL).await?;
        // Read first, so that the last round sees every installation.
        is_finished = waiting.is_finished();
        for (place, before) in &mut databases {
            let now = fleet.database(*place);
            if now > *before {
                *before = now;
                fleet
                    .recorder()
                    .mark(Mark::SnapshotInstalled {
                        node: fleet.node_at(*place)?,
                    })
                    .await;
            }
        }
    }
    let Some(size) = waiting.await? else {
        return Ok(None);
    };
    fleet.recorder().mark(Mark::CaughtUp { size }).await;
    Ok(Some(size))
}

/// If the nodes that verify a snapshot, now or `earlier`, leave no majority to cosign, waits until
/// there is one and returns when.
///
/// Gives up after twice the bound. Nothing is marked then, so the missing checkpoints have no
/// excuse.
async fn await_cosigners(
    fleet: &mut Fleet,
    earlier: &BTreeSet<u64>,
    size: u64,
) -> Result<Option<Instant>> {
    let nodes = fleet.stations.len();
    let leaves_majority = |verifying: usize| 2 * verifying < nodes;
    fleet.look().await?;
    let verifying = earlier | &fleet.verifying();
    if leaves_majority(verifying.len()) {
        return Ok(None);
    }
    eprintln!(
        "  no checkpoint until enough of the nodes {verifying:?} have verified their snapshots, \
         of up to {size} entries"
    );
    let (began, limit) = (
        Instant::now(),
        Duration::from_millis(2 * Bounds::default().verified_ms),
    );
    while !leaves_majority(fleet.verifying().len()) {
        if began.elapsed() > limit {
            return Ok(None);
        }
        fleet.hold(POLL_INTERVAL).await?;
    }
    eprintln!(
        "  a majority cosigns again after {} ms",
        began.elapsed().as_millis()
    );
    fleet.recorder().mark(Mark::SnapshotsVerified).await;
    Ok(Some(Instant::now()))
}

/// Stops every node in order: what it has not flushed is on the disk afterwards.
async fn stop_all(fleet: &mut Fleet) -> Result<()> {
    fleet.look().await?;
    for place in fleet
        .places()
        .into_iter()
        .filter(|place| fleet.runs(*place))
        .collect::<Vec<_>>()
    {
        fleet.stop(place).await?;
    }
    Ok(())
}

fn write_json(path: &Path, value: &impl serde::Serialize) -> Result<()> {
    fs::write(path, serde_json::to_vec_pretty(value)?)
        .with_context(|| format!("cannot write {}", path.display()))
}

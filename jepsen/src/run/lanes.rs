//! The lanes of a schedule: each injects its faults sequentially, and records their outcomes.

use std::{collections::BTreeSet, time::Duration};

use anyhow::Result;
use tokio::time::{Instant, sleep_until};

use crate::{
    faults::{FaultOutcome, NetworkLane, NodeLane, RelayLane},
    history::{Fault, NodeId, Recorder},
    nodes::Place,
    schedule::Planned,
};

const RELAY_REST_MIN: Duration = Duration::from_millis(500);

/// The clock that all lanes follow, and their recorder.
pub(super) struct LaneClock {
    pub(super) began: Instant,
    pub(super) length: Duration,
    pub(super) recorder: Recorder,
}

/// What one lane has seen so far.
#[derive(Default)]
struct LaneProgress {
    tried: BTreeSet<Fault>,
    seen: BTreeSet<Fault>,
}

impl LaneClock {
    fn is_over(&self) -> bool {
        self.began.elapsed() > self.length
    }

    fn say(&self, planned: &Planned, who: &str, what: &str) {
        let name = serde_json::to_value(planned.fault).ok();
        let name = name
            .as_ref()
            .and_then(serde_json::Value::as_str)
            .unwrap_or_default()
            .to_owned();
        eprintln!(
            "[{:>7.1} s] {name:<18} {who:<14} {what}",
            self.began.elapsed().as_secs_f64()
        );
    }
}

impl LaneProgress {
    /// A lane that is late leaves out what it has tried before.
    fn wants(&self, planned: &Planned, pace: &LaneClock) -> bool {
        !pace.is_over() || !self.tried.contains(&planned.fault)
    }

    fn update(&mut self, planned: &Planned, seen: &FaultOutcome) {
        self.tried.insert(planned.fault);
        if seen.is_seen() {
            self.seen.insert(planned.fault);
        }
    }

    /// Returns a retry for each fault that was never observed, so that bad luck does not leave a
    /// run without a verdict.
    fn retries(&self, planned: &[Planned]) -> Vec<Planned> {
        let mut missing = BTreeSet::new();
        let unseen = planned
            .iter()
            .filter(|planned| !self.seen.contains(&planned.fault));
        unseen
            .filter(|planned| missing.insert(planned.fault))
            .map(|planned| Planned {
                lot: planned.lot ^ 1,
                ..*planned
            })
            .collect()
    }
}

pub(super) async fn network(
    lane: NetworkLane,
    planned: Vec<Planned>,
    pace: &LaneClock,
) -> Result<()> {
    let mut progress = LaneProgress::default();
    for fault in &planned {
        sleep_until(pace.began + fault.at).await;
        if progress.wants(fault, pace) {
            progress.update(fault, &over_network(&lane, fault, pace).await?);
        }
    }
    for fault in progress.retries(&planned) {
        over_network(&lane, &fault, pace).await?;
    }
    Ok(())
}

async fn over_network(
    lane: &NetworkLane,
    planned: &Planned,
    pace: &LaneClock,
) -> Result<FaultOutcome> {
    let targets = lane.targets(planned).await;
    let nodes: Vec<NodeId> = targets.iter().filter_map(|(_, node)| *node).collect();
    let places: Vec<Place> = targets.iter().map(|(place, _)| *place).collect();
    let fault = pace
        .recorder
        .fault(planned.fault, &nodes, &format!("{planned:?}"))
        .await;
    let seen = lane.inject(planned, &places).await?;
    pace.say(planned, &names(&nodes), &seen.summary());
    fault.end(seen.installed, seen.evidence.clone()).await;
    Ok(seen)
}

pub(super) async fn nodes(
    mut lane: NodeLane<'_>,
    planned: Vec<Planned>,
    pace: &LaneClock,
) -> Result<()> {
    let mut progress = LaneProgress::default();
    for fault in &planned {
        lane.fleet
            .hold((pace.began + fault.at).saturating_duration_since(Instant::now()))
            .await?;
        if progress.wants(fault, pace) {
            progress.update(fault, &over_nodes(&mut lane, fault, pace).await?);
        }
    }
    for fault in progress.retries(&planned) {
        over_nodes(&mut lane, &fault, pace).await?;
    }
    lane.fleet
        .hold((pace.began + pace.length).saturating_duration_since(Instant::now()))
        .await
}

async fn over_nodes(
    lane: &mut NodeLane<'_>,
    planned: &Planned,
    pace: &LaneClock,
) -> Result<FaultOutcome> {
    let places = lane.targets(planned).await;
    let nodes = lane.nodes(&places);
    let fault = pace
        .recorder
        .fault(planned.fault, &nodes, &format!("{planned:?}"))
        .await;
    // What went wrong half way is no fault that was survived; whether the nodes come back is found
    // out below.
    let seen = lane
        .inject(planned, &places)
        .await
        .unwrap_or_else(|error| FaultOutcome::indeterminate(format!("{error:#}")));
    pace.say(planned, &names(&nodes), &seen.summary());
    fault.end(seen.installed, seen.evidence.clone()).await;
    lane.recover().await?;
    Ok(seen)
}

/// The relay has work between its faults, too.
pub(super) async fn relay(
    lane: Option<&mut RelayLane>,
    planned: Vec<Planned>,
    pace: &LaneClock,
) -> Result<()> {
    let Some(lane) = lane else { return Ok(()) };
    let mut progress = LaneProgress::default();
    for fault in &planned {
        // Also a lane that is late has some.
        lane.work(
            (pace.began + fault.at)
                .saturating_duration_since(Instant::now())
                .max(RELAY_REST_MIN),
        )
        .await?;
        if progress.wants(fault, pace) {
            progress.update(fault, &over_relay(lane, fault, pace).await?);
        } else {
            break;
        }
    }
    for fault in progress.retries(&planned) {
        over_relay(lane, &fault, pace).await?;
    }
    lane.work((pace.began + pace.length).saturating_duration_since(Instant::now()))
        .await
}

async fn over_relay(
    lane: &mut RelayLane,
    planned: &Planned,
    pace: &LaneClock,
) -> Result<FaultOutcome> {
    let fault = pace
        .recorder
        .fault(planned.fault, &[], &format!("{planned:?}"))
        .await;
    let seen = lane.inject(planned).await?;
    pace.say(planned, "relay", &seen.summary());
    fault.end(seen.installed, seen.evidence.clone()).await;
    Ok(seen)
}

fn names(nodes: &[NodeId]) -> String {
    let names: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    format!(
        "{} {}",
        if nodes.len() == 1 { "node" } else { "nodes" },
        names.join(", ")
    )
}

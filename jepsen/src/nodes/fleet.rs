//! All nodes of a run, and the state of their processes.

mod logs;
mod payloads;
mod preparation;
pub(crate) mod replacement;
mod snapshots;

use std::{
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use proofline_cluster::{Binaries, Plan, PlannedNode};
use proofline_proto::v1;
use proofline_verifier::Policy;
use tokio::time::Instant;

pub use self::preparation::{FleetPlan, WallClocks};
use super::{
    Clock, Disk, NodeProcess, Place, fleet::replacement::Replacement,
    fleet::snapshots::SnapshotWatch,
};
use crate::{
    history::{Mark, NodeId, Recorder},
    network::Namespace,
    planted,
};

pub(crate) const CLIENT_PORT: u16 = 7443;
const TILES_PORT: u16 = 7480;
const PEER_PORTS: u16 = 7500;
/// How long a node may take until it knows a leader.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// As long as it says something new.
const READY_AT_MOST: Duration = Duration::from_secs(300);
/// How long a node may take to stop when asked.
const STOP_WITHIN: Duration = Duration::from_secs(30);
/// Pause between two looks at the processes.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// How often memory is measured.
const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// Exit codes after which a node is restarted, as docs/operating/runbook.md says: the disk failed,
/// and has free space again.
const MAY_START_AGAIN: [i32; 1] = [13];

/// Whether a node founds the cluster or joins it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// As a founder of the cluster.
    Founder,
    /// As a member to be.
    Joiner,
}

/// One slot with its node.
#[derive(Debug)]
pub struct NodeHost {
    /// Killed before the disk is unmounted and the namespace removed: fields are dropped in this
    /// order.
    process: Option<NodeProcess>,
    /// The slot.
    pub slot: Place,
    /// The node that is there now.
    pub node: PlannedNode,
    /// Its disk.
    pub disk: Disk,
    /// Its clock, when it has one of its own.
    pub clock: Option<Clock>,
    namespace: Namespace,
    /// Exit codes that the faults of the moment explain.
    pub expected: Vec<i32>,
    /// Whether its payload store was damaged. The node finds that only when it reads the place.
    pub has_damaged_payloads: bool,
    /// Set until the new node is a member and its predecessors are not.
    pub(super) replacing: Option<Replacement>,
    /// How the last process ended; `None` when a signal ended it, or none ran.
    pub last_code: Option<i32>,
    snapshots: SnapshotWatch,
}

/// A node ended in a way that no fault explains: by itself, or not in order when it was asked to
/// stop.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Surprise {
    /// Which node.
    pub node: u64,
    /// How it ended.
    pub how: String,
    /// The last line of its log.
    pub said: String,
}

/// All nodes of a run.
#[derive(Debug)]
pub struct Fleet {
    /// Keys, certificates and configurations.
    pub plan: Plan,
    /// The slots, with their nodes.
    pub stations: Vec<NodeHost>,
    /// Nodes that ended without a reason.
    pub surprises: Vec<Surprise>,
    /// The policies of the members that there were, one after the other.
    pub policies: Vec<Policy>,
    /// How many of the slots have voters.
    pub(super) voters: usize,
    /// Cosigner keys of the nodes in the other slots, until they are registered.
    pub(super) learner_keys: Vec<v1::NodeKey>,
    pub(super) next_id: u64,
    recorder: Recorder,
    run: String,
    directory: PathBuf,
    binaries: Binaries,
    planted: Option<String>,
    pub(super) earlier: Option<Binaries>,
    measured: Instant,
    pub(super) snapshot_entries: u64,
}

impl Fleet {
    /// Founds the cluster, and waits until every voter knows a leader.
    ///
    /// # Errors
    /// When a node does not come up.
    pub async fn found(&mut self) -> Result<()> {
        for slot in self.voters() {
            self.initialise(slot, StartMode::Founder)?;
            self.start(slot).await?;
        }
        for slot in self.voters() {
            self.ready(slot).await?;
        }
        Ok(())
    }

    /// Returns all slots.
    pub fn places(&self) -> Vec<Place> {
        (0..self.stations.len()).map(Place).collect()
    }

    /// Returns the ids of the nodes that are there now.
    pub fn nodes(&self) -> Vec<NodeId> {
        self.stations
            .iter()
            .map(|station| NodeId(station.node.node_id))
            .collect()
    }

    /// Returns one slot.
    ///
    /// # Errors
    /// When there is none.
    pub fn at(&mut self, slot: Place) -> Result<&mut NodeHost> {
        self.stations
            .get_mut(slot.0)
            .with_context(|| format!("there is no place {}", slot.0))
    }

    /// Returns the node in a slot.
    ///
    /// # Errors
    /// When there is no such slot.
    pub fn node_at(&self, slot: Place) -> Result<NodeId> {
        let station = self
            .stations
            .get(slot.0)
            .with_context(|| format!("there is no place {}", slot.0))?;
        Ok(NodeId(station.node.node_id))
    }

    /// Returns the recorder of the run.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Returns the directory of the run.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the log file of a node.
    pub fn log(&self, node: &PlannedNode) -> PathBuf {
        self.directory
            .join("logs")
            .join(format!("{}.log", node.name))
    }

    /// Runs `proofline-node init`.
    ///
    /// # Errors
    /// When it fails; the message is the node's.
    pub fn initialise(&mut self, slot: Place, beginning: StartMode) -> Result<()> {
        let node = self.at(slot)?.node.clone();
        let mut command = self.command(&node, "init");
        if beginning == StartMode::Founder {
            command.arg("--bootstrap");
        }
        let output = command.output().context("cannot run proofline-node")?;
        if !output.status.success() {
            bail!(
                "{} could not be initialised: {}",
                node.name,
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(())
    }

    /// Starts the node in a slot without waiting for it.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub async fn start(&mut self, slot: Place) -> Result<()> {
        let node = self.at(slot)?.node.clone();
        self.start_logging_to(slot, &self.log(&node)).await
    }

    /// Like [`Self::start`], with another file for the node's output.
    ///
    /// # Errors
    /// When it cannot be started.
    pub async fn start_logging_to(&mut self, slot: Place, log: &Path) -> Result<()> {
        let (run, node) = (self.run.clone(), self.at(slot)?.node.clone());
        let mut command = self.command(&node, "run");
        let station = self.at(slot)?;
        if let Some(clock) = &station.clock {
            command.envs(clock.environment());
        }
        station.process = Some(NodeProcess::start(
            &node.name,
            &station.namespace,
            &run,
            log,
            command,
        )?);
        station.last_code = None;
        self.recorder
            .mark(Mark::Started {
                node: NodeId(node.node_id),
            })
            .await;
        Ok(())
    }

    fn command(&self, node: &PlannedNode, what: &str) -> Command {
        let program = if self.planted.is_some() {
            planted::PROGRAM
        } else {
            "proofline-node"
        };
        let mut command = Command::new(
            self.earlier
                .as_ref()
                .unwrap_or(&self.binaries)
                .path(program),
        );
        command.envs(self.planted.iter().map(|bug| (planted::VARIABLE, bug)));
        command.args([what, "--config"]).arg(self.plan.config(node));
        command
    }

    /// Waits until the node in a slot knows a leader.
    ///
    /// # Errors
    /// When it ends or takes too long; the message has the end of its log.
    pub async fn ready(&mut self, slot: Place) -> Result<()> {
        let began = Instant::now();
        let (mut said, mut until) = (String::new(), began + READY_WITHIN);
        loop {
            if self.is_ready(slot).await? {
                return Ok(());
            }
            // Reports progress on a long log.
            let says = self.last_log_line(slot);
            if says != said {
                (said, until) = (
                    says,
                    (began + READY_AT_MOST).min(Instant::now() + READY_WITHIN),
                );
            }
            if Instant::now() >= until {
                bail!(
                    "the node at place {} is not ready, and has said nothing new for {} s: {said}",
                    slot.0,
                    READY_WITHIN.as_secs()
                );
            }
            self.look().await?;
            let station = self.at(slot)?;
            if station.process.is_none() {
                let (name, code) = (station.node.name.clone(), station.last_code);
                bail!(
                    "{name} ended with code {code:?}: {}",
                    self.last_log_line(slot)
                );
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    /// Returns whether the node in a slot knows a leader.
    ///
    /// # Errors
    /// When there is no such slot.
    pub async fn is_ready(&mut self, slot: Place) -> Result<bool> {
        let node = self.at(slot)?.node.clone();
        let asking = proofline_cluster::http::get(&self.plan, &node, "/readyz");
        let answer = tokio::time::timeout(Duration::from_secs(1), asking).await;
        Ok(matches!(answer, Ok(Ok(response)) if response.status == 200))
    }

    /// Starts every node that does not run and may, and waits until all are ready.
    ///
    /// # Errors
    /// When a node ends or does not become ready in time.
    pub async fn start_all(&mut self) -> Result<()> {
        for slot in self.places() {
            if self.at(slot)?.process.is_none() {
                self.start(slot).await?;
            }
        }
        for slot in self.places() {
            self.ready(slot).await?;
        }
        Ok(())
    }

    /// Kills the node in a slot as `kill -9` does.
    ///
    /// # Errors
    /// When it is not running.
    pub async fn kill(&mut self, slot: Place) -> Result<()> {
        let status = self.take(slot)?.kill()?;
        self.mark_end(slot, status).await
    }

    /// Stops the node in a slot gracefully, and waits.
    ///
    /// # Errors
    /// When it is not running, or does not stop in time.
    pub async fn stop(&mut self, slot: Place) -> Result<ExitStatus> {
        let status = self.take(slot)?.stop(STOP_WITHIN).await?;
        self.mark_end(slot, status).await?;
        if !status.success() {
            self.surprise(slot, status)?;
        }
        Ok(status)
    }

    /// Returns the process in a slot.
    ///
    /// # Errors
    /// When none runs there.
    pub fn process(&mut self, slot: Place) -> Result<&mut NodeProcess> {
        let station = self.at(slot)?;
        let name = station.node.name.clone();
        station
            .process
            .as_mut()
            .with_context(|| format!("{name} is not running"))
    }

    /// Returns whether a process runs in a slot.
    pub fn runs(&self, slot: Place) -> bool {
        self.stations
            .get(slot.0)
            .is_some_and(|station| station.process.is_some())
    }

    fn take(&mut self, slot: Place) -> Result<NodeProcess> {
        let station = self.at(slot)?;
        let name = station.node.name.clone();
        station
            .process
            .take()
            .with_context(|| format!("{name} is not running"))
    }

    async fn mark_end(&mut self, slot: Place, status: ExitStatus) -> Result<()> {
        let station = self.at(slot)?;
        station.last_code = status.code();
        let node = NodeId(station.node.node_id);
        self.recorder
            .mark(Mark::Ended {
                node,
                code: status.code(),
            })
            .await;
        Ok(())
    }

    /// Lets time pass, and watches the processes meanwhile.
    ///
    /// # Errors
    /// When a process cannot be looked at.
    pub async fn hold(&mut self, duration: Duration) -> Result<()> {
        let until = Instant::now() + duration;
        while Instant::now() < until {
            self.look().await?;
            tokio::time::sleep(LOOK_AGAIN.min(until.saturating_duration_since(Instant::now())))
                .await;
        }
        Ok(())
    }

    /// Looks at every process: whether it ended or installed a snapshot, and now and then how much
    /// memory it holds.
    ///
    /// # Errors
    /// When a process cannot be looked at.
    pub async fn look(&mut self) -> Result<()> {
        for slot in self.places() {
            let station = self.at(slot)?;
            station.watch_snapshots();
            let status = station
                .process
                .as_mut()
                .map(NodeProcess::status)
                .transpose()?
                .flatten();
            if let Some(status) = status {
                station.process = None;
                let is_expected = status
                    .code()
                    .is_some_and(|code| station.expected.contains(&code));
                self.mark_end(slot, status).await?;
                if self.has_found_damaged_payloads(slot)? {
                    self.fetch_payloads_again(slot).await?;
                } else if !is_expected {
                    self.surprise(slot, status)?;
                }
            }
        }
        if self.measured.elapsed() >= MEASURE_EVERY {
            self.measured = Instant::now();
            self.measure().await;
        }
        Ok(())
    }

    fn surprise(&mut self, slot: Place, status: ExitStatus) -> Result<()> {
        let surprise = Surprise {
            node: self.node_at(slot)?.0,
            how: status.to_string(),
            said: self.last_log_line(slot),
        };
        eprintln!(
            "  no fault explains how node {} ended ({}): {}",
            surprise.node, surprise.how, surprise.said
        );
        self.surprises.push(surprise);
        Ok(())
    }

    async fn measure(&self) {
        for station in &self.stations {
            if let Some(bytes) = station
                .process
                .as_ref()
                .and_then(NodeProcess::resident_bytes)
            {
                self.recorder
                    .mark(Mark::Resident {
                        node: NodeId(station.node.node_id),
                        bytes,
                    })
                    .await;
            }
        }
    }

    /// Brings back every node that does not run and may run again.
    ///
    /// # Errors
    /// When one does not come back.
    pub async fn bring_back(&mut self) -> Result<()> {
        for slot in self.places() {
            let station = self.at(slot)?;
            let may_start = station
                .last_code
                .is_none_or(|code| code == 0 || MAY_START_AGAIN.contains(&code));
            if station.process.is_none() && may_start && !station.is_given_up() {
                self.start(slot).await?;
            }
        }
        for slot in self.places() {
            // A node that is being replaced may know no leader; the replacement ends with this.
            if self.runs(slot) && !self.is_being_replaced(slot) {
                self.ready(slot).await?;
            }
        }
        Ok(())
    }

    /// Returns after how many Raft entries the first of them is no longer in anybody's log: a
    /// snapshot covers it, half of one stays behind that, and the next one comes so much later.
    pub fn entries_until_cut(&self) -> u64 {
        self.snapshot_entries * 5 / 2
    }
}

pub(super) fn planned(slot: Place, node_id: u64) -> PlannedNode {
    let at = |port| (slot.port().address(), port).into();
    // A peer that lost its slot must not be mistaken for the one that has it now.
    let peer = PEER_PORTS.saturating_add(u16::try_from(node_id).unwrap_or(0));
    PlannedNode {
        node_id,
        name: format!("node-{node_id}"),
        peer: at(peer),
        client: at(CLIENT_PORT),
        tiles: at(TILES_PORT),
    }
}
